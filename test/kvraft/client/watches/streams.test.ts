// @module-tag slow

// Watches and lock waiters share one stream per client. These tests count requests, bytes and subscriptions.

import { describe, expect, test } from "vitest";

import { type Changes, type Clerk, Clerks, makeClerk } from "../../../../kvraft/internal.js";
import { STREAM_TIMEOUT_MS } from "../../../../kvraft/server/stream-hub.js";
import { isStreamQuery, StreamKind } from "../../../../kvraft/stream-protocol.js";
import { encode } from "../../../../runtime/index.js";
import { NO_LIMITS } from "../../../../service/internal.js";
import { PAXOS, RAFT } from "../../../../tools/labs/subjects.js";
import { clerkStory, type ClerkWorld } from "../../../harness/sim/clerk-story.js";
import { type TappedCall } from "../../../harness/sim/tapped-end.js";
import { eventually, track } from "../../../harness/waiting.js";
import { putQueueKeys } from "../../../harness/sim/queue-keys.js";

const MIB = 1 << 20;
const small = { ...NO_LIMITS, historyBytes: 10_000 };

const open = (clerk: Clerk, prefix: string, options = {}) => clerk.watch(prefix, options)[Symbol.asyncIterator]();
const revisionOf = async (watch: AsyncIterator<Changes>) => ((await watch.next()).value as Changes).revision;
const kindOf = ({ method, args }: TappedCall) => (method === "KVServer.Ask" ? (args as number[][][])[0]![0]![0] : 0);
const watchersIn = ({ cluster }: ClerkWorld) => cluster.all.reduce((n, i) => n + cluster.node(i).status().watchers, 0);
const otherClerk = ({ cluster, runtime }: ClerkWorld) => makeClerk(cluster.clientEnds(), { runtime });

/** Slows down the polls of the simulation's clerk, as on a congested link. */
function delayPolls({ tap, runtime }: ClerkWorld, ms: number): void {
  tap.onReply = (reply, call) => (kindOf(call) === StreamKind.poll ? runtime.clock.sleep(ms).then(() => reply) : reply);
}

describe.each([RAFT, PAXOS])("$name", ({ make }) => {
  const engine = { engine: make };

  test("a quiet watch survives a failover after other keys have filled the history", () =>
    clerkStory(2, { ...engine, limits: small }, async ({ clerk, cluster, runtime }) => {
      const watch = open(clerk, "config/");
      for (let i = 0; i < 20; i++) await clerk.put("blob", "x".repeat(5000));
      await runtime.clock.sleep(500);
      cluster.shutdown(await cluster.leader());
      await clerk.put("config/mode", "1");
      expect(await revisionOf(watch)).toBe(21);
    }));

  test("waiters keep their order through a failover, and cancelled ones are skipped", () =>
    clerkStory(3, engine, async (world) => {
      const { clerk, cluster, runtime } = world;
      const held = await otherClerk(world).lock("door");
      const order = [] as number[];
      const cancel = new AbortController();
      const waiters = Array.from({ length: 30 }, async (_, i) => {
        await using _lock = await clerk.lock("door", i % 3 === 0 ? { signal: cancel.signal } : {});
        order.push(i);
      });
      const outcome = Promise.allSettled(waiters);
      await eventually(runtime, () => watchersIn(world) === 30);
      cancel.abort();
      await eventually(runtime, () => watchersIn(world) === 20);
      cluster.isolate(await cluster.leader());
      await held.release();
      await outcome;
      expect(order).toEqual([...waiters.keys()].filter((i) => i % 3 !== 0));
    }));

  test("5,000 watches take a few requests, and each gets its changes once through a failover", () =>
    clerkStory(1, engine, async (world) => {
      const { clerk, cluster, runtime, tap } = world;
      const watches = Array.from({ length: 5000 }, (_, i) => open(clerk, i % 2 === 0 ? "all/" : `one/${i}/`));
      await eventually(runtime, () => watchersIn(world) === 5000);
      await clerk.put("all/x", "");
      cluster.isolate(await cluster.leader());
      await clerk.put("one/7/x", "");
      await clerk.put("all/y", "");
      for (const watch of watches.filter((_, i) => i % 2 === 0)) {
        expect([await revisionOf(watch), await revisionOf(watch)]).toEqual([1, 3]);
      }
      expect(await revisionOf(watches[7]!)).toBe(2);
      expect(tap.calls.length).toBeLessThan(100);
    }));
});

