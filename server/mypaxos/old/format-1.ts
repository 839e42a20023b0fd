// Reads the logs and snapshots that release 0.1 wrote for a group with a callback (../callback.ts).

import { decode, InvariantError } from "../../../runtime/index.js";
import { EntryKind, type OldFormat, type SessionRow } from "../../../service/internal.js";
import type { Command } from "../callback.js";

/** A log entry in the format of version 0.1. */
type OldEntry =
  | readonly [open: 0, token: number]
  | readonly [batch: 1, session: number, token: number, seq: number, items: readonly Uint8Array[]]
  | readonly [end: 2, session: number, token: number];

/** The first field of each `OldEntry`. */
const OldKind = { open: 0, batch: 1, end: 2 } as const;

/** A client session in a snapshot of version 0.1, with its last sequence number and its cached results. */
type OldRow = readonly [id: number, token: number, lastSeq: number, ...answers: Uint8Array[]];

/**
 * An entry that opens a session includes the limit on sessions. An entry of version 0.1 lacks it, and gets this one.
 */
const OLD_MAX_SESSIONS = 10_000;
/**
 * Converts a numeric session token of version 0.1 to a string. New requests never carry one, but log replay compares
 * them.
 */
const tokenOf = (token: number): string => String(token);

/** Reads a group's data from version 0.1. Each of its numbered batches becomes one command with several items. */
export const oldFormat: OldFormat<Command> = {
  entry: (written) => {
    const entry = written as OldEntry;
    switch (entry[0]) {
      case OldKind.open: {
        const [, token] = entry;
        return [EntryKind.open, tokenOf(token), OLD_MAX_SESSIONS];
      }
      case OldKind.batch: {
        const [, session, token, seq, items] = entry;
        const commands = [items];
        return [EntryKind.batch, session, tokenOf(token), seq, commands];
      }
      case OldKind.end: {
        const [, session, token] = entry;
        return [EntryKind.end, session, tokenOf(token)];
      }
      default:
        throw new InvariantError("the log holds an entry that version 0.1 did not write");
    }
  },
  snapshot: (snapshot) => {
    const [format, sessions, state] = decode(snapshot) as [number, readonly OldRow[], Uint8Array];
    if (format !== 1) {
      throw new InvariantError(`the snapshot is damaged or of another version: format ${String(format)}`);
    }
    return {
      // The 0 is the time of the session's last use, which version 0.1 did not store.
      sessions: sessions.map(([id, token, seq, ...answers]): SessionRow => [id, tokenOf(token), seq, 0, ...answers]),
      parts: [state],
    };
  },
};
