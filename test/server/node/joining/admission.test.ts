import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { expect, test, vi } from "vitest";

import type { MemberList } from "../../../../consensus/index.js";
import { makeService, type Caller } from "../../../../labrpc/index.js";
import { realRuntime, SeededRandom } from "../../../../runtime/index.js";
import { resolveNode, type ResolvedNode } from "../../../../server/config/config.js";
import { AdmissionFilter } from "../../../../server/node/joining/admission-filter.js";
import {
  seekAdmission,
  type AdmissionOptions,
  type AdmissionPeer,
} from "../../../../server/node/joining/seek-admission.js";
import { Identity } from "../../../../server/node/identity/identity.js";
import { startNode } from "../../../../server/index.js";
import { takesPart } from "../../../../server/node/joining/member-state.js";
import { provesRemoval, type Standing } from "../../../../server/protocol/standing.js";
import { SimDisk, simulate } from "../../../../sim/index.js";
import { nodeDisk } from "../../../../storage/index.js";
import { silentLogger } from "../../../../transport/index.js";
import { scratch } from "../../../harness/process/nodes.js";
import { SEED } from "../../../harness/runner/depth.js";

const CONFIRMED = { type: "confirmed" } as const;

/** Uses the real disk. */
const open = (config: ResolvedNode): Promise<Identity> => Identity.open(config, realRuntime(), nodeDisk);

test("a data directory records which node it belongs to", async () => {
  const dataDir = scratch();
  const one = {
    nodes: [{ id: 1, host: "127.0.0.1", port: 0 }],
    myid: 1,
    dataDir,
    electionTimeout: 50,
  };
  await (await startNode(one)).close();
  const refused = (options: typeof one & { clusterId?: string }, message: RegExp): Promise<void> =>
    expect(startNode(options)).rejects.toMatchObject({
      code: "WRONG_DIRECTORY",
      message: expect.stringMatching(message) as string,
    });
  await refused({ ...one, clusterId: "other" }, /belongs to cluster "kvraft", but the configuration says "other"/);
  // The members of a directory at cluster version 1 have never changed. Such a file has no checksum.
  const file = join(dataDir, "node-1", "node.json");
  const { checksum: _, ...stored } = JSON.parse(readFileSync(file, "utf8"));
  writeFileSync(file, JSON.stringify({ ...stored, clusterVersion: 1 }));
  const two = [
    { id: 1, host: "127.0.0.1", port: 1 },
    { id: 2, host: "127.0.0.1", port: 2 },
  ];
  await refused({ ...one, nodes: two }, /belongs to a cluster of nodes \[1\]/);
  writeFileSync(join(dataDir, "node-1", "node.json"), "{");
  await refused(one, /node\.json is damaged/);
  rmSync(join(dataDir, "node-1", "node.json"));
  await refused(one, /node\.json is missing, .*; restore that file/);
});

test("missing fields of an old node.json are filled in and persisted; a node with data counts as admitted", async () => {
  for (const hasData of [true, false]) {
    const nodes = [1, 2, 3].map((id) => ({ id, host: "127.0.0.1", port: id }));
    const config = resolveNode({ nodes, myid: 1, dataDir: scratch() });
    const { directory } = await open(config);
    const file = join(directory, "node.json");
    const { incarnation: _, admitted: _1, peers: _2, engine: _3, ...old } = JSON.parse(readFileSync(file, "utf8"));
    writeFileSync(file, JSON.stringify(old));
    if (hasData) {
      mkdirSync(join(directory, "kv"));
      writeFileSync(join(directory, "kv", "wal-0000000000000001.log"), "");
    }
    const found = await open(config);
    expect(found.state.name).toBe(hasData ? "founder" : "founding");
    expect(found.incarnationOf(2)).toBeNull();
    expect((await open(config)).incarnation).toBe(found.incarnation);
  }
});

test("an old node.json that lists no logs gets the newest segment of each group, whatever lies beside it", async () => {
  const nodes = [1, 2, 3].map((id) => ({ id, host: "127.0.0.1", port: id }));
  const config = resolveNode({ nodes, myid: 1, dataDir: scratch() });
  const { directory } = await open(config);
  const file = join(directory, "node.json");
  const { groups: _, ...old } = JSON.parse(readFileSync(file, "utf8"));
  writeFileSync(file, JSON.stringify(old));
  const files = {
    kv: ["snapshot-0000000000000017.snap", "wal-0000000000000001.log"],
    // Segment 3 is a leftover, and the storage refuses a log whose witness names one.
    copied: ["wal-0000000000000003.log", "wal-0000000000000007.log", "wal-0000000000000008.log.tmp"],
    interrupted: ["wal-0000000000000001.log.tmp"],
    // `backup --from-dir` would report a recorded directory without a log as a lost group.
    notes: ["todo.txt"],
  };
  for (const [group, names] of Object.entries(files)) {
    mkdirSync(join(directory, group));
    for (const name of names) writeFileSync(join(directory, group, name), "");
  }
  await open(config);
  expect(JSON.parse(readFileSync(file, "utf8")).groups).toEqual({ kv: 1, copied: 7, interrupted: 0 });
});

