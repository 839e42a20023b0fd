import { describe, expect, onTestFinished, test } from "vitest";

import { OpKind, QueryKind } from "../../kvraft/index.js";
import type { QueryResult, Query, WriteOp, WriteResult } from "../../kvraft/index.js";
import { StepKind } from "../../kvraft/internal.js";
import { connect, connectTo } from "../../server/index.js";
import { groupEnd } from "../../server/protocol/group-routes.js";
import { Client } from "../../service/index.js";
import { stallFreeRuntime } from "../harness/process/stalls.js";
import { DENIED, LIMIT, scene, SECRET } from "./prefixes.shared.js";

describe("permissions hold for lists, watches, transactions, locks and leases", () => {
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
});
