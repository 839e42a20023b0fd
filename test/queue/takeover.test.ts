// @module-tag slow
// Workers that die, pause or are cut off, and tasks that kill them.

import { expect, test } from "vitest";

import { withDefaultTimeout } from "../../kvraft/internal.js";
import { openQueue } from "../../queue/index.js";
import { ascending, deadLettersOf, EMPTY, forever, NAME, queueStory, QUIET, range } from "./story.js";

test("a dead worker's task is taken over after its TTL, ahead of the backlog", () =>
  queueStory(async ({ queue, spawn, sleep }) => {
    const doomed = spawn(forever, { ttlMs: 5000 });
    await Promise.all(range(30).map((n) => queue.add(n)));
    await sleep(1000);
    const runs = [];
    spawn(({ data, attempt }) => (runs.push({ data, attempt, atMs: Date.now() }), sleep(1000)));
    await sleep(1000);
    const crashMs = Date.now();
    doomed.crash();

    await sleep(8000);
    const [taken, ...others] = runs.filter(({ data }) => data === 0);
    expect([taken.attempt, others]).toEqual([2, []]);
    // The last renewal was at most a third of the TTL before the crash.
    expect(taken.atMs - crashMs).toBeGreaterThan(3300);
  }));

test("with no worker left, a dead worker's tasks count as ready, and the next worker runs them", () =>
  queueStory(async ({ kv, queue, spawn, sleep }) => {
    const doomed = spawn(forever, { concurrency: 2 });
    await Promise.all(range(3).map((n) => queue.add(n)));
    await sleep(1000);
    expect(await queue.counts()).toEqual({ ...EMPTY, running: 2, ready: 1 });
    doomed.crash();
    await sleep(12_000);
    expect(await queue.counts()).toEqual({ ...EMPTY, ready: 3 });

    spawn(() => {});
    await sleep(2000);
    expect([await queue.counts(), (await kv.list(`${NAME}/.claims/`)).entries]).toEqual([EMPTY, []]);
  }));

test("a new dispatcher leaves the running tasks with their workers", () =>
  queueStory(async ({ queue, spawn, sleep }) => {
    const dispatcher = queue.work(() => {});
    await sleep(500);
    const runs = [];
    for (const _ of range(2)) spawn(({ data }) => (runs.push(data), forever()), { concurrency: 3 });
    await sleep(500);
    await Promise.all(range(6).map((n) => queue.add(n)));
    await sleep(500);
    const before = [...runs];
    await dispatcher.close();
    await sleep(20_000);
    expect([runs, before.length]).toEqual([before, 5]);
  }));

test("a paused worker's signal has aborted when it resumes, and its finish fails", () =>
  queueStory(async ({ cluster, kv, queue, spawn, sleep }) => {
    const seen = [];
    const handler = async ({ signal, finish, attempt }) => {
      if (attempt === 1) await new Promise((resolve) => setTimeout(resolve, 2000));
      const isAborted = signal.aborted;
      const code = await finish((tx) => tx.put("t/by", String(attempt))).catch((error) => error.code);
      seen.push([attempt, isAborted, code]);
    };
    const paused = spawn(handler);
    await queue.add(1);
    await sleep(1000);
    paused.pause();
    spawn(handler);
    await cluster.clock.sleep(15_000);
    paused.resume();
    await sleep(3000);
    expect(seen).toEqual([
      [2, false, undefined],
      [1, true, "LEASE_ENDED"],
    ]);
    expect(await kv.get("t/by")).toBe("2");
  }));

test("a handler that returns because its signal has aborted does not end its task", () =>
  queueStory(async ({ cluster, queue, spawn, sleep }) => {
    const attempts = [];
    const untilAborted = (signal) => new Promise((resolve) => signal.addEventListener("abort", resolve));
    const program = spawn(({ attempt, signal }) => (attempts.push(attempt), attempt > 1 || untilAborted(signal)));
    await queue.add(1);
    await sleep(1000);
    const heal = cluster.partition([program]);
    await sleep(15_000);
    heal();
    await sleep(15_000);
    expect([attempts, await queue.counts()]).toEqual([[1, 2], EMPTY]);
  }));

test("a frozen dispatcher stops the other workers for under four seconds, whatever its ttlMs", () =>
  queueStory(async ({ queue, spawn, sleep }) => {
    const dispatcher = spawn(forever, { ttlMs: 600_000 });
    await queue.add("blocks");
    await sleep(1000);
    const runs = [];
    spawn(({ data }) => void runs.push(data));
    await sleep(1000);
    dispatcher.pause();
    await queue.add("next");
    await sleep(4000);
    expect(runs).toEqual(["next"]);
  }));

