import { expect, test } from "vitest";

import { clerkStory } from "../harness/sim/clerk-story.js";

test("the signal of a lease or lock says that close() has ended it", () =>
  clerkStory(1, {}, async ({ clerk }) => {
    const lease = await clerk.lease();
    const lock = await clerk.lock("a");
    const reasonInWork = await clerk.withLock("b", ({ signal }) => {
      void clerk.close();
      return signal.reason;
    });
    const cause = { code: "CLOSED" };
    expect(lease.signal.reason).toMatchObject({ code: "LEASE_ENDED", cause });
    expect(lease.signal.reason.message).toBe("lease: the lease has ended, because its Clerk was closed");
    for (const reason of [lock.signal.reason, reasonInWork]) expect(reason).toMatchObject({ code: "LOCK_LOST", cause });
  }));

test("the signal of a lease that an outage has ended advises a new lease", () =>
  clerkStory(1, {}, async ({ clerk, cluster, runtime }) => {
    const { signal } = await clerk.lease({ ttlMs: 1000 });
    cluster.shutdownAll();
    await runtime.clock.sleep(1000);
    expect(signal.reason.message).toContain("create a new lease");
    expect(signal.reason.cause).toBeUndefined();
  }));
