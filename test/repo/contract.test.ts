// External harnesses depend on these names. This file calls each one through the public entry points, and
// test/package/smoke/contract.ts checks their types.
import { expect, test } from "vitest";

import * as root from "../../index.js";
import type { HistoryEvent, Runtime } from "../../sim/index.js";
import { makeClerk, startKVServer, type Clerk, type KVServer } from "../../kvraft/index.js";
import { makeService, Network, RemoteError, Server, type ClientEnd, type Service } from "../../labrpc/index.js";
import {
  committedIndex,
  jointCommittedIndex,
  jointVoteResult,
  makeRaft,
  Persister,
  voteResult,
  type ApplyMsg,
  type Raft,
} from "../../raft/index.js";
import { checkLinearizable, realRuntime, simulate, SimulationDeadlock } from "../../sim/index.js";
import { SEED } from "../harness/runner/depth.js";

const IDS = [0, 1, 2];

/** Creates a client end from `from` to every server, as the labs do. */
function endsOf(network: Network, from: string): ClientEnd[] {
  return IDS.map((to) => {
    const name = `${from} to ${to}`;
    const end = network.makeEnd(name);
    network.connect(name, `server ${to}`);
    network.enable(name, true);
    return end;
  });
}

function serve(network: Network, me: number, ...services: Service[]): void {
  const server = new Server();
  for (const service of services) server.addService(service);
  network.addServer(`server ${me}`, server);
}

test("clock and randomness", async () => {
  const order = await simulate({ seed: SEED }, async ({ clock, random }) => {
    const rang: string[] = [];
    clock.setTimeout(() => rang.push("first"), 5);
    clock.setTimeout(() => rang.push("second"), 5);
    clock.clearTimeout(clock.setTimeout(() => rang.push("never"), 5));
    await clock.sleep(10);
    const reason = new Error("enough");
    await expect(clock.sleep(10, AbortSignal.abort(reason))).rejects.toBe(reason);
    expect([random.next() < 1, [2, 3].includes(random.int(2, 3)), clock.now()]).toEqual([true, true, 10]);
    return rang;
  });
  expect(order).toEqual(["first", "second"]);
  await expect(simulate({ seed: SEED }, () => new Promise(() => {}))).rejects.toBeInstanceOf(SimulationDeadlock);
  expect(SimulationDeadlock.name).toBe("SimulationDeadlock");
  expect(realRuntime(7).random.next()).toBe(realRuntime(7).random.next());
});

test("remote calls", () =>
  simulate({ seed: SEED + 1 }, async (runtime) => {
    const network = new Network(runtime);
    const end = network.makeEnd("end");
    network.connect("end", "echo");
    network.enable("end", true);
    expect(await end.call("Echo.say", 1)).toBeNull();
    const server = new Server();
    server.addService(
      makeService("Echo", { say: (args: number) => ({ args }), fail: () => Promise.reject(new Error()) }),
    );
    network.addServer("echo", server);
    expect(await end.call("Echo.say", 1)).toEqual({ args: 1 });
    await expect(end.call("Echo.sing", 1)).rejects.toMatchObject({
      code: "UNKNOWN_METHOD",
      candidates: ["say", "fail"],
    });
    await expect(end.call("Echo.fail", 1)).rejects.toBeInstanceOf(RemoteError);
    expect([network.getCount("echo"), network.getTotalCount(), server.getCount()]).toEqual([2, 4, 2]);
    expect(network.getTotalBytes()).toBeGreaterThan(4);
    network.reliable(false);
    network.longDelays(true);
    network.longReordering(true);
    network.deleteServer("echo");
    expect(await end.call("Echo.say", 1)).toBeNull();
    network.deleteEnd("end");
    network.cleanup();
  }));

test("raft", () =>
  simulate({ seed: SEED + 2 }, async (runtime) => {
    const network = new Network(runtime);
    const persisters = IDS.map(() => new Persister());
    const rafts = persisters.map((persister, me) =>
      makeRaft({ peers: endsOf(network, `${me}`), me, persister, runtime, config: { heartbeatMs: 50 } }),
    );
    for (const [me, raft] of rafts.entries()) serve(network, me, raft.service);
    expect(rafts[0]?.service.name).toBe("Raft");
    await runtime.clock.sleep(2000);
    const [leader] = rafts.filter((raft) => raft.getState().isLeader) as [Raft];
    const follower = rafts.find((raft) => raft !== leader) as Raft;
    const { term } = leader.getState();
    // Indices start at 1, and only commands consume one.
    expect(leader.start("a")).toEqual({ index: 1, term, isLeader: true });
    expect(leader.start({ b: 2 })).toEqual({ index: 2, term, isLeader: true });
    expect(follower.start("c")).toEqual({ index: -1, term, isLeader: false });
    const seen: ApplyMsg[] = [];
    for await (const message of leader.applyCh) {
      seen.push(message);
      if (message.index < 2) continue;
      leader.snapshot(2, Uint8Array.of(1, 2, 3));
      leader.kill();
    }
    expect(seen).toEqual([
      { type: "command", index: 1, term, command: "a" },
      { type: "command", index: 2, term, command: { b: 2 } },
    ]);
    expect(leader.start("d")).toEqual({ index: -1, term, isLeader: false });
    const persister = (persisters[rafts.indexOf(leader)] as Persister).copy();
    expect([persister.snapshotSize(), persister.readSnapshot()]).toEqual([3, Uint8Array.of(1, 2, 3)]);
    expect(persister.raftStateSize()).toBeLessThan(20);
    expect([new Persister().readSnapshot(), new Persister().snapshotSize()]).toEqual([null, 0]);
    for (const raft of rafts) raft.kill();
  }));

