// @module-tag slow

import { describe, expect, test } from "vitest";

import { Clerks, makeClerk } from "../../../kvraft/internal.js";
import { Client, NO_LIMITS, Status } from "../../../service/internal.js";
import { LEAVE } from "../../../service/messages.js";
import { simulate } from "../../../sim/index.js";
import { SEED } from "../../harness/runner/depth.js";
import { clerkStory } from "../../harness/sim/clerk-story.js";
import { track } from "../../harness/waiting.js";

const limits = { ...NO_LIMITS, historyBytes: 10_000 };
const never = (): Promise<never> => new Promise(() => {});

test("a session that is being ended delays no other client", () =>
  clerkStory(1, {}, async ({ runtime, tap }) => {
    const clerks = new Clerks(tap.ends, { runtime });
    await clerks.make().put("k", "finds the leader");
    tap.onReply = (reply, { method }) =>
      method.endsWith("Request") ? ([...(reply as readonly unknown[]), LEAVE] as never) : reply;
    tap.onCall = ({ method }) => (method.endsWith("EndSession") ? never() : undefined);
    await clerks.make().put("k", "is asked to leave");
    await runtime.clock.sleep(1);
    await expect(clerks.make().put("k", "v", { timeoutMs: 100 })).resolves.toBeUndefined();
  }));

test("a client that had to give up the only session does not wait for its own next one", () =>
  clerkStory(1, { maxSessions: 1 }, async ({ clerk: other, runtime, tap }) => {
    const clerk = new Clerks(tap.ends, { runtime }).make();
    await clerk.put("k", "takes the session");
    track(other.put("other", "asks for it").then(() => other.close()));
    await runtime.clock.sleep(200);
    for (let i = 0; i < 6; i++) await expect(clerk.put("k", "v", { timeoutMs: 1000 })).resolves.toBeUndefined();
  }));

describe("watches", () => {
  test("a quiet watch warns only when the servers stop answering", () =>
    clerkStory(1, { limits }, async ({ runtime, tap }) => {
      let warnings = 0;
      const clerk = makeClerk(tap.ends, { runtime, onWaiting: () => warnings++ });
      track(clerk.watch("k")[Symbol.asyncIterator]().next());
      await runtime.clock.sleep(60_000);
      expect(warnings).toBe(0);
      tap.onReply = never;
      await runtime.clock.sleep(6000);
      expect(warnings).toBe(1);
    }));

  test("a quiet watch stays with a healthy leader", () =>
    clerkStory(1, { limits }, async ({ clerk, runtime, tap }) => {
      await clerk.put("k", "v");
      tap.calls.length = 0;
      const changes = clerk.watch("k")[Symbol.asyncIterator]();
      for (let i = 0; i < 10; i++) {
        await Promise.all([changes.next(), runtime.clock.sleep(6000).then(() => clerk.put("k", "v"))]);
      }
      expect(new Set(tap.calls.map(({ end }) => end)).size).toBe(1);
    }));

  test.each([0, 2])("a watch that once lost %i replies leaves a frozen leader soon after its client has", (losses) =>
    clerkStory(3, { limits }, async ({ clerk, cluster, runtime, tap }) => {
      await clerk.put("other", "v");
      const change = track(clerk.watch("k")[Symbol.asyncIterator]().next());
      for (let lost = 0; lost < losses; lost++) {
        tap.onReply = (first, { method }) => {
          if (!method.endsWith("Ask")) return first;
          tap.onReply = (reply) => reply;
          return never();
        };
        await runtime.clock.sleep(60_000);
      }
      // The worst moment is just after the watch has sent its poll.
      const polls = (): number => tap.calls.filter(({ method }) => method.endsWith("Ask")).length;
      for (const asked = polls(); polls() === asked;) await runtime.clock.sleep(20);
      await runtime.clock.sleep(100);
      const frozen = tap.calls.at(-1)?.end;
      tap.onReply = (reply, { end }) => (end === frozen ? never() : reply);
      cluster.isolate(await cluster.leader());
      await clerk.put("k", "v");
      await runtime.clock.sleep(1100);
      expect(change.value?.value).toMatchObject({ revision: 2 });
    }),
  );

  test("a quiet watch repeats each lost poll after five seconds", () =>
    clerkStory(1, { limits, size: 1 }, async ({ clerk, runtime, tap }) => {
      track(clerk.watch("k", { from: 1 })[Symbol.asyncIterator]().next());
      for (let lost = 0; lost < 3; lost++) {
        await runtime.clock.sleep(30_000);
        const sentAt: number[] = [];
        const isLongPoll = (args: unknown): boolean => (args as unknown[])[1] === true;
        tap.onCall = ({ args }) => (isLongPoll(args) && sentAt.push(runtime.clock.now()) === 1 ? never() : undefined);
        await runtime.clock.sleep(30_000);
        expect(sentAt[1]! - sentAt[0]!).toBeLessThan(5100);
      }
    }));

  test("a watch doubles its wait for a change that fills the link for 12 seconds", () =>
    clerkStory(1, { limits }, async ({ clerk, runtime, tap }) => {
      await clerk.put("k", "large");
      let link = Promise.resolve();
      let copies = 0;
      tap.onReply = (reply) => {
        if (!JSON.stringify(reply).includes("large")) return reply;
        copies++;
        link = link.then(() => runtime.clock.sleep(12_000));
        return link.then(() => reply);
      };
      await clerk.watch("k", { from: 1 })[Symbol.asyncIterator]().next();
      expect(copies).toBe(2);
    }));
});

test("a client stops retrying queries whose replies saturate the link for seconds", () =>
  simulate({ seed: SEED }, async (runtime) => {
    let link = Promise.resolve();
    let calls = 0;
    const call = async <Reply>(): Promise<Reply> => {
      calls++;
      await (link = link.then(() => runtime.clock.sleep(3500)));
      return [Status.ok, 0, [1]] as Reply;
    };
    const client = new Client<never, never, string>({ name: "Slow", servers: [{ call }], runtime });
    for (let i = 0; i < 3; i++) await client.query("learns");
    calls = 0;
    for (let i = 0; i < 5; i++) await client.query("has learned");
    expect(calls).toBe(5);
  }));

test("a batcher that was idle starts with the timeout that the client's other batchers have learned", () =>
  simulate({ seed: SEED }, async (runtime) => {
    let calls = 0;
    const call = async <Reply>(): Promise<Reply> => {
      calls++;
      await runtime.clock.sleep(1400);
      return [Status.ok, 0, [1]] as Reply;
    };
    const client = new Client<never, never, string>({ name: "Slow", servers: [{ call }], runtime });
    await client.query("learns");
    await runtime.clock.sleep(5000);
    calls = 0;
    await client.query("has its own batcher", { isUrgent: true });
    expect(calls).toBe(1);
  }));
