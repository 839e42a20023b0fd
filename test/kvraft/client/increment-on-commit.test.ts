// What `incrementOnCommit` waits for, sends and refuses. test/kvraft/contract/increments.test.ts has its results.

import { expect, test } from "vitest";

import {
  incrementOnCommit,
  makeClerk,
  OpKind,
  INCREMENT_STEP,
  isWriteOp,
  touchedByWrite,
} from "../../../kvraft/internal.js";
import { clerkStory } from "../../harness/sim/clerk-story.js";

test("buyers who read a price share their requests, and none runs again", () =>
  clerkStory(2, {}, async ({ clerk, tap }) => {
    await clerk.put("price", "5");
    const before = tap.requests.length;
    let runs = 0;
    const buy = (id: number) =>
      clerk.transaction(async (tx) => {
        runs++;
        incrementOnCommit(tx, "stock", -1);
        incrementOnCommit(tx, "revenue", Number(await tx.get("price")));
        tx.put(`orders/${id}`, "lamp");
      });
    await Promise.all(Array.from({ length: 100 }, (_, id) => buy(id)));
    expect([runs, await clerk.get("stock"), await clerk.get("revenue")]).toEqual([100, "-100", "500"]);
    expect(tap.requests.length - before).toBeLessThan(5);
  }));

test("an increment overtakes a transaction that runs again, but a put does not", () =>
  clerkStory(2, {}, async ({ clerk, cluster, runtime }) => {
    const other = makeClerk(cluster.clientEnds(), { runtime });
    await other.put("price", "5");
    await clerk.put("ready", "");
    const order: string[] = [];
    const first = clerk.transaction(async (tx) => {
      incrementOnCommit(tx, "sales");
      if ((await tx.get("price")) === "5") await other.put("price", "6");
    });
    const calls = { first, second: clerk.transaction((tx) => incrementOnCommit(tx, "sales")) };
    await runtime.clock.sleep(0);
    const put = clerk.put("sales", "0");
    await Promise.all(Object.entries({ ...calls, put }).map(([name, call]) => call.then(() => order.push(name))));
    expect([order, await clerk.get("sales")]).toEqual([["second", "first", "put"], "0"]);
  }));

test("a counter expires with its TTL", () =>
  clerkStory(1, {}, async ({ clerk, runtime }) => {
    await clerk.transaction((tx) => incrementOnCommit(tx, "calls", 1, { ttlMs: 1000 }));
    expect(await clerk.get("calls")).toBe("1");
    await runtime.clock.sleep(2000);
    expect(await clerk.read("calls")).toBeNull();
  }));

test.each([
  ["an unknown option", (tx) => incrementOnCommit(tx, "n", -1, { min: 0 }), "no option min; valid options: atLeast"],
  ["an option of the Clerk's calls", (tx) => incrementOnCommit(tx, "n", 1, { timeoutMs: 5 }), "no option"],
  ["a fraction", (tx) => incrementOnCommit(tx, "n", 0.5), "a safe integer"],
  ["options in place of the amount", (tx) => incrementOnCommit(tx, "n", { atLeast: 0 }), "a safe integer"],
  ["a bound that is text", (tx) => incrementOnCommit(tx, "n", 1, { atLeast: "0" }), "atLeast"],
  ["a bound that is NaN", (tx) => incrementOnCommit(tx, "n", 1, { atMost: NaN }), "atMost"],
  ["bounds that allow nothing", (tx) => incrementOnCommit(tx, "n", 1, { atLeast: 2, atMost: 1 }), "swap them"],
  ["a negative TTL", (tx) => incrementOnCommit(tx, "n", 1, { ttlMs: -1 }), "ttlMs"],
  ["a key that is no text", (tx) => incrementOnCommit(tx, 5), "a key must be"],
  ["a proxy of tx", (tx) => incrementOnCommit(new Proxy(tx, {}), "n"), "not a wrapper"],
  ["an heir of tx", (tx) => incrementOnCommit(Object.create(tx), "n"), "not a wrapper"],
  ["a copy of tx", (tx) => incrementOnCommit({ ...tx }, "n"), "not a wrapper"],
  ["a missing tx", () => incrementOnCommit("n"), "takes the `tx`"],
  ["too many increments", (tx) => Array.from({ length: 10_000 }, () => incrementOnCommit(tx, "n")), "writes 10001"],
])("%s is refused, and nothing is written", (_, body, message) =>
  clerkStory(1, { size: 1 }, async ({ clerk }) => {
    const refused = clerk.transaction((tx) => {
      tx.put("order", "lamp");
      body(tx);
    });
    await expect(refused).rejects.toMatchObject({
      code: "INVALID_ARGUMENT",
      message: expect.stringContaining(message),
    });
    expect((await clerk.list("")).entries).toEqual([]);
  }),
);

test("an increment after the transaction's end throws", () =>
  clerkStory(1, { size: 1 }, async ({ clerk }) => {
    const ended = await clerk.transaction((tx) => tx);
    expect(() => incrementOnCommit(ended, "n")).toThrow("has ended");
  }));

test("the server takes the step only whole and in a transaction, and needs the rights to read and to write", () => {
  const inTransaction = (step) => [OpKind.transaction, [], [step], []];
  const step = [INCREMENT_STEP, "n", 1, null, 5];
  expect([isWriteOp(inTransaction(step)), isWriteOp(inTransaction([...step, 7, 1000])), isWriteOp(step)]).toEqual([
    true,
    true,
    false,
  ]);
  const malformed = [
    step.slice(0, 4),
    step.with(1, 1),
    step.with(2, 0.5),
    step.with(3, "0"),
    [...step, 7],
    [...step, 0, 1000],
  ];
  expect(malformed.filter((each) => isWriteOp(inTransaction(each)))).toEqual([]);
  expect(touchedByWrite(inTransaction(step))).toEqual({ read: ["n"], write: ["n"] });
});
