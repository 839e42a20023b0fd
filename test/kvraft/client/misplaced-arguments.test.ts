// Calls that get an argument which belongs to another call. Each test also follows the advice.

import { afterEach, expect, test, vi } from "vitest";

import { countKeys, incrementOnCommit } from "../../../kvraft/index.js";
import { clerkStory } from "../../harness/sim/clerk-story.js";

afterEach(() => void vi.restoreAllMocks());

function recordWarnings(): string[] {
  const warnings: string[] = [];
  vi.spyOn(process, "emitWarning").mockImplementation((warning) => void warnings.push(String(warning)));
  return warnings;
}

test.each([
  ["atLeast", -1],
  ["atMost", 1],
])("increment passes its %s, and names incrementOnCommit", (name, by) =>
  clerkStory(1, { size: 1 }, async ({ clerk }) => {
    const warnings = recordWarnings();
    const bound = { [name]: 0 };
    expect(await clerk.increment("stock", by, bound)).toBe(by);
    expect(warnings).toEqual([expect.stringMatching(`option ${name}; it has no bounds.*incrementOnCommit\\(tx, `)]);
    const bounded = clerk.transaction((tx) => incrementOnCommit(tx, "stock", by, bound));
    await expect(bounded).rejects.toMatchObject({ code: "OUT_OF_BOUNDS" });
  }),
);

test("a range delete with exact deletes the whole prefix, and names the delete of one key", () =>
  clerkStory(1, { size: 1 }, async ({ clerk }) => {
    const warnings = recordWarnings();
    const exact = { exact: true } as never;
    const keysLeftBy = async (remove: () => Promise<unknown>): Promise<number> => {
      for (const key of ["users/1", "users/10"]) await clerk.put(key, "v");
      await remove();
      return countKeys(clerk, "users/");
    };
    expect(await keysLeftBy(() => clerk.deleteRange("users/1", exact))).toBe(0);
    expect(await keysLeftBy(() => clerk.compare([], [["deleteRange", "users/1", exact]]))).toBe(0);
    expect(warnings).toEqual([
      expect.stringMatching(/^deleteRange .* deletes every key that begins with .* use delete\(key\)$/),
      expect.stringMatching(/step of compare .* deletes every key that begins with .* \["delete", key\]$/),
    ]);
    expect(await keysLeftBy(() => clerk.delete("users/1"))).toBe(1);
    expect(await keysLeftBy(() => clerk.compare([], [["delete", "users/1"]]))).toBe(1);
  }));

test("countKeys points a transaction to tx.list", () =>
  clerkStory(1, { size: 1 }, async ({ clerk }) => {
    await clerk.put("users/1", "v");
    await clerk.transaction(async (tx) => {
      await expect(countKeys(tx as never, "users/")).rejects.toMatchObject({
        code: "INVALID_ARGUMENT",
        message: expect.stringContaining("(await tx.list(prefix, { keysOnly: true })).entries.length"),
      });
      expect((await tx.list("users/", { keysOnly: true })).entries.length).toBe(1);
    });
    await expect(countKeys(null as never, "users/")).rejects.toThrow("must be a Clerk, not null");
  }));
