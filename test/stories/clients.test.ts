import { expect, test } from "vitest";

import { TimeoutError } from "../../runtime/index.js";
import { clerkStory } from "../harness/sim/clerk-story.js";
import { append, logStory, register, write } from "../harness/sim/log-story.js";
import { track } from "../harness/waiting.js";

test("a client that times out learns that the outcome is unknown, and its write is visible later", () =>
  clerkStory(1, {}, async ({ clerk, tap }) => {
    // No reply of a write reaches the client, and it gives up after a second.
    await clerk.put("k", "a");
    tap.onReply = (reply, { method }) => (method === "KVServer.Request" ? null : reply);
    const error: unknown = await clerk.append("k", "b", { timeoutMs: 1000 }).catch((reason: unknown) => reason);
    // The error does not say that nothing happened, for it did.
    expect(error).toBeInstanceOf(TimeoutError);
    expect(error).toMatchObject({ maybeApplied: true });
    tap.onReply = (reply) => reply;
    expect(await clerk.get("k")).toBe("ab");
    // A write that was never sent has certainly not happened.
    const unsent = await clerk.append("k", "c", { timeoutMs: 0 }).catch((reason: unknown) => reason);
    expect(unsent).toMatchObject({ code: "TIMEOUT", maybeApplied: false });
    expect(await clerk.get("k")).toBe("ab");
  }));

test(
  "a request that is already applied is not proposed again",
  logStory(async (story) => {
    // A leader takes a command, and it commits.
    const submitted = track(story.rsm.submit(register()));
    story.log.commit(1);
    await story.settled();
    expect(submitted.value).toEqual([1]);
    // A follower's commands are applied here as well, each once.
    story.log.become(true, 2);
    story.log.entries.push({ term: 2, command: write(1, 1, append("k", "x")) });
    story.log.commit(2);
    await story.settled();
    expect(story.value("k")).toBe("x");
    // The log has these two entries and no more.
    expect(story.log.entries).toHaveLength(2);
  }),
);
