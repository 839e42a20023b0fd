// @module-tag slow
// The handles of locks, leases and jobs, and what closing does to the functions that run under a lock.

import { describe, expect, onTestFinished, test, vi } from "vitest";

import { Clerks, makeClerk, type Clerk, type HeldLock } from "../../../kvraft/internal.js";
import { openStore } from "../../../server/index.js";
import { pinned } from "../../harness/runner/variants.js";
import { clerkStory } from "../../harness/sim/clerk-story.js";
import { withNodes } from "../../harness/sim/node-story.js";
import { onEveryClerk } from "./clerks.js";

const LONG = { ttlMs: 600_000 };
const forever = () => new Promise<void>(() => {});

const HOLDERS = {
  withLock: (kv: Clerk, work, options) => void kv.withLock("t", options, work),
  every: (kv: Clerk, work, options) => void kv.every("t", 20, work, options),
};

/** Resolves once a function runs under the lock. After its signal has aborted, that function awaits `stop`. */
function hold(kv: Clerk, kind: string, stop: () => unknown, options = LONG): Promise<void> {
  return new Promise((onStart) => {
    const work = async ({ signal }: HeldLock) => {
      onStart();
      await new Promise((resolve) => signal.addEventListener("abort", resolve));
      await stop();
    };
    HOLDERS[kind](kv, work, options);
  });
}

onEveryClerk("the methods of locks, leases and jobs work when passed on", pinned("a sharded store"), async ({ kv }) => {
  for (const name of ["release", Symbol.asyncDispose]) {
    const lease = await kv.lease({ ...LONG, folder: "t" });
    await kv.put("t/k", "v", { lease: structuredClone(lease) });
    const lock = await kv.lock("t", LONG);
    const job = kv.every("t", 60_000, () => {});
    for (const end of [lease[name], lock[name], job[name] ?? job.close]) await end();
    expect([await kv.entry("t/k"), (await kv.list("locks/t/")).entries]).toEqual([null, []]);
  }
});

/** What `work().then(end, end)` or an event may pass. */
const OUTCOMES = [
  { rows: 3 },
  { timeoutMs: 0, rows: 3 },
  { timeoutMs: -1 },
  [1],
  5,
  null,
  "SIGTERM",
  new Event("abort"),
  Object.assign(new Error("killed"), { signal: "SIGKILL" }),
];

onEveryClerk("release and a job's close work whatever they are passed", async ({ kv }) => {
  for (const outcome of OUTCOMES) {
    const lease = await kv.lease({ ...LONG, folder: "t" });
    await kv.put("t/k", "v", { lease });
    const lock = await kv.tryLock("t", LONG);
    const job = kv.every("t", 60_000, () => {});
    for (const end of [lease.release, lock.release, job.close]) await end(outcome, "surplus");
    expect([await kv.entry("t/k"), (await kv.list("locks/t/")).entries]).toEqual([null, []]);
    expect((await kv.list("every/t/", { after: "every/t//" })).entries).toEqual([]);
  }
});

test.for(OUTCOMES.map((outcome) => [outcome]))("close(%o) finishes the pending calls, and closes", ([outcome]) =>
  withNodes(
    async (cluster) => {
      const node = await cluster.start(1);
      const client = cluster.connect();
      const store = await openStore({ runtime: cluster.runtime });
      for (const [owner, kv] of [
        [store, store],
        [client, client.clerk],
      ]) {
        await Promise.all([kv.put("k", "pending"), owner.close(outcome, "surplus")]);
        await expect(kv.get("k")).rejects.toMatchObject({ code: "CLOSED" });
      }
      const { clerk } = node;
      await node.close(outcome);
      await expect(clerk.get("k")).rejects.toMatchObject({ code: "CLOSED" });
    },
    { nodes: 1 },
  ),
);

onEveryClerk("a close that gives up fails the calls that wait", async ({ kv, another }) => {
  const other = await another?.();
  const outcomes: string[] = [];
  const calls = [kv.put("t/k", "unsent"), kv.get("t/k"), kv.transaction(forever)];
  for (const call of calls) call.catch(({ code }) => outcomes.push(code));
  await expect(kv.close({ signal: AbortSignal.abort() })).rejects.toMatchObject({ code: "ABORTED" });
  expect(outcomes).toEqual(["STOPPED", "STOPPED", "STOPPED"]);
  expect((await other?.get("t/k")) ?? "").toBe("");
});