test("the quorum functions", () => {
  const acked = new Map([5, 4].map((index, i) => [i + 1, index]));
  const votes = new Map([1, 2].map((voter) => [voter, true]));
  expect(committedIndex([1, 2, 3], acked)).toBe(4);
  expect(committedIndex(new Set(), new Map())).toBe(Infinity);
  expect(jointCommittedIndex(new Set([1]), new Set([2]), acked)).toBe(4);
  expect(voteResult([1, 2, 3], votes)).toBe("won");
  expect(jointVoteResult(new Set([1]), new Set([2]), new Map([[1, true]]))).toBe("pending");
});

/** Starts three servers with no other settings than those of the contract. */
function startStore(runtime: Runtime, maxRaftState: number): { running: KVServer[]; clerk: Clerk } {
  const network = new Network(runtime);
  const running = IDS.map((me) => {
    const servers = endsOf(network, `${me}`);
    const kv = startKVServer({ servers, me, persister: new Persister(), maxRaftState, runtime });
    serve(network, me, kv.raft.service, kv.service);
    return kv;
  });
  return { running, clerk: makeClerk(endsOf(network, "clerk"), { runtime }) };
}

test("the store and its Clerk", () =>
  simulate({ seed: SEED + 3 }, async (runtime) => {
    const { running, clerk } = startStore(runtime, 1000);
    expect(running[0]?.service.name).toBe("KVServer");
    expect([await clerk.get("x"), await clerk.read("x")]).toEqual(["", null]);
    await clerk.put("x", "a");
    await clerk.append("x", "b");
    expect(await clerk.read("x")).toEqual({ value: "ab", version: 2 });
    expect(await clerk.putIf("x", "c", 1)).toEqual({ ok: false, version: 2 });
    expect(await clerk.putIf("x", "c", 2)).toEqual({ ok: true, version: 3 });
    expect(await clerk.putIf("y", "new", 1)).toEqual({ ok: false, version: 0 });
    expect([await clerk.delete("x"), await clerk.delete("x")]).toEqual([true, false]);
    for (const kv of running) kv.kill();
    const late = await clerk.put("x", "late", { timeoutMs: 50 }).catch((error: unknown) => error);
    expect(late).toMatchObject({ code: "TIMEOUT", maybeApplied: expect.any(Boolean) });
    const reason = new Error("no time");
    const ended = await clerk.get("x", { signal: AbortSignal.abort(reason) }).catch((error: unknown) => error);
    expect(ended).toMatchObject({ code: "ABORTED", maybeApplied: false, cause: reason });
  }));

test.each([-1, 1000])("lists, transactions, watches and locks, with a maxRaftState of %i", (maxRaftState) =>
  simulate({ seed: SEED + 4 }, async (runtime) => {
    const { clerk } = startStore(runtime, maxRaftState);
    await clerk.put("a/1", "old");
    await clerk.put("a/2", Uint8Array.of(7));
    await expect(clerk.get("a/2")).rejects.toMatchObject({ code: "NOT_TEXT" });
    const { revision, more } = await clerk.list("a/", { limit: 1 });
    expect([revision, more]).toEqual([2, true]);
    await clerk.transaction(async (tx) => {
      tx.put("a/1", `${await tx.get("a/1")} and new`);
      tx.delete("a/2");
    });
    const { entries } = await clerk.list("a/", { after: "a/1", at: revision });
    expect(entries).toEqual([{ key: "a/2", value: Uint8Array.of(7), version: 1, created: 2, modified: 2 }]);
    const seen: string[] = [];
    for await (const item of clerk.watch("a/", { from: 1 })) {
      if (seen.push(item.changes.map(({ type }) => type).join()) === 3) break;
    }
    expect(seen).toEqual(["put", "put", "put,delete"]);
    const first = await clerk.lock("job");
    expect(await clerk.tryLock("job")).toBeNull();
    const next = clerk.lock("job", { ttlMs: 1000 });
    await first.release();
    expect((await next).token).toBeGreaterThan(first.token);
  }),
);

test("histories", () => {
  const at = { process: 3, key: "x", time: 0 } as const;
  const swap: HistoryEvent[] = [
    { ...at, type: "invoke", f: "cas", value: [null, "a"] },
    { ...at, type: "ok", f: "cas" },
    { ...at, type: "invoke", f: "get" },
    { ...at, type: "ok", f: "get", value: "a" },
  ];
  expect(checkLinearizable(swap, { timeoutMs: 60_000 }).verdict).toBe("linearizable");
  expect(checkLinearizable([...swap.slice(0, 3), { ...at, type: "ok", f: "get", value: "b" }]).verdict).toBe(
    "not-linearizable",
  );
});

test("the main entry point exports the main names of every module", () => {
  const names = ["makeRaft", "Persister", "Network", "Server", "makeService", "startKVServer", "makeClerk", "simulate"];
  expect(Object.keys(root)).toEqual(expect.arrayContaining([...names, "checkLinearizable", "realRuntime"]));
});