test("traffic on other keys does not end a watch whose reader is busy", () =>
  clerkStory(1, { limits: small }, async ({ clerk }) => {
    const watch = open(clerk, "config/");
    await clerk.put("config/mode", "1");
    await watch.next();
    for (let i = 0; i < 20; i++) await clerk.put("blob", "x".repeat(5000));
    await clerk.put("config/mode", "2");
    expect(await revisionOf(watch)).toBe(22);
  }));

test("a watch that is not read buffers a few megabytes, then catches up from the history", () =>
  clerkStory(1, { size: 1 }, async (world) => {
    const { clerk, runtime, tap } = world;
    const watch = open(clerk, "k");
    let receivedBytes = 0;
    tap.onReply = (reply) => ((receivedBytes += encode(reply).length), reply);
    for (let i = 0; i < 12; i++) await clerk.put("k", new Uint8Array(MIB));
    await runtime.clock.sleep(1000);
    expect([receivedBytes < 6 * MIB, watchersIn(world)]).toEqual([true, 0]);
    for (let revision = 1; revision <= 12; revision++) expect(await revisionOf(watch)).toBe(revision);
  }));

test.each([
  ["catches up from the history", 16 * MIB, 12],
  ["gets COMPACTED without a gap before it", 2 * MIB, 4],
])("on a slow link a busy watch %s, and a quiet one beside it is unharmed", (_, historyBytes, count) =>
  clerkStory(1, { size: 1, limits: { ...NO_LIMITS, historyBytes } }, async (world) => {
    const busy = open(world.clerk, "blob");
    const quiet = open(world.clerk, "config/");
    const writer = otherClerk(world);
    await eventually(world.runtime, () => watchersIn(world) === 2);
    delayPolls(world, 300);
    await world.runtime.clock.sleep(450);
    for (let i = 0; i < 12; i++) await writer.put("blob", new Uint8Array(MIB));
    await writer.put("config/mode", "1");
    for (let i = 0; i < 3; i++) await writer.put("other", new Uint8Array(MIB));
    for (let revision = 1; revision <= count; revision++) expect(await revisionOf(busy)).toBe(revision);
    if (count < 12) await expect(busy.next()).rejects.toMatchObject({ code: "COMPACTED" });
    expect(await revisionOf(quiet)).toBe(13);
  }),
);

test("a change is sent again if the reply to a poll is lost", () =>
  clerkStory(2, {}, async (world) => {
    const { clerk, tap } = world;
    const watch = open(clerk, "k");
    let polls = 0;
    tap.onReply = (reply, call) => (kindOf(call) === StreamKind.poll && polls++ % 2 === 0 ? null : reply);
    for (let i = 0; i < 10; i++) await clerk.put("k", "v");
    for (let revision = 1; revision <= 10; revision++) expect(await revisionOf(watch)).toBe(revision);
  }));

test("a stream that timed out is not mistaken for the one that a later watch creates under its token", () =>
  clerkStory(1, { size: 1 }, async (world) => {
    const { clerk, runtime, tap } = world;
    const first = open(clerk, "a");
    await eventually(runtime, () => watchersIn(world) === 1);
    tap.onCall = (call) => (kindOf(call) === StreamKind.poll ? Promise.resolve(null) : undefined);
    await runtime.clock.sleep(STREAM_TIMEOUT_MS + 1000);
    expect(watchersIn(world)).toBe(0);
    const second = open(clerk, "b");
    await Promise.all([clerk.put("a", ""), clerk.put("b", "")]);
    tap.onCall = () => undefined;
    expect([await revisionOf(first), await revisionOf(second)]).toEqual([1, 2]);
  }));

