// @module-tag slow
// A write after the function's return fails the transaction, however many microtasks lie between the two.

import { runInNewContext } from "node:vm";

import { expect, test } from "vitest";

import { deleteRangeOnCommit, incrementOnCommit, type Transaction } from "../../../../kvraft/index.js";
import { simulate } from "../../../../sim/index.js";
import { SEED } from "../../../harness/runner/depth.js";
import { oneServer } from "../../../harness/sim/distant-clerks.js";

const LATE = { code: "INVALID_ARGUMENT", maybeApplied: false, message: expect.stringContaining("Await all its work") };
const ForeignPromise = runInNewContext("Promise");

const story = (tell) => () =>
  simulate({ seed: SEED }, async (runtime) => {
    const warnings: string[] = [];
    const clerk = oneServer(runtime).clerk({ warn: (message) => void warnings.push(message) });
    await clerk.put("stored", "1");
    await tell({ clerk, warnings, clock: runtime.clock });
  });

async function microtasks(count: number): Promise<void> {
  for (let i = 0; i < count; i++) await Promise.resolve();
}

/** The read with which the unawaited code begins. It then waits for some microtasks, and writes. */
const STARTS = {
  nothing: () => undefined,
  "a get": (tx: Transaction) => tx.get("stored"),
  "a list": (tx: Transaction) => tx.list("stored"),
  "two reads": (tx: Transaction) => tx.entry("stored").then(() => tx.getJSON("stored")),
  "a get of a buffered put": (tx: Transaction) => tx.get("head"),
};

/** Each kind of function waits for something, and then calls `onReturn` as the last thing that it does. */
const ENDS = {
  "a plain function": (_, onReturn) => onReturn(),
  "an async function": async (_, onReturn) => onReturn(),
  "one await": async (_, onReturn) => onReturn(await Promise.resolve()),
  "many awaits": async (_, onReturn) => onReturn(await microtasks(5)),
  "its own get": async (tx, onReturn) => onReturn(await tx.get("stored")),
  "another realm's promise": (_, onReturn) => ForeignPromise.resolve().then(onReturn),
};

test.each(Object.keys(STARTS))("a write that follows %s commits just if it precedes the return", (start) =>
  story(async ({ clerk }) => {
    const outcomes = new Set<boolean>();
    for (const [name, end] of Object.entries(ENDS)) {
      for (const count of [0, 1, 2, 3, 4, 5, 6, 7, 8, 1000]) {
        const value = `${name}, ${count}`;
        let hasReturned = false;
        let isInTime;
        const branch = async (tx: Transaction): Promise<void> => {
          await STARTS[start](tx);
          for (let i = 0; i < count; i++) await Promise.resolve();
          isInTime = !hasReturned;
          tx.put("line", value);
        };
        const error = await clerk
          .transaction((tx) => {
            tx.put("head", value);
            void branch(tx);
            return end(tx, () => void (hasReturned = true));
          })
          .catch((thrown) => thrown);

        const areStored = [(await clerk.get("head")) === value, (await clerk.get("line")) === value];
        expect({ value, areStored, error }).toMatchObject({
          areStored: [isInTime, isInTime],
          error: isInTime ? undefined : LATE,
        });
        outcomes.add(isInTime);
      }
    }
    expect(outcomes).toContain(false);
  })(),
);

test.each<[string, (tx: Transaction) => void]>([
  ["putJSON", (tx) => tx.putJSON("stored", 2)],
  ["delete", (tx) => tx.delete("stored")],
  ["incrementOnCommit", (tx) => incrementOnCommit(tx, "stored")],
  ["deleteRangeOnCommit", (tx) => deleteRangeOnCommit(tx, "stored")],
])("a late %s fails a transaction that has no other write", (_, write) =>
  story(async ({ clerk }) => {
    const late = clerk.transaction((tx) => void tx.get("other").then(() => write(tx)));
    await expect(late).rejects.toMatchObject({ ...LATE, message: expect.stringContaining('"stored" was written') });
    expect(await clerk.get("stored")).toBe("1");
  })(),
);

test(
  "a function may return any thenable",
  story(async ({ clerk }) => {
    // oxlint-disable-next-line unicorn/no-thenable -- query builders return such objects
    const result = await clerk.transaction((tx) => ({ then: (resolve) => void resolve(tx.get("stored")) }));
    expect(result).toBe("1");
  }),
);

test(
  "a write after a timer throws, and the rest has committed",
  story(async ({ clerk, clock }) => {
    let branch;
    await clerk.transaction((tx) => {
      tx.put("head", "1");
      branch = clock.sleep(1).then(() => tx.put("line", "1"));
      branch.catch(() => {});
    });
    await expect(branch).rejects.toThrow("this transaction has ended");
    expect([await clerk.get("head"), await clerk.get("line")]).toEqual(["1", ""]);
  }),
);

test(
  "late reads that go on for long cause a warning, and the transaction commits after them",
  story(async ({ clerk, warnings }) => {
    const readOften = (count: number) =>
      clerk.transaction((tx) => {
        tx.put("reads", String(count));
        void (async () => {
          for (let i = 0; i < count; i++) await tx.get("stored");
        })();
      });
    await readOften(20);
    expect(warnings).toEqual([]);
    await readOften(150);
    expect(warnings).toEqual([expect.stringContaining("tx keeps reading")]);
    expect(await clerk.get("reads")).toBe("150");
  }),
);

test(
  "a branch that never stops writing fails the transaction",
  story(async ({ clerk, clock }) => {
    let branch;
    const writeForever = async (tx) => {
      for (;;) tx.put("copy", await tx.get("stored"));
    };
    const endless = clerk.transaction((tx) => void (branch = writeForever(tx).catch((error) => error.message)));
    await expect(endless).rejects.toMatchObject(LATE);
    await clock.sleep(100);
    expect(await branch).toContain("this transaction has ended");
  }),
);

test(
  "a branch that is ready to write as the function throws gets no error of its own",
  story(async ({ clerk }) => {
    let branch;
    const cancelled = clerk.transaction((tx) => {
      tx.put("head", "1");
      branch = tx.get("head").then((value) => tx.put("tail", value));
      throw new Error("cancel");
    });
    await Promise.all([expect(cancelled).rejects.toThrow("cancel"), expect(branch).resolves.toBeUndefined()]);
    expect(await clerk.entry("tail")).toBeNull();
  }),
);
