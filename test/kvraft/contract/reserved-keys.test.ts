// @module-tag slow
// No write of a Clerk can put a program's key into the wait queue of a lock or a job.

import { expect } from "vitest";

import { incrementOnCommit, type Clerk } from "../../../kvraft/index.js";
import { onEveryClerk } from "./clerks.js";

const WRITES: Record<string, (kv: Clerk, key: string) => Promise<unknown>> = {
  put: (kv, key) => kv.put(key, "1"),
  "put with a TTL": (kv, key) => kv.put(key, "1", { ttlMs: 60_000 }),
  "put with a lease": async (kv, key) => kv.put(key, "1", { lease: await kv.lease({ folder: "t" }) }),
  putJSON: (kv, key) => kv.putJSON(key, 1),
  putIf: (kv, key) => kv.putIf(key, "1", 0),
  append: (kv, key) => kv.append(key, "1"),
  increment: (kv, key) => kv.increment(key),
  "compare's then": (kv, key) => kv.compare([], [["put", key, "1"]]),
  "compare's otherwise": (kv, key) => kv.compare([[key, "version", "=", 7]], [], [["append", key, "1"]]),
  "tx.put": (kv, key) => kv.transaction((tx) => [tx.put("t/other", "1"), tx.put(key, "1")]),
  incrementOnCommit: (kv, key) => kv.transaction((tx) => incrementOnCommit(tx, key)),
};

onEveryClerk("a write that would join a wait queue is refused", async ({ kv }) => {
  const owners = { "locks/t/state": 'the lock "t"', "locks/t/a/": 'the lock "t/a"', "every/t/state": 'the job "t"' };
  for (const [key, owner] of Object.entries(owners)) {
    for (const write of Object.values(WRITES)) {
      const message = expect.stringContaining(`would count as a holder of ${owner}`);
      await expect(write(kv, key)).rejects.toMatchObject({ code: "INVALID_ARGUMENT", maybeApplied: false, message });
    }
  }
  for (const prefix of ["t/", "locks/t/", "every/t/"]) expect((await kv.list(prefix)).entries).toEqual([]);
  expect(await kv.tryLock("t")).not.toBeNull();
});

onEveryClerk("keys outside the queues can be written, and those inside can be read and deleted", async ({ kv }) => {
  for (const key of ["locks/t", "locks/t/.note", "every/t/.last", "t/locks/a/b"]) await kv.put(key, "1");
  await kv.lock("t");
  const { key } = (await kv.list("locks/t/")).entries.at(-1)!;
  const { results } = await kv.compare([], [["get", key]]);
  expect(results).toMatchObject([{ key }]);
  expect(await kv.touch(key, 60_000)).toBe(true);
  expect(await kv.delete(key)).toBe(true);
  expect(await kv.deleteRange("locks/t/a/")).toBe(0);
  expect(await kv.tryLock("t")).not.toBeNull();
});
