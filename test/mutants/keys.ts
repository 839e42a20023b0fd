import type { Edit, Mutant } from "./mutant.js";

const STORE_TEST = "test/kvraft/byte-keys.test.ts";
const CLERK_TEST = "test/kvraft/clerk-keys.test.ts";

const mutant = (name: string, bug: string, script: string, edit: Edit): Mutant => ({
  name,
  bug,
  edits: [edit],
  scripts: [script],
});

/** Keys as bytes, and the change of their order in cluster version 2. */
export const keyMutants: readonly Mutant[] = [
  mutant("byte-order-too-early", "cluster version 1 sorts keys by their bytes", STORE_TEST, [
    "kvraft/keys.ts",
    "0x100 + byte.charCodeAt(0)",
    "byte.charCodeAt(0)",
  ]),
  mutant("escapes-spell-a-character", "two strings name the same key", STORE_TEST, [
    "kvraft/keys.ts",
    "if (ordinaryLength(bytes, at) > 0) return false;",
    "if (ordinaryLength(bytes, at) > 0) return true;",
  ]),
  mutant("history-keeps-old-keys", "the upgrade does not convert the keys in the history", STORE_TEST, [
    "kvraft/store/kv-store.ts",
    "this.#history.upgrade();",
    "",
  ]),
  mutant("moved-key-loses-its-lease", "a key that the upgrade moves is detached from its lease", STORE_TEST, [
    "kvraft/store/keyspace.ts",
    "=== key) this.attach(moved);",
    "=== key) void moved;",
  ]),
  mutant("pages-of-two-orders", "a list goes on after the order of keys has changed", CLERK_TEST, [
    "kvraft/client/ranges.ts",
    "previous[4] !== page[4]",
    "false",
  ]),
  mutant("range-of-the-old-order", "a transaction commits a range that it read in UTF-16 order", CLERK_TEST, [
    "kvraft/client/transaction.ts",
    "isByteOrder ? rows.length : Number.MAX_SAFE_INTEGER",
    "rows.length",
  ]),
];
