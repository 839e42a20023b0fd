// @module-tag slow
// Follows the advice of a scan that fails with COMPACTED.

import { expect, test } from "vitest";

import { CompactedError, type Clerk, type ListOptions } from "../../../kvraft/index.js";
import { NO_LIMITS } from "../../../service/internal.js";
import { adviceOf, compact, failedScan, keysOf } from "../../harness/compacted-scan.js";
import { clerkStory } from "../../harness/sim/clerk-story.js";

const SMALL_PAGES = { size: 1, config: { maxEntryBytes: 20_000 }, limits: { ...NO_LIMITS, historyBytes: 2000 } };
const keysEndingIn = (end: string): string[] => Array.from({ length: 40 }, (_, i) => `k/${10 + i}${end}`);

/** Returns the revision of the last put. */
async function fill(clerk: Clerk, keys: readonly string[]): Promise<number> {
  for (const key of keys) await clerk.put(key, "v".repeat(900));
  return (await clerk.list("none/")).revision;
}

test.each<[string, ListOptions, string]>([
  ["no option", {}, ""],
  ["reverse", { reverse: true }, ""],
  ["from", { from: "k/12" }, ""],
  ["from and reverse", { from: "k/47", reverse: true }, ""],
  ["after and before", { after: "k/11", before: "k/48" }, ""],
  ["a limit", { limit: 35 }, ""],
  ["at", { at: 1 }, ""],
  ["at and a limit", { at: 1, limit: 35 }, ""],
  ["keys that need quoting", {}, ' "a"; \\ \n\0 $& } é😀'],
  ["keys with controls that JSON allows", {}, "\u009B\u202E"],
  ["long keys", {}, ".".repeat(500)],
])("a compacted scan with %s goes on as advised, and yields each key once", (_, given, end) =>
  clerkStory(1, SMALL_PAGES, async ({ clerk }) => {
    const revision = await fill(clerk, keysEndingIn(end));
    const options = { ...given, ...(given.at !== undefined && { at: revision }) };
    const wanted = await keysOf(clerk.scan("k/", options));

    const { seen, error } = await failedScan(clerk, "k/", options, wanted.at(-2)!);
    expect(error).toBeInstanceOf(CompactedError);
    expect(error).toMatchObject({ name: "CompactedError", code: "COMPACTED", oldest: expect.any(Number) });
    expect(error.stack).toContain(error.message);
    expect(error.message).not.toMatch(/[\p{Cc}\u202E]/u);
    const rest = await keysOf(clerk.scan("k/", adviceOf(error, options)));
    expect([...seen, ...rest]).toEqual(wanted);
  }),
);

test("a very long key is not offered as a bound in its shortened form", () =>
  clerkStory(1, SMALL_PAGES, async ({ clerk }) => {
    const keys = keysEndingIn(".".repeat(2000));
    await fill(clerk, keys);
    const { seen, error } = await failedScan(clerk, "k/", {}, keys.at(-2)!);
    expect(error.message).toContain(`"${seen.at(-1)!.slice(0, 100)}…"`);
    expect(error.message).toContain("{ after: <that whole key> }");
    expect(error.message.length).toBeLessThan(500);
  }));

test("a compacted scan that has yielded nothing names no key", () =>
  clerkStory(1, SMALL_PAGES, async ({ clerk }) => {
    const at = await fill(clerk, keysEndingIn(""));
    await compact(clerk, "k/10");
    const scanned = keysOf(clerk.scan("k/", { at }));
    await expect(scanned).rejects.toThrow(
      "no key has been yielded. To read the latest revision, scan again without at.",
    );
    expect(await keysOf(clerk.scan("k/"))).toEqual(keysEndingIn(""));
  }));