test("the clerks of one connection share a stream, and each withdraws only its own watches", () =>
  clerkStory(1, {}, async (world) => {
    const { runtime, tap } = world;
    const clerks = new Clerks(tap.ends, { runtime });
    const all = Array.from({ length: 200 }, () => clerks.make());
    const watches = all.map((clerk) => open(clerk, "k"));
    await eventually(runtime, () => watchersIn(world) === 200);
    tap.calls.length = 0;
    await runtime.clock.sleep(2000);
    expect(tap.calls.length).toBeLessThan(10);
    await Promise.all([...all.slice(100).map((clerk) => clerk.close()), watches[0]!.return!()]);
    await eventually(runtime, () => watchersIn(world) === 99, 100);
    expect(await watches[100]!.next()).toMatchObject({ done: true });
    await expect(open(all[100]!, "k", { from: 1 }).next()).rejects.toMatchObject({ code: "CLOSED" });
    await all[0]!.put("k", "v");
    expect(await revisionOf(watches[1]!)).toBe(1);
    await clerks.close();
    expect(watchersIn(world)).toBe(0);
  }));

test("beyond maxWatches a new watch or waiter is refused at once, and the others continue", () =>
  clerkStory(1, { maxWatches: 3 }, async (world) => {
    const { clerk, runtime } = world;
    const watches = [open(clerk, "k"), open(clerk, "k"), open(clerk, "k")];
    await clerk.lock("door");
    const refused = [track(open(clerk, "k").next()), track(clerk.lock("door"))];
    await runtime.clock.sleep(100);
    const error = { code: "TOO_MANY_WATCHES", message: expect.stringMatching(/limit of 3 .* raise maxWatches/) };
    expect(refused).toMatchObject([{ error }, { error }]);
    expect((await clerk.list("locks/")).entries).toHaveLength(1);
    await watches.pop()!.return!();
    await runtime.clock.sleep(100);
    watches.push(open(clerk, "k"));
    await clerk.put("k", "v");
    for (const watch of watches) expect((await watch.next()).value).toMatchObject({ changes: [{ type: "put" }] });
  }));

test("after a failover a waiter resumes although newcomers have filled maxWatches", () =>
  clerkStory(1, { maxWatches: 1 }, async (world) => {
    const { clerk, cluster, runtime, tap } = world;
    const other = otherClerk(world);
    const held = await other.lock("door");
    const waiting = clerk.lock("door");
    await eventually(runtime, () => watchersIn(world) === 1);
    // The waiter's clerk reaches no server until the newcomer has subscribed.
    tap.onCall = () => Promise.resolve(null);
    const leader = await cluster.leader();
    cluster.shutdown(leader);
    cluster.start(leader);
    await open(other, "locks/", { from: 1 }).next();
    await held.release();
    tap.onCall = () => undefined;
    expect((await waiting).token).toBe(2);
  }));

test("a watch gets its change although other watches of its client have filled the stream", () =>
  clerkStory(1, { size: 1, limits: small }, async (world) => {
    const watches = Array.from({ length: 20 }, () => open(world.clerk, "k"));
    await eventually(world.runtime, () => watchersIn(world) === 20);
    await world.clerk.put("k", new Uint8Array(MIB));
    await world.clerk.put("k", "small");
    for (const watch of watches) expect(await revisionOf(watch)).toBe(1);
  }));

