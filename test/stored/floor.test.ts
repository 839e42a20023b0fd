// @module-tag slow

// What the floor of the cluster version means for the data of an older release.

import { expect, test } from "vitest";

import { Network, Persister, simulate, startKVServer } from "../../index.js";
import { openStore, PaxosNode, startNode } from "../../server/index.js";
import { kvraft } from "../harness/process/command-line.js";
import { scratch } from "../harness/process/nodes.js";
import { SEED } from "../harness/runner/depth.js";
import { clerkOf, expectAnswers, fixturesOf } from "./checks.js";
import { copyFiles, readFixture, writeFiles } from "./fixture.js";
import { StoredWorld } from "./simulated.js";

const REFUSAL =
  /(maxClusterVersion|--max-cluster-version) is 5, but this release serves only from cluster version 6 on; remove/;
const NODES = [{ id: 1, host: "127.0.0.1", port: 0 }];
const HELD = { maxClusterVersion: 5 };
/** 0.13.0 has left this store at version 4, or at 5 after an increment on commit. */
const [EMBEDDED] = readFixture(fixturesOf("embedded").at(-1)!);

test.each<[string, (dataDir: string) => Promise<unknown>]>([
  ["openStore", (dataDir) => openStore({ dataDir, ...HELD })],
  ["a shared store", (dataDir) => openStore({ dataDir, shared: true, ...HELD })],
  ["startNode", (dataDir) => startNode({ dataDir, nodes: NODES, myid: 1, ...HELD })],
  [
    "PaxosNode",
    async (dataDir) => new PaxosNode({ dataDir, nodes: NODES, myid: 1 }, { ...HELD, groups: { 1: () => {} } }).start(),
  ],
  [
    "kvraft serve",
    async (dataDir) => {
      const flags = ["--data-dir", dataDir, "--nodes", "1=127.0.0.1:0", "--myid", "1", "--max-cluster-version", "5"];
      throw new Error((await kvraft(["serve", ...flags])).err);
    },
  ],
])("%s refuses a hold below the floor, and changes no file", async (_, start) => {
  const { files } = EMBEDDED!.clusters[0]![0]!;
  const dataDir = writeFiles(files, scratch());
  await expect(start(dataDir)).rejects.toThrow(REFUSAL);
  expect(copyFiles(dataDir)).toEqual(files);
});

test("startKVServer refuses a hold below the floor", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const servers = [new Network(runtime).makeEnd("self")];
    const options = { servers, me: 0, persister: new Persister(), maxRaftState: -1, runtime };
    expect(() => startKVServer({ ...options, ...HELD })).toThrow(REFUSAL);
  }));

test("a store below the floor opens on a disk that has filled up, and reads and deletes", () =>
  StoredWorld.run(EMBEDDED!, async (world) => {
    const { disk } = world.home[0]!;
    disk.faults.capacityBytes = disk.usedBytes;
    await world.start();
    await expectAnswers(world);
    expect(await clerkOf(world).deleteRange("first/")).toBeGreaterThan(0);
  }));
