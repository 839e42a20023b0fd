// A request is a batch of calls. A batcher (batcher.ts) builds it from its queue, and retries it as a unit.

import { bytesOf, type Call } from "./call.js";
import type { EarlyCopy } from "./copy.js";

/** A batch of calls that is sent, and retried, as a unit. */
export interface Request {
  calls: readonly Call[];
  /** The sequence number of the first command in its session, or 0 until the commands are numbered. */
  firstSeq: number;
  /** The early copy: the transmission that the pipeline (pipeline.ts) has made of this request, if there is one. */
  early?: EarlyCopy | undefined;
}

/** A call or request of this size counts as large: it takes long to send over a slow link. */
export const LARGE_BYTES = 64 << 10;
/**
 * A request that holds calls of several clients is full at this size. A server works through incoming requests one
 * after another, so a large request would delay the others.
 */
export const SHARED_BYTES = 8 << 10;

/** Returns whether a request takes long to send over a slow link. */
export function isLarge({ calls }: Request): boolean {
  return bytesOf(calls) >= LARGE_BYTES;
}

/** Returns whether every call of a request has succeeded, failed or been cancelled. */
export function hasEnded({ calls }: Request): boolean {
  return calls.every((call) => call.isOver);
}