describe("beside a backlog of 40 MB", () => {
  const WATCHES = 40;
  const VALUES = 10;
  const value = new Uint8Array(100_000);
  type Party = (clerk: Clerk, other: Clerk) => Promise<[waiting: Promise<unknown>, cause: () => Promise<unknown>]>;
  const waiter: Party = async (clerk, other) => {
    const held = await other.lock("door");
    return [clerk.lock("door"), () => held.release()];
  };
  const watcher =
    (earlier: number): Party =>
    async (clerk, other) => {
      const { revision } = await other.list("quiet");
      for (let i = 0; i < earlier; i++) await other.put("quiet", "");
      await other.put("unwatched", "");
      const watch = open(clerk, "quiet", { from: revision + 1 });
      const readAll = async () => {
        for (let i = 0; i <= earlier; i++) await watch.next();
      };
      return [readAll(), () => other.put("quiet", "x".repeat(5000))];
    };
  const newWatcher: Party = async (clerk, other) => [open(clerk, "quiet").next(), () => other.put("quiet", "")];

  test.each<[string, Party, isEarly: boolean]>([
    ["an earlier lock waiter", waiter, true],
    ["a new lock waiter", waiter, false],
    ["an earlier quiet watch", newWatcher, true],
    ["a new watch", newWatcher, false],
    ["a new watch from a list's revision", watcher(0), false],
    ["a new watch that has missed a small change", watcher(1), false],
  ])("%s waits for a reply or two, and the backlog loses nothing", (_, party, isEarly) =>
    clerkStory(1, { size: 1 }, async (world) => {
      const { clerk, runtime } = world;
      const other = otherClerk(world);
      const key = "k".repeat(WATCHES);
      const revisions = Array.from({ length: WATCHES }, (): number[] => []);
      // The prefixes differ, so that no event repeats another.
      const readers = revisions.map(async (seen, i) => {
        for await (const { revision } of clerk.watch(key.slice(i))) if (seen.push(revision) === VALUES) return;
      });
      const early = isEarly ? await party(clerk, other) : undefined;
      await runtime.clock.sleep(100);
      delayPolls(world, 100);
      const written: number[] = [];
      for (let i = 0; i < VALUES; i++) await other.put(key, value, { onRevision: (each) => written.push(each) });
      await runtime.clock.sleep(600);
      const [waiting, cause] = early ?? (await party(clerk, other));
      await runtime.clock.sleep(50);
      await cause();
      const causedAt = runtime.clock.now();
      await waiting;
      expect(runtime.clock.now() - causedAt).toBeLessThan(350);
      expect(revisions.flat().length).toBeLessThan((WATCHES * VALUES) / 2);
      await Promise.all(readers);
      expect(revisions).toEqual(revisions.map(() => written));
    }),
  );
});

test("a steady flow of small changes does not starve a backlog, and a failover in between loses nothing", () =>
  clerkStory(1, { config: { maxEntryBytes: 20_000 } }, async (world) => {
    const { clerk, cluster, runtime } = world;
    const other = otherClerk(world);
    const bulk = open(clerk, "bulk");
    const busy = open(clerk, "busy");
    await eventually(runtime, () => watchersIn(world) === 2);
    delayPolls(world, 100);
    for (let i = 0; i < 8; i++) await other.put("bulk", "x".repeat(15_000));
    const received = track(
      (async () => {
        for (let revision = 1; revision <= 8; revision++) expect(await revisionOf(bulk)).toBe(revision);
      })(),
    );
    for (let revision = 9; revision < 30; revision++) {
      await other.put("busy", "");
      expect(await revisionOf(busy)).toBe(revision);
      if (revision === 11) cluster.isolate(await cluster.leader());
    }
    expect(received).toEqual({ settled: true });
  }));

test("a lock waiter does not wait for the backlogs of other clients", () =>
  clerkStory(1, { size: 1 }, async (world) => {
    const { clerk, runtime } = world;
    const held = await clerk.lock("door");
    let events = 0;
    for (let i = 0; i < 40; i++) {
      void open(otherClerk(world), "k")
        .next()
        .then(() => events++);
    }
    const waiting = otherClerk(world).lock("door");
    await eventually(runtime, () => watchersIn(world) === 41);
    await Promise.all([clerk.put("k", new Uint8Array(MIB)), held.release()]);
    await waiting;
    expect(events).toBeLessThan(10);
  }));

test("after a failover a lock waiter subscribes before the watches", () =>
  clerkStory(1, { size: 1 }, async (world) => {
    const { clerk, cluster, runtime, tap } = world;
    open(clerk, "k");
    await clerk.lock("door");
    track(clerk.lock("door"));
    await eventually(runtime, () => watchersIn(world) === 2);
    tap.calls.length = 0;
    cluster.shutdownAll();
    cluster.startAll();
    await eventually(runtime, () => watchersIn(world) === 2, 10_000);
    const kinds = tap.calls
      .flatMap((call) => (kindOf(call) ? (call.args as number[][][])[0]! : []))
      .map(([kind]) => kind);
    expect(kinds.find((kind) => kind === StreamKind.watch || kind === StreamKind.awaitPermit)).toBe(
      StreamKind.awaitPermit,
    );
  }));

