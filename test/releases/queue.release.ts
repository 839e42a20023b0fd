// The queue works on nodes of the latest release, and beside its workers.
import { join } from "node:path";

import { expect, onTestFinished, test } from "vitest";

import { Child } from "../../tools/launcher/index.js";
import { ROOT } from "../harness/documents.js";
import { scratch } from "../harness/process/nodes.js";
import { until } from "../harness/waiting.js";
import { current, latest, type Build } from "./build.js";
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
  await using _worker = queue.work(handler, { concurrency: 8, backoffMs: 10, onError() {}, onDead() {} });

  for (const id of [0, 1, 2, 3]) {
    await Promise.all(Array.from({ length: 50 }, (_, n) => queue.add(n, LIMIT)));
    if (id > 0) await cluster.restartWith(id, current);
    await until(WAIT_MS, "the tasks are done", async () => Number(await kv.get("mail/sent", LIMIT)) >= 50 * (id + 1));
  }
  expect(await kv.get("mail/sent", LIMIT)).toBe("200");
  expect(await queue.counts(LIMIT)).toEqual({ ready: 0, delayed: 0, running: 0, dead: 0 });
});

test("workers of both releases are killed in a deploy and a rollback, and each task commits once", async () => {
  const dataDir = scratch();
  await using kv = await current.library.openStore({ dataDir, shared: true });
  await using oldKv = await latest.library.openStore({ dataDir, shared: true });
  const queue = current.load("kvraft/queue").openQueue(kv, "mail");
  const adders = [queue, latest.load("kvraft/queue").openQueue(oldKv, "mail")];
  const start = async (build: Build): Promise<Child> => {
    const child = new Child(process.execPath, [join(ROOT, "test/releases/programs/worker.mjs"), dataDir], {
      cwd: build.directory,
    });
    onTestFinished(() => child.kill());
    await until(WAIT_MS, "the worker has started", () => child.stdout.includes("ready"));
    return child;
  };

  const TASKS = 200;
  const steps = [current, current, latest, latest];
  const workers = [await start(latest), await start(latest)];
  for (const [step, build] of steps.entries()) {
    const numbers = Array.from({ length: TASKS }, (_, i) => step * TASKS + i);
    await Promise.all(numbers.map((n) => adders[n % 2].add(n, { ...LIMIT, ...(n % 3 === 0 && { id: `id-${n}` }) })));
    await until(
      WAIT_MS,
      "the step's tasks run",
      async () => (await kv.list("mail/done/", LIMIT)).entries.length > step * TASKS + 20,
    );
    await workers.shift()!.kill();
    workers.push(await start(build));
  }

  await until(2 * WAIT_MS, "all tasks are done", async () =>
    Object.values(await queue.counts(LIMIT)).every((count) => count === 0),
  );
  const { entries } = await kv.list("mail/done/", LIMIT);
  expect([entries.length, new Set(entries.map(({ value }) => value))]).toEqual([steps.length * TASKS, new Set(["1"])]);
  for (const adder of adders) {
    expect([await adder.add(0, { id: "id-0" }), await adder.add(3, { id: "id-3" })]).toEqual([false, false]);
  }
});
