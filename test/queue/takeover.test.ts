// @module-tag slow
// Workers that die, pause or are cut off, and tasks that kill them.

import { describe, expect, test } from "vitest";

import { withDefaultTimeout } from "../../kvraft/internal.js";
import { openQueue } from "../../queue/index.js";
import {
  ascending,
  dataOf,
  deadLettersOf,
  EMPTY,
  forever,
  NAME,
  queueStory,
  QUIET,
  range,
  tasksOf,
  untilAborted,
} from "./story.js";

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

const HOURS = { limitMs: 4 * 3_600_000, servers: 1 };

/** Stores a task that has been lost in this many crashes. */
const putLost = (kv, data: string, losses: number) =>
  kv.put(`${NAME}/.tasks/ready/00000000000001-${data}/${losses}.${losses + 1}.0.${losses}.0/`, JSON.stringify(data));

test.each([1, Infinity])("a task that kills its process is buried alone and reported, with %d attempts", (attempts) =>
  queueStory(async ({ cluster, kv, queue, sleep }) => {
    const other = openQueue(kv, "t/other");
    for (const data of [0, 1, "killer", 2, 3]) await queue.add(data);
    await other.add(4);
    const done = new Set<number>();
    const letters = [];
    let kills = 0;
    const handler = async ({ data }) => {
      await new Promise((resolve) => setTimeout(resolve, data === "killer" ? 100 : 500));
      if (data !== "killer") return void done.add(data);
      kills++;
      program.crash();
      await forever();
    };
    const options = { concurrency: 8, attempts, ttlMs: 5000, ...QUIET, onDead: (letter) => letters.push(letter) };
    const program = cluster.spawn((clerk) =>
      [NAME, "t/other"].forEach((name) => openQueue(clerk, name).work(handler, options)),
    );
    while (letters.length === 0) {
      await sleep(2000);
      if (!program.isOn) program.start();
    }
    expect([kills, ascending(done), await other.counts()]).toEqual([10, range(5), EMPTY]);
    expect(letters).toMatchObject([{ data: "killer", error: expect.stringContaining("has died") }]);
    expect(await deadLettersOf(queue)).toEqual(letters);
  }, HOURS),
);

test.each([
  [[8, 0], []],
  [[9, 9], []],
  [[9, 8], ["0"]],
  [[9, 12], ["1"]],
])("a crash of tasks with %j earlier ones buries %j", (losses, buried) =>
  queueStory(async ({ kv, queue, spawn, sleep }) => {
    for (const [n, count] of losses.entries()) await putLost(kv, String(n), count);
    const program = spawn(forever, { concurrency: 2, ttlMs: 2000 });
    await sleep(1000);
    program.crash();
    await queue.pause();
    spawn(forever);
    await sleep(6000);
    expect(await dataOf(queue, "dead")).toEqual(buried);
  }),
);

test("tasks that are lost again wait for random times, and hold up no other task", () =>
  queueStory(async ({ kv, queue, spawn, sleep }) => {
    for (const n of range(12)) await putLost(kv, `lost${n}`, 3);
    const program = spawn(forever, { concurrency: 12, ttlMs: 2000 });
    await sleep(1000);
    program.crash();
    await queue.add("new");
    const starts = new Map<string, number>();
    const startMs = Date.now();
    spawn(({ data }) => void starts.set(data, (Date.now() - startMs) / 1000));
    await sleep(130_000);
    expect([starts.size, starts.get("new")]).toEqual([13, expect.toSatisfy((seconds) => seconds < 4)]);
    expect(Math.max(...starts.values())).toBeGreaterThan(30);
  }));

describe.each<[string, (world, program) => Promise<unknown>]>([
  ["a close that times out", (_, program) => program.result.then(({ worker }) => worker.close({ timeoutMs: 0 }))],
  ["a close of the Clerk", (_, program) => program.result.then(({ clerk }) => clerk.close())],
  [
    "an outage of the store",
    async ({ cluster, sleep }) => {
      for (const server of cluster.servers) cluster.machine(server).crash();
      await sleep(15_000);
      for (const server of cluster.servers) cluster.machine(server).start();
    },
  ],
])("%s", (_, interrupt) => {
  test("is no crash, but makes a task wait ever longer, and is reported", () =>
    queueStory(async (world) => {
      const { cluster, kv, queue, spawn, sleep } = world;
      // One more crash would bury it.
      await kv.put(`${NAME}/.tasks/ready/00000000000001-a/1.3.0.9.0/`, '"hangs"');
      const reports = [];
      const onError = (error, task) => task && reports.push(error.message);
      for (const waitS of [10, 20, 40]) {
        const program = cluster.spawn((clerk) => ({
          clerk,
          worker: openQueue(clerk, NAME).work(forever, { onError }),
        }));
        while ((await queue.counts()).running === 0) await sleep(1000);
        await interrupt(world, program).catch(() => {});
        const next = spawn(forever, { onError });
        while ((await queue.counts()).delayed === 0) await sleep(200);
        const [{ dueMs }] = await tasksOf(queue);
        expect(Math.ceil((dueMs - Date.now()) / 5000) * 5).toBe(waitS);
        for (const each of [program, next]) each.crash();
        await sleep(11_000);
      }
      expect(reports).toEqual([3, 4, 5].map((times) => expect.stringContaining(`interrupted ${times} times`)));
    }));
});

