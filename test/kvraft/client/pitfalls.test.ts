// Calls that would lose something silently, or fail without saying why.
import { expect, test } from "vitest";

import { makeClerk, type Clerk } from "../../../kvraft/index.js";
import { clerkStory } from "../../harness/sim/clerk-story.js";

const story = (tell: (clerk: Clerk, warnings: string[]) => Promise<void>) => () =>
  clerkStory(1, { size: 1 }, ({ cluster, runtime }) => {
    const warnings: string[] = [];
    const warn = (message: string): void => void warnings.push(message);
    return tell(makeClerk(cluster.clientEnds(), { runtime: { ...runtime, warn } }), warnings);
  });

test(
  "putJSON warns once of each kind of object whose contents it loses",
  story(async (clerk, warnings) => {
    for (const plain of [{}, { empty: {}, list: [], at: new Date(0) }]) await clerk.putJSON("k", plain);
    expect(warnings).toEqual([]);
    await clerk.putJSON("k", { error: Object.assign(new Error("lost"), { code: 5 }) });
    for (const value of [new Error("lost"), [new Headers({ a: "b" })], /x/]) await clerk.putJSON("k", value);
    expect(warnings).toEqual([
      expect.stringContaining("an Error without its name"),
      "putJSON stores an object of type Headers as {}; use Object.fromEntries(value)",
      expect.stringContaining("RegExp"),
    ]);
  }),
);

test(
  "a transaction reads and writes JSON",
  story(async (clerk) => {
    await clerk.put("text", "no JSON");
    await clerk.putJSON("cart", ["tea"]);
    await clerk.transaction(async (tx) => {
      tx.putJSON("cart", [...(await tx.getJSON<string[]>("cart"))!, "milk"], { ttlMs: 9000 });
      expect([await tx.getJSON("cart"), await tx.getJSON("absent")]).toEqual([["tea", "milk"], null]);
      await expect(tx.getJSON("text")).rejects.toMatchObject({ code: "NOT_JSON" });
      expect(() => tx.putJSON("k", new Map())).toThrow("tx.putJSON cannot convert");
    });
    expect(await clerk.entry("cart")).toMatchObject({ value: '["tea","milk"]', ttlMs: 9000 });
  }),
);

test(
  "increment names a BigInt as the problem",
  story(async (clerk) => {
    const error = { code: "INVALID_ARGUMENT", message: expect.stringContaining("a safe integer, not the BigInt 1n") };
    await expect(clerk.increment("n", 1n as never)).rejects.toMatchObject(error);
  }),
);

test(
  "deleteRange warns if a short prefix deletes a lock",
  story(async (clerk, warnings) => {
    const fill = () => Promise.all(["a", "f", "locks", "locks0", "z"].map((key) => clerk.put(key, "")));
    await fill();
    expect(await clerk.deleteRange("")).toBe(5);
    await fill();
    await clerk.lock("held");
    expect(await clerk.deleteRange("", { from: "b", before: "locks/" })).toBe(2);
    expect(warnings).toEqual([]);
    expect(await clerk.deleteRange("")).toBe(4);
    expect(warnings).toEqual([expect.stringContaining('deleteRange("") has deleted the keys under "locks/"')]);
    await clerk.close();
  }),
);

test.each(["get", "list"] as const)("a transaction that conflicts with itself warns once, and goes on: %s", (read) =>
  story(async (clerk, warnings) => {
    const conflict = (times: number): Promise<void> =>
      clerk.transaction(async (tx) => {
        tx.put("report", await tx.get("quiet"));
        await tx[read]("visits");
        if (times-- > 0) await clerk.increment("visits");
      });
    await conflict(5);
    expect(warnings).toEqual([]);
    await conflict(25);
    await conflict(25);
    const cause = read === "get" ? '"visits" keeps changing' : 'keep changing the keys under "visits"';
    expect(warnings).toEqual([expect.stringMatching(new RegExp(`${cause}.*write through tx`))]);
  })(),
);
