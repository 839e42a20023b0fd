import { existsSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, test } from "vitest";

import { connect, type ShardsStatus, type ShardStatus } from "../../../server/index.js";
import { shardOf } from "../../../shards/index.js";
import { nodeDisk } from "../../../storage/index.js";
import { prepareDirectory } from "../../../tools/cli/cluster/plan.js";
import { Exit } from "../../../tools/cli/outside.js";
import { describeShards } from "../../../tools/cli/shards/status.js";
import { needs } from "../../harness/platform.js";
import { argumentsOf, kvraft } from "../../harness/process/command-line.js";
import { scratch, TestNodes } from "../../harness/process/nodes.js";
import { Program } from "../../harness/process/processes.js";

const SHARDS = 4;
/** A node in another process may wait for a core for longer than the default timeout. */
const PATIENTLY = ["--timeout", "60s"];

/** Starts a cluster of one node. `run` runs a command line against it. */
async function startCluster() {
  const nodes = await TestNodes.start(1, { enableDataPersistence: false });
  const address = `127.0.0.1:${nodes.addresses[0]!.port}`;
  const run = (line: string | string[]) =>
    kvraft(Array.isArray(line) ? line : line.split(" "), { KVRAFT_NODES: address }, { isTerminal: false });
  const ok = async (line: string | string[]): Promise<string> => {
    const { code, out, err } = await run(line);
    expect(code, out + err).toBe(Exit.ok);
    return out;
  };
  const fails = async (line: string | string[], code: number, error: string): Promise<void> =>
    expect(await run(line)).toMatchObject({ code, err: expect.stringContaining(error) });
  return { nodes, address, run, ok, fails };
}

/** The group "east" holds the map and all shards. "west" has not joined. */
async function startStore() {
  const [east, west] = await Promise.all([startCluster(), startCluster()]);
  await east.ok(`shards init --count ${SHARDS}`);
  await east.ok(`shards join east ${east.address}`);
  return { ...east, west };
}

