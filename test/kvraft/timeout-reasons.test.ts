// @module-tag slow
// The timeout of a call that makes several requests says why the store did not answer, but only if it did not.

import { expect, test } from "vitest";

import { makeClerk } from "../../kvraft/index.js";
import { Status } from "../../service/internal.js";
import { clerkStory } from "../harness/sim/clerk-story.js";
import { shardStory } from "../harness/sim/shard-story.js";

const limits = { timeoutMs: 4000 };
const errorOf = (call) => call.then(expect.unreachable, (error) => error);
const writesOf = (clerk) => [
  clerk.lock("a/1", limits),
  clerk.tryLock("a/2", limits),
  clerk.withLock("a/3", limits, () => {}),
  clerk.semaphore("a/4", 2, limits),
  clerk.elect("a/5", "me", limits),
  clerk.lease({ folder: "a", ...limits }),
  clerk.transaction((tx) => tx.put("a/6", ""), limits),
];
const callsOf = (clerk) => [...writesOf(clerk), clerk.transaction((tx) => tx.get("a/7"), limits)];

async function expectReason(calls, reason): Promise<void> {
  for (const error of await Promise.all(calls.map(errorOf))) {
    expect(error).toMatchObject({ code: "TIMEOUT", message: expect.stringMatching(reason) });
    expect(error.lastReplies).not.toEqual([]);
  }
}

async function expectNoReason(clerk, clock): Promise<void> {
  await clerk.lock("a/held");
  const slowBody = async (tx) => {
    await tx.get("a/1");
    await clock.sleep(5000);
  };
  for (const call of [() => clerk.lock("a/held", limits), () => clerk.transaction(slowBody, limits)]) {
    expect(await errorOf(call())).toMatchObject({ message: expect.stringMatching(/4000 ms$/), lastReplies: [] });
  }
}

test("it names the servers if they are down", () =>
  clerkStory(2, {}, async ({ clerk, cluster }) => {
    await clerk.put("a/0", "");
    cluster.shutdownAll();
    await expectReason(callsOf(clerk), /4000 ms\. server \d: .*no answer/);
  }));

test("it blames no server for a held lock or a slow function", () =>
  clerkStory(2, {}, async ({ clerk, cluster, runtime }) => {
    // The failures of an earlier outage are no reason.
    cluster.shutdownAll();
    await Promise.all(callsOf(clerk).map(errorOf));
    cluster.startAll();
    await expectNoReason(clerk, runtime.clock);
  }));

test("it names the servers if they go down while the call waits for a held lock", () =>
  clerkStory(2, {}, async ({ clerk, cluster, runtime }) => {
    await clerk.lock("held", { ttlMs: 600_000 });
    runtime.clock.setTimeout(() => cluster.shutdownAll(), 2000);
    await expectReason([clerk.lock("held", { ttlMs: 600_000, timeoutMs: 10_000 })], /server \d: .*no answer/);
  }));

test("it and onWaiting name a server that answers reads but no writes", () =>
  clerkStory(1, { size: 1 }, async ({ tap, runtime }) => {
    const reasons = [];
    const clerk = makeClerk(tap.ends, { runtime, onWaiting: ({ reason }) => reasons.push(reason) });
    await clerk.put("a/0", "");
    tap.onCall = ({ method }) => (method === "KVServer.Request" ? new Promise(() => {}) : undefined);
    const timedOut = expectReason(writesOf(clerk), /server 0: no answer for \d+ ms/);
    for (let i = 0; i < 10; i++) await Promise.all([clerk.get("b"), runtime.clock.sleep(450)]);
    await timedOut;
    expect(reasons).toEqual([expect.stringMatching(/^server 0: no answer for/)]);
  }));

test("a write that is redirected to a new leader stays a reason, although a read succeeds just then", () =>
  clerkStory(1, {}, async ({ clerk, tap, runtime: { clock } }) => {
    await clerk.put("a/0", "");
    // No write is ever answered. A probe finds a new leader, and a read's reply arrives before the write is resent.
    const probeAnswered = clock.sleep(900);
    let onRedirect: (value: unknown) => void;
    const redirected = new Promise((resolve) => (onRedirect = resolve));
    tap.onCall = ({ method, end }) => {
      if (method === "KVServer.EndSession") return probeAnswered.then(() => [Status.expired, end]);
      return method === "KVServer.Request" ? new Promise(() => {}) : undefined;
    };
    tap.onReply = (reply, { method }) => {
      if (method === "KVServer.EndSession") onRedirect(reply);
      return method === "KVServer.Ask" ? redirected.then(() => reply) : reply;
    };
    void clerk.put("a/1", "");
    void clerk.get("b");
    const slowBody = () => clock.sleep(5000);
    await expectReason([clerk.transaction(slowBody, { timeoutMs: 1200 })], /1200 ms\. server \d: /);
  }));

test(
  "in a sharded store, it describes the call's own shard",
  shardStory(async (scene) => {
    const clerk = scene.clerk();
    await scene.move("b/0", "b");
    await clerk.put("b/0", "");
    scene.groups.b.shutdownAll();
    const stranded = expectReason([clerk.lock("b/1", limits)], /it is in group b; server \d/);
    await expectNoReason(clerk, scene.runtime.clock);
    await stranded;
    scene.groups.a.shutdownAll();
    await expectReason(callsOf(clerk), /it is in group a; server \d/);
    scene.map.shutdownAll();
    await expectReason(callsOf(scene.clerk()), /the shard map/);
  }),
);

test("a write that was given up in an earlier outage is no reason", () =>
  clerkStory(2, {}, async ({ clerk, cluster, runtime }) => {
    await clerk.put("a/0", "");
    cluster.shutdownAll();
    await errorOf(clerk.put("a/1", "", limits));
    await runtime.clock.sleep(5000);
    cluster.startAll();
    await clerk.get("a/0");
    const slowBody = (tx) => tx.get("a/1").then(() => runtime.clock.sleep(5000));
    expect((await errorOf(clerk.transaction(slowBody, limits))).message).toMatch(/4000 ms$/);
  }));

test("a read that was given up in an earlier outage is no reason", () =>
  clerkStory(2, {}, async ({ clerk, cluster, runtime }) => {
    await clerk.put("a/0", "");
    cluster.shutdownAll();
    await errorOf(clerk.get("a/1", limits));
    cluster.startAll();
    await clerk.put("a/0", "");
    const slowBody = () => runtime.clock.sleep(5000);
    expect((await errorOf(clerk.transaction(slowBody, limits))).message).toMatch(/4000 ms$/);
  }));

test.each([10_000, 600_000])(
  "an outage that ends while the call waits for a held lock is no reason (TTL %i)",
  (ttlMs) =>
    clerkStory(2, {}, async ({ clerk, cluster, runtime }) => {
      await clerk.lock("held", { ttlMs });
      runtime.clock.setTimeout(() => cluster.shutdownAll(), 1000);
      runtime.clock.setTimeout(() => cluster.startAll(), 1500);
      expect((await errorOf(clerk.lock("held", { ttlMs, timeoutMs: 9000 }))).message).toMatch(/9000 ms$/);
    }),
);
