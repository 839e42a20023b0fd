import { decode, encode, InvariantError } from "../../runtime/index.js";
import { EntryKind, type OldFormat, type SessionRow } from "../../service/index.js";
import type { WriteOp } from "../commands.js";
import { FORMAT, ChunkKind, type Head } from "./store-snapshot.js";

/** The kinds of entries in the log of version 0.1. */
type OldEntry =
  | readonly [register: 0, maxSessions: number]
  | readonly [end: 1, session: number]
  /** Reads among the slots had no number, and changed nothing. */
  | readonly [request: 2, session: number, firstSeq: number, slots: readonly (WriteOp | readonly [read: 0] | null)[]]
  | readonly [read: 3];

/** Sessions had no tokens. No request can bring this one, so nobody writes in them any more. */
const NO_TOKEN = "";

/** The store's data as version 0.1 wrote them. */
export const oldFormat: OldFormat<WriteOp> = {
  entry: (written) => {
    const entry = written as OldEntry;
    switch (entry[0]) {
      case 0:
        return [EntryKind.open, NO_TOKEN, entry[1]];
      case 1:
        return [EntryKind.end, entry[1], NO_TOKEN];
      case 2: {
        const writes = entry[3].filter((slot): slot is WriteOp | null => slot === null || slot[0] !== 0);
        return [EntryKind.batch, entry[1], NO_TOKEN, entry[2], writes];
      }
      case 3:
        return [EntryKind.pass];
      default:
        throw new InvariantError("the log holds an entry that version 0.1 did not write");
    }
  },
  snapshot: (snapshot) => {
    type State = [
      format: number,
      revision: number,
      sessions: [id: number, last: number, ...(number | null)[]][],
      items: (string | number)[],
    ];
    const [format, revision, sessions, items] = decode(snapshot) as State;
    if (format !== 1)
      throw new InvariantError(`the snapshot is damaged or of another version: format ${String(format)}`);
    return {
      sessions: sessions.map(([id, last, ...answers]): SessionRow => [id, NO_TOKEN, last, 0, ...answers]),
      parts: [
        encode([FORMAT, revision, 0, 0] satisfies Head),
        ...(items.length > 0 ? [encode([ChunkKind.items, ...cellsOf(items)])] : []),
      ],
    };
  },
};

/** Items were key, value and version. Which revisions wrote them is not known. */
function cellsOf(items: readonly (string | number)[]): (string | number)[] {
  const cells: (string | number)[] = [];
  for (let i = 0; i < items.length; i += 3) cells.push(...items.slice(i, i + 3), 0, 0, 0);
  return cells;
}
