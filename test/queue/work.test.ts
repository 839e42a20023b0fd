// What a worker does while no process dies.

import { AsyncLocalStorage } from "node:async_hooks";

import { describe, expect, onTestFinished, test, vi } from "vitest";

import { incrementOnCommit } from "../../kvraft/index.js";
import { openQueue, TaskError, type Worker } from "../../queue/index.js";
import { KvraftError, realRuntime } from "../../runtime/index.js";
import { openStore } from "../../server/index.js";
import { expectWarnings } from "../harness/warnings.js";
import {
  ascending,
  deadLettersOf,
  EMPTY,
  forever,
  NAME,
  queueStory,
  QUIET,
  range,
  tasksOf,
  untilDrained,
} from "./story.js";

/** A worker prefetches only if a few round trips take less than 50 ms. */
const FAST = { conditions: { delayMs: [0.1, 0.5] } };

describe("order and time", { tags: "slow" }, () => {
  test("tasks start in the order in which they are due, and none before", () =>
    queueStory(async ({ queue, spawn, sleep }) => {
      const startMs = Date.now();
      await queue.add("late", { delayMs: 60_000 });
      for (const name of ["a", "b"]) await queue.add(name);
      const starts = new Map<string, number>();
      spawn(({ data }) => void starts.set(data, Date.now() - startMs));
      await sleep(1000);
      await queue.add("soon", { delayMs: 2000 });
      expect(await queue.counts()).toEqual({ ...EMPTY, delayed: 2 });

      await sleep(60_000);
      expect([...starts.keys()]).toEqual(["a", "b", "soon", "late"]);
      expect(Math.floor(starts.get("soon") / 1000)).toBe(3);
      expect(Math.floor(starts.get("late") / 1000)).toBe(60);
    }));

  test("a task without a delay starts at once, even if its adder's clock is an hour ahead", () =>
    queueStory(async ({ kv, spawn, sleep }) => {
      await kv.put(`${NAME}/.tasks/ready/0${Date.now() + 3_600_000}-a/0.1.0.0.0/`, "7");
      const seen = [];
      spawn(({ data }) => void seen.push(data));
      await sleep(1000);
      expect(seen).toEqual([7]);
    }));

  test("a backlog of several pages runs once and in order, also if it is added under an idle worker", async () => {
    await using kv = await openStore();
    const queue = openQueue<number>(kv, NAME);
    const addAll = (from: number) =>
      kv.transaction((tx) => Promise.all(range(2500).map((n) => queue.add(from + n, { tx }))));
    const seen: number[] = [];
    await addAll(0);
    await using _worker = queue.work(({ data }) => seen.push(data), { concurrency: 300 });
    await expect.poll(() => seen.length, { timeout: 60_000 }).toBe(2500);
    await addAll(2500);
    await expect.poll(() => seen.length, { timeout: 60_000 }).toBe(5000);
    expect(seen).toEqual(range(5000));
  });

  test("workers share the tasks, and none exceeds its concurrency, even after finish", () =>
    queueStory(async ({ cluster, queue, spawn, sleep }) => {
      const most = [0, 0];
      for (const [worker, concurrency] of [2, 5].entries()) {
        let running = 0;
        const handler = async ({ finish }) => {
          most[worker] = Math.max(most[worker], ++running);
          await finish(() => {});
          await sleep(1000);
          running--;
        };
        spawn(handler, { concurrency });
      }
      await sleep(500);
      await Promise.all(range(30).map((n) => queue.add(n)));
      await untilDrained(queue, cluster.clock, 500);
      expect(most).toEqual([2, 5]);
    }));

  test("a worker prefetches quick tasks, and returns them at no cost when one turns out to be slow", () =>
    queueStory(async ({ kv, queue, spawn, sleep }) => {
      const first = [];
      const second = [];
      await Promise.all(range(40).map((n) => queue.add(n)));
      await new Promise<void>((onSlow) => spawn(({ data }) => (data < 30 ? first.push(data) : (onSlow(), forever()))));
      const { entries } = await kv.list(`${NAME}/.claims/`);
      expect(entries.flatMap(({ value }) => JSON.parse(value)).length).toBeGreaterThan(1);
      expect(await queue.counts()).toEqual({ ...EMPTY, running: 1, ready: 9 });

      spawn(({ data, attempt }) => void second.push([data, attempt]));
      await sleep(2000);
      expect(first).toEqual(range(30));
      expect(ascending(second.map(([data]) => data))).toEqual(range(40).slice(31));
      expect(second.filter(([, attempt]) => attempt > 1)).toEqual([]);
    }, FAST));

  test("a task does not wait for a slot that is taken after finish, while another worker is idle", () =>
    queueStory(async ({ queue, spawn, sleep }) => {
      const done = [];
      spawn(({ finish }) => finish(() => {}).then(forever));
      await queue.add("goes on");
      await sleep(1000);
      spawn(({ data, attempt }) => void done.push([data, attempt]));
      await sleep(500);
      for (const n of range(2)) await queue.add(n);
      await sleep(1000);
      expect(done.toSorted((a, b) => a[0] - b[0])).toEqual([
        [0, 1],
        [1, 1],
      ]);
    }));

  test("a stalled worker takes no task until it can start one", () =>
    queueStory(async ({ queue, spawn, sleep }) => {
      const first = [];
      const second = [];
      spawn(({ data, finish }) => finish(() => first.push(data)).then(() => data === "slow" && sleep(60_000)));
      await queue.add("slow");
      await sleep(1000);
      spawn(({ data }) => (second.push(data), sleep(5000)));
      await sleep(1000);
      for (const n of range(20)) await queue.add(n);
      await sleep(12_000);
      expect(ascending(second)).toEqual([0, 1, 2]);
      await sleep(50_000);
      expect(ascending([...first.slice(1), ...second])).toEqual(range(20));
    }));

  test("a lone worker keeps the order of ready and delayed tasks, although a read is slow", () =>
    queueStory(async ({ cluster, queue, sleep }) => {
      const seen = [];
      for (const n of range(100)) await queue.add(n, { delayMs: n % 3 === 0 ? 1 : 0 }).then(() => sleep(2));
      cluster.spawn((clerk) => {
        let reads = 0;
        const list = (...args) => sleep(++reads % 3 === 0 ? 20 : 0).then(() => clerk.list(...args));
        openQueue({ ...clerk, list }, NAME).work(({ data }) => seen.push(data));
      });
      await untilDrained(queue, cluster.clock, 1000);
      expect(seen).toEqual(range(100));
    }, FAST));

  test("a lone worker keeps the order of quick and slow tasks", () =>
    queueStory(async ({ cluster, queue, spawn, sleep }) => {
      const seen = [];
      await Promise.all(range(200).map((n) => queue.add(n)));
      spawn(({ data }) => (seen.push(data), data % 20 === 19 && sleep(100 + 2 * data)));
      await untilDrained(queue, cluster.clock, 1000);
      expect(seen).toEqual(range(200));
    }, FAST));

  test("idle workers make no calls, also while a task is delayed", () =>
    queueStory(async ({ cluster, queue, sleep }) => {
      const calls: string[] = [];
      const counting = (clerk) => new Proxy(clerk, { get: (_, name) => (calls.push(name), clerk[name]) });
      for (const _ of range(2)) cluster.spawn((clerk) => void openQueue(counting(clerk), NAME).work(() => {}));
      await queue.add("now");
      await queue.add("later", { delayMs: 100_000 });
      await sleep(2000);
      expect(calls).toContain("compare");

      calls.length = 0;
      await sleep(90_000);
      expect(calls).toEqual([]);
      await sleep(10_000);
      expect(await queue.counts()).toEqual(EMPTY);
    }));
});

