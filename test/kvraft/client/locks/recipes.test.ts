// @module-tag slow

import { describe, expect, test } from "vitest";

import { JobRunner } from "../../../../kvraft/client/jobs/every.js";
import type { Clerk, Holder, JobRun } from "../../../../kvraft/index.js";
import { story } from "../../../harness/sim/store-story.js";
import { putQueueKeys } from "../../../harness/sim/queue-keys.js";

describe("locks", () => {
  test(
    'the lock "jobs" has nothing to do with "jobs/nightly"',
    story(async ({ clerk: make }) => {
      const clerk = make();
      const nightly = await clerk.lock("jobs/nightly");
      const jobs = await clerk.tryLock("jobs", { value: "me" });
      expect(await clerk.observe("jobs")[Symbol.asyncIterator]().next()).toMatchObject({ value: { value: "me" } });
      expect(await clerk.tryLock("jobs")).toBeNull();
      await Promise.all([nightly.release(), jobs!.release()]);
    }),
  );

  test(
    "closing a client releases its locks, leaves its wait queues and ends its watches at once",
    story(async ({ runtime, clerk: make }) => {
      const one = make();
      const other = make();
      const held = await one.lock("a");
      const otherHeld = await other.lock("b");
      const waiting = one.lock("b").catch((error: { code: string }) => error.code);
      const watching = one.watch("x")[Symbol.asyncIterator]().next();
      const watched = watching.catch((error: { code: string }) => error.code);
      await runtime.clock.sleep(100);
      const begin = runtime.clock.now();
      await one.close();
      expect([await waiting, await watched]).toEqual(["CLOSED", { done: true, value: undefined }]);
      expect(held.signal.reason).toMatchObject({ code: "LOCK_LOST" });
      await other.lock("a");
      expect(runtime.clock.now() - begin).toBeLessThan(1000);
      expect((await other.list("locks/b/")).entries).toHaveLength(1);
      await otherHeld.release();
    }),
  );

  test(
    "a release after the loss of a lock does nothing, and takes nothing from the next holder",
    story(async ({ clerk: make, mortal }) => {
      const { clerk, die } = mortal();
      const lock = await clerk.lock("job", { ttlMs: 1000 });
      die();
      await new Promise((resolve) => lock.signal.addEventListener("abort", resolve));
      const next = await make().lock("job");
      await lock.release();
      await lock.release();
      expect(await make().tryLock("job")).toBeNull();
      expect(next.signal.aborted).toBe(false);
      await next.release();
    }),
  );

  test(
    "wrong arguments are refused before anything is sent",
    story(async ({ clerk: make }) => {
      const clerk = make();
      const wrong = [
        () => clerk.lock("x", { ttlMs: 99 }),
        () => clerk.lease({ ttlMs: 0.5 }),
        () => clerk.put("x", "", { lease: {} as never }),
        () => clerk.put("x", "", { lease: { id: 1 }, ttlMs: 1000 }),
        () => clerk.lock(5 as never),
        () => clerk.semaphore("x", 0),
        async () => clerk.watch("x", { from: -1 }),
        () => clerk.transaction((tx) => Array.from({ length: 10_001 }, (_, i) => tx.put(`${i}`, ""))),
        () => clerk.compare([{ key: "k" } as never], []),
        () => clerk.compare([["k", "age" as "version", "=", 1]], []),
        () => clerk.compare([], [["put", "k"] as never]),
        async () => clerk.every("x", 0, () => {}),
        async () => clerk.every("x", 1000, () => {}, { offsetMs: -1 }),
      ];
      for (const call of wrong) await expect(call()).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
      expect((await clerk.list("")).entries).toEqual([]);
    }),
  );

  test(
    "a queue of thousands of waiters spans several pages of a list",
    story(async ({ runtime, clerk: make }) => {
      const clerk = make();
      for (let i = 0; i < 8; i++) {
        const keys = Array.from({ length: 1000 }, (_, j) => `locks/job/-${i}${j}`);
        await putQueueKeys(clerk, keys);
      }
      let token = 0;
      const last = clerk.lock("job").then((lock) => (token = lock.token));
      await runtime.clock.sleep(1000);
      expect(token).toBe(0);
      expect((await clerk.list("locks/job/", { keysOnly: true })).entries).toHaveLength(8001);
      for (let i = 0; i < 8; i++) await clerk.deleteRange(`locks/job/-${i}`);
      expect(await last).toBe(9);
    }, 4e6),
  );

  test(
    "a waiter that was partitioned gets a valid lock or none",
    story(async ({ runtime, cluster, clerk: make }) => {
      const first = await make().lock("job", { ttlMs: 60_000 });
      const second = make().lock("job", { ttlMs: 1000 });
      await runtime.clock.sleep(500);
      cluster.partition([0], [1], [2]);
      await runtime.clock.sleep(5000);
      cluster.heal();
      await runtime.clock.sleep(3000);
      await first.release();
      const { signal, token, release } = await second;
      expect(token).toBeGreaterThan(first.token);
      await runtime.clock.sleep(3000);
      expect(signal.aborted).toBe(false);
      expect(release).toBeTypeOf("function");
    }),
  );
});

