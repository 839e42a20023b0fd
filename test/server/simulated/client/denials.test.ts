// @module-tag slow

import { expect, test } from "vitest";

import { nodeStory } from "../../../harness/sim/node-story.js";

test(
  "a denied call was certainly not applied, unless it had to be sent again",
  nodeStory(async (net, leader) => {
    const secret = await net.connect().users.set("web", { read: ["a/"], write: ["a/"] });
    const { clerk } = net.connect({ secret });
    await net.runtime.clock.sleep(1000);
    const lease = await clerk.lease();
    const calls = [
      () => clerk.put("b", "x"),
      () => clerk.put("b", "x", { lease }),
      () => clerk.deleteRange(""),
      () => clerk.list(""),
      () => clerk.transaction((tx) => tx.put("b", "x")),
      () => clerk.lock("b"),
      () => clerk.tryLock("b"),
      () => clerk.elect("b", "me"),
    ];
    for (const call of calls) {
      await expect(call()).rejects.toMatchObject({ code: "NOT_PERMITTED", maybeApplied: false });
    }
    // The next write must go straight to the dead leader, so the client needs an idle session.
    await clerk.put("a/k", "x");
    await net.runtime.clock.sleep(100);
    net.crash(leader);
    await expect(clerk.put("b", "x")).rejects.toMatchObject({ code: "NOT_PERMITTED", maybeApplied: true });
  }),
);
