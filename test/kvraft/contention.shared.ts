import { expect } from "vitest";

import type { Clerk, Transaction } from "../../kvraft/index.js";

interface Contender {
  readonly clerk: Clerk;
  readonly keys?: readonly string[];
}

export async function increment(tx: Transaction, keys: readonly string[] = ["n"]): Promise<void> {
  const values = await Promise.all(keys.map((key) => tx.get(key)));
  for (const [i, key] of keys.entries()) tx.put(key, String(Number(values[i]) + 1));
}

/** Runs transactions until `total` have committed. A fair wait is one commit of each contender. */
export async function contend(
  contenders: readonly Contender[],
  total: number,
): Promise<{ fairWaits: number; attempts: number }> {
  for (const { clerk } of contenders) await clerk.put("warm", "");
  let commits = 0;
  let longest = 0;
  let attempts = 0;
  await Promise.all(
    contenders.map(async ({ clerk, keys }) => {
      while (commits < total) {
        const before = commits;
        await clerk.transaction((tx) => (attempts++, increment(tx, keys)));
        longest = Math.max(longest, ++commits - before);
      }
    }),
  );
  if (contenders[0]!.keys === undefined) expect(await contenders[0]!.clerk.get("n")).toBe(String(commits));
  return { fairWaits: longest / contenders.length, attempts: attempts / commits };
}
