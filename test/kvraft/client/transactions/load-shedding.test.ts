// @module-tag slow

import { AsyncResource } from "node:async_hooks";

import { describe, expect, test } from "vitest";

import { incrementOnCommit, type Clerk, type Transaction } from "../../../../kvraft/index.js";
import type { KvraftError } from "../../../../runtime/index.js";
import type { SimRuntime } from "../../../../sim/index.js";
import { oneServer } from "../../../harness/sim/distant-clerks.js";
import { forSeeds } from "../../../harness/sim/seeds.js";

type Body = (tx: Transaction) => unknown;

async function add(tx: Transaction, key: string): Promise<void> {
  tx.put(key, String(Number(await tx.get(key)) + 1));
}

async function startClerks(runtime: SimRuntime, count: number): Promise<Clerk[]> {
  const server = oneServer(runtime);
  const clerks = Array.from({ length: count }, () => server.clerk({ delayMs: 5 }));
  await Promise.all(clerks.map((clerk) => clerk.put("warm", "")));
  return clerks;
}

async function errorsOf(calls: Promise<unknown>[]): Promise<Error[]> {
  const results = await Promise.allSettled(calls);
  return results.flatMap((result) => (result.status === "rejected" ? [result.reason as Error] : []));
}

/** Each shape adds 1 to the key "total", and uses the key `item` in its own way. */
const SHAPES: Record<string, (tx: Transaction, item: string) => Promise<unknown>> = {
  totalOnly: (tx) => add(tx, "total"),
  itemFirst: (tx, item) => add(tx, item).then(() => add(tx, "total")),
  totalFirst: (tx, item) => add(tx, "total").then(() => add(tx, item)),
  together: (tx, item) => Promise.all([add(tx, item), add(tx, "total")]),
  withPrice: (tx, item) => Promise.all([tx.get("price"), add(tx, item)]).then(() => add(tx, "total")),
  readsItem: (tx, item) => tx.get(item).then(() => add(tx, "total")),
  putsItem: (tx, item) => add(tx, "total").then(() => tx.put(item, "0")),
  incrementsItem: (tx, item) => add(tx, "total").then(() => incrementOnCommit(tx, item, 1)),
  incrementsTotal: (tx, item) => add(tx, item).then(() => incrementOnCommit(tx, "total", 1)),
  listsItems: (tx) => tx.list("items/").then(() => add(tx, "total")),
};

test("a healthy cluster never stands still under transactions of mixed shapes", () =>
  forSeeds(6, async (runtime) => {
    const { clock, random } = runtime;
    const below = (limit: number): number => Math.floor(random.next() * limit);
    const clerks = await startClerks(runtime, 2 + below(4));
    const allNames = Object.keys(SHAPES);
    const names = Array.from({ length: 2 + below(4) }, () => allNames[below(allNames.length)]!);
    const items = 2 + below(5);
    let begun = 0;
    let lastCommitAt = clock.now();
    let longestPauseMs = 0;
    const keepCalling = async (clerk: Clerk): Promise<void> => {
      while (begun < 120) {
        begun++;
        const shape = SHAPES[names[below(names.length)]!]!;
        const item = `items/${below(items)}`;
        await clerk.transaction((tx) => shape(tx, item));
        longestPauseMs = Math.max(longestPauseMs, clock.now() - lastCommitAt);
        lastCommitAt = clock.now();
      }
    };
    await Promise.all(clerks.flatMap((clerk) => Array.from({ length: 12 }, () => keepCalling(clerk))));
    expect(await clerks[0]!.get("total")).toBe("120");
    expect(longestPauseMs, `the longest pause with ${names.join(", ")}`).toBeLessThan(400);
  }));

