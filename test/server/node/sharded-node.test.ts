// @module-tag slow

import { join } from "node:path";

import { describe, expect, onTestFinished, test } from "vitest";

import type { Clock, TimerHandle } from "../../../runtime/index.js";
import { connect, formatInspection, inspect } from "../../../server/internal.js";
import { EtcdClient } from "../../harness/process/etcd-client.js";
import { EtcdNodes } from "../../harness/process/etcd-nodes.js";
import { TestNodes } from "../../harness/process/nodes.js";
import { stallFreeRuntime } from "../../harness/process/stalls.js";
import { until } from "../../harness/waiting.js";

const REFUSAL = { status: 9, message: expect.stringMatching(/^kvraft: this store is sharded, and etcd's API needs/) };

describe("a node of a sharded store", () => {
  test("refuses all calls of etcd's API and says why, also on open streams and after a restart", async () => {
    const warnings: string[] = [];
    const nothing = (): void => {};
    const logger = {
      debug: nothing,
      info: nothing,
      warn: (_: object, text: string) => warnings.push(text),
      error: nothing,
    };
    const cluster = await EtcdNodes.start(1, { logger });
    const etcd = new EtcdClient({ port: cluster.port(1) });
    onTestFinished(() => etcd.close());
    // One of these writes gets the revision that is also the number of the store's refusal.
    for (let i = 0; i < 10; i++) await etcd.call("put", { key: "a", value: "1" });
    await etcd.call("deleteRange", { key: "a" });
    const watch = etcd.stream("watch");
    const keepAlive = etcd.stream("leaseKeepAlive");
    watch.send({ createRequest: { key: "a" } });
    keepAlive.send({ id: 1 });
    await Promise.all([watch.next(), keepAlive.next()]);

    await using client = connect({ nodes: cluster.nodes.addresses });
    await client.shards.init({ count: 2 });
    for (const stream of [watch, keepAlive]) expect(await stream.ended).toMatchObject(REFUSAL);
    await expect(etcd.call("range", { key: "a", serializable: true })).rejects.toMatchObject(REFUSAL);
    for (const name of ["put", "txn", "leaseGrant", "lock", "status", "watch"] as const) {
      await expect(etcd.call(name)).rejects.toMatchObject(REFUSAL);
    }
    expect((await fetch(`${cluster.url(1)}/health`)).status).toBe(503);
    expect(warnings.filter((text) => text.startsWith("the etcd port refuses all calls"))).toHaveLength(1);

    await client.shards.join("self", cluster.node(1).status().address);
    await client.clerk.put("a/k", "v");
    await client.snapshot(1);
    await cluster.stop(1);
    const inspection = await inspect(join(cluster.nodes.dataDir, "node-1", "kv"));
    expect(inspection.problem, formatInspection(inspection)).toBeNull();
    await cluster.start(1);
    expect(await cluster.post(1, "kv/range", { key: "YQ==" })).toMatchObject({ code: 9, message: REFUSAL.message });
    expect(await cluster.node(1).clerk.get("a/k")).toBe("v");
  });

  test("and its client leave no long timer behind when they close, so that the process exits", async () => {
    const real = stallFreeRuntime();
    const pending = new Set<TimerHandle>();
    let fired = 0;
    const clock: Clock = {
      now: () => real.clock.now(),
      sleep: (ms, signal) => {
        const timer = clock.setTimeout(() => {}, ms);
        return real.clock.sleep(ms, signal).finally(() => signal?.aborted && clock.clearTimeout(timer));
      },
      setTimeout: (callback, ms) => {
        const timer: TimerHandle = real.clock.setTimeout(() => {
          if (pending.delete(timer)) fired++;
          callback();
        }, ms);
        if (ms > 1000) pending.add(timer);
        return timer;
      },
      clearTimeout: (timer) => {
        pending.delete(timer);
        real.clock.clearTimeout(timer);
      },
    };
    const runtime = { ...real, clock };
    const nodes = await TestNodes.start(1, { runtime });
    const client = connect({ nodes: nodes.addresses, runtime });
    await client.shards.init({ count: 2 });
    await client.shards.join("self", nodes.node(1).status().address);
    for (const { clerk } of [client, nodes.node(1)]) await clerk.put("a/k", "v");
    await client.close();
    await nodes.stop(1);
    fired = 0;
    await until(30_000, "no timer is left", () => pending.size === 0);
    expect(fired).toBe(0);
  });
});