test("a round of a former dispatcher is refused, however late it arrives", () =>
  queueStory(async ({ cluster, queue, spawn, sleep }) => {
    const runs = [];
    let deliver;
    const isRound = (writes) => writes.some(([kind, key]) => kind === "put" && key.includes("/.claims/"));
    const former = cluster.spawn((clerk) => {
      const compare = (conditions, writes, ...rest) => {
        if (!isRound(writes) || deliver) return clerk.compare(conditions, writes, ...rest);
        deliver = () => cluster.clerk().compare(conditions, writes);
        return forever();
      };
      openQueue({ ...clerk, compare }, NAME).work(forever, { ttlMs: 600_000, ...QUIET });
    });
    await queue.add(1);
    await sleep(1000);
    former.crash();
    spawn(({ data }) => (runs.push(data), forever()));
    await sleep(5000);
    expect((await deliver()).ok).toBe(false);
  }));

test("a worker outlasts an outage that is longer than its Clerk's default timeout", () =>
  queueStory(async ({ cluster, queue, sleep }) => {
    const done = new Set<number>();
    const codes = [];
    const handler = ({ data }) => sleep(500).then(() => done.add(data));
    const onError = (error) => codes.push(error.code);
    cluster.spawn((clerk) => void openQueue(withDefaultTimeout(clerk, 2000), NAME).work(handler, { onError }));
    await Promise.all(range(10).map((n) => queue.add(n)));
    await sleep(1500);
    for (const server of cluster.servers) cluster.machine(server).crash();
    await sleep(120_000);
    for (const server of cluster.servers) cluster.machine(server).start();
    await sleep(40_000);
    expect([ascending(done), codes, await queue.counts()]).toEqual([range(10), ["LEASE_ENDED"], EMPTY]);
  }));

/** Runs one process with a worker for each queue, and restarts it whenever the task "killer" has crashed it. */
async function runWithKillers({ cluster, sleep }, names: string[], options) {
  const result = { kills: 0, done: [] };
  const handler = async ({ data }) => {
    await new Promise((resolve) => setTimeout(resolve, data === "killer" ? 100 : 500));
    if (data !== "killer") return void result.done.push(data);
    result.kills++;
    program.crash();
    await forever();
  };
  const program = cluster.spawn((clerk) => {
    for (const name of names) openQueue(clerk, name).work(handler, { ttlMs: 2000, ...QUIET, ...options });
  });
  for (const _ of range(120)) {
    await sleep(1000);
    if (!program.isOn) program.start();
  }
  return result;
}

test.each([1, 5, Infinity])("a task that kills its process is buried alone, with %d attempts", (attempts) =>
  queueStory(async (world) => {
    const { queue } = world;
    for (const data of [0, 1, "killer", 2, 3]) await queue.add(data);
    const { kills, done } = await runWithKillers(world, [NAME], { concurrency: 8, attempts });
    expect([kills, ascending(done)]).toEqual([4, range(4)]);
    expect(await deadLettersOf(queue)).toMatchObject([{ data: "killer", error: expect.stringContaining("has died") }]);
  }),
);

test("several killers take no neighbour with them, also not from another queue of the process", () =>
  queueStory(async (world) => {
    const other = openQueue(world.kv, "t/other");
    for (const data of [0, "killer", 1, 2, "killer", 3, "killer", 4]) await world.queue.add(data);
    await other.add(5);
    const { done } = await runWithKillers(world, [NAME, "t/other"], { concurrency: 3, attempts: 1 });
    expect(ascending(new Set(done))).toEqual(range(6));
    expect((await deadLettersOf(world.queue)).map(({ data }) => data)).toEqual(["killer", "killer", "killer"]);
    expect(await other.counts()).toEqual(EMPTY);
  }));

test("a task that is only ever given to dead workers does not become a dead letter", () =>
  queueStory(async ({ kv, queue, spawn, sleep }) => {
    // This worker dispatches, and has no slot left.
    spawn(forever);
    await queue.add("long");
    await sleep(1000);
    await queue.add("unlucky");
    for (const worker of range(7)) {
      // Of a worker that has just died, only this key is left.
      await kv.put(`${NAME}/.workers/${worker}`, "1", { ttlMs: 2000 });
      await sleep(4000);
    }

    const attempts = [];
    spawn(({ attempt }) => void attempts.push(attempt), { attempts: 1 });
    await sleep(2000);
    expect([attempts, await queue.counts()]).toEqual([[8], { ...EMPTY, running: 1 }]);
  }));

test("a suspect that waits for a handler which hangs holds the others up for ten seconds", () =>
  queueStory(async ({ kv, queue, spawn, sleep }) => {
    const runs = [];
    spawn(({ data }) => (runs.push(data), data !== "hangs" || forever()), { concurrency: 4 });
    await queue.add("hangs");
    await sleep(1000);
    await kv.put(`${NAME}/.tasks/ready/00000000000001-a/0.3.0.2.0/`, '"suspect"');
    await queue.add("quick");
    await sleep(9000);
    expect(runs).toEqual(["hangs"]);
    await sleep(2000);
    expect(runs).toEqual(["hangs", "suspect", "quick"]);
  }));