const SALES: Record<string, (id: number) => Body> = {
  "one key": (id) => (tx) => add(tx, "stock").then(() => tx.put(`orders/${id}`, "")),
  "a price first": () => (tx) => tx.get("price").then(() => add(tx, "stock")),
  "two keys": () => (tx) => add(tx, "stock").then(() => add(tx, "revenue")),
  "a list first": () => (tx) => tx.list("stock").then(({ entries }) => tx.put("stock", String(entries.length))),
  "one key, every other one blind": (id) => (tx) => (id % 2 === 0 ? add(tx, "stock") : tx.put("stock", "0")),
  "one key, every other one an increment": (id) => (tx) =>
    id % 2 === 0 ? add(tx, "stock") : incrementOnCommit(tx, "stock"),
};

/** Returns the commits per millisecond of callers without a timeout that keep the key busy. */
async function usualRate({ clock }: SimRuntime, clerks: Clerk[], sale: (id: number) => Body): Promise<number> {
  const beganAt = clock.now();
  let begun = 0;
  const keepBuying = async (clerk: Clerk): Promise<void> => {
    while (begun < 100) await clerk.transaction(sale(begun++));
  };
  await Promise.all(Array.from({ length: 32 }, (_, i) => keepBuying(clerks[i % clerks.length]!)));
  return begun / (clock.now() - beganAt);
}

describe("under twice the load that a key can take", () => {
  test.each<[clerks: number, timeouts: number[], sale: string]>([
    [1, [50], "one key"],
    [1, [800], "one key"],
    [1, [100, 300, 600], "one key"],
    [1, [300, 300, 300, Infinity], "one key"],
    [1, [300], "a price first"],
    [1, [300], "two keys"],
    [1, [400], "a list first"],
    [1, [400], "one key, every other one blind"],
    [1, [400], "one key, every other one an increment"],
    [4, [100], "one key"],
    [4, [400], "one key"],
    [4, [300, 300, 300, Infinity], "one key"],
    [4, [400], "a price first"],
    [4, [400], "two keys"],
    [32, [400], "one key"],
  ])("%i clerks with timeouts of %s ms keep committing sales of %s", (count, timeouts, name) =>
    forSeeds(1, async (runtime) => {
      const { clock, random } = runtime;
      const clerks = await startClerks(runtime, count);
      const rate = await usualRate(runtime, clerks, SALES[name]!);
      // The queue takes two timeouts to reach its full length.
      const measuredFrom = clock.now() + 2.5 * Math.max(...timeouts.filter(Number.isFinite));
      const endsAt = measuredFrom + 1000;
      let commits = 0;
      const buy = async (id: number): Promise<void> => {
        const timeoutMs = timeouts[id % timeouts.length]!;
        const deadline = clock.now() + timeoutMs;
        try {
          await clerks[Math.floor(random.next() * count)]!.transaction(SALES[name]!(id), { timeoutMs });
          if (clock.now() >= measuredFrom && clock.now() < endsAt) commits++;
        } catch (error) {
          expect(error).toMatchObject({ code: "TIMEOUT" });
          expect(clock.now()).toBeCloseTo(deadline);
        }
      };
      const buyers: Promise<void>[] = [];
      while (clock.now() < endsAt) {
        buyers.push(buy(buyers.length));
        await clock.sleep(random.next() / rate);
      }
      await Promise.all(buyers);
      expect(commits / (endsAt - measuredFrom) / rate).toBeGreaterThan(0.7);
    }),
  );
});

test("transactions whose timeouts barely suffice all commit, in the order of the calls", () =>
  forSeeds(1, async (runtime) => {
    const [clerk] = (await startClerks(runtime, 1)) as [Clerk];
    const ids = Array.from({ length: 12 }, (_, id) => id);
    const append = (key: string, id: number, timeoutMs: number): Promise<void> =>
      clerk.transaction(async (tx) => tx.put(key, `${await tx.get(key)}${id},`), { timeoutMs });
    const beganAt = runtime.clock.now();
    const durations = await Promise.all(
      ids.map((id) => append("untimed", id, Infinity).then(() => runtime.clock.now() - beganAt)),
    );
    // A turn takes 10 ms, and the margin covers only the jitter of the network.
    await Promise.all(ids.map((id) => append("timed", id, durations[id]! + 5)));
    expect(await clerk.get("timed")).toBe(`${ids.join()},`);
  }));

