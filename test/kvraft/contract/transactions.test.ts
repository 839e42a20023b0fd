// @module-tag slow
// A write through `tx` is committed with the others, or it throws. An unhandled rejection fails these tests.

import { expect, onTestFinished, test, vi } from "vitest";

import { openStore } from "../../../server/index.js";
import { scratch } from "../../harness/process/nodes.js";
import { onEveryClerk } from "./clerks.js";

const MISSING_AWAIT = "Await each read";
const STOCK = ["t/lamps", "t/desks"];

const countOf = async (tx, key) => Number(await tx.get(key));
const takeOne = async (tx, key) => tx.put(key, String((await countOf(tx, key)) - 1));

/** Forgets to await its reads. */
function sell(tx): void {
  for (const key of STOCK) void takeOne(tx, key).then(() => takeOne(tx, `${key}/boxes`));
  tx.put("t/order", "placed");
}

onEveryClerk(
  "the commit waits for pending reads and their writes, and warns once",
  async ({ kv }) => {
    await kv.transaction((tx) => Promise.all(STOCK.map((key) => takeOne(tx, key))));
    await Promise.all([kv.transaction(sell), kv.transaction(async (tx) => sell(tx), { timeoutMs: 100_000 })]);
    const { entries } = await kv.list("t/");
    expect(entries.map(({ value }) => value)).toEqual(["-3", "-2", "-3", "-2", "placed"]);
    expect(new Set(entries.map(({ modified }) => modified)).size).toBe(1);

    await kv.transaction(async (tx) => {
      tx.put("t/lamps", "10");
      void takeOne(tx, "t/lamps");
    });
    expect(await kv.get("t/lamps")).toBe("9");
  },
  [MISSING_AWAIT],
);

onEveryClerk(
  "a write that trails the function by a few microtasks is committed",
  async ({ kv }) => {
    const putSoon = async (tx, key, microtasks) => {
      for (let i = 0; i < microtasks; i++) await Promise.resolve();
      tx.put(key, "1");
    };
    await kv.transaction(async (tx) => void putSoon(tx, "t/no-read", 4));
    await kv.transaction(async (tx) => {
      const read = tx.get("t/lamps");
      void read.then(() => putSoon(tx, "t/ended-read", 4));
      await read;
    });
    await kv.transaction(async (tx) => {
      tx.put("t/own-write", "0");
      void tx.get("t/own-write").then(() => putSoon(tx, "t/own-write", 3));
      await Promise.resolve();
    });
    expect((await kv.list("t/")).entries.map(({ value }) => value)).toEqual(["1", "1", "1"]);
  },
  ['a write of "t/no-read"'],
);

/** Each settles while the branch is still reading. */
const ABANDONING = {
  "a caught Promise.all": (branch) =>
    Promise.all([branch, Promise.reject(new Error("sold out"))]).catch(() => "refused"),
  "Promise.race": (branch) => Promise.race([branch, Promise.resolve("refused")]),
};

onEveryClerk(
  "an abandoned branch commits with a warning, unless the transaction has endAtReturn",
  async ({ kv }) => {
    for (const abandon of Object.values(ABANDONING)) {
      await kv.put("t/lamps", "10");
      let branch;
      const order = (tx) => {
        tx.put("t/order", "tried");
        return abandon((branch = tx.get("t/desks").then(() => takeOne(tx, "t/lamps"))));
      };
      expect(await kv.transaction(order, { endAtReturn: true })).toBe("refused");
      await expect(branch).rejects.toThrow("this transaction has ended");
      expect([await kv.get("t/lamps"), await kv.get("t/order")]).toEqual(["10", "tried"]);
      expect(await kv.transaction(order)).toBe("refused");
      expect(await kv.get("t/lamps")).toBe("9");
    }
  },
  [
    '"t/lamps" that was made after its function had returned. Only a throw cancels a transaction; a return commits it. ' +
      "To refuse the late writes of branches that Promise.race or a caught error has abandoned, pass { endAtReturn: true }",
  ],
);

onEveryClerk("a write during the commit or after it throws", async ({ kv }) => {
  let leaked;
  const writeLate = () => expect(() => leaked.put("t/late", "")).toThrow("this transaction has ended");
  const onRevision = vi.fn<() => void>(writeLate);
  await kv.transaction((tx) => takeOne((leaked = tx), "t/lamps"), { onRevision });
  expect(onRevision).toHaveBeenCalledOnce();
  writeLate();
});

onEveryClerk(
  "a conflict in a pending read repeats the attempt",
  async ({ kv }) => {
    let attempts = 0;
    await kv.transaction(async (tx) => {
      attempts++;
      // No later read can request the revision of the empty store.
      if ((await tx.get("t/first")) === "") await kv.put("t/first", "1");
      sell(tx);
    });
    expect([attempts, await kv.get("t/lamps")]).toEqual([2, "-1"]);
  },
  [MISSING_AWAIT],
);

onEveryClerk(
  "the wait for pending reads keeps to the timeout and the signal",
  async ({ kv }) => {
    const readForever = async (tx, onRead) => {
      for (tx.put("t/order", "placed"); ; onRead()) await tx.get("t/lamps");
    };
    const timed = kv.transaction((tx) => void readForever(tx, () => {}), { timeoutMs: 30 });
    await expect(timed).rejects.toMatchObject({ code: "TIMEOUT", maybeApplied: false });
    const stop = new AbortController();
    const aborted = kv.transaction((tx) => void readForever(tx, () => stop.abort()), { signal: stop.signal });
    await expect(aborted).rejects.toMatchObject({ code: "ABORTED", maybeApplied: false });
    expect(await kv.read("t/order")).toBeNull();
  },
  [MISSING_AWAIT],
);

onEveryClerk(
  "a transaction that is aborted during that wait warns, also after a late write",
  async ({ kv }) => {
    const stop = new AbortController();
    const branch = async (tx) => {
      await takeOne(tx, "t/lamps");
      stop.abort();
      await takeOne(tx, "t/desks");
    };
    const aborted = kv.transaction((tx) => void branch(tx), { signal: stop.signal });
    await expect(aborted).rejects.toMatchObject({ code: "ABORTED", maybeApplied: false });
    expect(await kv.read("t/lamps")).toBeNull();
  },
  [MISSING_AWAIT],
);

test("that warning comes before the transaction rejects", async () => {
  using warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  await using kv = await openStore();
  const stop = new AbortController();
  const aborted = kv.transaction((tx) => void tx.get("t/lamps").then(() => stop.abort()), { signal: stop.signal });
  await expect(aborted).rejects.toMatchObject({ code: "ABORTED" });
  expect(warn.mock.calls.map(([text]) => text)).toEqual([expect.stringContaining(MISSING_AWAIT)]);
});

test.each(["in memory", "on disk"])("fake timers do not hold up that wait: %s", async (kind) => {
  using _ = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  await using kv = await openStore(kind === "on disk" ? { dataDir: scratch() } : {});
  await kv.transaction(sell);
  expect(await kv.get("t/lamps/boxes")).toBe("-1");
});
