import type { Clerk } from "../../kvraft/index.js";

type Write = (clerk: Clerk, key: string, value: string) => Promise<unknown>;

/** Each write, and whether it leaves its value behind. */
export const WRITES: readonly (readonly [name: string, write: Write, isPut: boolean])[] = [
  ["put", (clerk, key, value) => clerk.put(key, value), true],
  [
    "compare",
    (clerk, key, value) =>
      clerk.compare(
        [],
        [
          ["put", "other", ""],
          ["put", key, value],
        ],
      ),
    true,
  ],
  ["otherwise", (clerk, key, value) => clerk.compare([["no", "version", ">", 0]], [], [["put", key, value]]), true],
  ["blind transaction", (clerk, key, value) => clerk.transaction((tx) => tx.put(key, value)), true],
  [
    "transaction",
    (clerk, key, value) => clerk.transaction(async (tx) => (await tx.get(key), tx.put(key, value))),
    true,
  ],
  ["deleteRange", (clerk, key) => clerk.deleteRange(key.slice(0, -1)), false],
  ["range step", (clerk, key) => clerk.compare([], [["deleteRange", key.slice(0, -1)]]), false],
];