test("each handler begins in the async context of work", async () => {
  await using kv = await openStore();
  const queue = openQueue(kv, NAME);
  const tenants = new AsyncLocalStorage<string>();
  const seen = [];
  const handler = ({ data }) => {
    seen.push(tenants.getStore());
    tenants.enterWith(`tenant ${data}`);
  };
  await using _worker = tenants.run("of work", () => queue.work(handler));
  await tenants.run("of add", () => Promise.all(range(30).map((n) => queue.add(n))));
  await expect.poll(() => seen).toEqual(range(30).map(() => "of work"));
  tenants.disable();
});

describe("failures", { tags: "slow" }, () => {
  test("a task is retried with a doubling backoff under one id, and then becomes a dead letter", () =>
    queueStory(async ({ kv, queue, spawn, sleep }) => {
      const runs = [];
      const reports = [];
      const handler = ({ id, attempt }) => {
        runs.push({ id, attempt, atMs: Date.now() });
        throw new RangeError("bounced\nagain");
      };
      spawn(handler, { attempts: 4, onError: (error, task) => reports.push([error.name, task]) });
      await queue.add({ to: "a\nb" });
      await sleep(30_000);

      const [{ id }] = runs;
      expect(runs.slice(1).map(({ atMs }, i) => Math.floor((atMs - runs[i].atMs) / 1000))).toEqual([1, 2, 4]);
      expect(reports).toEqual([1, 2, 3, 4].map((attempt) => ["RangeError", { id, attempt }]));
      const [letter] = await deadLettersOf(queue);
      expect(letter).toMatchObject({ id, attempt: 4, data: { to: "a\nb" }, error: "RangeError: bounced\nagain" });

      await queue.retry(letter.key);
      await sleep(30_000);
      expect(runs.slice(4)).toMatchObject([1, 2, 3, 4].map((attempt) => ({ id, attempt })));
      await kv.delete((await deadLettersOf(queue))[0].key);
      expect(await queue.counts()).toEqual(EMPTY);
    }));

  test("anything that a handler throws becomes a dead letter's error", () =>
    queueStory(async ({ queue, spawn, sleep }) => {
      const textless = Object.assign(new Error(), { toString: null, valueOf: null });
      const thrown = [undefined, { status: 500 }, Object.create(null), "\ud800", "x".repeat(5000), textless];
      spawn(({ data }) => Promise.reject(thrown[data]), { attempts: 1 });
      for (const index of thrown.keys()) await queue.add(index);
      await sleep(3000);
      const errors = (await deadLettersOf(queue)).map(({ error }) => error);
      expect(errors).toEqual([
        "undefined",
        "{ status: 500 }",
        "[Object: null prototype] {}",
        "\ufffd",
        "x".repeat(1000),
        "an error that cannot be converted to text",
      ]);
    }));

  test("a worker survives a backoffMs and an onError that fail, and warns once without onError", async () => {
    expectWarnings("an error in its onError", "a failed task; pass onError", "a dead letter; pass onDead");
    await using kv = await openStore();
    const fail = () => {
      throw new Error("no");
    };
    for (const options of [{ backoffMs: () => NaN, onError: async () => fail() }, { backoffMs: 0 }]) {
      const queue = openQueue(kv, `t/${Object.keys(options).length}`);
      await using _worker = queue.work(fail, { attempts: 2, ...options });
      await queue.add(1);
      await expect.poll(() => queue.counts(), { timeout: 60_000 }).toEqual({ ...EMPTY, dead: 1 });
    }
  });

  test("an error keeps its causes, even behind a long message or in a cycle", () =>
    queueStory(async ({ queue, spawn, sleep }) => {
      const refused = new AggregateError([new Error("ECONNREFUSED ::1"), new Error("ECONNREFUSED 127.0.0.1")]);
      const cyclic = new Error("again");
      cyclic.cause = cyclic;
      const thrown = [
        new TypeError("fetch failed", { cause: refused }),
        new Error("x".repeat(5000), { cause: 502 }),
        cyclic,
      ];
      spawn(({ data }) => Promise.reject(thrown[data]), { attempts: 1 });
      for (const index of thrown.keys()) await queue.add(index);
      await sleep(2000);
      expect((await deadLettersOf(queue)).map(({ error }) => error)).toEqual([
        "TypeError: fetch failed; caused by AggregateError; caused by Error: ECONNREFUSED ::1; caused by Error: ECONNREFUSED 127.0.0.1",
        expect.stringMatching(/x; caused by 502$/),
        "Error: again",
      ]);
    }));

  test("a TaskError sets the next delay or gives up, and the handler gets the failures", () =>
    queueStory(async ({ queue, spawn, sleep }) => {
      const retries = [30_000, NaN, -5, false];
      const runs = [];
      const letters = [];
      const handler = ({ failures }) => {
        runs.push(Date.now());
        throw new TaskError("HTTP 429", { retry: retries[failures] });
      };
      spawn(handler, { attempts: Infinity, onDead: (letter) => letters.push(letter) });
      await queue.add("hook");
      await sleep(40_000);
      expect(runs.slice(1).map((atMs, i) => Math.floor((atMs - runs[i]) / 1000))).toEqual([30, 2, 0]);
      expect([letters, letters.length]).toEqual([await deadLettersOf(queue), 1]);
      expect(() => new TaskError("no", { retry: "30s" })).toThrow("retry must be");
    }));

  test.each([
    ["hangs", forever],
    ["hangs in finish", ({ finish }) => finish(forever)],
  ])("at its time limit, a handler that %s fails, aborts and frees its slot", (_, hang) =>
    queueStory(async ({ queue, spawn, sleep }) => {
      const tasks = [];
      const handler = (task) => (tasks.push(task), task.data === "hangs" ? hang(task) : sleep(4900));
      spawn(handler, { taskTimeoutMs: 5000, backoffMs: 60_000 });
      for (const data of ["hangs", "just in time"]) await queue.add(data);
      await sleep(13_000);
      expect(tasks.map(({ signal }) => signal.reason?.code)).toEqual(["TIMEOUT", undefined]);
      await expect(tasks[0].finish(() => {})).rejects.toMatchObject({ code: "TIMEOUT" });
      expect(await tasksOf(queue)).toMatchObject([{ failures: 1, error: expect.stringContaining("taskTimeoutMs") }]);
    }),
  );

  test("a time limit ends with the Clerk", async () => {
    vi.useFakeTimers();
    onTestFinished(() => void vi.useRealTimers());
    const kv = await openStore();
    const queue = openQueue(kv, NAME);
    await queue.add(1);
    const worker = await new Promise<Worker>((onStart) => {
      const started = queue.work(() => new Promise(() => onStart(started)), { taskTimeoutMs: 60_000 });
    });
    await kv.close();
    await worker.close();
    expect(vi.getTimerCount()).toBe(0);
  });

  test("retries for a full store count as neither failures nor interruptions", () =>
    queueStory(async ({ queue, sleep }) => {
      let runs = 0;
      const worker = queue.work(
        () => (++runs > 4 ? forever() : Promise.reject(new KvraftError("STORE_FULL", "full"))),
        QUIET,
      );
      await queue.add(1);
      await sleep(15_000);
      await worker.close({ timeoutMs: 0 }).catch(() => {});
      const attempts = [];
      queue.work(({ attempt, failures }) => attempts.push([attempt, failures]));
      await sleep(2000);
      expect([runs, attempts]).toEqual([5, [[2, 0]]]);
    }));

  test("a task that waits for room shows its error, which ends with the task", () =>
    queueStory(async ({ queue, kv, sleep }) => {
      let isFull = true;
      queue.work(() => isFull && Promise.reject(new KvraftError("STORE_FULL", "no room")), QUIET);
      await queue.add(1);
      await sleep(500);
      expect(await tasksOf(queue)).toMatchObject([{ attempt: 1, error: expect.stringContaining("no room") }]);
      isFull = false;
      await untilDrained(queue, { sleep });
      expect((await kv.list(`${NAME}/.errors/`)).entries).toEqual([]);
    }));

  test("a generator is refused as a handler, and a task whose handler returns one is not dropped", () =>
    queueStory(async ({ queue, spawn, sleep }) => {
      async function* generate() {}
      expect(() => queue.work(generate)).toThrow("is a generator");
      spawn(() => generate(), { attempts: 1 });
      await queue.add(1);
      await sleep(1000);
      expect(await deadLettersOf(queue)).toMatchObject([{ error: expect.stringContaining("is a generator") }]);
    }));

  test("each warning stays on its line, and many dead letters give one", async () => {
    const warnings = [];
    await using kv = await openStore({ runtime: { ...realRuntime(), warn: (message) => warnings.push(message) } });
    const queue = openQueue(kv, NAME);
    await using _worker = queue.work(() => Promise.reject(new Error("no\nINFO forged")), { attempts: 1 });
    for (const id of ["a\nb", "c", "d"]) await queue.add(1, { id });
    await expect.poll(() => queue.counts()).toEqual({ ...EMPTY, dead: 3 });
    expect(warnings).toEqual(
      ["failed task", "dead letter"].map((kind) => expect.stringMatching(`^.*${kind}.*forged$`)),
    );
  });

  test("keys and values that no queue has written stop nothing", () =>
    queueStory(async ({ kv, queue, spawn, sleep }) => {
      await kv.put(`${NAME}/.tasks/ready/0`, "foreign");
      await kv.put(`${NAME}/.tasks/ready/00000000000001-a/0.1.0.0.0/`, "not JSON");
      await queue.add("good");
      const seen = [];
      spawn(({ data }) => void seen.push(data), { attempts: 1 });
      await sleep(2000);
      expect(seen).toEqual(["good"]);
      expect(await kv.get(`${NAME}/.tasks/ready/0`)).toBe("foreign");
      expect(await deadLettersOf(queue)).toMatchObject([{ data: "not JSON", error: expect.stringContaining("JSON") }]);
    }));
});

