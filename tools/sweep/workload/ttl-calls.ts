// The calls with which simulated clients set, keep and read TTLs. The writes' results, and that no key expires early,
// are checked by the reference model.

import type { Clerk, Entry } from "../../../kvraft/internal.js";
import type { WorkloadContext } from "./context.js";

export type TtlWrite = (clerk: Clerk, key: string, ttlMs: number) => Promise<unknown>;

/** Each leaves a key with a TTL, unless the key already exists or expires in between. */
export const TTL_WRITES: readonly TtlWrite[] = [
  (clerk, key, ttlMs) => clerk.put(key, "0", { ttlMs }),
  (clerk, key, ttlMs) => clerk.increment(key, 1, { ttlMs }),
  (clerk, key, ttlMs) => Promise.all([clerk.put(key, "0"), clerk.touch(key, ttlMs)]),
  (clerk, key, ttlMs) => Promise.all([clerk.put(key, "0", { ttlMs }), clerk.put(key, "1", { keepTtl: true })]),
];

/** Lists a prefix in reverse and with TTLs, and checks the entries against the model. */
export async function listWithTtls(all: WorkloadContext, clerk: Clerk, prefix: string): Promise<Entry[]> {
  const { entries, revision } = await clerk.list(prefix, { reverse: true, withTtl: true });
  const expected = all.model.store.at(revision, prefix).toReversed();
  const found = entries.map(({ key, version, remainingMs }) => `${key} ${version} ${remainingMs !== undefined}`).join();
  const wanted = expected.map(({ key, version, lease }) => `${key} ${version} ${lease !== 0}`).join();
  if (found !== wanted) all.fail("storeTruth", `a reverse list at revision ${revision} has ${found}, not ${wanted}`);
  return entries;
}
