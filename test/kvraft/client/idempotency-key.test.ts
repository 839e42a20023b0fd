// Runs the guide's recipe for repeating a failed write, as printed.

import { expect, test } from "vitest";

import { type Clerk, makeClerk } from "../../../kvraft/index.js";
import { readText } from "../../harness/documents.js";
import { clerkStory } from "../../harness/sim/clerk-story.js";

const [recipe] = /^function appendOnce[^]*?^}$/m.exec(readText("docs/use/node.md"))!;
const { default: recipeFor } = await import(
  `data:text/javascript,${encodeURIComponent(`export default (kv) => ${recipe}`)}`
);

const RIVALS = {
  none: async () => {},
  appends: (rival: Clerk) => rival.append("notes/1", "R"),
  overwrites: (rival: Clerk) => rival.put("notes/1", "R"),
};

test.each([
  ["reply", "none", "a"],
  ["reply", "appends", "aR"],
  ["reply", "overwrites", "R"],
  ["request", "none", "a"],
  ["request", "appends", "Ra"],
  ["request", "overwrites", "Ra"],
] as const)("a repeated write applies once after a lost %s (rival: %s)", (lost, action, expected) =>
  clerkStory(1, {}, async ({ runtime, cluster, clerk, tap }) => {
    const rival = makeClerk(cluster.clientEnds(), { runtime });
    const appendOnce = recipeFor({ transaction: (body) => clerk.transaction(body, { timeoutMs: 5000 }) });
    // This opens the session, so the next request is the commit.
    await clerk.put("other", "1");

    const isWrite = ({ method }) => method === "KVServer.Request";
    if (lost === "reply") {
      tap.onReply = (reply, call) => (isWrite(call) ? null : reply);
    } else {
      tap.onCall = (call) => (isWrite(call) ? Promise.resolve(null) : undefined);
    }
    await expect(appendOnce("id-1", "a")).rejects.toMatchObject({ code: "TIMEOUT", maybeApplied: true });
    expect(await rival.get("notes/1")).toBe(lost === "reply" ? "a" : "");

    await RIVALS[action](rival);
    tap.onReply = (reply) => reply;
    tap.onCall = () => undefined;
    await appendOnce("id-1", "a");
    expect(await rival.get("notes/1")).toBe(expected);

    await appendOnce("id-2", "b");
    expect(await rival.get("notes/1")).toBe(`${expected}b`);
  }),
);
