import * as fc from "fast-check";
import { describe, expect, test } from "vitest";

import { chunkAt, IncomingSnapshot } from "../../consensus/core/index.js";
import { Members } from "../../consensus/core/members.js";
import {
  committedIndex,
  concatBytes,
  defaultReplicaConfig,
  jointCommittedIndex,
  jointVoteResult,
  resolveReplicaConfig,
  voteResult,
  type ReplicaConfig,
} from "../../raft/core/index.js";
import { RaftLog } from "../../raft/core/log.js";
import { FollowerProgress } from "../../raft/core/progress.js";
import { SnapshotBlob } from "../../runtime/index.js";
import { entriesFrom, entryOf } from "../harness/core/core-messages.js";
import { holds } from "../properties/property.js";

describe("quorum functions", () => {
  test("handle the documented edge cases", () => {
    expect(committedIndex([], new Map([[1, 5]]))).toBe(Infinity);
    expect(committedIndex([1], new Map())).toBe(0);
    expect(committedIndex([1, 2, 3], new Map([[1, 7]]))).toBe(0);
    expect(committedIndex([1, 1, 1, 2, 3], new Map([[1, 7]]))).toBe(0);
    expect(voteResult([], new Map())).toBe("won");
    expect(jointCommittedIndex(new Set([1]), new Set(), new Map([[1, 4]]))).toBe(4);
    expect(jointCommittedIndex(new Set(), new Set(), new Map())).toBe(Infinity);
    expect(jointVoteResult(new Set(), new Set(), new Map())).toBe("won");
  });
});

describe("Members", () => {
  test("lists the voters and computes the value that a majority has reached", () => {
    const members = new Members([2, 3, 5, 7, 99_999], 5);
    expect(members.others).toEqual([2, 3, 7, 99_999]);
    expect(members.majority(9, [1, 5, 7, 3], (value) => value)).toBe(5);
    expect(members.majority(9, [1, 5, 7, 3], (value) => value)).toBe(5);
    const votes = [3, 5].map((id) => [id, true] as const);
    expect(members.voteResult(new Map(votes))).toBe("pending");
    expect([2, 3].map((count) => members.isMajority(count))).toEqual([false, true]);
  });

  test("counts votes in a bit mask", () => {
    const members = new Members([2, 3, 5, 7, 99_999], 5);
    const votes = (...ids: number[]): number => ids.reduce((mask, id) => mask | members.bitOf(id), 0);
    expect(members.hasMajority(votes(2, 3, 3, 4))).toBe(false);
    expect(members.hasMajority(votes(3, 7, 99_999))).toBe(true);
  });

  test("requires distinct ids that fit in a ballot", () => {
    for (const ids of [[0, 1, 1], [-1], [1.5], [100_000], Array.from({ length: 32 }, (_, id) => id)]) {
      expect(() => new Members(ids, 0)).toThrow("1 to 31 servers with distinct ids from 0 to 99999, got [");
    }
  });
});

describe("settings", () => {
  test("defaults apply to omitted settings", () => {
    expect(resolveReplicaConfig()).toEqual(defaultReplicaConfig);
    expect(resolveReplicaConfig({ heartbeatMs: 50 })).toEqual({ ...defaultReplicaConfig, heartbeatMs: 50 });
    expect(defaultReplicaConfig.leaseReads).toBe(false);
    expect(defaultReplicaConfig.noopOnElection).toBe(false);
    expect(1000 / defaultReplicaConfig.heartbeatMs).toBeLessThanOrEqual(10);
  });

  test.each([
    [{ hartbeatMs: 5 }, "unknown setting config.hartbeatMs; did you mean heartbeatMs?"],
    [{ toString: 5 }, "unknown setting config.toString"],
    [{ heartbeatMs: "5" }, 'config.heartbeatMs must be a number above 0, not "5"'],
    [{ preVote: 1 }, "config.preVote must be true or false, not 1"],
    [{ heartbeatMs: 0 }, "config.heartbeatMs must be a number above 0"],
    [{ heartbeatMs: NaN }, "config.heartbeatMs must be a number above 0"],
    [{ electionTimeoutMaxMs: Infinity }, "config.electionTimeoutMaxMs must be a number above 0"],
    [{ electionTimeoutMinMs: 900, electionTimeoutMaxMs: 800 }, "must not be below electionTimeoutMinMs"],
    [{ heartbeatMs: 300 }, "at least twice heartbeatMs"],
    [{ snapshotChunkBytes: 0.5 }, "snapshotChunkBytes must be an integer"],
    [{ maxInflightMessages: 1.5 }, "maxInflightMessages must be an integer"],
    [{ maxAppendBytes: 2 ** 60 }, "maxAppendBytes must be an integer"],
    [{ maxInflightBytes: -1 }, "config.maxInflightBytes must be an integer, 1 or more"],
  ])("%j is refused, by name", (config, message) => {
    expect(() => resolveReplicaConfig(config as unknown as Partial<ReplicaConfig>)).toThrow(message);
  });
});