test("a directory that was never admitted takes other founders, until its node has met a peer", async () => {
  const dataDir = scratch();
  const openWith = (...ids: number[]): Promise<Identity> =>
    open(resolveNode({ nodes: ids.map((id) => ({ id, host: "127.0.0.1", port: id })), myid: 1, dataDir }));
  await openWith(1, 2, 3);
  const identity = await openWith(1, 2, 4);
  expect([identity.founders, identity.state.name]).toEqual([[1, 2, 4], "founding"]);
  await identity.meet(2, "abc");
  await expect(openWith(1, 2, 5)).rejects.toThrow(/belongs to a cluster of nodes \[1,2,4\]/);

  rmSync(identity.directory, { recursive: true });
  await openWith(1, 2, 3);
  expect((await openWith(1)).state.name).toBe("founder");
});

test("a peer counts as known only after that is persisted", async () => {
  const nodes = [1, 2, 3].map((id) => ({ id, host: "127.0.0.1", port: id }));
  const config = resolveNode({ nodes, myid: 1, dataDir: scratch() });
  const identity = await open(config);
  // A directory at the file's path makes the write fail.
  const inTheWay = join(identity.directory, "node.json.tmp");
  mkdirSync(inTheWay);
  for (let i = 0; i < 2; i++) await expect(identity.meet(2, "abc")).rejects.toThrow(/check the disk/);
  await expect(identity.advance(CONFIRMED)).rejects.toThrow(/check the disk/);
  expect(identity.state.name).toBe("founding");
  rmSync(inTheWay, { recursive: true });
  expect(await identity.meet(2, "abc")).toEqual({ incarnation: "abc", metFresh: true });
  await identity.advance(CONFIRMED);
  const again = await open(config);
  expect(again.state.name).toBe("founder");
  expect(await again.meet(2, "other")).toEqual({ incarnation: "abc", metFresh: true });
});

// ---- which peers are queried, and for how long, in virtual time -----------------------------------------------------

const IDS = [1, 2, 3];

let seeds = 0;

/** Creates an identity in a new directory, on a disk without latency. */
function identityOf(myid: number, settings = {}): Promise<Identity> {
  const nodes = IDS.map((id) => ({ id, host: "127.0.0.1", port: id }));
  const runtime = { clock: realRuntime().clock, random: new SeededRandom(++seeds) };
  return Identity.open(
    resolveNode({ nodes, myid, dataDir: "/data", ...settings }),
    runtime,
    new SimDisk(runtime).mount(),
  );
}

/** How a peer behaves towards node 1, whose directory is new. "silent" means connected but not replying. */
interface Neighbour {
  identity: Identity;
  state: "away" | "silent" | "answers";
}

async function neighbour(id: number, state: Neighbour["state"]): Promise<Neighbour> {
  return { identity: await identityOf(id), state };
}

/** Node 3 has known node 1 with other data. */
async function survivor(state: Neighbour["state"]): Promise<Neighbour> {
  const it = await neighbour(3, state);
  await it.identity.meet(1, "before");
  await it.identity.advance(CONFIRMED);
  return it;
}

const ASK_MS = 1000;

/**
 * Runs node 1's admission concurrently with `during`, which gets a virtual-time sleep. Resolves to the error and
 * duration.
 */
async function seek(
  identity: Identity,
  neighbours: readonly [Neighbour, Neighbour],
  during: (sleep: (ms: number) => Promise<void>) => Promise<void> = async () => {},
): Promise<{ error: unknown; ms: number }> {
  let result: { error: unknown; ms: number } | undefined;
  await simulate({ seed: SEED, limitMs: 60_000 }, async ({ clock }) => {
    const other = (it: Neighbour, id: number): AdmissionPeer => ({
      id,
      meet: async () => {
        if (it.state === "silent") await clock.sleep(ASK_MS);
        if (it.state !== "answers") return null;
        const known = await it.identity.meet(1, identity.incarnation);
        return { incarnation: it.identity.incarnation, known, isAdmitted: takesPart(it.identity.state) };
      },
    });
    const options: AdmissionOptions = {
      identity,
      myid: 1,
      peers: neighbours.map((it, i) => other(it, i + 2)),
      clock,
      logger: silentLogger,
      signal: new AbortController().signal,
    };
    const startMs = clock.now();
    const end = (error: unknown): void => void (result = { error, ms: clock.now() - startMs });
    const seeking = seekAdmission(options).then(() => end(null), end);
    await Promise.all([seeking, during((ms) => clock.sleep(ms))]);
  });
  return result!;
}

test("a new node is admitted at once if every peer replies", async () => {
  const both = [await neighbour(2, "answers"), await neighbour(3, "answers")] as const;
  expect(await seek(await identityOf(1), both)).toEqual({ error: null, ms: 0 });
});

test.each([
  ["is away", "away", 20_000],
  ["is connected and does not answer", "silent", 20_000],
] as const)("two empty nodes are not admitted by each other while the third %s", async (_, state, ms) => {
  const identity = await identityOf(1);
  const third = await survivor(state);
  const { error } = await seek(identity, [await neighbour(2, "answers"), third], async (pass) => {
    await pass(ms);
    expect(identity.state.name).toBe("founding");
    third.state = "answers";
  });
  expect(error).toMatchObject({ code: "DATA_LOST" });
});

