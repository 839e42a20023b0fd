// @module-tag slow

import { describe, expect, test } from "vitest";

import type { Replica } from "../../etcd/replica.js";
import { OpKind, StepKind, type EtcdOp, type RangeResult, type RangeStep } from "../../kvraft/internal.js";
import { EntryKind } from "../../service/internal.js";
import { etcdStory } from "../harness/sim/etcd-story.js";

const put = (key: string, value: string): EtcdOp => [OpKind.etcdTxn, [], [[StepKind.put, key, value, 0, 0]], []];
const all: RangeStep = [StepKind.range, "\0", "\0", 0, 0, 0, 0, 0, 0, 0, 0, 0];
const rowsOf = async (replica: Replica) => (await replica.read([[], [all], []]))[2][0]?.[1];

describe("a node's replica", () => {
  test(
    "shows an empty store at revision 1, and the Clerk's first write at 2",
    etcdStory(async ({ clerk, replica }) => {
      await replica(0).catchUp();
      expect(replica(0).header().revision).toBe(1);
      await clerk().put("a", "1");
      await replica(0).linearize();
      expect(await rowsOf(replica(0))).toEqual([["a", "1", 2, 2, 1, 0]]);
    }),
  );

  test(
    "has applied its own writes after catchUp, and all writes after linearize",
    etcdStory(async ({ replica }) => {
      for (const i of [0, 1, 2]) {
        await replica(i).write(put("k", `${i}`));
        const expected = [["k", `${i}`, 2, 2 + i, 1 + i, 0]];
        await replica(i).catchUp();
        expect(await rowsOf(replica(i))).toEqual(expected);
        await replica((i + 1) % 3).linearize();
        expect(await rowsOf(replica((i + 1) % 3))).toEqual(expected);
      }
    }),
  );

  test(
    "has applied its own writes after catchUp, also those from before a restart",
    etcdStory(async ({ cluster, replica }) => {
      const value = (i: number): string => `${i}`.padEnd(200);
      for (let i = 1; i <= 10; i++) await replica(0).write(put("k", value(i)));
      await replica(0).catchUp();
      cluster.isolate(0);
      await replica(1).write(put("k", "missed"));
      cluster.shutdown(0);
      cluster.start(0);
      cluster.isolate(0);
      expect(replica(0).store.revision).toBeGreaterThan(0);
      await expect(replica(0).catchUp()).rejects.toThrow("etcdserver: request timed out");
      cluster.heal();
      await replica(0).catchUp();
      expect(await rowsOf(replica(0))).toEqual([["k", "missed", 2, 12, 11, 0]]);
    }),
  );

  test(
    "gives a lease its full TTL if its id is granted again right behind the old one's expiry",
    etcdStory(async ({ cluster, replica, runtime }) => {
      const leader = await cluster.leader();
      const { raft, store } = cluster.node(leader);
      const grant: EtcdOp = [OpKind.etcdGrant, 7, 2000, ""];
      await replica(leader).write(grant);
      const old = store.leases.get(7);
      const start = raft.start.bind(raft);
      raft.start = (entry, ...rest) => {
        const started = start(entry, ...rest);
        const [, op] = entry as [number, unknown];
        if (Array.isArray(op) && op[0] === OpKind.expire && store.leases.get(7) === old) {
          start([EntryKind.plain, grant]);
        }
        return started;
      };
      await runtime.clock.sleep(3500);
      expect([undefined, old]).not.toContain(store.leases.get(7));
      await runtime.clock.sleep(1500);
      expect(store.leases.get(7)).toBeUndefined();
    }),
  );

  test(
    "spreads concurrent ranges over turns and costly writes over log entries, and lets cheap calls overtake them",
    etcdStory(async ({ replica }) => {
      const node = replica(0);
      const puts = Array.from({ length: 200 }, (_, i) => [StepKind.put, `k${i}`, "v", 0, 0] as const);
      await node.write([OpKind.etcdTxn, [], puts, []]);
      await node.catchUp();
      const order: string[] = [];
      const reads = [15, 15, 15, 15, 45, 45, 45, 45, 45].map(async (count) => {
        const [, , results] = await node.read([[], Array.from({ length: count }, () => all), []]);
        order.push("range");
        return (results.at(-1) as RangeResult)[3];
      });
      await node.read([[], [all.with(2, "") as unknown as RangeStep], []]);
      await Promise.resolve();
      expect(order.length).toBeLessThanOrEqual(3);
      expect(new Set(await Promise.all(reads))).toEqual(new Set([200]));

      const before = node.server.lastApplied;
      const done: string[] = [];
      const costly = Array.from({ length: 6 }, async () => {
        await node.write([OpKind.etcdTxn, [["k", "l", 0, 0, 0]], Array.from({ length: 40 }, () => all), []]);
        done.push("costly");
      });
      await node.write(put("cheap", ""));
      expect(done.length).toBeLessThan(3);
      await Promise.all(costly);
      await node.linearize();
      expect(node.server.lastApplied - before).toBeGreaterThanOrEqual(6);
    }),
  );

  test(
    "serves serializable reads on a follower that loses the others right after it has answered a write",
    etcdStory(async ({ cluster, replica }) => {
      const follower = ((await cluster.leader()) + 1) % 3;
      await replica(follower).catchUp();
      await replica(follower).write(put("k", "v"));
      cluster.isolate(follower);
      await replica(follower).catchUp();
      expect(await rowsOf(replica(follower))).toEqual([["k", "v", 2, 2, 1, 0]]);
    }),
  );

  test(
    "answers a write that it cannot apply soon, and lets serializable reads wait for it",
    etcdStory(async ({ cluster, replica, runtime }) => {
      const follower = ((await cluster.leader()) + 1) % 3;
      const node = replica(follower);
      await node.catchUp();
      let lag = 1;
      const revision = node.store.revision;
      Object.defineProperty(node.store, "revision", { get: () => revision + 1 - lag });
      await node.write(put("k", "v"));
      const caughtUp = node.catchUp().then(() => lag);
      await runtime.clock.sleep(1000);
      lag = 0;
      expect(await caughtUp).toBe(0);
    }),
  );

  test(
    "times out linearizable reads and writes while it is cut off, and still serves serializable reads",
    etcdStory(async ({ cluster, replica }) => {
      await replica(0).write(put("k", "old"));
      await replica(0).catchUp();
      cluster.isolate(0);
      await replica(1).write(put("k", "new"));
      await expect(replica(0).linearize()).rejects.toThrow("etcdserver: request timed out");
      await expect(replica(0).write(put("other", ""))).rejects.toThrow("etcdserver: request timed out");
      await replica(0).catchUp();
      expect(await rowsOf(replica(0))).toEqual([["k", "old", 2, 2, 1, 0]]);
    }),
  );
});