describe("kvraft shards", () => {
  test("refuses a wrong command line, and a store that is not sharded or not empty", async () => {
    const { ok, fails } = await startCluster();
    await fails("shards jion", Exit.usage, "did you mean join?");
    await fails("shards join east", Exit.usage, "write kvraft shards join NAME HOST:PORT,...");
    await fails("shards move x east", Exit.usage, "SHARD");
    await fails("shards where k --dry-run", Exit.usage, "--dry-run belongs to shards join, leave, move");
    await fails("shards", Exit.refused, "[NOT_SHARDED]");
    await ok("put k v");
    await fails("shards init", Exit.refused, "[GROUP_IN_USE]");
  });

  test("shows hot shards, blocked moves and groups that are down within 80 columns", () => {
    const figures = { keys: 1_200_000, bytes: 300 << 20, writesPerSecond: 15_000, readsPerSecond: 120_000 };
    const unknown = { keys: null, bytes: null, writesPerSecond: null, readsPerSecond: null };
    const servers = ["10.0.1.1:7001", "10.0.1.2:7001", "10.0.1.3:7001"];
    const shard: ShardStatus = {
      ...figures,
      shard: 0,
      owner: "east",
      epoch: 1,
      to: null,
      target: null,
      problem: null,
      isHot: false,
    };
    const status: ShardsStatus = {
      number: 3,
      current: 2,
      isPaused: false,
      groups: [
        { ...figures, name: "east", servers, shards: [0, 1], isLeaving: true, error: null },
        { ...unknown, name: "west", servers, shards: [], isLeaving: false, error: "no reply" },
      ],
      shards: [
        { ...shard, isHot: true, to: "west", target: "west" },
        { ...shard, shard: 1, target: "west", problem: "group west is silent" },
      ],
    };
    const text = describeShards(status, { columns: 80 });
    expect(text.split("\n").filter(({ length }) => length > 80)).toEqual([]);
    expect(text).toMatch(/^east +leaving +2 +1,200,000 +300.0 MiB +15,000 +120,000$/m);
    expect(describeShards(status, { columns: 90 })).toMatch(/^west +down .* 10.0.1.1:7001 \+2$/m);
    expect(text).toMatch(/^0 +east .* hot, moving to west$/m);
    for (const note of ["at least 2,400,000 keys", "group west is down: no reply", "shard 1 cannot move: group west"]) {
      expect(text).toContain(note);
    }
  });

  test("joins, moves and leaves, and says which nodes may be switched off", { tags: "slow" }, async () => {
    const { ok, fails, west, address } = await startStore();
    for (let i = 0; i < 20; i++) await ok(`put app/${i} v`);
    const shard = shardOf("app/1", SHARDS);
    expect(await ok(`shards join west ${west.address} --dry-run`)).toMatch(/would join\n.*\neast +west +2 /);
    await fails(`shards move ${shard} west`, Exit.usage, 'there is no group "west"');
    const joined = JSON.parse(await ok(`shards join west ${west.address} --json`));
    expect(joined).toMatchObject({ isDone: true, config: { number: 2 }, moves: [{ to: "west" }, { to: "west" }] });
    await ok(`shards move ${shard} west`);
    expect(await ok("shards where app/1")).toBe(`folder "app", shard ${shard}, group west\n`);
    const status = await ok("shards");
    expect(status).toContain("4 shards in 2 groups");
    expect(status).toContain(`shard ${shard} holds 100 % of the keys, such as those in "app/"`);
    expect(await ok("shards leave west")).toContain("you may switch it off in 30 s");
    expect(await ok("get app/19")).toBe("v");
    await ok(`shards join west ${west.address}`);
    for (const _ of ["first", "repeated"]) expect(await ok("shards leave east")).toContain("keep its nodes running");
    await fails("shards leave west", Exit.usage, "the last one");
    await fails("shards init", Exit.refused, "[ALREADY_SHARDED]");
    await west.fails("get app/1", Exit.usage, address);
  });

  test("a folder that looks like advice is printed unchanged", { tags: "slow" }, async () => {
    const { ok, address } = await startStore();
    for (let i = 0; i < 20; i++) await ok(["put", `see \`kvraft status\`/${i}`, "v"]);
    expect(await ok(`shards --nodes ${address}`)).toContain('such as those in "see `kvraft status`/"');
  });

  test("a change goes on after Ctrl-C", { tags: "slow" }, async () => {
    needs("signals");
    const { ok, west, address } = await startStore();
    await using client = connect(address);
    // A pause keeps the command waiting until it is interrupted.
    await client.shards.controller().whilePaused(async () => {
      const command = new Program(["shards", "join", "west", west.address, "--nodes", address]);
      await command.said("a backup is running");
      command.signal("SIGINT");
      const { error } = await command.event(() => true);
      expect(error).toMatchObject({ code: "ABORTED", message: expect.stringContaining("the change goes on,") });
      expect(await command.ended).toBe(Exit.unavailable);
    });
    await expect.poll(() => ok("shards where a")).toContain("group west");
  });

  test("the advice on a lost group leads to the store that the user has named", { tags: "slow" }, async () => {
    needs("shell");
    const { ok, west, address } = await startStore();
    const { moves } = JSON.parse(await ok(`shards join west ${west.address} --json`));
    await west.nodes.stop(1);
    const flags = ["--nodes", address];
    const outputs = await Promise.all([
      kvraft(["shards", ...flags]),
      kvraft(["shards", "leave", "west", "--dry-run", ...flags]),
    ]);
    const advised = `kvraft shards leave west --abandon --dry-run --nodes ${address}`;
    for (const { out } of outputs) expect(out).toContain(`see "${advised}"`);
    expect((await kvraft(argumentsOf(advised))).out).toContain("group west would be abandoned");

    // A change that waits for the group gives the same advice in a warning.
    const moving = new Program(["shards", "move", String(moves[0].shard), "east", ...flags, ...PATIENTLY]);
    await moving.said(`see "${advised}"; still trying`);
  });

  test("the other commands work within a folder, and list scans across folders", { tags: "slow" }, async () => {
    const { ok, fails, west } = await startStore();
    await ok(`shards join west ${west.address}`);
    for (const key of ["d/1", "a/1", "c/1", "b/1", "a/2"]) await ok(`put ${key} v`);
    expect(await ok("list --keys-only")).toBe("a/1\na/2\nb/1\nc/1\nd/1\n");
    expect(JSON.parse(await ok("list --limit 4 --json"))).toMatchObject({ revision: null, more: true });
    expect(JSON.parse(await ok("list --limit 5 --json"))).toMatchObject({ entries: { length: 5 }, more: false });
    expect(JSON.parse(await ok("list a/ --json")).revision).toBeGreaterThan(0);
    await ok(["txn", "if value a/1 = v", "then put a/3 w"]);
    await fails(["txn", "put a/1 x", "put b/1 x"], Exit.usage, "txn: the store is sharded by folder");
    await fails("watch", Exit.usage, "[CROSS_FOLDER]");
    await fails("del a --prefix", Exit.usage, "[CROSS_FOLDER]");
    await fails("del a --prefix --dry-run", Exit.usage, "del: the store is sharded by folder");
    expect(await ok("del a/ --prefix --dry-run")).toBe("would delete 3 keys\n");
    expect(await ok("list --keys-only --after b/1")).toBe("c/1\nd/1\n");
    expect(await ok("del a/ --prefix")).toBe("deleted 3 keys\n");
    await fails("lock b/nightly", Exit.no, "is not held");
    expect(await ok("status")).toContain('"kvraft shards" shows the whole store');
    expect(await west.ok("status")).toContain("group west of a sharded store");
  });
});