describe("leases", () => {
  const keysOf = async (clerk: Clerk): Promise<string[]> => (await clerk.list("")).entries.map(({ key }) => key);

  test(
    "keys of a renewed lease survive a failover, and are deleted in one revision on release",
    story(async ({ runtime, cluster, clerk: make }) => {
      const clerk = make();
      const other = make();
      const lease = await clerk.lease({ ttlMs: 5000 });
      await clerk.put("a", "1", { lease });
      await other.put("b", "1", { lease: { id: lease.id } });
      await clerk.put("c", "1", { lease });
      // Written again without the lease, it stays.
      await clerk.put("c", "2");
      await runtime.clock.sleep(10_000);
      cluster.isolate(await cluster.leader());
      await runtime.clock.sleep(20_000);
      expect(lease.signal.aborted).toBe(false);
      const { entries, revision } = await other.list("");
      expect(entries.map(({ key }) => key)).toEqual(["a", "b", "c"]);
      await lease.release();
      await lease.release();
      const changes = other.watch("", { from: revision + 1 })[Symbol.asyncIterator]();
      const { value } = await changes.next();
      expect(value).toEqual({ revision: revision + 1, changes: ["a", "b"].map((key) => ({ type: "delete", key })) });
      await expect(clerk.put("d", "1", { lease })).rejects.toMatchObject({ code: "LEASE_ENDED", maybeApplied: false });
      expect(await keysOf(clerk)).toEqual(["c"]);
    }),
  );

  test(
    "the keys of a dead process expire after the TTL; a partitioned process is notified before that",
    story(async ({ runtime: { clock }, clerk: make, mortal }) => {
      const { clerk, die } = mortal();
      const lease = await clerk.lease({ ttlMs: 2000 });
      await clerk.put("a", "1", { lease });
      await clock.sleep(10_000);
      let lostAt = Infinity;
      lease.signal.addEventListener("abort", () => (lostAt = clock.now()));
      const diedAt = clock.now();
      die();
      const other = make();
      while ((await other.get("a")) !== "") await clock.sleep(10);
      expect(lostAt).toBeLessThan(clock.now());
      expect(lease.signal.reason).toMatchObject({ code: "LEASE_ENDED" });
      expect(clock.now() - diedAt).toBeLessThan(3000);
    }),
  );

  test(
    "a client that closes ends its leases at once",
    story(async ({ clerk: make }) => {
      const one = make();
      const other = make();
      const lease = await one.lease({ ttlMs: 60_000 });
      await one.put("a", "1", { lease });
      const late = one.lease().catch((error: { code: string }) => error.code);
      await one.close();
      expect(await late).toBe("CLOSED");
      expect(lease.signal.reason).toMatchObject({ code: "LEASE_ENDED" });
      expect(await keysOf(other)).toEqual([]);
    }),
  );

  test(
    "transactions put keys with a lease too, and write nothing when it has ended",
    story(async ({ clerk: make }) => {
      const clerk = make();
      const lease = await clerk.lease();
      const register = (key: string): Promise<void> =>
        clerk.transaction(async (tx) => {
          if ((await tx.entry(key)) !== null) throw new Error(`${key} is taken`);
          tx.put(key, "me", { lease });
          tx.put("last", key);
        });
      await register("web/1");
      await expect(register("web/1")).rejects.toThrow("taken");
      expect((await clerk.compare([], [["put", "web/2", "me", { lease }]])).ok).toBe(true);
      await lease.release();
      expect(await keysOf(clerk)).toEqual(["last"]);
      await expect(register("web/3")).rejects.toMatchObject({ code: "LEASE_ENDED", maybeApplied: false });
      expect(await clerk.get("last")).toBe("web/1");
    }),
  );
});

