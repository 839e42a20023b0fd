// The queue works on nodes of the latest release, and through their upgrade.
import { expect, test } from "vitest";

import { until } from "../harness/waiting.js";
import { current, latest } from "./build.js";
import { LIMIT, MixedCluster, WAIT_MS } from "./cluster.js";

test("each task commits once, before and during a rolling upgrade", async () => {
  const cluster = await MixedCluster.create({}, 3);
  await cluster.startWith(latest);
  await using client = current.library.connect({ nodes: cluster.nodes });
  const kv = client.clerk;
  const queue = current.load("kvraft/queue").openQueue(kv, "mail");
  const handler = ({ attempt, finish }) => {
    if (attempt === 1) throw new Error("not yet");
    return finish((tx) => current.library.incrementOnCommit(tx, "mail/sent"));
  };
  await using _worker = queue.work(handler, { concurrency: 8, backoffMs: 10, onError() {} });

  for (const id of [0, 1, 2, 3]) {
    await Promise.all(Array.from({ length: 50 }, (_, n) => queue.add(n, LIMIT)));
    if (id > 0) await cluster.restartWith(id, current);
    await until(WAIT_MS, "the tasks are done", async () => Number(await kv.get("mail/sent", LIMIT)) >= 50 * (id + 1));
  }
  expect(await kv.get("mail/sent", LIMIT)).toBe("200");
  expect(await queue.counts(LIMIT)).toEqual({ ready: 0, delayed: 0, running: 0, dead: 0 });
});