test(
  "kvraft cluster --shard-groups starts a sharded store, resumes it, and refuses another layout",
  { tags: "slow" },
  async () => {
    const dataDir = scratch();
    const flags = ["--port", "0", "--size", "1", "--data-dir", dataDir];
    const run = (line: string) => kvraft([...line.split(" "), "--config", join(dataDir, "cluster.json"), ...PATIENTLY]);
    const whileUp = async (more: string[], work: () => Promise<void>): Promise<void> => {
      const cluster = new Program(["cluster", ...flags, ...more]);
      await cluster.event(({ event }) => event === "ready");
      await work();
      cluster.signal("SIGINT");
      expect(await cluster.ended).toBe(0);
    };
    const refusal = async (...more: string[]): Promise<string> => {
      const { code, err } = await kvraft(["cluster", ...flags, ...more]);
      expect(code).toBe(Exit.usage);
      return err;
    };
    expect(await refusal("--shard-groups", "2", "--etcd-port", "0")).toContain("does not work with a sharded store");
    expect(existsSync(join(dataDir, "g1"))).toBe(false);
    await whileUp(["--shard-groups", "2"], async () => {
      expect(await run("put b/1 v")).toMatchObject({ code: 0 });
      expect((await run("shards where b/1")).out).toContain("group g2");
      expect(await run("user add ada --all")).toMatchObject({ code: 0, err: expect.not.stringContaining("warning") });
      const partly = await kvraft([
        "user",
        "remove",
        "ada",
        "--config",
        join(dataDir, "g2", "cluster.json"),
        ...PATIENTLY,
      ]);
      expect(partly).toMatchObject({
        code: Exit.usage,
        err: expect.stringContaining("is group g2 of a sharded store"),
      });
      expect(await run(`shards move ${shardOf("b/1", 64)} g1`)).toMatchObject({ code: 0 });
    });
    expect((await kvraft(["inspect", dataDir])).out).toContain(join("g2", "node-1", "kv"));
    expect(await refusal("--shard-groups", "3")).toContain("holds a store with --shard-groups 2");
    await whileUp([], async () => {
      expect(await run("get b/1")).toMatchObject({ code: 0, out: "v\n" });
      expect((await run("shards where b/1")).out).toContain("group g1");
    });
  },
);

describe("a write before the first start of kvraft cluster --shard-groups has finished", { tags: "slow" }, () => {
  const LAYOUT = { size: 1, shardGroups: 2, port: 0, etcdPort: undefined, engine: undefined, logLevel: "info" };
  const configOf = (dataDir: string) => ["--config", join(dataDir, "cluster.json"), ...PATIENTLY];
  const isReady = ({ event }) => event === "ready";

  test("waits, and is kept", async () => {
    const dataDir = scratch();
    const [{ nodes }] = await prepareDirectory({ ...LAYOUT, dataDir });
    const options = { nodes: `127.0.0.1:${nodes[0].port}`, secretFile: join(dataDir, "secret") };
    await using client = connect({ ...options, connectTimeoutMs: Infinity });
    // The second group cannot start while its directory is locked, so the write reaches the first before the set-up.
    const blocked = join(dataDir, "g2", "node-1", "kv");
    await nodeDisk.makeDirectory(blocked);
    const lock = await nodeDisk.lock(blocked);
    const cluster = new Program(["cluster", "--size", "1", "--data-dir", dataDir]);
    await cluster.event(({ event, group }) => event === "node" && group === "g1");
    await cluster.event(({ event, group }) => event === "exit" && group === "g2");
    expect(await client.clerk.get("early/1")).toBe("");
    const written = client.clerk.put("early/1", "kept");
    await client.clerk.get("early/2");
    await lock.release();
    await Promise.all([written, cluster.event(isReady)]);
    expect(await kvraft(["get", "early/1", ...configOf(dataDir)])).toMatchObject({ code: 0, out: "kept\n" });
    cluster.signal("SIGINT");
    expect(await cluster.ended).toBe(0);
  });

  test("that an earlier release has accepted survives the commands in the error", async () => {
    const dataDir = join(scratch(), "data");
    await prepareDirectory({ ...LAYOUT, dataDir });
    const node = new Program(["serve", "--config", join(dataDir, "g1", "node-1.json")]);
    expect(await kvraft(["put", "early/1", "kept", ...configOf(dataDir)])).toMatchObject({ code: 0 });
    expect(await kvraft(["put", "early/2", "too", "--ttl", "1h", ...configOf(dataDir)])).toMatchObject({ code: 0 });
    node.signal("SIGINT");
    await node.ended;
    const stuck = new Program(["cluster", "--size", "1", "--data-dir", dataDir]);
    expect(await stuck.ended).toBe(Exit.refused);
    const { message } = JSON.parse(stuck.stdout.trim().split("\n").at(-1)).error;
    const commands = Array.from(message.matchAll(/npx kvraft (.*)/g), ([, line]) => line.split(" "));
    const [startOld, save, startNew, load] = commands;
    const whileUp = async (start: string[], ...lines: string[][]) => {
      const cluster = new Program([...start, "--port", "0"]);
      await cluster.event(isReady);
      const results = [];
      for (const line of lines) results.push(await kvraft(line));
      cluster.signal("SIGINT");
      await cluster.ended;
      return results;
    };
    expect(await whileUp(startOld, save)).toMatchObject([{ code: 0 }]);
    const gets = ["early/1", "early/2"].map((key) => ["get", key, ...configOf(`${dataDir}-new`)]);
    expect(await whileUp(startNew, load, ...gets)).toMatchObject([{ code: 0 }, { out: "kept\n" }, { out: "too\n" }]);
  });
});
