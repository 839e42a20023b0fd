// @module-tag slow

import { expect, test } from "vitest";

import { realRuntime } from "../../runtime/index.js";
import { SimDisk } from "../../sim/index.js";
import { until } from "../../tools/launcher/index.js";
import { EtcdNodes } from "../harness/process/etcd-nodes.js";

test("a full disk raises NOSPACE, and a delete clears it", async () => {
  const machine = new SimDisk(realRuntime());
  machine.faults.capacityBytes = 1_500_000;
  const nodes = await EtcdNodes.start(1, { disk: machine.mount() });
  const put = (i: number) => nodes.post(1, "kv/put", { key: btoa(`k${i}`), value: btoa("v".repeat(50_000)) });
  const alarms = async () => (await nodes.post(1, "maintenance/alarm", { action: "GET" }))["alarms"];
  for (let i = 0; nodes.node(1).status().diskSpace !== "full"; i++) await put(i);
  expect(await put(0)).toMatchObject({ code: 8, message: "etcdserver: mvcc: database space exceeded" });
  expect(await alarms()).toMatchObject([{ alarm: "NOSPACE" }]);
  expect(await nodes.post(1, "kv/range", { key: btoa("k0") })).toMatchObject({ count: "1" });
  await nodes.post(1, "kv/deleterange", { key: btoa("k"), range_end: btoa("l") });
  await until(10_000, "the alarm clears", async () => (await alarms()) === undefined);
  expect(await put(0)).toHaveProperty("header");
});

test("a full store grants a lease and a lock, but takes no other key on that lease", async () => {
  const nodes = await EtcdNodes.start(1, { maxKeys: 1 });
  await nodes.post(1, "kv/put", { key: btoa("k") });
  const { ID: lease } = await nodes.post(1, "lease/grant", { TTL: 60 });
  expect(await nodes.post(1, "lock/lock", { name: btoa("door"), lease })).toHaveProperty("key");
  expect(await nodes.post(1, "kv/put", { key: btoa("more"), lease })).toMatchObject({ code: 8 });
});
