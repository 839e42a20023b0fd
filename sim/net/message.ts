// The types with which a test or a recorder observes the messages of the simulated network, and drops or delays them.

import type { RemoteError } from "../../labrpc/internal.js";

/** The direction of a simulated message: an RPC's request, or its reply. */
export type Leg = "request" | "reply";

/**
 * Why a message was dropped: random loss, a cut link, a host that is down, a caller that is gone, or an intervention.
 */
export type NetLoss = "loss" | "cut" | "down" | "gone" | "intervention";

/** One message: a request, or the reply to one. */
export interface NetMessage {
  /** Unique within the network, and ascending in send order. */
  readonly id: number;
  /** The id of the request that this message belongs to. For a request, it equals `id`. */
  readonly call: number;
  readonly leg: Leg;
  readonly from: string;
  readonly to: string;
  readonly method: string;
  /** The encoded payload. It is empty for an error reply. */
  readonly bytes: Uint8Array;
  readonly error: RemoteError | null;
  readonly sentAtMs: number;
  /** Returns the payload, decoded on first use. All callers share the result, so do not modify it. */
  body(): unknown;
}

/** An intervention on a message that is about to be sent. */
export interface Diversion {
  readonly drop?: boolean;
  readonly delayMs?: number;
  readonly duplicateMs?: number;
}

/** Observes every message. `sent` may return a Diversion to intervene. */
export interface NetObserver {
  /** Returns the id for the next message; ids must ascend. By default they count from 1. */
  nextId?(): number;
  sent?(message: NetMessage): Diversion | undefined;
  delivered?(message: NetMessage): void;
  dropped?(message: NetMessage, why: NetLoss): void;
  duplicated?(message: NetMessage): void;
  /** Called when the handler of the request `message` throws. The caller receives the error. */
  failed?(message: NetMessage, error: Error): void;
}