describe("RaftLog", () => {
  test("rejects operations that would break its invariants", () => {
    const log = new RaftLog(2, 1, entriesFrom(3, "1 2"));
    expect(() => log.append([entryOf(5, 1)])).toThrow("entry 5 has term 1 after term 2");
    expect(() => log.truncateFrom(2)).toThrow("inside the snapshot");
    expect(() => log.compactTo(1)).toThrow("outside the log");
    expect(() => log.compactTo(5)).toThrow("outside the log");
    expect(() => log.slice(2, 4, 100)).toThrow("no entry 2 in log 3..4");
    expect(() => log.entryAt(2)).toThrow("no entry 2 in log 3..4");
    expect(() => log.entryAt(5)).toThrow("no entry 5");
    expect(() => new RaftLog(2, 3, entriesFrom(3, "2"))).toThrow("entry 3 has term 2 after term 3");
  });

  test("an entry list that was handed in or out is not the log's own", () => {
    const entries = entriesFrom(1, "1 1");
    const log = new RaftLog(0, 0, entries);
    log.append([entryOf(3, 1)]);
    expect(entries).toHaveLength(2);
    const slice = log.slice(1, 3, 1e6);
    log.slice(1, 2, 1e6);
    log.truncateFrom(2);
    expect(slice).toHaveLength(3);
  });
});

describe("Progress", () => {
  test("tracks requests in flight until they are acknowledged", () => {
    const progress = new FollowerProgress(1, 5, 0);
    expect(progress.canSend(10, 100)).toBe(true);
    progress.sent({ seq: 1, firstIndex: 5, lastIndex: 4, bytes: 0, sentAt: 10 });
    expect(progress.canSend(10, 100)).toBe(false);
    progress.acknowledge(4);
    progress.becomeReplicate();
    for (let i = 0; i < 3; i++) {
      progress.sent({ seq: 2 + i, firstIndex: 5 + i, lastIndex: 5 + i, bytes: 40, sentAt: 20 + i });
    }
    expect(progress).toMatchObject({ nextIndex: 8, inflightMessages: 3, inflightBytes: 120, oldestSentAt: 20 });
    expect(progress.canSend(10, 100)).toBe(false);
    expect(progress.isInflight(3)).toBe(true);
    expect(progress.acknowledge(6)).toBe(true);
    expect(progress).toMatchObject({ matchIndex: 6, inflightMessages: 1, inflightBytes: 40, oldestSentAt: 22 });
    expect(progress.acknowledge(5)).toBe(false);
    expect(progress.matchIndex).toBe(6);
    progress.becomeProbe(3);
    expect(progress).toMatchObject({ nextIndex: 7, inflightMessages: 0, inflightBytes: 0, oldestSentAt: Infinity });
  });
});

test("concatBytes joins any number of arrays", () => {
  holds(
    fc.property(fc.array(fc.uint8Array()), (pieces) => {
      expect([...concatBytes(pieces)]).toEqual(pieces.flatMap((piece) => [...piece]));
    }),
    100,
  );
});

test("out-of-order chunks are buffered up to the limit, and duplicates are ignored", () => {
  const data = new SnapshotBlob([new Uint8Array(50).map((_, i) => i)]);
  const incoming = new IncomingSnapshot(1, 5, data.length);
  const add = (offset: number): boolean => incoming.add(offset, chunkAt(data, offset, 10).data, 30);
  expect([20, 30, 40, 30].map(add)).toEqual([true, true, false, true]);
  expect(incoming.received).toBe(0);
  expect([0, 0].map(add)).toEqual([true, false]);
  expect(incoming.received).toBe(10);
  expect(add(10)).toBe(true);
  expect(incoming).toMatchObject({ received: 40, isWhole: false });
  expect([20, 40].map(add)).toEqual([false, true]);
  expect(incoming.isWhole).toBe(true);
  expect(concatBytes(incoming.parts)).toEqual(concatBytes(data.parts));
});

test("a snapshot of several buffers is chunked as one stream", () => {
  holds(
    fc.property(
      fc.array(fc.uint8Array({ maxLength: 9 }), { maxLength: 6 }),
      fc.integer({ min: 1, max: 7 }),
      (parts, size) => {
        const data = new SnapshotBlob(parts);
        const incoming = new IncomingSnapshot(1, 5, data.length);
        while (!incoming.isWhole) {
          const offset = incoming.received;
          const chunk = chunkAt(data, offset, size);
          expect(incoming.add(offset, chunk.data, 0)).toBe(true);
          expect(chunk.data.length === size || incoming.isWhole).toBe(true);
        }
        expect(concatBytes(incoming.parts)).toEqual(concatBytes(parts));
      },
    ),
    100,
  );
});