describe("load shedding", () => {
  interface Log {
    readonly clerk: Clerk;
    /** Appends `name` to the key "log", with `workMs` between the read and the write. */
    append(name: string, workMs: number, timeoutMs?: number): Promise<void>;
  }

  async function startLog(runtime: SimRuntime): Promise<Log> {
    const [clerk] = (await startClerks(runtime, 1)) as [Clerk];
    const append: Log["append"] = (name, workMs, timeoutMs = Infinity) =>
      clerk.transaction(
        async (tx) => {
          const log = await tx.get("log");
          if (workMs > 0) await runtime.clock.sleep(workMs);
          tx.put("log", log + name);
        },
        { timeoutMs },
      );
    return { clerk, append };
  }

  const times = <T>(count: number, call: () => T): T[] => Array.from({ length: count }, call);

  test("does not begin when a caller gives up at the back of the queue", () =>
    forSeeds(1, async (runtime) => {
      const { append } = await startLog(runtime);
      // The slow turns take 360 ms, and raise the estimate far above the 10 ms that each later turn needs.
      const patient = [...times(4, () => append("s", 80)), ...times(5, () => append("q", 0, 440))];
      await expect(append("i", 0, 100)).rejects.toMatchObject({ code: "TIMEOUT" });
      expect(await errorsOf(patient)).toEqual([]);
    }));

  test("does not begin when a commit gives up behind a transaction that has only read the key", () =>
    forSeeds(1, async (runtime) => {
      const { clerk, append } = await startLog(runtime);
      const reader = clerk.transaction((tx) => tx.get("log").then(() => runtime.clock.sleep(50)));
      const impatient = clerk.transaction((tx) => tx.put("log", "i"), { timeoutMs: 20 });
      await expect(impatient).rejects.toMatchObject({ code: "TIMEOUT" });
      await reader;
      const patient = [...times(4, () => append("s", 80)), ...times(5, () => append("q", 0, 440))];
      expect(await errorsOf(patient)).toEqual([]);
    }));

  test("spares the transactions that have time for a turn after a whole batch has timed out", () =>
    forSeeds(1, async (runtime) => {
      const { append } = await startLog(runtime);
      const batch = errorsOf(times(40, () => append("b", 20, 300)));
      const later = errorsOf(times(10, () => append("l", 0, 500)));
      expect((await batch).length).toBeGreaterThan(25);
      expect(await later).toEqual([]);
    }));

  test("lasts while transactions are shed, so that no further commit is cut short", () =>
    forSeeds(1, async (runtime) => {
      const { append } = await startLog(runtime);
      const commitsCutShort: number[] = [];
      for (let burst = 0; burst < 5; burst++) {
        // The timeout falls into the commit of the third turn.
        const errors = await errorsOf(times(8, () => append("b", 0, 27)));
        commitsCutShort.push(errors.filter((error) => (error as KvraftError).maybeApplied).length);
        await runtime.clock.sleep(600);
      }
      expect(commitsCutShort).toEqual([1, 0, 0, 0, 0]);
    }));

  test.each<[string, Body]>([
    ["read", async (tx) => tx.put("log", `${await tx.get("log")}shed`)],
    ["commit", (tx) => tx.put("log", "shed")],
  ])("is final: a transaction that was shed while its %s waited never commits", (_, body) =>
    forSeeds(1, async (runtime) => {
      const { clerk, append } = await startLog(runtime);
      // This overloads the key, with turns of 90 ms.
      await errorsOf(times(8, () => append("", 80, 400)));
      let runs = 0;
      const first = clerk.transaction((tx) => (tx.put("log", "first"), runtime.clock.sleep(80)));
      // It is shed before the first turn ends, although the 65 ms that remain then would suffice.
      const shed = clerk.transaction((tx) => (runs++, body(tx)), { timeoutMs: 150 });
      await expect(shed).rejects.toMatchObject({ code: "TIMEOUT", maybeApplied: false });
      await first;
      expect(await clerk.get("log")).toBe("first");
      expect(runs).toBe(1);
    }),
  );
});

