import { decode, encode, InvariantError } from "../../../runtime/index.js";
import { EntryKind, type OldFormat, type SessionRow } from "../../../service/internal.js";
import type { WriteOp } from "../../commands.js";
import { FORMAT, ChunkKind, type SnapshotHeader } from "../snapshots/store-snapshot.js";

/** The kinds of entries in the log of version 0.1. */
type OldEntry =
  | readonly [register: 0, maxSessions: number]
  | readonly [end: 1, session: number]
  /**
   * A batch of one session's operations. In release 0.1 it could include reads, which had no sequence number and no
   * effect.
   */
  | readonly [request: 2, session: number, firstSeq: number, slots: readonly (WriteOp | readonly [read: 0] | null)[]]
  | readonly [read: 3];

const OldKind = { register: 0, end: 1, request: 2, read: 3 } as const;
const OldRegisterAt = { maxSessions: 1 } as const;
const OldEndAt = { session: 1 } as const;
const OldRequestAt = { session: 1, firstSeq: 2, slots: 3 } as const;

/**
 * Release 0.1 had no session tokens. No request can carry this token, so the converted sessions accept no new writes.
 */
const NO_TOKEN = "";

/** Converts the log entries and snapshots that release 0.1 wrote. */
export const oldFormat: OldFormat<WriteOp> = {
  entry: (written) => {
    const entry = written as OldEntry;
    switch (entry[0]) {
      case OldKind.register:
        return [EntryKind.open, NO_TOKEN, entry[OldRegisterAt.maxSessions]];
      case OldKind.end:
        return [EntryKind.end, entry[OldEndAt.session], NO_TOKEN];
      case OldKind.request: {
        // Drop the reads, whose kind is 0. A null stands for a cancelled write, and stays because it has a sequence
        // number.
        const writes = entry[OldRequestAt.slots].filter(
          (slot): slot is WriteOp | null => slot === null || slot[0] !== 0,
        );
        return [EntryKind.batch, entry[OldRequestAt.session], NO_TOKEN, entry[OldRequestAt.firstSeq], writes];
      }
      case OldKind.read:
        return [EntryKind.pass];
      default:
        throw new InvariantError("the log holds an entry that version 0.1 did not write");
    }
  },
  snapshot: (snapshot) => {
    type State = [
      format: number,
      revision: number,
      sessions: [id: number, lastSeq: number, ...cachedResults: (number | null)[]][],
      items: (string | number)[],
    ];
    const [format, revision, sessions, items] = decode(snapshot) as State;
    if (format !== 1) {
      throw new InvariantError(`the snapshot is damaged or of another version: format ${String(format)}`);
    }
    return {
      sessions: sessions.map(([id, lastSeq, ...results]): SessionRow => [
        id,
        NO_TOKEN,
        lastSeq,
        /* usedAtMs */ 0,
        ...results,
      ]),
      parts: [
        encode([FORMAT, revision, /* deletedVersion */ 0, /* historyRevisions */ 0] satisfies SnapshotHeader),
        ...(items.length > 0 ? [encode([ChunkKind.items, ...cellsOf(items)])] : []),
      ],
    };
  },
};

/** Converts the items of release 0.1 (key, value, version). Their revisions are unknown, and become 0. */
function cellsOf(items: readonly (string | number)[]): (string | number)[] {
  const cells: (string | number)[] = [];
  for (let i = 0; i < items.length; i += 3) {
    cells.push(...items.slice(i, i + 3), /* created */ 0, /* modified */ 0, /* lease */ 0);
  }
  return cells;
}
