// A holder that blocks its event loop runs no timer, so its signal must read the clock itself.
import { expect, test } from "vitest";

import { makeClerk, type Clerk } from "../../../../kvraft/index.js";
import { clerkStory } from "../../../harness/sim/clerk-story.js";
import { oneServer } from "../../../harness/sim/distant-clerks.js";
import { forSeeds } from "../../../harness/sim/seeds.js";

/** `block` moves the clerk's time beyond the default TTL, without running a timer. */
const story = (tell: (clerk: Clerk, block: () => void) => Promise<void>): Promise<void> =>
  clerkStory(1, {}, ({ cluster, runtime }) => {
    let blockedMs = 0;
    const clerk = makeClerk(cluster.clientEnds(), { runtime: { ...runtime, suspendedMs: () => blockedMs } });
    return tell(clerk, () => void (blockedMs += 60_000));
  });

type Work = (held: { readonly signal: AbortSignal }) => void;

const HOLDERS: Record<string, (clerk: Clerk, work: Work) => Promise<unknown>> = {
  lease: (clerk, work) => clerk.lease().then(work),
  lock: (clerk, work) => clerk.lock("l").then(work),
  elect: (clerk, work) => clerk.elect("l", "me").then(work),
  withLock: (clerk, work) => clerk.withLock("l", { signal: new AbortController().signal }, work),
  every: (clerk, work) =>
    new Promise<Parameters<Work>[0]>((resolve) => void clerk.every("j", 1000, resolve)).then(work),
};

test.each(Object.entries(HOLDERS))("the signal of %s reports the loss at once", (name, hold) =>
  story(async (clerk, block) => {
    await hold(clerk, ({ signal }) => {
      const followers = [AbortSignal.any([signal]), new Request("http://localhost/", { signal }).signal];
      signal.throwIfAborted();
      block();
      const code = name === "lease" ? "LEASE_ENDED" : "LOCK_LOST";
      expect(() => signal.throwIfAborted()).toThrow(expect.objectContaining({ code }));
      for (const follower of followers) expect(follower.reason).toBe(signal.reason);
    });
  }),
);

test("a holder that only listens, and is cut off before its first renewal, hears of the loss within the TTL", () =>
  forSeeds(1, async (runtime) => {
    const server = oneServer(runtime);
    const lock = await server.clerk().lock("l", { ttlMs: 3000 });
    const reasons: unknown[] = [];
    lock.signal.addEventListener("abort", () => reasons.push(lock.signal.reason));
    server.silence();

    await runtime.clock.sleep(3000);
    expect(reasons).toMatchObject([{ code: "LOCK_LOST" }]);
  }));

test("aborted and reason each read the clock, unless the lock was released", () =>
  story(async (clerk, block) => {
    const [first, second, released] = await Promise.all([clerk.lock("a"), clerk.lock("b"), clerk.lock("c")]);
    await released.release();
    block();
    expect(first.signal.aborted).toBe(true);
    expect(second.signal.reason).toMatchObject({ code: "LOCK_LOST" });
    expect(released.signal.aborted).toBe(false);
  }));

test("a job that blocks without reading its signal completes its period", () =>
  story(async (clerk, block) => {
    const periods: number[] = [];
    await new Promise<void>((resolve) => {
      clerk.every("j", 1000, ({ dueMs }) => (periods.push(dueMs) === 1 ? block() : resolve()));
    });
    expect(new Set(periods).size).toBe(2);
  }));
