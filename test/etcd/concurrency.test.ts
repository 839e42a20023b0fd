// @module-tag slow

import { describe, expect, test, vi } from "vitest";

import { concurrencyService } from "../../etcd/concurrency.js";
import { kvService } from "../../etcd/kv.js";
import { leaseService } from "../../etcd/leases.js";
import type { Int64, LeaderResponse } from "../../etcd/messages.js";
import type { Replica } from "../../etcd/replica.js";
import { Watches } from "../../etcd/watch/index.js";
import { SnapshotBlob } from "../../runtime/index.js";
import { buffersOf } from "../../server/backup/capture.js";
import { Memory } from "../../transport/limits/memory.js";
import { corruptItem } from "../harness/corrupt-item.js";
import { range, RecordedStream, restrictedCall } from "../harness/sim/etcd-requests.js";
import { callOf, etcdStory } from "../harness/sim/etcd-story.js";

const call = callOf();

function nodeOf(replica: Replica) {
  const watches = new Watches(replica, { memory: new Memory(64 << 20), maxWatches: 100 });
  const kv = kvService(replica);
  const leases = leaseService(replica);
  return {
    ...concurrencyService(replica, watches),
    ...leases,
    watches,
    grant: (...ids: Int64[]) => Promise.all(ids.map((id) => leases.leaseGrant({ id, ttl: 300 }, call))),
    keys: async () => (await kv.range(range("\0", { rangeEnd: "\0" }), call)).kvs ?? [],
  };
}

/** Tracks a promise, whose `outcome` is undefined while it is pending. */
function tracked<T>(promise: Promise<T>): { outcome?: T | string } {
  const state: { outcome?: T | string } = {};
  promise.then(
    (value) => (state.outcome = value),
    (error: Error) => (state.outcome = error.message),
  );
  return state;
}

describe("the Lock service", () => {
  test(
    "and the Clerk exclude each other, with rising fencing tokens",
    etcdStory(async ({ clerk, replica, runtime }) => {
      const node = nodeOf(replica(1));
      const native = clerk();
      await node.grant(-255);
      const first = await native.lock("x");
      const second = tracked(node.lock({ name: "locks/x", lease: -255 }, call));
      await runtime.clock.sleep(500);
      const third = tracked(native.lock("x"));
      await runtime.clock.sleep(500);
      expect(second.outcome).toBeUndefined();
      await first.release();
      await runtime.clock.sleep(500);
      expect([second.outcome, third.outcome]).toMatchObject([{ key: "locks/x/-ff" }, undefined]);
      expect((await node.keys())[0]?.createRevision).toBe(first.token + 1);
      await node.unlock({ key: "locks/x/-ff" }, call);
      await runtime.clock.sleep(500);
      expect([third.outcome, node.watches.size]).toMatchObject([{ token: first.token + 2 }, 0]);
      await native.close();
    }),
  );

  test(
    "waits for the holder of a nested lock as etcd does, while the Clerk does not",
    etcdStory(async ({ clerk, replica, runtime }) => {
      const node = nodeOf(replica(0));
      const native = clerk();
      const { key } = await node.lock({ name: "locks/a/b", lease: 0 }, call);
      await (await native.lock("a")).release();
      const outer = tracked(node.lock({ name: "locks/a", lease: 0 }, call));
      await runtime.clock.sleep(500);
      expect(outer.outcome).toBeUndefined();
      await node.unlock({ key }, call);
      await runtime.clock.sleep(500);
      const [{ lease = 0, key: held } = {}] = await node.keys();
      expect([outer.outcome, held]).toMatchObject([{ key: held }, `locks/a/${lease.toString(16)}`]);
      expect((await node.leaseTimeToLive({ id: lease, keys: false }, call)).grantedTtl).toBe(60);
    }),
  );

  test(
    "removes a cancelled waiter, fails one without a lease, and admits the next only after the holder",
    etcdStory(async ({ replica, runtime }) => {
      const node = nodeOf(replica(2));
      const stop = new AbortController();
      await node.grant(1, 2, 3, 4);
      const waiters = [];
      for (const lease of [1, 2, 3, 4]) {
        waiters.push(tracked(node.lock({ name: "x", lease }, lease === 2 ? callOf({ signal: stop.signal }) : call)));
        await runtime.clock.sleep(300);
      }
      stop.abort();
      await node.leaseRevoke({ id: 3 }, call);
      await runtime.clock.sleep(500);
      const outcomes = waiters.slice(1).map(({ outcome }) => outcome);
      expect(outcomes).toEqual(["context canceled", "mutex: session is expired", undefined]);
      expect((await node.keys()).map(({ key }) => key)).toEqual(["x/1", "x/4"]);
      await node.leaseRevoke({ id: 1 }, call);
      await runtime.clock.sleep(500);
      expect([waiters[3]?.outcome, node.watches.size]).toMatchObject([{ key: "x/4" }, 0]);
      await expect(node.lock({ name: "x", lease: 3 }, call)).rejects.toThrow("requested lease not found");
      await expect(node.lock({ name: "w", lease: 4 }, restrictedCall())).rejects.toThrow("permission denied");
      // A cancelled second call of the holder leaves its lock alone.
      await expect(node.lock({ name: "x", lease: 4 }, callOf({ signal: stop.signal }))).rejects.toThrow("canceled");
      await runtime.clock.sleep(500);
      expect(await node.keys()).toMatchObject([{ key: "x/4" }]);
    }),
  );

  test(
    "keeps a lock that a retry has acquired before the cleanup of the cancelled call arrives",
    etcdStory(async ({ replica, runtime }) => {
      const slow = nodeOf(replica(0));
      const other = nodeOf(replica(1));
      const stop = new AbortController();
      await other.grant(1, 2);
      await other.lock({ name: "x", lease: 1 }, call);
      tracked(slow.lock({ name: "x", lease: 2 }, callOf({ signal: stop.signal })));
      await runtime.clock.sleep(500);
      const write = vi.spyOn(replica(0), "write");
      write.mockImplementationOnce((op) => runtime.clock.sleep(1000).then(() => replica(0).write(op)));
      stop.abort();
      await other.unlock({ key: "x/1" }, call);
      await other.lock({ name: "x", lease: 2 }, call);
      await runtime.clock.sleep(1500);
      expect(write).toHaveBeenCalledTimes(2);
      expect(await other.keys()).toMatchObject([{ key: "x/2", createRevision: 3 }]);
    }),
  );
});