test("a founder that the cluster has begun with does not wait for one that has failed since", async () => {
  const identity = await identityOf(1);
  const second = await neighbour(2, "answers");
  await second.identity.meet(1, identity.incarnation);
  await second.identity.advance(CONFIRMED);
  expect(await seek(identity, [second, await neighbour(3, "away")])).toEqual({ error: null, ms: 0 });
});

test("an admitted peer that first meets a node after its own admission cannot vouch for it", async () => {
  const identity = await identityOf(1);
  const second = await neighbour(2, "answers");
  await second.identity.advance(CONFIRMED);
  const third = await survivor("away");
  const { error } = await seek(identity, [second, third], async (pass) => {
    await pass(20_000);
    third.state = "answers";
  });
  expect(error).toMatchObject({ code: "DATA_LOST" });
});

test("a refusal survives a restart while the witness is down", async () => {
  const identity = await identityOf(1);
  const witness = await survivor("answers");
  const second = await neighbour(2, "answers");
  expect((await seek(identity, [second, witness])).error).toMatchObject({ code: "DATA_LOST" });
  witness.state = "away";
  expect((await seek(identity, [second, witness])).error).toMatchObject({
    code: "DATA_LOST",
    message: expect.stringMatching(/^node 3 knows/) as string,
  });
});

test("the admission filter passes only messages between nodes that know each other's incarnation", async () => {
  const one = await identityOf(1);
  const two = await identityOf(2);
  const service = new AdmissionFilter(two).service(makeService("Raft", { Ask: (args: unknown) => ({ heard: args }) }));
  const handler = service.handlers.get("Ask")!;
  let caller = { role: "node", name: "1" } as const as Caller;
  const end = new AdmissionFilter(one).end(
    { call: async (_, args) => handler(args, caller) as never },
    { id: 2, incarnation: "" },
  );
  const ask = (): Promise<unknown> => end.call("Raft.Ask", "hello");
  const refused = { code: "NOT_ADMITTED" };
  await one.meet(2, two.incarnation);
  expect(await ask()).toBeNull();
  await one.advance(CONFIRMED);
  await expect(ask()).rejects.toMatchObject(refused);
  await two.advance(CONFIRMED);
  await expect(ask()).rejects.toMatchObject(refused);
  await two.meet(1, one.incarnation);
  expect(await ask()).toEqual({ heard: "hello" });
  // Another node replays the incarnation of node 1.
  caller = { role: "node", name: "3" };
  await expect(ask()).rejects.toMatchObject(refused);
  caller = { role: "node", name: "1" };
  // Another incarnation of node 1, and another incarnation of the peer that node 1 knows as node 2.
  vi.spyOn(two, "incarnationOf").mockReturnValue("replaced");
  await expect(ask()).rejects.toMatchObject(refused);
  vi.mocked(two.incarnationOf).mockRestore();
  vi.spyOn(one, "incarnationOf").mockReturnValue("before");
  await expect(ask()).rejects.toMatchObject(refused);
  await expect((async () => handler("hello"))()).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
});

test("once the members have changed, a message reaches only the incarnation that the sender's list names", async () => {
  const one = await identityOf(1);
  const two = await identityOf(2, { join: true });
  await two.meet(1, one.incarnation);
  await one.meet(2, two.incarnation);
  await Promise.all([one.advance(CONFIRMED), two.advance({ type: "listed", generation: 1 })]);
  const handler = new AdmissionFilter(two).service(makeService("Raft", { Ask: () => "heard" })).handlers.get("Ask")!;
  const ask = (incarnation: string, name = "1"): Promise<unknown> => {
    const call = async (_: string, args: unknown): Promise<never> => handler(args, { role: "node", name }) as never;
    return new AdmissionFilter(one).end({ call }, { id: 2, incarnation }).call("Raft.Ask", null);
  };
  expect(await ask(two.incarnation, "9")).toBe("heard");
  await expect(ask("before")).rejects.toMatchObject({ code: "NOT_ADMITTED" });
  // A bootstrapped list means the node that had this id at first.
  await expect(ask("")).rejects.toMatchObject({ code: "NOT_ADMITTED" });
});

test("only a peer that is up to date in all its groups proves a removal", () => {
  const self = { id: 4, incarnation: "d" };
  const list = (generation: number, ...members: (typeof self)[]): MemberList => ({
    generation,
    members: members.map((member) => ({ ...member, address: "", isVoter: true })),
  });
  const proves = (lists: MemberList[], desired: MemberList | null = null): boolean =>
    provesRemoval({ lists, desired } as unknown as Standing, self, 2, 3);
  expect([proves([list(3)]), proves([list(4, { id: 4, incarnation: "e" })])]).toEqual([true, true]);
  expect([proves([]), proves([list(3), list(2)]), proves([list(3), list(3, self)])]).toEqual([false, false, false]);
  expect(proves([list(3)], list(3, self))).toBe(false);
});
