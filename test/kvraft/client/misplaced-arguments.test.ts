// Calls that get an argument which belongs to another call. Each test also follows the advice.

import { expect, test } from "vitest";

import { countKeys } from "../../../kvraft/index.js";
import { clerkStory } from "../../harness/sim/clerk-story.js";

test("a range delete with exact deletes nothing, and names the delete of one key", () =>
  clerkStory(1, { size: 1 }, async ({ clerk }) => {
    const errors: string[] = [];
    const exact = { exact: true } as never;
    const keysLeftBy = async (remove: () => Promise<unknown>): Promise<number> => {
      for (const key of ["users/1", "users/10"]) await clerk.put(key, "v");
      await remove().catch(({ message }) => errors.push(message));
      return countKeys(clerk, "users/");
    };
    expect(await keysLeftBy(() => clerk.deleteRange("users/1", exact))).toBe(2);
    expect(await keysLeftBy(() => clerk.compare([], [["deleteRange", "users/1", exact]]))).toBe(2);
    expect(errors).toEqual([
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