test(
  "every observer of an election sees every leader and its value, in order",
  story(async ({ runtime, clerk: make, mortal }) => {
    const seen: (Holder | null)[] = [];
    const over = new AbortController();
    const watching = (async () => {
      for await (const holder of make().observe("boss", { signal: over.signal })) seen.push(holder);
    })().catch((error: { code: string }) => error.code);
    await runtime.clock.sleep(1000);
    const { clerk, die } = mortal();
    const first = await clerk.elect("boss", "ada", { ttlMs: 1000 });
    const second = make().elect("boss", "grace");
    await runtime.clock.sleep(500);
    die();
    const { token, release } = await second.then((lock) => ({ token: lock.token, release: () => lock.release() }));
    await release();
    while (seen.length < 4) await runtime.clock.sleep(10);
    over.abort();
    expect(await watching).toBe("ABORTED");
    expect(seen).toEqual([null, { token: first.token, value: "ada" }, { token, value: "grace" }, null]);
  }),
);

test(
  "compare runs one of its two lists, and returns each operation's result",
  story(async ({ clerk: make }) => {
    const clerk = make();
    await clerk.put("stock", "1");
    const buy = () => clerk.compare([["stock", "value", "=", "1"]], [["put", "stock", "0"]], [["get", "stock"]]);
    expect(await buy()).toEqual({ ok: true, revision: 2, results: [2] });
    expect(await buy()).toEqual({
      ok: false,
      revision: 2,
      results: [{ key: "stock", value: "0", version: 2, created: 1, modified: 2 }],
    });
    const isNew = [["new", "version", "=", 0] as const];
    const steps = [["append", "new", "x"] as const, ["deleteRange", "st"] as const, ["delete", "none"] as const];
    expect(await clerk.compare(isNew, steps)).toEqual({ ok: true, revision: 3, results: [1, 1, 0] });
  }),
);

