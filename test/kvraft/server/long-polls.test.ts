// The query `changes` is a long poll, which waits for the next change.

import { expect, test } from "vitest";

import { KV_SERVICE, makeClerk, QueryKind, startKVServer } from "../../../kvraft/internal.js";
import { OkReplyAt, type Reply } from "../../../service/internal.js";
import { simulate } from "../../../sim/index.js";
import { ServiceCluster } from "../../../tools/labs/clusters/service-cluster.js";
import { SEED } from "../../harness/runner/depth.js";

const story = (tell) => () =>
  simulate({ seed: SEED, limitMs: 60_000 }, async (runtime) => {
    const cluster = new ServiceCluster(runtime, 1, (context) =>
      startKVServer({ ...context, maxRaftState: -1, runtime }),
    );
    const clerk = makeClerk(cluster.clientEnds(), { runtime });
    await clerk.put("a", "1");
    await clerk.put("b", "1");

    /** Resolves to the revision to ask for next, and to each revision's number with its keys. */
    const poll = async (from: number) => {
      const args = [[[QueryKind.changes, "", from]], /* isLongPoll */ true];
      const reply = await cluster.clientEnds()[0]!.call<Reply>(`${KV_SERVICE}.Ask`, args);
      const [[next, revisions]] = reply![OkReplyAt.answers];
      return [next, revisions.map(([revision, ...rows]) => [revision, ...rows.map(([key]) => key)])];
    };
    await tell({ clerk, poll, clock: runtime.clock, status: () => cluster.nodes[0]!.status() });
  });

test(
  "a poll from an earlier revision gets each later one once",
  story(async ({ poll }) => {
    expect(await poll(1)).toEqual([
      3,
      [
        [1, "a"],
        [2, "b"],
      ],
    ]);
  }),
);

test(
  "a waiting poll gets all keys of the next revision",
  story(async ({ clerk, poll, clock }) => {
    const waiting = poll(3);
    await clock.sleep(100);
    await clerk.deleteRange("");
    expect(await waiting).toEqual([4, [[3, "a", "b"]]]);
  }),
);

test(
  "an idle poll is released with the revision that it has waited for",
  story(async ({ poll, status }) => {
    expect(await poll(3)).toEqual([3, []]);
    expect(status().watchers).toBe(0);
  }),
);
