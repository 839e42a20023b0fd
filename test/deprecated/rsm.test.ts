import { cpSync } from "node:fs";
import { join } from "node:path";

import { expect, onTestFinished, test } from "vitest";

import { makePaxos, makeRaft, Network, Persister, type Rsm, Server, simulate, startRsm } from "../../index.js";
import * as old from "../../kvraft/index.js";
import { upgradeVotes } from "../../paxos/index.js";
import type { HardState } from "../../raft/index.js";
import { openStorage } from "../../server/index.js";
import * as service from "../../service/index.js";
import { ROOT } from "../harness/documents.js";
import { scratch } from "../harness/process/nodes.js";
import { stallFreeRuntime } from "../harness/process/stalls.js";
import { SEED } from "../harness/runner/depth.js";
import { blockingDisk } from "../server/blocking-disk.js";
import { Counter } from "./counter.js";

test.each([
  ["Raft", makeRaft],
  ["Paxos", makePaxos],
])("startRsm on %s replicates, compacts, and brings a server that was down up to date", (_name, engine) =>
  simulate({ seed: SEED, limitMs: 600_000 }, async (runtime) => {
    const network = new Network(runtime);
    const start = (me: number) => {
      const servers = [0, 1, 2].map((to) => network.makeEnd(`${me} to ${to}`, `server ${to}`));
      const persister = new Persister();
      const stateMachine = new Counter();
      const { rsm, raft } = startRsm({ servers, me, persister, maxRaftState: 1000, runtime, stateMachine, engine });
      network.addServer(`server ${me}`, new Server(raft.service));
      return { rsm, raft, persister, stateMachine };
    };
    const both = [start(0), start(1)];
    await runtime.clock.sleep(5000);
    const leader = both.find(({ raft }) => raft.getState().isLeader)!;
    const follower = both.find((server) => server !== leader)!;
    await expect(follower.rsm.submit(1)).rejects.toMatchObject({ code: "NOT_LEADER" });
    for (let i = 1; i <= 400; i++) expect(await leader.rsm.submit(1)).toBe(i);
    expect(await leader.rsm.read(() => leader.stateMachine.sum)).toBe(400);
    expect(leader.persister.raftStateSize()).toBeLessThan(1000);
    leader.rsm.snapshot();
    expect(Buffer.from(leader.persister.readSnapshot()!).toString()).toBe("400");

    const late = start(2);
    await runtime.clock.sleep(5000);
    expect(late.stateMachine).toMatchObject({ sum: 400, restores: 1 });

    for (const { rsm } of [follower, late]) rsm.kill();
    await expect(leader.rsm.submit(1, { timeoutMs: 0 })).rejects.toMatchObject({ maybeApplied: false });
    await expect(leader.rsm.submit(1, { timeoutMs: 10 })).rejects.toMatchObject({
      code: "TIMEOUT",
      maybeApplied: true,
    });
    leader.rsm.kill();
  }),
);

test("makeRsm restores the given snapshot, and startService takes over its data", () =>
  simulate({ seed: SEED, limitMs: 600_000 }, async (runtime) => {
    const network = new Network(runtime);
    const peers = [network.makeEnd("self", "server")];
    let persister = new Persister();
    const make = (stateMachine: old.StateMachine<number, number>): Rsm<number, number> => {
      persister = persister.copy();
      const log: old.ReplicatedLog = makeRaft({ peers, me: 0, persister, runtime });
      return old.makeRsm({ log, stateMachine, snapshot: persister.readSnapshot(), maxRaftState: -1, runtime });
    };
    for (const expected of [11, 22]) {
      const rsm = make(new Counter());
      await runtime.clock.sleep(3000);
      await rsm.submit(10);
      rsm.snapshot();
      expect(await rsm.submit(1)).toBe(expected);
      rsm.kill();
    }

    const counter = new Counter();
    const stateMachine: service.StateMachine<number, number> = {
      apply: (n) => counter.apply(n),
      query: () => null,
      snapshot: () => [counter.snapshot()],
      restore: ([part]) => counter.restore(part!),
    };
    const common = { name: "Sum", servers: peers, runtime };
    const server = service.startService({
      ...common,
      me: 0,
      persister: persister.copy(),
      maxRaftState: -1,
      stateMachine,
    });
    network.addServer("server", new Server(server.service));
    expect(await new service.Client(common).submit(100)).toBe(122);
    server.kill();

    const broken = Object.assign(new Counter(), { restore: () => JSON.parse("{") as void });
    expect(() => make(broken)).toThrow(old.StateMachineError);
  }));

test("moved names are the same classes and values, and the old entry types describe old logs", () => {
  const error: old.LeadershipLostError = new service.LeadershipLostError("lost", true);
  expect(error).toBeInstanceOf(old.LeadershipLostError);
  expect(old.OverloadedError).toBe(service.OverloadedError);
  const reply: old.KVReply = [old.Status.notLeader, 0, null];
  expect(reply[0]).toBe(1);
  expect(old.MAX_REQUEST_OPS).toBeLessThanOrEqual(service.MAX_COMMANDS);
  const read: old.ReadOp = [old.OpKind.read, "k"];
  const put: old.Op = [old.OpKind.put, "k", "v"];
  const command: old.Command = [old.CommandKind.request, 1, 1, [read, put]];
  expect(old.oldFormat.entry(command)).toEqual([service.EntryKind.batch, 1, "", 1, [put]]);
  expect(old.isWriteOp(read)).toBe(false);
  const state: HardState = { term: 1, votedFor: null };
  expect(state.term).toBe(1);
});

test.each(["raft", "paxos"] as const)(
  "makeRsm opens %s directories that 0.1.0 (format 1) wrote",
  { tags: "slow" },
  async (name) => {
    const dataDir = scratch();
    cpSync(join(ROOT, "test/fixtures/0.1", name), dataDir, { recursive: true });
    const runtime = stallFreeRuntime();
    const network = new Network(runtime);
    const start = async (id: number, me: number) => {
      const place = { dir: join(dataDir, `node-${id}`, "sum"), disk: blockingDisk };
      const persister = await openStorage(
        name === "raft" ? place : { ...place, upgrade: (s) => upgradeVotes(s, [0, 1, 2]) },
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
  },
);