test("a task that hangs does not get the only slot after each restart", () =>
  queueStory(async ({ queue, sleep }) => {
    for (const data of ["hangs", ...range(5)]) await queue.add(data);
    const done = [];
    for (const _ of range(3)) {
      const worker = queue.work(({ data }) => (data === "hangs" ? forever() : done.push(data)), QUIET);
      await sleep(3000);
      await worker.close({ timeoutMs: 100 }).catch(() => {});
    }
    expect(done).toEqual(range(5));
  }));

test.each([`${NAME}/`, `${NAME}/.workers/`])("workers register again after %s is deleted", (prefix) =>
  queueStory(async ({ kv, queue, spawn, sleep }) => {
    const done = new Set<number>();
    const messages = [];
    for (const _ of range(2)) spawn(({ data }) => done.add(data), { onError: ({ message }) => messages.push(message) });
    await sleep(1000);
    await kv.deleteRange(prefix);
    for (const n of range(5)) await queue.add(n);
    await sleep(5000);
    expect([ascending(done), (await queue.status()).workers.length]).toEqual([range(5), 2]);
    expect(messages).toEqual(range(2).map(() => expect.stringContaining("registers again by itself")));
  }),
);

describe("a handler that outlasts its lease, sees no abort and returns", () => {
  /** Freezes the worker of a task for longer than its lease, while another worker is there. */
  async function runFrozen({ queue, spawn, sleep }, isOtherIdle: boolean) {
    const runs = [];
    const frozen = spawn(({ attempt }) => new Promise((resolve) => setTimeout(resolve, 2000, runs.push(attempt))));
    await sleep(1000);
    frozen.pause();
    if (!isOtherIdle) await queue.pause();
    spawn(({ attempt }) => (runs.push(attempt), forever()));
    await sleep(15_000);
    frozen.resume();
    await sleep(3000);
    return [runs, await queue.counts()];
  }

  test.each([0, 6])("ends its task, also after a takeover and %i earlier losses", (losses) =>
    queueStory(async (world) => {
      await putLost(world.kv, "slow", losses);
      expect(await runFrozen(world, false)).toEqual([[losses + 1], EMPTY]);
    }),
  );

  test("leaves its task to a worker that has it by then", () =>
    queueStory(async (world) => {
      await world.queue.add(1);
      expect(await runFrozen(world, true)).toEqual([[1, 2], { ...EMPTY, running: 1 }]);
    }));

  test("ends its task once the store is back", () =>
    queueStory(async ({ cluster, queue, spawn, sleep }) => {
      let runs = 0;
      spawn(() => sleep(2000).then(() => runs++));
      await queue.add(1);
      await sleep(1000);
      for (const server of cluster.servers) cluster.machine(server).crash();
      await sleep(30_000);
      for (const server of cluster.servers) cluster.machine(server).start();
      await sleep(20_000);
      expect([runs, await queue.counts()]).toEqual([1, EMPTY]);
    }));
});

test.each([{}, { taskTimeoutMs: 1500 }])(
  "finish waits out a pause of the store, with a default timeout and %j",
  (options) =>
    queueStory(
      async ({ cluster, kv, queue, sleep }) => {
        const handler = ({ finish }) => sleep(1000).then(() => finish((tx) => tx.put("t/receipt", "paid")));
        cluster.spawn(
          (clerk) => void openQueue(withDefaultTimeout(clerk, 2000), NAME).work(handler, { attempts: 1, ...options }),
        );
        await queue.add(1);
        await sleep(500);
        cluster.machine(0).pause();
        await sleep(4000);
        cluster.machine(0).resume();
        await sleep(5000);
        expect([await kv.get("t/receipt"), await queue.counts()]).toEqual(["paid", EMPTY]);
      },
      { servers: 1 },
    ),
);

test("a worker reads the data of no more tasks at a time than it has slots, in a takeover and beside others' tasks", () =>
  queueStory(async ({ cluster, queue, spawn, sleep }) => {
    await Promise.all(range(36).map((n) => queue.add(n)));
    const fleet = range(3).map(() => spawn(forever, { concurrency: 12, ttlMs: 2000 }));
    await sleep(1000);
    for (const program of fleet.slice(1)) program.crash();
    await sleep(4000);
    fleet[0].crash();

    const done = new Set<number>();
    const reads = { pending: 0, most: 0 };
    cluster.spawn((clerk) => {
      const list = async (prefix, options) => {
        const page = await clerk.list(prefix, options);
        if (!prefix.includes("/.tasks/") || options.keysOnly) return page;
        reads.most = Math.max(reads.most, (reads.pending += page.entries.length));
        await sleep(20);
        reads.pending -= page.entries.length;
        return page;
      };
      openQueue({ ...clerk, list }, NAME).work(({ data }) => sleep(300).then(() => done.add(data)), { concurrency: 2 });
    });
    await sleep(60_000);
    expect([done.size, reads.most]).toEqual([36, expect.toSatisfy((most) => most <= 6)]);
  }));