describe("the error of a transaction", () => {
  test("that times out in a queue names the key and the waiters", () =>
    forSeeds(1, async (runtime) => {
      const [clerk] = (await startClerks(runtime, 1)) as [Clerk];
      // The second round shows that the waiters of the first are no longer counted.
      for (const callers of [20, 10]) {
        const buy = (): Promise<void> => clerk.transaction((tx) => add(tx, "stock"), { timeoutMs: 50 });
        const errors = await errorsOf(Array.from({ length: callers }, buy));
        for (const { message } of errors) expect(message).toMatch(/within 50 ms.*"stock".*raise timeoutMs/);
        expect(errors.at(-1)?.message).toContain(`${callers - 1} of this Clerk's transactions waited`);
      }
    }));

  test("that times out in a list names the prefix", () =>
    forSeeds(1, async (runtime) => {
      const [clerk] = (await startClerks(runtime, 1)) as [Clerk];
      const buy = (): Promise<void> => clerk.transaction(SALES["a list first"]!(0), { timeoutMs: 50 });
      expect((await errorsOf(Array.from({ length: 20 }, buy))).at(-1)?.message).toContain('the keys under "stock"');
    }));

  test("that times out behind other clerks names the key", () =>
    forSeeds(1, async (runtime) => {
      const clerks = await startClerks(runtime, 12);
      const errors = await errorsOf(
        clerks.map((each) => each.transaction((tx) => add(tx, "stock"), { timeoutMs: 80 })),
      );
      expect(errors).not.toEqual([]);
      for (const { message } of errors) expect(message).toContain('"stock"');
    }));

  test("that times out at a lock for which other clerks keep queuing names the key", () =>
    forSeeds(1, async (runtime) => {
      const [clerk, ...others] = (await startClerks(runtime, 9)) as [Clerk, ...Clerk[]];
      const sell = (tx: Transaction): Promise<void> => add(tx, "stock");
      const errors: Error[] = [];
      const selling = others.map(async (other) => {
        while (errors.length < 4) await other.transaction(sell);
      });
      // The first transactions find the wait queue, and a lucky one may commit in time.
      while (errors.length < 4) errors.push(...(await errorsOf([clerk.transaction(sell, { timeoutMs: 50 })])));
      await Promise.all(selling);
      expect(errors.at(-1)?.message).toContain('It contended for the key "stock", for which 1 of this Clerk');
    }));

  const WRITES: Record<string, (clerk: Clerk) => Promise<unknown>> = {
    puts: (clerk) => clerk.put("till", "1"),
    increments: (clerk) => clerk.transaction((tx) => incrementOnCommit(tx, "till")),
  };
  const READS: Record<string, (tx: Transaction) => Promise<unknown>> = {
    'the key "till"': (tx) => Promise.all([tx.get("price"), tx.get("till")]),
    'the keys under "til"': (tx) => tx.list("til"),
    "a key or range": (tx) => Promise.all([tx.get("price"), tx.get("till")]),
  };

  // The timeouts fall into the second read, the second commit, the wait for the lock, and later attempts. Until its
  // second commit, a transaction cannot tell which of its reads was outdated.
  test.each<[writer: string, writes: string, place: string, timeouts: number[]]>([
    ["another clerk", "puts", "a key or range", [17]],
    ["another clerk", "puts", 'the key "till"', [27, 35, 45, 55, 150]],
    ["another clerk", "increments", 'the key "till"', [150]],
    ["another clerk", "puts", 'the keys under "til"', [27, 150]],
    ["its own clerk", "puts", 'the key "till"', [400]],
    ["its own clerk", "increments", 'the key "till"', [400]],
  ])("that %s starves with %s blames the writers of %s", (writer, writes, place, timeouts) =>
    forSeeds(1, async (runtime) => {
      const [clerk, other] = (await startClerks(runtime, 2)) as [Clerk, Clerk];
      // A write that the function itself made would fail the transaction, instead of starving it.
      const outsideTransaction = AsyncResource.bind((write: () => Promise<unknown>) => write());
      const copy = async (tx: Transaction): Promise<void> => {
        await READS[place]!(tx);
        // The clerk's own write passes a transaction whose function stays idle.
        await outsideTransaction(() => WRITES[writes]!(writer === "its own clerk" ? clerk : other));
        tx.put("copy", "");
      };
      for (const timeoutMs of timeouts) {
        const [error] = await errorsOf([clerk.transaction(copy, { timeoutMs })]);
        expect(error?.message).toMatch(new RegExp(`Other writers changed ${place}, so \\d+ of its commits failed`));
      }
    }),
  );

  test("that is too slow to run twice counts its one failed commit", () =>
    forSeeds(1, async (runtime) => {
      const [clerk, other] = (await startClerks(runtime, 2)) as [Clerk, Clerk];
      const slow = async (tx: Transaction): Promise<void> => {
        if ((await tx.get("stock")) === "") await other.put("stock", "1");
        await runtime.clock.sleep(600);
        tx.put("stock", "2");
      };
      const [error] = await errorsOf([clerk.transaction(slow, { timeoutMs: 1000 })]);
      expect(error?.message).toMatch(
        /within 1000 ms. Other writers changed the key "stock", so 1 of its commits failed/,
      );
    }));

  test("that times out behind a plain write names the key", () =>
    forSeeds(1, async (runtime) => {
      const clerk = oneServer(runtime).clerk({ delayMs: 100 });
      const put = clerk.put("stock", "1");
      const buy = (): Promise<void> => clerk.transaction((tx) => add(tx, "stock"), { timeoutMs: 50 });
      const errors = await errorsOf([buy(), buy(), buy()]);
      expect(errors).toHaveLength(3);
      for (const { message } of errors) expect(message).toContain('It contended for the key "stock"');
      await put;
    }));

  test.each<[string, Body]>([
    ["puts", (tx) => tx.put("stock", "0")],
    ["increments", (tx) => incrementOnCommit(tx, "stock")],
  ])("that only %s, and times out in a queue, names the key", (_, body) =>
    forSeeds(1, async (runtime) => {
      const [clerk] = (await startClerks(runtime, 1)) as [Clerk];
      const readers = Array.from({ length: 10 }, () => clerk.transaction((tx) => add(tx, "stock")));
      const [error] = await errorsOf([clerk.transaction(body, { timeoutMs: 50 }), ...readers]);
      expect(error?.message).toMatch(/"stock", for which \d+ of this Clerk's transactions waited/);
    }),
  );

  test.each(["a short wait", "one conflict"])("whose function hangs after %s blames no key", (setback) =>
    forSeeds(1, async (runtime) => {
      const [clerk, other] = (await startClerks(runtime, 2)) as [Clerk, Clerk];
      const put = setback === "a short wait" ? clerk.put("stock", "1") : undefined;
      const hang = async (tx: Transaction): Promise<void> => {
        if ((await tx.get("stock")) === "1") await runtime.clock.sleep(1000);
        await other.put("stock", "1");
        tx.put("stock", "2");
      };
      const [error] = await errorsOf([clerk.transaction(hang, { timeoutMs: 200 }), Promise.resolve(put)]);
      expect(error).toMatchObject({ code: "TIMEOUT", message: expect.not.stringContaining("stock") });
    }),
  );

  test("that is aborted in a queue, or times out alone, blames no key", () =>
    forSeeds(1, async (runtime) => {
      const [clerk] = (await startClerks(runtime, 1)) as [Clerk];
      const controller = new AbortController();
      runtime.clock.setTimeout(() => controller.abort(), 25);
      const options = { signal: controller.signal, timeoutMs: 1000 };
      const aborted = Array.from({ length: 6 }, () => clerk.transaction((tx) => add(tx, "stock"), options));
      expect((await errorsOf(aborted)).at(-1)).toMatchObject({ code: "ABORTED", message: "transaction was aborted" });
      const [alone] = await errorsOf([clerk.transaction((tx) => add(tx, "other"), { timeoutMs: 1 })]);
      expect(alone).toMatchObject({ code: "TIMEOUT", message: expect.not.stringContaining("other") });
    }));
});