test("a suspect that hangs holds the others up for ten seconds", () =>
  queueStory(async ({ kv, queue, spawn, sleep }) => {
    await kv.put(`${NAME}/.tasks/ready/00000000000001-a/0.3.0.2.0/`, '"suspect"');
    await queue.add("quick");
    const runs = [];
    spawn(({ data }) => (runs.push(data), data === "quick" || forever()), { concurrency: 4 });
    await sleep(9000);
    expect(runs).toEqual(["suspect"]);
    await sleep(2000);
    expect(runs).toEqual(["suspect", "quick"]);
  }));

test("suspects that hang each get a turn, and are not blamed for the crashes after it", () =>
  queueStory(async ({ kv, queue, spawn, sleep }) => {
    // Each has been lost alone once already.
    for (const n of range(2)) await kv.put(`${NAME}/.tasks/ready/00000000000001-${n}/0.3.0.2.1/`, String(n));
    const runs = [];
    const program = spawn(({ data }) => (runs.push(data), forever()), { concurrency: 4, ttlMs: 2000 });
    await sleep(32_000);
    expect(runs).toEqual([0, 1]);
    program.crash();
    spawn(() => {});
    await sleep(6000);
    expect(await queue.counts()).toEqual(EMPTY);
  }));

test("a task that takes a minute to kill its process is buried too", () =>
  queueStory(async ({ queue, spawn, sleep }) => {
    await queue.add("slow killer");
    const kill = () => new Promise(() => setTimeout(() => program.crash(), 60_000));
    const program = spawn(kill, { ttlMs: 2000 });
    for (const _ of range(50)) {
      await sleep(10_000);
      if (!program.isOn) program.start();
    }
    expect(await deadLettersOf(queue)).toMatchObject([{ data: "slow killer", attempt: 7 }]);
  }));

test("another queue's worker closes at once during a suspect's turn, and hands its task on", () =>
  queueStory(async ({ cluster, kv, queue, sleep }) => {
    await kv.put(`${NAME}/.tasks/ready/00000000000001-a/0.9.0.8.0/`, '"suspect"');
    queue.work(forever, QUIET);
    await sleep(1000);
    const other = openQueue(kv, "t/other");
    const runs = [];
    const worker = other.work(() => runs.push("paused"));
    await other.add(1);
    await sleep(1000);
    cluster.spawn((clerk) => void openQueue(clerk, "t/other").work(() => runs.push("idle")));
    await sleep(5000);
    expect(runs).toEqual(["idle"]);
    await worker.close({ timeoutMs: 1000 });
  }));

test("a suspect that loses its lease as its turn ends keeps its slot until it stops", () =>
  queueStory(async ({ cluster, kv, spawn, sleep }) => {
    await kv.put(`${NAME}/.tasks/ready/00000000000001-a/0.3.0.2.0/`, '"suspect"');
    const attempts = [];
    const program = spawn(({ attempt }) => (attempts.push(attempt), forever()));
    await sleep(8000);
    const heal = cluster.partition([program]);
    await sleep(15_000);
    heal();
    await sleep(30_000);
    expect(attempts).toEqual([3]);
  }));

/** Stores tasks that have lost their worker twice. */
async function putSuspects(kv, count: number): Promise<void> {
  for (const n of range(count)) await kv.put(`${NAME}/.tasks/ready/0000000000000${n}-a/0.3.0.2.0/`, String(n));
}

test("between two turns, another queue of the Clerk runs, and the next turn waits for the earlier suspect", () =>
  queueStory(async ({ cluster, kv, sleep }) => {
    await putSuspects(kv, 5);
    const runs = [];
    const record = ({ data }) => (runs.push(data), data === "urgent" || forever());
    cluster.spawn((clerk) =>
      [NAME, "t/urgent"].forEach((name) => openQueue(clerk, name).work(record, { concurrency: 8 })),
    );
    await sleep(1000);
    await openQueue(kv, "t/urgent").add("urgent");
    await sleep(18_000);
    expect(runs).toEqual([0, "urgent"]);
    await sleep(4000);
    expect(runs).toEqual([0, "urgent", 1]);
  }));

test("a suspect does not start if its worker begins to close while it notes the turn", () =>
  queueStory(async ({ kv, queue, sleep }) => {
    await putSuspects(kv, 1);
    const runs = [];
    let closing;
    const compare = (conditions, writes, ...rest) => {
      if (writes[0][1].endsWith("/.alone")) closing = worker.close();
      return kv.compare(conditions, writes, ...rest);
    };
    const worker = openQueue({ ...kv, compare }, NAME).work(({ data }) => runs.push(data));
    await sleep(2000);
    await closing;
    expect([runs, await queue.counts()]).toEqual([[], { ...EMPTY, ready: 1 }]);
  }));
