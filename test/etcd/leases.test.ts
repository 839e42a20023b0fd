// @module-tag slow

import { describe, expect, test, vi } from "vitest";

import { etcdError } from "../../etcd/errors.js";
import { kvService } from "../../etcd/kv.js";
import { leaseService, MAX_KEEP_ALIVES_IN_FLIGHT } from "../../etcd/leases.js";
import type { LeaseResponse } from "../../etcd/messages.js";
import type { Replica } from "../../etcd/replica.js";
import { KvStore, MAX_TTL_MS, OpKind, StepKind } from "../../kvraft/internal.js";
import { NO_LIMITS } from "../../service/internal.js";
import { put, range, RecordedStream, restrictedCall } from "../harness/sim/etcd-requests.js";
import { callOf, etcdStory } from "../harness/sim/etcd-story.js";

const call = callOf();

describe("the Lease service", () => {
  test(
    "grants any id once, within the bounds of a TTL, and draws again after a collision",
    etcdStory(async ({ replica, runtime }) => {
      const leases = leaseService(replica(0));
      const id = -(2n ** 63n);
      expect(await leases.leaseGrant({ id, ttl: -1 }, call)).toMatchObject({ id, ttl: 2, header: { revision: 1 } });
      await expect(leases.leaseGrant({ id, ttl: 5 }, call)).rejects.toThrow("lease already exists");
      await expect(leases.leaseGrant({ id, ttl: 9e9 + 1 }, call)).rejects.toThrow("too large lease TTL");
      expect((await leases.leaseGrant({ id: 5, ttl: 9e9 }, call)).ttl).toBe(MAX_TTL_MS / 1000);
      vi.spyOn(runtime.random, "int").mockReturnValueOnce(5);
      expect((await leases.leaseGrant({ id: 0, ttl: 5 }, call)).id).toBeGreaterThan(5);
      await leases.leaseRevoke({ id: 5 }, call);
      for (const gone of [5, 0]) {
        await expect(leases.leaseRevoke({ id: gone }, call)).rejects.toThrow("requested lease not found");
        expect((await leases.leaseTimeToLive({ id: gone, keys: true }, call)).ttl).toBe(-1);
      }
    }),
  );

  test(
    "shares leases with the Clerk",
    etcdStory(async ({ clerk, replica, runtime }) => {
      const kv = kvService(replica(0));
      const leases = leaseService(replica(1));
      const native = clerk();
      const { id } = await leases.leaseGrant({ id: 0, ttl: 10 }, call);
      await native.put("b", "", { lease: { id: id as number } });
      await kv.put(put("a", "", { lease: id }), call);
      await runtime.clock.sleep(3400);
      const left = await leases.leaseTimeToLive({ id, keys: true }, call);
      expect(left).toMatchObject({ ttl: 6, grantedTtl: 10, keys: ["a", "b"] });
      await runtime.clock.sleep(8000);
      expect((await native.list("")).entries).toEqual([]);

      const lease = await native.lease({ ttlMs: 5000 });
      await kv.put(put("c", "", { lease: lease.id }), call);
      expect((await leases.leaseLeases({}, call)).leases).toEqual([{ id: lease.id }]);
      await lease.release();
      expect((await kv.range(range("c"), call)).count).toBe(0);
    }),
  );

  test(
    "keeps a lease alive through a follower's stream, and ends the stream after its last answer",
    etcdStory(async ({ replica, runtime }) => {
      const leases = leaseService(replica(2));
      const out = new RecordedStream<LeaseResponse>();
      const { id } = await leases.leaseGrant({ id: 2n ** 62n, ttl: 2 }, call);
      const stream = leases.leaseKeepAlive(out, call);
      for (let i = 0; i < 4; i++) {
        await runtime.clock.sleep(1000);
        stream.onRequest({ id });
      }
      stream.onRequest({ id: 9 });
      stream.onRequestsEnd();
      expect(out.ended).toBeUndefined();
      await runtime.clock.sleep(1000);
      expect([out.sent.map(({ ttl }) => ttl), out.ended]).toEqual([[2, 2, 2, 2, 0], "ok"]);
    }),
  );

  test(
    "answers keep-alives in order, and stops reading while the client is behind",
    etcdStory(async ({ replica, runtime }) => {
      const out = new RecordedStream<LeaseResponse>();
      const slowFirst = restrictedCall({
        checkLease: (_right, id) => (id === 1 ? runtime.clock.sleep(500) : undefined),
      });
      const stream = leaseService(replica(0)).leaseKeepAlive(out, slowFirst);
      const ids: number[] = [];
      out.isBehind = true;
      while (!out.isPaused) stream.onRequest({ id: ids.push(ids.length + 1) });
      await runtime.clock.sleep(3000);
      expect([ids.length, out.sent.length, out.isPaused]).toEqual([MAX_KEEP_ALIVES_IN_FLIGHT, 1, true]);
      out.isBehind = false;
      stream.onDrain();
      expect([out.sent.map(({ id }) => id), out.isPaused]).toEqual([ids, false]);
    }),
  );

  test(
    "checks the rights to a lease, and lists only a user's own",
    etcdStory(async ({ replica, runtime }) => {
      const leases = leaseService(replica(0));
      const ann = restrictedCall({ checkLease: () => Promise.reject(etcdError("permissionDenied")) });
      await leases.leaseGrant({ id: 1, ttl: 60 }, call);
      await leases.leaseGrant({ id: 2, ttl: 60 }, ann);
      await kvService(replica(0)).put(put("secret", "", { lease: 2 }), call);
      expect((await leases.leaseLeases({}, ann)).leases).toEqual([{ id: 2 }]);
      await expect(leases.leaseRevoke({ id: 1 }, ann)).rejects.toThrow("permission denied");
      await expect(leases.leaseTimeToLive({ id: 1, keys: true }, ann)).rejects.toThrow("permission denied");
      await expect(leases.leaseTimeToLive({ id: 2, keys: true }, restrictedCall())).rejects.toThrow(
        "permission denied",
      );
      const out = new RecordedStream<LeaseResponse>();
      leases.leaseKeepAlive(out, ann).onRequest({ id: 1 });
      await runtime.clock.sleep(500);
      expect([out.sent, out.ended]).toEqual([[], etcdError("permissionDenied")]);
    }),
  );

  test("during a backlog, renews a lease for its owner without the read barrier of the check of its keys", async () => {
    const store = new KvStore();
    const { rights } = restrictedCall({});
    for (const [id, owner] of [
      [1, rights.user],
      [2, "another"],
    ] as const) {
      store.apply([OpKind.etcdGrant, id, 5000, owner], { rules: 2, limits: NO_LIMITS });
    }
    const stubs = {
      store,
      server: { replica: { rsm: { isBacklogged: true } } },
      header: () => ({}),
      query: () => 5000,
    };
    const out = new RecordedStream<LeaseResponse>();
    const waiting = restrictedCall({ checkLease: () => new Promise(() => {}) });
    const stream = leaseService(stubs as unknown as Replica).leaseKeepAlive(out, waiting);
    for (const id of [1, 2]) stream.onRequest({ id });
    await new Promise(setImmediate);
    expect(out.sent).toMatchObject([{ id: 1, ttl: 5 }]);
  });

  test("without memory, a keep-alive stream pauses until it has answered every request", async () => {
    const replies: ((ttlMs: number) => void)[] = [];
    const query = () => new Promise((resolve) => replies.push(resolve));
    const stubs = {
      store: new KvStore(),
      server: { replica: { rsm: { isBacklogged: false } } },
      header: () => ({}),
      query,
    };
    const out = new RecordedStream<LeaseResponse>();
    const memory = { ...call.memory, changeBacklog: () => false };
    const stream = leaseService(stubs as unknown as Replica).leaseKeepAlive(out, callOf({ memory }));
    for (const id of [1, 2]) stream.onRequest({ id });
    await new Promise(setImmediate);

    for (const reply of replies) {
      expect(out.isPaused).toBe(true);
      reply(5000);
      await new Promise(setImmediate);
    }
    expect([out.sent.length, out.isPaused]).toEqual([2, false]);
  });

  test("refuses a list of keys that is far larger than its estimate, if there is no memory for it", async () => {
    const store = new KvStore();
    const context = { rules: 2, limits: NO_LIMITS };
    store.apply([OpKind.etcdGrant, 1, 5000, ""], context);
    for (const key of ["a", "b".repeat(1000)]) {
      store.apply([OpKind.etcdTxn, [], [[StepKind.put, key, "", 1, 0]], []], context);
    }
    const stubs = { runtime: {}, whenReadable: (read) => read(), header: () => ({}), linearize: () => {} };
    const leases = leaseService({ store, query: () => [5000, 5000], ...stubs } as unknown as Replica);
    const request = { id: 1, keys: true };
    expect((await leases.leaseTimeToLive(request, call)).keys).toHaveLength(2);
    const memory = { ...call.memory, correctResponse: () => false };
    await expect(leases.leaseTimeToLive(request, callOf({ memory }))).rejects.toThrow("too many requests");
  });

  test("lists many leases and keys in slices, unless the list exceeds the heap", async () => {
    const store = new KvStore();
    const count = 40_000;
    const pause = vi.fn<Replica["pause"]>(() => Promise.resolve());
    const context = { rules: 2, limits: NO_LIMITS };
    for (let id = 1; id <= count; id++) {
      store.apply([OpKind.etcdGrant, id, 5000, ""], context);
      store.apply([OpKind.etcdTxn, [], [[StepKind.put, `k${id}`, "", 1, 0]], []], context);
    }
    const stubs = {
      runtime: { heapBytes: 16 << 20 },
      whenReadable: (read) => read(),
      header: () => ({}),
      linearize: () => {},
      query: () => [5000, 5000],
    };
    const leases = leaseService({ store, pause, ...stubs } as unknown as Replica);
    expect((await leases.leaseLeases({}, call)).leases.length).toBe(count);
    const { keys = [] } = await leases.leaseTimeToLive({ id: 1, keys: true }, call);
    expect([keys.length, new Set(keys).size]).toEqual([count, count]);
    expect(pause).toHaveBeenCalledTimes(2 * Math.floor(count / 4096));
    stubs.runtime.heapBytes = 4 << 20;
    await expect(leases.leaseLeases({}, call)).rejects.toThrow("40000 leases does not fit");
    await expect(leases.leaseTimeToLive({ id: 1, keys: true }, call)).rejects.toThrow("keys of lease 1 does not fit");
  });
});