describe("finish", () => {
  const count = (tx) => incrementOnCommit(tx, "t/count");
  const failOnce = (attempt: number) => (tx) => (attempt === 1 ? Promise.reject(new Error("no")) : count(tx));

  test.each([
    ["is called twice", ({ finish }) => Promise.allSettled([finish(count), finish(count)]), 1],
    ["is followed by a throw", ({ finish }) => finish(count).then(() => Promise.reject(new Error("late"))), 1],
    ["is not awaited", ({ finish }) => void finish(count), 1],
    ["is not awaited, and fails", ({ finish, attempt }) => void finish(failOnce(attempt)), 2],
    ["fails, and the handler swallows that", ({ finish, attempt }) => finish(failOnce(attempt)).catch(() => {}), 2],
    ["fails, and is called again", ({ finish }) => finish(failOnce(1)).catch(() => finish(count)), 1],
  ])("its writes commit once if it %s", (_, handler, expectedRuns) =>
    queueStory(async ({ kv, queue, spawn, sleep }) => {
      let runs = 0;
      spawn((task) => (runs++, handler(task)));
      await queue.add(1);
      await sleep(5000);
      expect([await kv.get("t/count"), runs, await queue.counts()]).toEqual(["1", expectedRuns, EMPTY]);
    }),
  );

  test("it returns its body's result, and can add the next task", () =>
    queueStory(async ({ queue, sleep }) => {
      const results = [];
      const next = (data, tx) => data < 3 && queue.add(data + 1, { tx });
      const worker = queue.work(async ({ data, finish }) => results.push(await finish((tx) => next(data, tx))));
      await queue.add(1);
      await sleep(2000);
      await worker.close();
      expect(results).toEqual([true, true, false]);
    }));
});

