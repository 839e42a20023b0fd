// @module-tag quick

import { expect, test } from "vitest";

import { makeRaft, Persister } from "../../raft/index.js";
import { EventKind, ROLES, RunRecorder, simulate, startCluster, type Cluster } from "../../sim/internal.js";
import { SEED } from "../harness/runner/depth.js";

const run = (conditions: object, inject: (cluster: Cluster) => void = () => {}) =>
  simulate({ seed: SEED }, async (runtime) => inject(startCluster(runtime, { servers: 5, conditions, run() {} })));

test("a meaningless fault is refused, and a valid one is not", async () => {
  const isolate = (server: unknown) => (cluster: Cluster) => cluster.cut(cluster.linksOf(server as number));
  await run({ loss: 0.1 }, isolate(4));
  await expect(run({}, isolate(5))).rejects.toThrow("from 0 to 4, not 5");
  await expect(run({}, isolate(Promise.resolve(1)))).rejects.toThrow("await it");
  await expect(run({}, (cluster) => cluster.link(0, 5))).rejects.toThrow("link takes a server's number");
  await expect(run({}, (cluster) => cluster.cut([[2, 3, 4]]))).rejects.toThrow("not [2, 3, 4]");
  await expect(run({}, (cluster) => cluster.machine(0).clock.change(-1))).rejects.toThrow("a rate of 0 or more");
  await expect(run({ loss: "10%" })).rejects.toThrow("conditions.loss must be");
});

test("a record has the cuts, and the roles of kvraft's servers", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const recorder = new RunRecorder({ title: "a cut", servers: 3, clients: 0, clock: runtime.clock });
    const cluster = startCluster(runtime, {
      servers: 3,
      recorder,
      run: (process) => {
        const { me, servers: peers } = process;
        process.serve(makeRaft({ me, peers, persister: new Persister(), runtime: process }).service);
      },
    });
    cluster.cut(cluster.linksOf(0));
    await runtime.clock.sleep(3000);
    cluster.network.healAll();
    const { events, texts } = recorder.finish();
    expect(texts).toContain("partition: S0 ↔ S1, S0 ↔ S2 cut");
    expect(events.kind.at(-1)).toBe(EventKind.faultEnd);
    expect(events.data).toContainEqual(expect.objectContaining({ r: ROLES.indexOf("leader") }));
  }));

test("a suspend stops the monotonic clock and its timers, but not the wall clock", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const readings: unknown[] = [];
    const cluster = startCluster(runtime, {
      servers: 1,
      run: (process) => {
        const read = () => readings.push([runtime.clock.now(), process.clock.now(), process.suspendedMs?.()]);
        process.clock.setTimeout(read, 100);
      },
    });
    const machine = cluster.machine(0);
    await runtime.clock.sleep(40);
    machine.suspend();
    await runtime.clock.sleep(5000);
    machine.resume();
    await runtime.clock.sleep(160);
    expect(machine.clock.wallMs()).toBe(5200);
    machine.suspend();
    machine.crash(true);
    machine.start();
    await runtime.clock.sleep(200);
    expect(readings).toEqual([
      [5100, 100, 5000],
      [5300, 300, 0],
    ]);
  }));
