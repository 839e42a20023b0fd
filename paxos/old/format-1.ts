import { assert } from "../../runtime/index.js";
import { EntryType } from "../../consensus/index.js";
import type { Row, StoredState } from "../../storage/index.js";
import { ballotOf, proposerOf } from "../core/index.js";

/**
 * Converts the stored state of a Multi-Paxos server from release 0.1, whose storage was append-only. Its rows are a
 * journal with one record per vote, and the last vote of an instance counts. Its snapshot is at a journal position,
 * which a mark record maps to an instance.
 *
 * A record is a kind and four 6-byte integers. The first is the commit index. A vote continues with instance, ballot
 * and author, followed by the value's bytes. A mark continues with position, instance and author.
 *
 * A ballot in that format is n * servers + the proposer's index in `ids`, the ascending server ids. All ballots are
 * renumbered in the same order, because an old number could equal a new one of another proposer.
 */
export function upgradeVotes({ hardState, snapshot, entries }: StoredState, ids: readonly number[]): StoredState {
  const renew = (old: number): number =>
    old === 0 ? 0 : ballotOf(Math.floor(old / ids.length), ids[old % ids.length] as number);
  const votes = new Map<number, Row>();
  let chosen = 0;
  let lastIndex = 0;
  let lastTerm = 0;
  for (const row of entries as readonly Row[]) {
    const [, , record] = row;
    const { buffer, byteOffset, length } = record as Uint8Array;
    const data = Buffer.from(buffer, byteOffset, length);
    const kind = data[0];
    assert(kind !== undefined && kind <= Kind.filler, "the storage holds no votes; was it written by another engine?");
    // `known` is the commit index. The meaning of `a`, `b` and `c` depends on the kind, as described above.
    const [known, a, b, c] = [1, 7, 13, 19].map((at) => data.readUIntBE(at, 6)) as [number, number, number, number];
    chosen = Math.max(chosen, known);
    if (kind === Kind.mark && a === snapshot?.index) {
      lastIndex = b;
      lastTerm = renew(c);
    }
    if (kind <= Kind.noop) {
      votes.set(a, [renew(b), renew(c), kind === Kind.noop ? EntryType.noop : EntryType.command, data.subarray(25)]);
    }
  }
  assert(snapshot === null || lastIndex > 0, "no mark says which instance the stored snapshot reaches");
  const kept: Row[] = [];
  for (const [instance, vote] of votes) if (instance > lastIndex) kept[instance - lastIndex - 1] = vote;
  const promised = renew((hardState?.[0] as number | undefined) ?? 0);
  return {
    hardState: [promised, promised === 0 ? null : proposerOf(promised), Math.max(chosen, lastIndex)],
    snapshot: snapshot && { ...snapshot, index: lastIndex, metadata: [lastTerm] },
    entries: kept,
  };
}

const Kind = { command: 0, noop: 1, mark: 2, filler: 3 } as const;
