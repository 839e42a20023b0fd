// @module-tag slow

import { describe, expect, onTestFinished, test } from "vitest";

import {
  OpKind,
  type Query,
  QueryKind,
  type QueryResult,
  type WriteOp,
  type WriteResult,
  StepKind,
} from "../../kvraft/internal.js";
import { connect, connectTo } from "../../server/index.js";
import { groupEnd } from "../../server/protocol/group-routes.js";
import { Client } from "../../service/index.js";
import { TestNodes } from "../harness/process/nodes.js";
import { stallFreeRuntime } from "../harness/process/stalls.js";
import { DENIED, first, LIMIT, scene, SECRET } from "./prefix-scene.js";

describe("permissions hold for lists, watches, transactions, locks and leases", () => {
  test("the name of a lock is a key below locks/, and that of a job below every/", async () => {
    const {
      owner,
      user: { clerk },
    } = await scene("locks/a/", "every/a/");
    await using lock = await clerk.lock("a/nightly", { ...LIMIT, ttlMs: 600_000 });
    expect(await first(clerk.observe("a/nightly"))).toEqual({ token: lock.token, value: "" });
    const errors: unknown[] = [];
    await using _job = clerk.every("b/nightly", 1000, () => {}, { onError: (error) => errors.push(error) });
    for (const name of ["b/nightly", "ab", ""]) {
      await expect(clerk.lock(name, LIMIT)).rejects.toMatchObject(DENIED);
      await expect(clerk.tryLock(name, LIMIT)).rejects.toMatchObject(DENIED);
      await expect(clerk.elect(name, "me", LIMIT)).rejects.toMatchObject(DENIED);
      await expect(first(clerk.observe(name))).rejects.toMatchObject(DENIED);
    }
    // The job tries again after each denial.
    await expect.poll(() => errors.length).toBeGreaterThan(0);
    expect(errors).toMatchObject(errors.map(() => DENIED));
    expect((await owner.clerk.list("", LIMIT)).entries.map(({ key }) => key)).toEqual([
      expect.stringMatching(/^locks\/a\/nightly\/[^/]+$/),
    ]);
  });

  test("the denial of a lock names the prefix that it needs, and the calls for TTLs need the key's rights", async () => {
    const { clerk } = (await scene()).user;
    await expect(clerk.lock("a/job", LIMIT)).rejects.toThrow(
      'the lock "a/job" needs read and write access to "locks/a/job/"',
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

  test("a key that the lease's owner may not write is not attached, so the owner keeps its lease", async () => {
    const { nodes, owner, user } = await scene("both/");
    const secret = (await owner.users.set("other", { read: [], write: ["b/", "both/"] })) as string;
    const other = connect({ nodes: nodes.addresses, secret });
    onTestFinished(() => other.close());
    const lease = await user.clerk.lease(LIMIT);
    const refused = { ...DENIED, message: expect.stringContaining('opened this lease may not write "b/1"') as string };
    for (const { clerk } of [other, owner]) {
      await expect(clerk.put("b/1", "x", { ...LIMIT, lease })).rejects.toMatchObject(refused);
      await expect(clerk.transaction((tx) => tx.put("b/1", "x", { lease }), LIMIT)).rejects.toMatchObject(refused);
    }
    await user.clerk.put("a/1", "x", { ...LIMIT, lease });
    await other.clerk.put("both/1", "x", { ...LIMIT, lease });
    await lease.release();
    expect((await owner.clerk.list("", LIMIT)).entries).toEqual([]);
  });

  test("a user cannot renew, revoke or attach to the lease of keys that it may not write, even with the lease's id", async () => {
    const { nodes, owner, secret } = await scene();
    const runtime = stallFreeRuntime();
    const raw = (with_: string): Client<WriteOp, WriteResult, Query, QueryResult> => {
      const ends = nodes.addresses.map(({ host, port }) =>
        connectTo({ runtime, host, port, clusterId: "kvraft", as: "client", secret: with_ }),
      );
      onTestFinished(async () => void (await Promise.all(ends.map((end) => end.close()))));
      return new Client({ name: "KVServer", servers: ends.map((end) => groupEnd(end, "kv")), runtime });
    };
    const theirs = 4711;
    const mine = 4712;
    const all = raw(SECRET);
    const web = raw(secret);
    await all.submit([OpKind.putFor, "b", "1", theirs, 60_000], LIMIT);
    for (const attempt of [
      () => web.submit([OpKind.revoke, theirs], LIMIT),
      () => web.query([QueryKind.renewLease, theirs], LIMIT),
      () => web.submit([OpKind.put, "a/1", "1", theirs], LIMIT),
      // The commands behind the etcd port take the right to every key.
      () => web.submit([OpKind.etcdRevoke, theirs], LIMIT),
      () => web.submit([OpKind.etcdGrant, mine, 60_000, ""], LIMIT),
      () => web.submit([OpKind.etcdTxn, [], [[StepKind.delete, "b", "", true]], []], LIMIT),
      () => web.submit([OpKind.compact, 1], LIMIT),
    ]) {
      await expect(attempt()).rejects.toMatchObject(DENIED);
    }
    expect(await owner.clerk.get("b", LIMIT)).toBe("1");
    await web.submit([OpKind.putFor, "a/1", "1", mine, 60_000], LIMIT);
    expect(await web.query([QueryKind.renewLease, mine], LIMIT)).toBe(60_000);
    expect(await web.submit([OpKind.revoke, mine], LIMIT)).toBe(1);
    expect(await owner.clerk.get("a/1", LIMIT)).toBe("");
  });

  test("list, watch and delete by prefix reject a prefix shorter than the user's own", async () => {
    const {
      owner,
      user: { clerk },
    } = await scene();
    for (const key of ["a", "a/1", "b/1"]) await owner.clerk.put(key, "x", LIMIT);
    expect((await clerk.list("a/", LIMIT)).entries.map(({ key }) => key)).toEqual(["a/1"]);
    expect(await first(clerk.watch("a/", { from: 1 }))).toMatchObject({ changes: [{ entry: { key: "a/1" } }] });
    for (const prefix of ["", "a", "b/"]) {
      const from = prefix === "b/" ? prefix : "a/";
      await expect(clerk.list(prefix, { ...LIMIT, after: from })).rejects.toMatchObject(DENIED);
      await expect(first(clerk.watch(prefix, { from: 1 }))).rejects.toMatchObject(DENIED);
      await expect(clerk.deleteRange(prefix, { ...LIMIT, from, before: `${from}z` })).rejects.toMatchObject(DENIED);
    }
    expect((await owner.clerk.list("", LIMIT)).entries).toHaveLength(3);
  });

  test("a transaction that touches one forbidden key changes nothing", async () => {
    const {
      owner,
      user: { clerk },
    } = await scene();
    await owner.clerk.put("b", "mine", LIMIT);
    const attempts = [
      () =>
        clerk.transaction((tx) => {
          tx.put("a/1", "x");
          tx.put("b", "x");
        }, LIMIT),
      () => clerk.transaction((tx) => tx.get("b"), LIMIT),
      // Comparisons leak data too, and so does the else branch.
      () => clerk.compare([["b", "value", "=", "mine"]], [["put", "a/1", "x"]], [], LIMIT),
      () => clerk.compare([], [["put", "a/1", "x"]], [["delete", "b"]], LIMIT),
      () =>
        clerk.compare(
          [],
          [
            ["put", "a/1", "x"],
            ["get", "b"],
          ],
          [],
          LIMIT,
        ),
      () =>
        clerk.compare(
          [],
          [
            ["put", "a/1", "x"],
            ["deleteRange", ""],
          ],
          [],
          LIMIT,
        ),
    ];
    for (const attempt of attempts) await expect(attempt(), String(attempt)).rejects.toMatchObject(DENIED);
    expect((await owner.clerk.list("", LIMIT)).entries).toMatchObject([{ key: "b", value: "mine" }]);
    expect(await clerk.compare([["a/1", "version", "=", 0]], [["put", "a/1", "x"]], [], LIMIT)).toMatchObject({
      ok: true,
    });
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
    Array.from({ length: 300 }, (_, i) => client.submit([OpKind.grant, i + 1, 60_000], LIMIT)),
  );
  const granted = grants.filter((result) => result === 1).length;
  // Each counts as 400 bytes, and leases may use 64 KiB of the reserve.
  expect(granted).toBe(Math.floor((20_000 + 65_536) / 400));
});
