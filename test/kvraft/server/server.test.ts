// @module-tag quick

import { describe, expect, test } from "vitest";

import { QueryKind } from "../../../kvraft/commands.js";
import { OpKind, startKVServer } from "../../../kvraft/internal.js";
import type { KVServer, KVServerOptions, WriteOp } from "../../../kvraft/internal.js";
import { MAX_COMMANDS, NO_LIMITS, Status } from "../../../service/internal.js";
import type { Reply } from "../../../service/internal.js";
import { ServiceCluster } from "../../../tools/labs/clusters/service-cluster.js";
import { forSeeds } from "../../harness/sim/seeds.js";
import { eventually, track } from "../../harness/waiting.js";

const TOKEN = "t".repeat(22);
const put = (key: string, value: string): WriteOp => [OpKind.put, key, value];

type KVCluster = ServiceCluster<KVServer>;

function kvCluster(
  runtime: ConstructorParameters<typeof ServiceCluster>[0],
  size: number,
  options: Partial<KVServerOptions> = {},
): KVCluster {
  return new ServiceCluster<KVServer>(runtime, size, (context) =>
    startKVServer({ ...context, maxRaftState: -1, runtime, ...options }),
  );
}

const call = (cluster: KVCluster, server: number, method: string, args: unknown): Promise<Reply> =>
  cluster.clientEnds([server])[0]!.call<Reply>(`KVServer.${method}`, args) as Promise<Reply>;

async function register(cluster: KVCluster, server: number): Promise<number> {
  const [, , answers] = await call(cluster, server, "Register", [TOKEN]);
  return (answers as number[])[0]!;
}

