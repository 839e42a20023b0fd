import { entryOf } from "../../consensus/core/index.js";
import { fieldsOf, type Row, type StorageWrite } from "../../storage/index.js";
import type { InstanceVote } from "./messages.js";

// Converts between the votes of a Multi-Paxos acceptor and the rows of its storage. Storage holds each vote as the row
// at its instance's index: the ballot, followed by the entry's fields.

/** Converts ascending votes to rows, starting at the first vote's instance and leaving holes for missing instances. */
export function rowsOf(votes: readonly InstanceVote[]): readonly (Row | undefined)[] {
  const rows: Row[] = [];
  const first = votes[0]?.instance ?? 0;
  for (const { ballot, entry, instance } of votes) rows[instance - first] = [ballot, ...entry.toRow()];
  return rows;
}

/** Converts stored rows to votes. @throws InvariantError if another engine wrote the rows. */
export function votesIn(firstIndex: number, rows: StorageWrite["entries"]): InstanceVote[] {
  const votes: InstanceVote[] = [];
  for (const [i, row] of rows.entries()) {
    if (row === undefined) continue;
    const [ballot, ...entry] = fieldsOf(row);
    votes.push({ instance: firstIndex + i, ballot: ballot as number, entry: entryOf(entry) });
  }
  return votes;
}