onEveryClerk("close lets withLock and a job stop, and then frees their locks", async ({ kv, another, clock }) => {
  const other = await another?.();
  const events: string[] = [];
  const stop = async () => {
    await clock.sleep(50);
    events.push(await kv.get("t/k").catch(({ code }) => code));
  };
  await Promise.all(Object.keys(HOLDERS).map((kind) => hold(kv, kind, stop)));
  const next = other?.withLock("t", () => events.length);
  await kv.close();
  expect(events).toEqual(["CLOSED", "CLOSED"]);
  if (other === undefined) return;
  expect(await next).toBeGreaterThan(0);
  expect((await other.list("every/t/", { after: "every/t//" })).entries).toEqual([]);
});

describe.each(Object.keys(HOLDERS))("closing under %s", (kind) => {
  /** Returns the time until the lock is free. */
  async function untilFree(observer: Clerk, clock): Promise<number> {
    const beganAt = clock.now();
    const queue = kind === "every" ? "every/t/" : "locks/t/";
    while ((await observer.list(queue, { after: `${queue}/` })).entries.length > 0) await clock.sleep(5);
    return clock.now() - beganAt;
  }

  test.each<[string, number, (kv: Clerk, pool: Clerks) => Promise<unknown>]>([
    ["close", 1000, (kv) => kv.close()],
    ["a long timeout", 1000, (kv) => kv.close({ timeoutMs: 60_000 })],
    ["a short timeout", 300, (kv) => kv.close({ timeoutMs: 600 })],
    ["a second close", 300, (kv) => Promise.all([kv.close(), kv.close({ timeoutMs: 600 })])],
    ["an aborted signal", 0, (kv) => expect(kv.close({ signal: AbortSignal.abort() })).rejects.toThrow("aborted")],
    ["asyncDispose", 500, (kv) => kv[Symbol.asyncDispose]()],
    ["a pool's close", 300, (_, pool) => pool.close({ timeoutMs: 600 })],
  ])("with %s waits for a function that hangs for %d ms, and leaves it its lock for a TTL", (_, expectedMs, close) =>
    clerkStory(1, {}, async ({ cluster, runtime }) => {
      const { clock } = runtime;
      const ttlMs = 6000;
      const pool = new Clerks(cluster.clientEnds(), { runtime });
      const kv = pool.make();
      await hold(kv, kind, forever, { ttlMs });
      await clock.sleep(expectedMs === 0 ? 0 : 1000);
      const beganAt = clock.now();
      const [heldMs, waitedMs] = await Promise.all([
        untilFree(makeClerk(cluster.clientEnds(), { runtime }), clock),
        close(kv, pool).then(() => clock.now() - beganAt),
      ]);
      expect(waitedMs).toBeCloseTo(expectedMs, -2);
      expect(heldMs).toSatisfy((ms: number) => ms > ttlMs - 50 && ms < ttlMs + expectedMs + 100);
    }),
  );

  test("frees other locks at once, and this one when its function has stopped", () =>
    clerkStory(1, {}, async ({ cluster, runtime }) => {
      const { clock } = runtime;
      const [kv, other] = [1, 2].map(() => makeClerk(cluster.clientEnds(), { runtime }));
      await hold(kv, kind, () => clock.sleep(300));
      await kv.lock("plain", LONG);
      const [heldMs] = await Promise.all([
        untilFree(other, clock),
        other.lock("plain", { timeoutMs: 100 }),
        kv.close(),
      ]);
      expect(heldMs).toBeCloseTo(300, -2);
    }));

  test.each(["client", "node"])("by closing the %s frees the lock after its TTL", (what) =>
    withNodes(async (cluster) => {
      const nodes = await Promise.all([1, 2, 3].map((id) => cluster.start(id)));
      const observer = cluster.connect().clerk;
      await observer.put("warm", "");
      const owner =
        what === "client" ? cluster.connect() : nodes.find((node) => node.status().groups.kv.role !== "leader");
      await hold(owner.clerk, kind, forever, { ttlMs: 6000 });
      const [heldMs] = await Promise.all([untilFree(observer, cluster.runtime.clock), owner.close()]);
      expect(heldMs).toBeCloseTo(6000, -3);
    }),
  );

  test("returns inside the function, while fake timers stand still", async () => {
    vi.useFakeTimers();
    onTestFinished(() => void vi.useRealTimers());
    const kv = await openStore();
    const reason = new Promise((resolve) => {
      const work = ({ signal }: HeldLock) => kv[Symbol.asyncDispose]().then(() => resolve(signal.reason));
      HOLDERS[kind](kv, work, LONG);
    });
    await vi.advanceTimersByTimeAsync(40);
    expect(await reason).toMatchObject({ code: "LOCK_LOST" });
  });
});
