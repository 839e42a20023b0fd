import { expect, test } from "vitest";

import { EntryType } from "../../consensus/index.js";
import { SnapshotBlob } from "../../runtime/index.js";
import { engines } from "../../server/node/group/engines.js";

// Version 0.1 identified servers by their index in the node list, and its ballots depended on the number of nodes.
const IDS = [3, 5, 9];

/** A record of the journal in which acceptors of 0.1 kept their votes. */
function record(kind: number, chosen: number, ...numbers: [number, number, number]): Uint8Array {
  const bytes = Buffer.alloc(26);
  bytes[0] = kind;
  for (const [i, value] of [chosen, ...numbers].entries()) bytes.writeUIntBE(value, 1 + 6 * i, 6);
  return bytes;
}

test("a Raft vote is converted from a list index to a node id", () => {
  const old = { snapshot: null, entries: [] };
  expect(engines.raft.upgrade({ ...old, hardState: [7, 0] }, IDS).hardState).toEqual([7, 3]);
  expect(engines.raft.upgrade({ ...old, hardState: [7, null] }, IDS).hardState).toEqual([7, null]);
  expect(engines.raft.upgrade({ ...old, hardState: null }, IDS).hardState).toEqual([0, null]);
});

test("Paxos ballots get the proposer's id in the promise, in votes and in authors", () => {
  // Ballots 4 and 8 of three servers: the first round of the second node, the second round of the third.
  const rows = [
    [4, 0, record(2, 1, 1, 1, 4)],
    [8, 0, record(0, 1, 2, 8, 4)],
  ];
  const snapshot = { index: 1, metadata: [4], data: new SnapshotBlob([new Uint8Array(1)]) };
  const { hardState, ...rest } = engines.paxos.upgrade({ hardState: [8, null], snapshot, entries: rows }, IDS);
  expect(hardState).toEqual([200_009, 9, 1]);
  expect(rest.snapshot).toMatchObject({ index: 1, metadata: [100_005] });
  expect(rest.entries).toEqual([[200_009, 100_005, EntryType.command, Buffer.from([0])]]);
});