describe("kv server: the RPCs", () => {
  test("what no Clerk sends never reaches the log", () =>
    forSeeds(1, async (runtime) => {
      const cluster = kvCluster(runtime, 1);
      await cluster.leader();
      const session = await register(cluster, 0);
      const bytes = cluster.logSize();
      const ops: unknown[] = [
        [["put", "x", "a"]],
        [[OpKind.put, "x"]],
        [[OpKind.put, "x", 1]],
        [[OpKind.put, 1, "a"]],
        [[OpKind.put, "x", "a", "b"]],
        [[OpKind.putIf, "x", "a", -1]],
        [[OpKind.putIf, "x", "a", 0.5]],
        [[OpKind.delete, "x", "a"]],
        [[0, "x"]],
        [[9, "x"]],
      ];
      for (const slots of ops) {
        const denials = [[0, expect.stringContaining("malformed request"), "HANDLER_FAILED"]];
        expect(await call(cluster, 0, "Request", [session, TOKEN, 1, slots])).toEqual([Status.denied, 0, denials]);
      }
      const lists = [[], "put", new Array(MAX_COMMANDS + 1).fill(put("x", "a"))];
      const good = [put("x", "a")];
      const malformed: Readonly<Record<string, readonly unknown[]>> = {
        Request: [
          ...lists.map((slots) => [session, TOKEN, 1, slots]),
          null,
          {},
          [],
          [session, TOKEN, 1],
          [session, TOKEN, 1, good, 1, 1],
          ...[0, 1, 1e9 + 1, 1e9 - 0.5, "1", null].map((oldestSeq) => [session, TOKEN, 1e9, good, oldestSeq]),
          [String(session), TOKEN, 1, good],

          [session, TOKEN, 1.5, good],
          [session, TOKEN, 0, good],
          [0, TOKEN, 1, good],
          [-1, TOKEN, 1, good],
          [session, TOKEN.slice(1), 1, good],
          [session, 7, 1, good],
        ],
        Ask: [null, {}, [], [[]], [[1]], ["x"], [[null]]],
        Register: [null, [], ["1"], [7], [TOKEN, 1]],
        EndSession: [null, [], [1], ["1", TOKEN], [1, ""], {}],
      };
      for (const [method, list] of Object.entries(malformed)) {
        for (const args of list) {
          const what = `${method} ${JSON.stringify(args)}`;
          await expect(call(cluster, 0, method, args), what).rejects.toThrow(/malformed request/);
        }
      }
      expect(cluster.logSize()).toBe(bytes);
      expect(await call(cluster, 0, "Request", [session, TOKEN, 1, good])).toEqual([Status.ok, 0, [1]]);
    }));

  test("a follower names the leader and does nothing", () =>
    forSeeds(5, async (runtime) => {
      const cluster = kvCluster(runtime, 3);
      const leader = await cluster.leader();
      const follower = (leader + 1) % 3;
      await eventually(runtime, () => cluster.node(follower).raft.leaderHint() === leader);
      for (const [method, args] of [
        ["Register", [TOKEN]],
        ["EndSession", [1, TOKEN]],
        ["Request", [1, TOKEN, 1, [put("x", "a")]]],
        ["Ask", [["x"]]],
      ] as const) {
        expect(await call(cluster, follower, method, args)).toEqual([Status.notLeader, follower, leader]);
      }
      expect(cluster.node(leader).status()).toMatchObject({ keys: 0, sessions: 0 });
    }));

  test("a leader that was cut off answers no read", () =>
    forSeeds(10, async (runtime) => {
      const cluster = kvCluster(runtime, 3);
      const leader = await cluster.leader();
      expect(await call(cluster, leader, "Ask", [["x"]])).toEqual([Status.ok, leader, [null]]);
      cluster.isolate(leader);
      const stuck = track(call(cluster, leader, "Ask", [["x"]]));
      await runtime.clock.sleep(400);
      expect(stuck.settled).toBe(false);
      await runtime.clock.sleep(5000);
      expect(stuck.value).toEqual([Status.notLeader, leader, null]);
      expect(await call(cluster, leader, "Ask", [["x"]])).toEqual([Status.notLeader, leader, null]);
    }));

  test("historical reads need no quorum, but a partitioned leader soon stops serving them", () =>
    forSeeds(5, async (runtime) => {
      const limits = { ...NO_LIMITS, historyBytes: 10_000 };
      const cluster = kvCluster(runtime, 3, { config: { checkQuorum: false }, limits });
      const leader = await cluster.leader();
      await call(cluster, leader, "Request", [
        await register(cluster, leader),
        TOKEN,
        1,
        [put("x", "a"), put("x", "b")],
      ]);
      const entry = (at: number): unknown => [QueryKind.entry, "x", at];
      const list = (at: number): unknown => [QueryKind.list, "", "", "", 0, false, at];
      const changes = (from: number): unknown => [QueryKind.changes, "", from];
      const ask = (...queries: unknown[]): Promise<Reply> => call(cluster, leader, "Ask", [queries]);
      await ask(entry(1));
      cluster.isolate(leader);
      const first = ["x", "a", 1, 1, 1];
      const second = ["x", "b", 2, 1, 2];
      const past = track(ask(entry(1), list(2), changes(2)));
      const ofNow = ["x", entry(0), entry(3), list(0), list(3), changes(0), [QueryKind.renewLease, 1]];
      const stuck = ofNow.map((query) => track(ask(entry(1), query)));
      await runtime.clock.sleep(200);
      expect(past.value?.[2]).toEqual([
        [1, first],
        [2, [second], false],
        [3, [[2, second]]],
      ]);
      stuck.push(track(ask(changes(2))));
      await runtime.clock.sleep(3000);
      expect(stuck.filter(({ settled }) => settled)).toEqual([]);
    }));

  test("a write in the minority waits, and is told to try again once the term changes", () =>
    forSeeds(10, async (runtime) => {
      const cluster = kvCluster(runtime, 3);
      const leader = await cluster.leader();
      const session = await register(cluster, leader);
      cluster.isolate(leader);
      const stuck = track(call(cluster, leader, "Request", [session, TOKEN, 1, [put("x", "a")]]));
      await runtime.clock.sleep(3000);
      expect(stuck.settled).toBe(false);
      cluster.heal();
      await runtime.clock.sleep(1000);
      expect(stuck.value).toEqual([Status.retry, leader]);
    }));

  test("a leader that has stepped down refuses the copy of a registration that still waits there", () =>
    forSeeds(3, async (runtime) => {
      const cluster = kvCluster(runtime, 3, { config: { checkQuorum: true, preVote: true } });
      const leader = await cluster.leader();
      cluster.isolate(leader);
      track(call(cluster, leader, "Register", [TOKEN]));
      await runtime.clock.sleep(3000);
      const copy = track(call(cluster, leader, "Register", [TOKEN]));
      await runtime.clock.sleep(100);
      expect(copy.value).toEqual([Status.notLeader, leader, null]);
    }));

  test("a killed server tells waiting clients to retry", () =>
    forSeeds(5, async (runtime) => {
      const cluster = kvCluster(runtime, 3);
      const leader = await cluster.leader();
      cluster.isolate(leader);
      const handler = cluster.node(leader).service.handlers.get("Register")!;
      const stuck = track(Promise.resolve(handler([TOKEN])));
      cluster.node(leader).kill();
      await runtime.clock.sleep(0);
      expect(stuck.value).toEqual([Status.retry, leader]);
      expect(await handler([TOKEN])).toEqual([Status.notLeader, leader, null]);
    }));

  test("reads through the log leave entries, reads through the barrier do not", () =>
    forSeeds(1, async (runtime) => {
      for (const readMode of ["barrier", "log"] as const) {
        const cluster = kvCluster(runtime, 1, { readMode });
        await cluster.leader();
        await eventually(runtime, () => cluster.node(0).raft.status().commitIndex === 2);
        const { lastIndex } = cluster.node(0).raft.status();
        expect(await call(cluster, 0, "Ask", [["x"]])).toEqual([Status.ok, 0, [null]]);
        expect(cluster.node(0).raft.status().lastIndex - lastIndex).toBe(readMode === "log" ? 2 : 0);
        cluster.shutdownAll();
      }
    }));

  test("settings that cannot work are refused", () =>
    forSeeds(1, async (runtime) => {
      for (const options of [
        { maxSessions: 0 },
        { maxSessions: 1.5 },
        { readMode: "follower" as "log" },
        { maxRaftState: 0 },
      ]) {
        expect(() => kvCluster(runtime, 1, options)).toThrow(/maxSessions|readMode|maxRaftState/);
      }
    }));
});