describe("every", () => {
  test(
    "a job that uses a closed client has failed like any other",
    story(async ({ runtime, clerk: make }) => {
      const closed = make();
      await closed.close();
      const errors: unknown[] = [];
      const repeated = make().every("job", 1000, () => closed.get("k"), { onError: (error) => errors.push(error) });
      await runtime.clock.sleep(10_000);
      expect(errors.slice(0, 2)).toMatchObject([{ code: "CLOSED" }, { code: "CLOSED" }]);
      await repeated.close();
    }),
  );

  test(
    "a timeout ends the wait for a run in progress",
    story(async ({ runtime, clerk: make }) => {
      const repeated = make().every("job", 1000, () => runtime.clock.sleep(60_000));
      await runtime.clock.sleep(5000);
      await expect(repeated.close({ timeoutMs: 100 })).rejects.toMatchObject({ code: "TIMEOUT" });
      await repeated.close();
    }),
  );

  test(
    "another period begins after the last one that is done",
    story(async ({ runtime, clerk: make }) => {
      const clerk = make();
      const runs: number[] = [];
      const job = ({ dueMs }: JobRun): void => void runs.push(dueMs);
      const first = clerk.every("job", 1000, job);
      while (runs.length < 5) await runtime.clock.sleep(100);
      await first.close();
      const { length } = runs;
      clerk.every("job", 7000, job);
      while (runs.length < length + 2) await runtime.clock.sleep(100);
      expect(runs.slice(length)).toEqual([7000, 14_000]);
      // Closing the client ends the running job.
      await clerk.close();
    }),
  );

  const PERIOD_MS = 2000;

  test(
    "runs each period once across all processes, and repeats a dead process's run with a higher token",
    story(async ({ runtime, cluster, mortal }) => {
      const { clock } = runtime;
      const begun: (JobRun & { readonly by: number })[] = [];
      const processes = Array.from({ length: 4 }, (_, by) => {
        const { clerk, die } = mortal();
        const job = async (run: JobRun): Promise<void> => {
          begun.push({ ...run, by });
          await clock.sleep(100);
        };
        return { die, repeated: clerk.every("job", PERIOD_MS, job, { ttlMs: 1000 }) };
      });
      for (const round of [1, 2, 3]) {
        const runs = begun.length;
        while (begun.length < runs + 2) await clock.sleep(10);
        processes[begun.at(-1)!.by]!.die();
        if (round === 2) cluster.isolate(await cluster.leader());
      }
      const runs = begun.length;
      while (begun.length < runs + 5) await clock.sleep(10);
      const endedAt = clock.now();
      await processes[begun.at(-1)!.by]!.repeated.close();
      await clock.sleep(2 * PERIOD_MS);

      const periods = [...new Set(begun.map(({ dueMs }) => dueMs))];
      expect(periods).toEqual(periods.map((_, i) => periods[0]! + i * PERIOD_MS));
      expect(endedAt - periods.at(-1)!).toBeLessThan(PERIOD_MS);
      const tokens = begun.map(({ token }) => token);
      expect(tokens).toEqual(tokens.toSorted((a, b) => a - b));
      expect(new Set(tokens).size).toBeGreaterThanOrEqual(4);
      // Three processes died during a run, and any that the new leader kept waiting may have lost the lock too.
      const repeated = begun.filter(({ dueMs }, i) => begun[i - 1]?.dueMs === dueMs);
      expect(repeated.length).toBeGreaterThanOrEqual(3);
      for (const run of repeated) expect(run.token).toBeGreaterThan(begun[begun.indexOf(run) - 1]!.token);
    }),
  );

  test(
    "a job that throws runs again, and onError is called",
    story(async ({ runtime, clerk: make }) => {
      const errors: unknown[] = [];
      const runs: number[] = [];
      const job = ({ dueMs }: JobRun): void => {
        runs.push(dueMs);
        if (runs.length < 3) throw new Error(`no ${runs.length}`);
      };
      const clerk = make();
      const repeated = clerk.every("job", 60_000, job, { offsetMs: 10_000, onError: (error) => errors.push(error) });
      while (runs.length < 4) await runtime.clock.sleep(1000);
      expect(errors).toMatchObject([{ message: "no 1" }, { message: "no 2" }]);
      expect(runs).toEqual([10_000, 10_000, 10_000, 70_000]);
      await repeated.close();
      expect((await clerk.list("every/")).entries).toMatchObject([
        { key: "every/job/.last" },
        { key: "every/job/.schedule" },
      ]);
    }),
  );

  test(
    "the name of a job may begin like that of another one",
    story(async ({ runtime, clerk: make }) => {
      const clerk = make();
      const runs = new Set<string>();
      for (const name of ["reports", "reports/nightly", "reports/nightly/late"]) {
        clerk.every(name, 1000, () => void runs.add(name));
        await runtime.clock.sleep(3000);
      }
      expect(runs.size).toBe(3);
      for (const name of ["a/b/c", "a/b", "a"]) {
        clerk.every(name, 1000, () => void runs.add(name));
        await runtime.clock.sleep(3000);
      }
      expect(runs.size).toBe(6);
      await clerk.close();
    }),
  );

  test(
    "a process that was paused confirms its lock before it runs anything",
    story(async ({ runtime, clerk }) => {
      let isHeld = true;
      const over = new AbortController();
      const waiter = {
        token: 1,
        signal: over.signal,
        isStillHeld: async () => isHeld,
        protect: (work) => work(),
        releaseAfterWork: async () => {},
      };
      const store = {
        runtime,
        queue: { acquire: async () => (await runtime.clock.sleep(1), waiter) } as never,
        clerk: clerk(),
        name: "job",
        prefix: "every/job/",
        closed: over.signal,
        id: "a",
      };
      await store.clerk.put("warm", "");
      const runs: number[] = [];
      const repeated = new JobRunner(store, 1000, ({ dueMs }) => void runs.push(dueMs), {});
      while (runs.length < 2) await runtime.clock.sleep(100);
      isHeld = false;
      await runtime.clock.sleep(2000);
      expect(runs).toHaveLength(2);
      await repeated.close();
    }),
  );
});
