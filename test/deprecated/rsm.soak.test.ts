import { cpSync } from "node:fs";
import { join } from "node:path";

import { expect, onTestFinished, test } from "vitest";

import { makePaxos, makeRaft, Network, Server } from "../../index.js";
import * as old from "../../kvraft/index.js";
import { upgradeVotes } from "../../paxos/index.js";
import { openStorage } from "../../server/index.js";
import { ROOT } from "../harness/documents.js";
import { scratch } from "../harness/process/nodes.js";
import { stallFreeRuntime } from "../harness/process/stalls.js";

test.each(["raft", "paxos"] as const)("makeRsm opens %s directories that 0.1.0 (format 1) wrote", async (name) => {
  const dataDir = scratch();
  cpSync(join(ROOT, "test/fixtures/0.1", name), dataDir, { recursive: true });
  const runtime = stallFreeRuntime();
  const network = new Network(runtime);
  const start = async (id: number, me: number) => {
    const dir = join(dataDir, `node-${id}`, "sum");
    const persister = await openStorage(
      name === "raft" ? { dir } : { dir, upgrade: (s) => upgradeVotes(s, [0, 1, 2]) },
    );
    const peers = [0, 1, 2].map((to) => network.makeEnd(`${me} to ${to}`, `server ${to}`));
    const log = (name === "raft" ? makeRaft : makePaxos)({ peers, me, persister, runtime });
    network.addServer(`server ${me}`, new Server(log.service));
    let count = 0;
    let total = 0;
    const stateMachine: old.StateMachine<number, number[]> = {
      apply: (value) => [++count, (total += value)],
      snapshot: () => Buffer.from(JSON.stringify([count, total])),
      restore: (bytes) => void ([count, total] = JSON.parse(Buffer.from(bytes).toString()) as [number, number]),
    };
    const rsm = old.makeRsm({ log, stateMachine, snapshot: persister.readSnapshot(), maxRaftState: -1, runtime });
    onTestFinished(() => {
      rsm.kill();
      return persister.close();
    });
    return { rsm, log };
  };
  const servers = await Promise.all([3, 5, 9].map(start));
  const leader = () => servers.find(({ log }) => log.getState().isLeader);
  await expect.poll(leader, { timeout: 20_000 }).toBeDefined();
  expect(await leader()!.rsm.submit(1000)).toEqual([7, 1115]);
});
