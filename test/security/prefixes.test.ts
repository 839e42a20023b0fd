import { describe, expect, onTestFinished, test } from "vitest";

import { OpKind, type WriteOp, type WriteResult } from "../../kvraft/index.js";
import { connectTo } from "../../server/index.js";
import { groupEnd } from "../../server/protocol/group-routes.js";
import { Client } from "../../service/index.js";
import { TestNodes } from "../harness/process/nodes.js";
import { stallFreeRuntime } from "../harness/process/stalls.js";
import { DENIED, first, LIMIT, scene } from "./prefixes.shared.js";

describe("permissions hold for lists, watches, transactions, locks and leases", () => {
  test("the name of a lock is a key below locks/, and that of a job below every/", async () => {
    const {
      owner,
      user: { clerk },
    } = await scene("locks/a/", "every/a/");
    await using lock = await clerk.lock("a/nightly", LIMIT);
    expect(await first(clerk.observe("a/nightly"))).toEqual({ token: lock.token, value: "" });
    const errors: unknown[] = [];
    await using _job = clerk.every("b/nightly", 1000, () => {}, { onError: (error) => errors.push(error) });
    for (const name of ["b/nightly", "ab", ""]) {
      await expect(clerk.lock(name, LIMIT)).rejects.toMatchObject(DENIED);
      await expect(clerk.tryLock(name, LIMIT)).rejects.toMatchObject(DENIED);
      await expect(clerk.elect(name, "me", LIMIT)).rejects.toMatchObject(DENIED);
      await expect(first(clerk.observe(name))).rejects.toMatchObject(DENIED);
    }
    await expect.poll(() => errors).toMatchObject([DENIED]);
    expect((await owner.clerk.list("", LIMIT)).entries.map(({ key }) => key)).toEqual([
      expect.stringMatching(/^locks\/a\/nightly\/[^/]+$/),
    ]);
  });

  test("the denial of a lock names the prefix that it needs, and the calls for TTLs need the key's rights", async () => {
    const { clerk } = (await scene()).user;
    await expect(clerk.lock("a/job", LIMIT)).rejects.toThrow(
      'the lock "a/job" needs read and write access to "locks/a/"',
    );
    const callsOn = (key: string) => [
      clerk.increment(key, 1, { ...LIMIT, ttlMs: 9000 }),
      clerk.touch(key, 9000, LIMIT),
      clerk.put(key, "", { ...LIMIT, keepTtl: true }),
      clerk.list(key, { ...LIMIT, reverse: true, withTtl: true }),
    ];
    await Promise.all(callsOn("a/1"));
    await Promise.all(callsOn("b/1").map((call) => expect(call).rejects.toMatchObject(DENIED)));
  });

  test("a lease gives no right to any key", async () => {
    const { owner, user } = await scene();
    await using lease = await user.clerk.lease(LIMIT);
    await user.clerk.put("a/1", "x", { ...LIMIT, lease });
    await expect(user.clerk.put("b", "x", { ...LIMIT, lease })).rejects.toMatchObject(DENIED);
    expect((await owner.clerk.list("", LIMIT)).entries.map(({ key }) => key)).toEqual(["a/1"]);
    await lease.release();
    expect((await owner.clerk.list("", LIMIT)).entries).toEqual([]);
  });
});

test("leases without keys count towards the size of the store", async () => {
  const nodes = await TestNodes.start(1, { maxStateBytes: 20_000 });
  const [{ host, port }] = nodes.addresses as [(typeof nodes.addresses)[0]];
  const runtime = stallFreeRuntime();
  const end = connectTo({ runtime, host, port, clusterId: "kvraft", as: "client" });
  onTestFinished(() => end.close());
  const client = new Client<WriteOp, WriteResult>({ name: "KVServer", servers: [groupEnd(end, "kv")], runtime });
  const grants = await Promise.all(
    Array.from({ length: 200 }, (_, i) => client.submit([OpKind.grant, i + 1, 60_000], LIMIT)),
  );
  const granted = grants.filter((result) => result === 1).length;
  // Each counts as 400 bytes.
  expect(granted).toBe(50);
});