describe("the Election service", () => {
  test(
    "elects in order, with the Clerk's candidates, and shows each leader and value to an observer",
    etcdStory(async ({ clerk, replica, runtime }) => {
      const node = nodeOf(replica(0));
      const observer = nodeOf(replica(1));
      const native = clerk();
      const name = "locks/e";
      const out = new RecordedStream<LeaderResponse>();
      await expect(node.leader({ name }, call)).rejects.toThrow("election: no leader");
      const stream = observer.observe(out, call);
      stream.onRequest({ name });
      stream.onRequestsEnd();
      await node.grant(1);
      await runtime.clock.sleep(300);
      const { leader } = await node.campaign({ name, lease: 1, value: "a" }, call);
      expect(leader).toEqual({ name, key: "locks/e/1", rev: 2, lease: 1 });
      for await (const holder of native.observe("e")) {
        expect(holder).toEqual({ token: 2, value: "a" });
        break;
      }
      const next = native.elect("e", "d");
      out.isBehind = true;
      for (const value of ["b", "c"]) await node.proclaim({ leader, value }, call);
      await node.resign({ leader }, call);
      await next;
      await runtime.clock.sleep(500);
      expect(out.sent.map(({ kv }) => kv.value)).toEqual(["a", "b"]);
      out.isBehind = false;
      stream.onDrain();
      await runtime.clock.sleep(500);
      expect(out.sent.map(({ kv }) => kv.value)).toEqual(["a", "b", "c", "d"]);
      expect((await node.leader({ name }, call)).kv.value).toBe("d");
      await expect(node.proclaim({ leader, value: "" }, call)).rejects.toThrow("election: not leader");
      await expect(node.resign({ leader: null }, call)).rejects.toThrow('"leader" field must be provided');
      stream.onClose();
      await native.close();
      expect(observer.watches.size).toBe(0);
    }),
  );
});

test(
  "a long rebuild keeps the waiters of an election, and corrects its observers",
  etcdStory(async ({ replica, runtime }) => {
    // A bare server does not hand leadership on, so the wrong one must be a follower.
    await replica(1).linearize();
    const wrongId = replica(1).server.raft.getState().isLeader ? 2 : 1;
    const [wrong, right] = [wrongId, 3 - wrongId].map((id) => replica(id));
    const node = nodeOf(wrong);
    await node.grant(26, 27);
    const { leader } = await node.campaign({ name: "e", lease: 26, value: "right" }, call);
    const waiter = tracked(node.campaign({ name: "e", lease: 27, value: "next" }, call));
    corruptItem(wrong.store, "e/1a", { value: "wrong" });
    const seen: unknown[] = [];
    const out = {
      send: ({ kv }) => seen.push(kv.value) > 0,
      end: vi.fn<() => void>(),
      pause: vi.fn<() => void>(),
      resume: vi.fn<() => void>(),
    };
    node.observe(out, call).onRequest({ name: "e" });
    await runtime.clock.sleep(500);
    await wrong.server.replica.rsm.rebuild.start(async () => {
      await nodeOf(right).grant(28);
      await runtime.clock.sleep(10_000);
      expect(node.watches.size).toBe(2);
      const parts = Array.from(buffersOf(right.server.replica.state), (part) => new Uint8Array(part));
      return { index: right.server.lastApplied, data: new SnapshotBlob(parts) };
    });
    await runtime.clock.sleep(500);
    expect(out.end).not.toHaveBeenCalled();
    expect(node.watches.size).toBe(3);
    expect([seen, waiter.outcome]).toEqual([["wrong", "right"], undefined]);
    await node.resign({ leader }, call);
    await runtime.clock.sleep(500);
    expect(waiter.outcome).toMatchObject({ leader: { key: "e/1b" } });
  }),
);
