// The RPCs of an online backup. Every node serves them in the reserved group "node".
//
// `Plan` lists the groups. `Open` makes a group's leader capture its state under a token that the client chose, `Pull` returns
// the capture's numbered pieces, and `Close` releases it. Every request can be repeated after a lost reply.

import type { GroupKind } from "./format.js";

export const BACKUP_SERVICE = "Backup";

export interface Plan {
  readonly clusterId: string;
  readonly engine: string;
  /** `bytes` estimates the size of the group's snapshot. */
  readonly groups: readonly { readonly name: string; readonly kind: GroupKind; readonly bytes: number }[];
}

export interface Opened {
  readonly index: number;
  readonly term: number;
}

export interface Piece {
  readonly bytes: Uint8Array;
  readonly isLast: boolean;
}

/** Errors are sent as data, so that their code reaches the caller. */
export type BackupReply<T> =
  | { readonly ok: true; readonly value: T }
  | { readonly ok: false; readonly code: string; readonly message: string; readonly leader: number | null };