test("the changes that the watches of one prefix share cross the connection once", () =>
  clerkStory(1, { size: 1 }, async (world) => {
    const { clerk, runtime, tap } = world;
    const watches = Array.from({ length: 10 }, () => open(clerk, "k"));
    await eventually(runtime, () => watchersIn(world) === 10);
    let bytes = 0;
    tap.onReply = (reply) => ((bytes += encode(reply).length), reply);
    const value = new Uint8Array(10_000).fill(7);
    await clerk.put("k", value);
    for (const watch of watches) {
      const [{ entry }] = (await watch.next()).value.changes;
      expect(Buffer.compare(entry.value, value)).toBe(0);
      entry.value.fill(0);
    }
    expect(Math.round(bytes / value.length)).toBe(1);
  }));

test("an idle watch with progress reports the store's revision every few seconds", () =>
  clerkStory(1, {}, async ({ clerk, runtime }) => {
    const watch = open(clerk, "k", { from: 1, progress: true });
    await clerk.put("other", "");
    const begin = runtime.clock.now();
    for (let i = 0; i < 3; i++) expect((await watch.next()).value).toEqual({ revision: 1, changes: [] });
    expect(Math.round((runtime.clock.now() - begin) / 2000)).toBeOneOf([3, 4]);
  }));

test("tryLock reads a few keys, however long the queue and whatever is nested in it", () =>
  clerkStory(1, { size: 1 }, async ({ clerk, tap }) => {
    await putQueueKeys(
      clerk,
      Array.from({ length: 500 }, (_, i) => `locks/door/0/${i}`),
    );
    let bytes = 0;
    tap.onReply = (reply) => ((bytes += encode(reply).length), reply);
    expect(await clerk.tryLock("door")).not.toBeNull();
    expect([await clerk.tryLock("door"), await clerk.tryLock("door/0")]).toEqual([null, null]);
    expect(bytes).toBeLessThan(1000);
  }));

test("a waiter whose key is deleted joins the queue again", () =>
  clerkStory(1, {}, async (world) => {
    const { clerk, runtime } = world;
    const held = await clerk.lock("door");
    const waiting = clerk.lock("door");
    await eventually(runtime, () => watchersIn(world) === 1);
    const { entries } = await clerk.list("locks/");
    await clerk.delete(entries.find(({ created }) => created !== held.token)!.key);
    await runtime.clock.sleep(100);
    await held.release();
    expect((await waiting).token).toBeGreaterThan(3);
  }));

test.each([
  [[StreamKind.watch, "token", 1, "prefix", 0, false]],
  [[StreamKind.watch, "t".repeat(65), 1, "prefix", 1, false]],
  [[StreamKind.watch, "token", 1, "prefix", 1, 1]],
  [[StreamKind.awaitPermit, "token", 1, "locks/a/b", 1, false]],
  [[StreamKind.awaitPermit, "token", 1, "locks/a/b", 1, 0, false]],
  [[StreamKind.poll, "token", 1, -1]],
  [[StreamKind.unsubscribe, "token", ["1"]]],
  [[9, "token"]],
])("the malformed query %j is refused", (query) => {
  expect(isStreamQuery(query)).toBe(false);
});

test.each([1, 5])("a waiter for one of %i permits costs the same in a queue of 20 and of 1,000", async (permits) => {
  const costs: number[] = [];
  for (const count of [20, 1000]) {
    await clerkStory(1, { size: 1 }, async ({ clerk, runtime, tap }) => {
      let bytes = 0;
      let holders = 0;
      tap.onReply = (reply, { args }) => ((bytes += encode([args, reply]).length), reply);
      const task = async () => {
        await using _lock = await clerk.semaphore("api", permits, { ttlMs: 600_000 });
        expect(++holders).toBeLessThanOrEqual(permits);
        await runtime.clock.sleep(runtime.random.int(1, 5));
        holders--;
      };
      await Promise.all(Array.from({ length: count }, task));
      costs.push(bytes / count);
    });
  }
  expect(costs[1]! / costs[0]!).toBeLessThan(1.3);
});
