// @module-tag slow
// Calls that would lose something silently, or fail without saying why.
import { runInNewContext } from "node:vm";

import { expect, onTestFinished, test, vi } from "vitest";

import { makeClerk, type Clerk } from "../../../kvraft/index.js";
import { clerkStory } from "../../harness/sim/clerk-story.js";

const story = (tell: (clerk: Clerk, warnings: string[], other: Clerk) => Promise<void>) => () =>
  clerkStory(1, { size: 1 }, ({ cluster, runtime, clerk }) => {
    const warnings: string[] = [];
    const warn = (message: string): void => void warnings.push(message);
    return tell(makeClerk(cluster.clientEnds(), { runtime: { ...runtime, warn } }), warnings, clerk);
  });

test(
  "putJSON refuses each kind of object whose contents it would lose",
  story(async (clerk) => {
    const withCode = Object.assign(new Error("lost"), { code: 5 });
    const described = Object.assign(new Error("kept"), { toJSON: () => ({ message: "kept" }) });
    const plain = { empty: {}, list: [], at: new Date(0), bytes: new Uint8Array(), described };
    await clerk.putJSON("k", plain);
    for (const [value, advice] of [
      [new Error("lost"), "an Error would lose its name"],
      [{ failures: [{ cause: withCode }] }, "an Error would lose its name"],
      [runInNewContext("[Object.assign(new Error('lost'), { code: 5 })]"), "an Error would lose its name"],
      [runInNewContext("new Map([[1, 2]])"), "a Map would become {}"],
      [[new Headers({ a: "b" })], "Headers would become {}, so use Object.fromEntries(value)"],
      [{ query: new URLSearchParams("a=b") }, "URLSearchParams would become {}"],
      [/x/, "RegExp would become {}"],
      [Object.assign(new AggregateError([withCode]), { code: "ECONNREFUSED" }), "or causes"],
      [new Intl.Locale("de"), "Intl.Locale would become {}, so copy its contents"],
      [new Error(), "an Error would lose its name"],
      [new Set([1]).values(), "Set Iterator would become {}"],
      [Promise.resolve(), "await it"],
      [{ hidden: { toJSON: () => new Set([1]) } }, "a Set would become {}"],
    ]) {
      await expect(clerk.putJSON("k", value)).rejects.toThrow(advice);
      await expect(clerk.transaction((tx) => tx.putJSON("k", value))).rejects.toThrow(advice);
    }
    expect(await clerk.get("k")).toBe(JSON.stringify(plain));
  }),
);

test(
  "putJSON converts plain data only once, even if it has an empty object",
  story(async (clerk) => {
    const stringify = vi.spyOn(JSON, "stringify");
    onTestFinished(() => stringify.mockRestore());
    const value = { spec: [{ resources: {} }], at: new Date(0), text: "{}" };
    await clerk.putJSON("k", value);
    expect(stringify.mock.calls.filter(([each]) => each === value)).toHaveLength(1);
  }),
);

test(
  "putJSON takes each object whose contents JSON keeps",
  story(async (clerk) => {
    /** A validation library's error computes its message from a field. */
    class IssuesError extends Error {
      name = "IssuesError";
      issues = ["too short"];
      get message() {
        return this.issues.join();
      }
    }
    const withFields = Object.assign(new Error(), { name: "HttpError", message: "not found" });
    for (const value of [new IssuesError(), withFields, new Map(), new Set(), new Headers()]) {
      await clerk.putJSON("k", { value });
      expect(await clerk.get("k")).toBe(JSON.stringify({ value }));
    }
  }),
);

test(
  "watch and follow refuse an exact that is no boolean",
  story(async (clerk) => {
    for (const exact of [1, "true", () => true]) {
      expect(() => clerk.watch("k", { exact })).toThrow("exact must be true or false");
      expect(() => clerk.follow("k", { exact })).toThrow("exact must be true or false");
    }
    await clerk.put("k", "v");
    for (const exact of [undefined, null, false]) {
      for await (const { changes } of clerk.watch("", { exact, from: 1 })) {
        expect(changes).toHaveLength(1);
        break;
      }
    }
  }),
);

test(
  "a put of an object names putJSON",
  story(async (clerk) => {
    await expect(clerk.put("k", { a: 1 })).rejects.toThrow("use putJSON");
    await expect(clerk.putIf("k", [1], 0)).rejects.toThrow("JSON.stringify");
    await expect(clerk.transaction((tx) => tx.put("k", { a: 1 }))).rejects.toThrow("use putJSON");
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
      expect(() => tx.putJSON("k", new Map([[1, 2]]))).toThrow("tx.putJSON cannot convert");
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

test.each(["get", "list"] as const)("a transaction that keeps losing warns once, and goes on: %s", (read) =>
  story(async (clerk, warnings, other) => {
    const conflict = (times: number): Promise<void> =>
      clerk.transaction(async (tx) => {
        tx.put("report", await tx.get("quiet"));
        await tx[read]("visits");
        if (times-- > 0) await other.increment("visits");
      });
    await conflict(5);
    expect(warnings).toEqual([]);
    await conflict(25);
    await conflict(25);
    const cause = read === "get" ? '"visits" keeps changing' : 'keep changing the keys under "visits"';
    expect(warnings).toEqual([expect.stringMatching(new RegExp(`${cause}.*write through tx`))]);
  })(),
);