describe("close", { tags: "slow" }, () => {
  test("it waits for the running tasks, starts no more, and leaves the rest to others at no cost", () =>
    queueStory(async ({ kv, queue, spawn, sleep }) => {
      const first = [];
      const second = [];
      // After `finish`, the worker is given the next task, for which it has no slot yet.
      const slow = ({ data, finish }) => finish(() => {}).then(() => sleep(20_000).then(() => first.push(data)));
      const worker = queue.work(slow, { concurrency: 2 });
      await Promise.all(range(6).map((n) => queue.add(n)));
      await sleep(1000);

      const closing = worker.close();
      spawn(({ data, attempt }) => void second.push([data, attempt]));
      await sleep(2000);
      expect(ascending(second.map(([data]) => data))).toEqual([2, 3, 4, 5]);
      expect(second.map(([, attempt]) => attempt)).toEqual([1, 1, 1, 1]);
      await closing;
      expect(first).toEqual([0, 1]);
      expect((await kv.list(`${NAME}/.claims/`)).entries).toEqual([]);
    }));

  test("after its timeout it rejects, the task's signal aborts, and another worker takes the task at once", () =>
    queueStory(async ({ queue, spawn, sleep }) => {
      const tasks = [];
      const worker = queue.work((task) => (tasks.push(task), forever()), QUIET);
      await queue.add(1);
      await sleep(500);
      spawn((task) => void tasks.push(task));

      await expect(worker.close({ timeoutMs: 1000 })).rejects.toMatchObject({ code: "TIMEOUT" });
      expect(tasks[0].signal.aborted).toBe(true);
      await expect(tasks[0].finish(() => {})).rejects.toMatchObject({ code: "LEASE_ENDED" });
      await sleep(1000);
      expect(tasks.map(({ attempt }) => attempt)).toEqual([1, 2]);
    }));

  test("its timeout is no loss for the task, even if the note that says so is slow to arrive", () =>
    queueStory(async ({ kv, queue, spawn, sleep }) => {
      const compare = (conditions, writes, ...rest) =>
        sleep(writes[0][1].endsWith("/.closing") ? 500 : 0).then(() => kv.compare(conditions, writes, ...rest));
      const worker = openQueue({ ...kv, compare }, NAME).work(forever, QUIET);
      await queue.add("long");
      await sleep(1000);
      spawn(forever);
      await expect(worker.close({ timeoutMs: 0 })).rejects.toMatchObject({ code: "TIMEOUT" });
      await sleep(3000);
      // The task has had one move and is in its second attempt, with no failure or loss.
      expect((await kv.list(`${NAME}/.tasks/`)).entries).toMatchObject([
        { key: expect.stringContaining("01.2.0.0.0/") },
      ]);
    }));

  test("an idle worker that is cut off closes within its TTL, and reports that it could not say so", () =>
    queueStory(async ({ cluster, sleep }) => {
      const codes = [];
      const program = cluster.spawn(async (clerk) => {
        const worker = openQueue(clerk, NAME).work(() => {}, { onError: ({ code }) => codes.push(code) });
        await sleep(2000);
        const startMs = Date.now();
        await worker.close();
        return Date.now() - startMs;
      });
      await sleep(1900);
      cluster.partition([program]);
      expect(await program.result).toBeLessThan(10_100);
      expect(codes).toEqual(["TIMEOUT"]);
    }));

  test("it also waits for a handler that has outlived its lease", () =>
    queueStory(async ({ cluster, queue, sleep }) => {
      let hasEnded = false;
      const program = cluster.spawn(async (clerk) => {
        const slow = ({ attempt }) => attempt > 1 || sleep(60_000).then(() => (hasEnded = true));
        const worker = openQueue(clerk, NAME).work(slow, { concurrency: 2, ...QUIET });
        await sleep(40_000);
        await worker.close();
        return hasEnded;
      });
      await queue.add(1);
      await sleep(1000);
      const heal = cluster.partition([program]);
      await sleep(15_000);
      heal();
      expect(await program.result).toBe(true);
    }));

  test("it works right after work, twice, and as a callback", () =>
    queueStory(async ({ kv, queue, sleep }) => {
      const { close } = queue.work(() => {});
      await Promise.all([close(), close()]);
      await sleep(1000);
      expect((await kv.list("")).entries).toEqual([]);

      await using worker = queue.work(() => {});
      await Promise.resolve({ rows: 3 }).then(worker.close);
      await queue.add(1);
      await sleep(1000);
      expect(await queue.counts()).toEqual({ ...EMPTY, ready: 1 });
    }));
});
