// @module-tag slow

// Brings about the disasters of docs/operate/recovery.md on real processes, and types that page's commands into a
// shell.

import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { expect, onTestFinished, test } from "vitest";

import { connect, openStore, startNode } from "../../server/index.js";
import { Exit } from "../../tools/cli/outside.js";
import { Child, freePorts } from "../../tools/launcher/index.js";
import { contentsOf } from "../harness/backups.js";
import { corruptItem } from "../harness/corrupt-item.js";
import { readText } from "../harness/documents.js";
import { asAdmitted } from "../harness/old-founders.js";
import { needs } from "../harness/platform.js";
import { scratch } from "../harness/process/nodes.js";
import { scriptFor } from "../harness/process/processes.js";
import { stallFreeRuntime } from "../harness/process/stalls.js";
import { until } from "../harness/waiting.js";

const SECRET = "the secret of the recovery page";
const WAIT_MS = 60_000;
const LIMIT = { timeoutMs: WAIT_MS };

/** The commands of each section, by heading. */
const SECTIONS = new Map(
  readText("docs/operate/recovery.md")
    .split(/^#+ /m)
    .map(
      (section) =>
        [section.split("\n")[0], section.match(/(?<=^ *)(npx kvraft|diff|mkdir) .*?(?=( &&)?$)/gm) ?? []] as const,
    )
    .filter(([, commands]) => commands.length > 0),
);

const PLAIN = ["When something breaks", "A damaged file", "A full disk", "A node does not start", "A lost majority"];
const CONFLICT = "A conflict that remains";
const TWO_CLUSTERS = "Two clusters claim one node";
const REFUSING = "The old nodes refuse to serve";
const RETURNED = "Both sides serve";
const SINGLE = ["A damaged only copy"];
const SHARDED = ["A move that does not finish", "A lost shard group"];

/** A folder in which an operator works. `nodes` is the cluster that the commands reach. */
function terminal(nodes: string) {
  needs("shell");
  const cwd = scratch();
  const env = { PATH: process.env["PATH"], KVRAFT_SECRET: SECRET, KVRAFT_NODES: nodes };
  const type = (line: string, variables = {}): Child => {
    const child = new Child("sh", ["-c", scriptFor(line)], { cwd, env: { ...env, ...variables } });
    onTestFinished(() => child.signal("SIGKILL"));
    return child;
  };
  const run = async (line: string, code: number = Exit.ok): Promise<string> => {
    const child = type(line);
    expect(await child.ended, `${line}\n${child.tail}`).toBe(code);
    return child.stdout;
  };
  const serve = (myid: number, own = nodes, dataDir = "kvraft-data"): Child =>
    type(`npx kvraft serve --myid ${myid} --data-dir ${dataDir}`, { KVRAFT_NODES: own });
  const client = connect(nodes, { secret: SECRET, connectTimeoutMs: WAIT_MS });
  onTestFinished(() => client.close());
  const untilWell = () =>
    until(WAIT_MS, "all nodes are well", async () => {
      // The call fails if no node answers within a second.
      const overview = await client.members.list().catch(() => undefined);
      return overview?.failuresTolerated === 1;
    });
  return { cwd, type, run, serve, client, untilWell };
}

/**
 * Kills the nodes of a new cluster, once each has stored the cluster's identity. That can take longer than the first
 * writes, and a restore from a node without it is another cluster, to which no old node gives way.
 */
async function killOnceNamed(nodes: readonly Child[]): Promise<void> {
  await Promise.all(nodes.map((node) => node.said("the cluster has its identity")));
  await Promise.all(nodes.map((node) => node.kill()));
}

/** Expects a node to refuse its start. If it serves instead, the failure shows its log. */
async function expectRefusal(node: Child): Promise<void> {
  await until(WAIT_MS, "the node exits", () => !node.isRunning).catch(() => {});
  expect(node.process.exitCode, node.tail).toBe(Exit.node);
}

/** Changes the stored text `from` in a node's first log file. */
function damage(cwd: string, id: number, from: string): void {
  const folder = join(cwd, "kvraft-data", `node-${id}`, "kv");
  const logs = readdirSync(folder).filter((name) => name.startsWith("wal-"));
  const file = logs.map((name) => join(folder, name)).find((path) => readFileSync(path).includes(from))!;
  const bytes = readFileSync(file);
  bytes[bytes.indexOf(from)]! ^= 1;
  writeFileSync(file, bytes, { flag: "r+" });
}

test("each section with commands is run below", () => {
  expect([...SECTIONS.keys()].sort()).toEqual(
    [...PLAIN, CONFLICT, TWO_CLUSTERS, REFUSING, RETURNED, ...SINGLE, ...SHARDED].sort(),
  );
});

test("a recipe that moves a node's data aside does nothing to that data when it is pasted again", async () => {
  const blocks = readText("docs/operate/recovery.md").match(/(?<=^```bash\n)[^`]*\bmv [^`]*/gm)!;
  expect(blocks).toHaveLength(2);
  needs("shell");
  for (const block of blocks) {
    const cwd = scratch();
    const [, data] = /mv (\S+)/.exec(block)!;
    // Each start of the node adds a line to its data.
    const npx = `npx() { [ "$2" != serve ] || { mkdir -p ${data} && echo started >> ${data}/log; }; }`;
    await new Child("sh", ["-c", `${npx}\nmkdir -p ${data}\n${block}\n${block}`], { cwd }).ended;
    const logs = readdirSync(cwd, { recursive: true, encoding: "utf8" }).filter((path) => path.endsWith("log"));
    expect([logs, readFileSync(join(cwd, data, "log"), "utf8")], block).toEqual([[`${data}/log`], "started\n"]);
  }
});

test("three nodes: a damaged file, a node that does not start, and a lost majority", async () => {
  const [[status], [verify], [remove], [inspect, replace], majority] = PLAIN.map((name) => SECTIONS.get(name)!);
  const nodes = (await freePorts(3)).map((port, i) => `${i + 1}=127.0.0.1:${port}`).join(",");
  const { cwd, type, run, serve, client, untilWell } = terminal(nodes);
  const children = [1, 2, 3].map((id) => serve(id));
  await client.clerk.put("old/key", "first value", LIMIT);
  await untilWell();
  expect(await run(status)).toContain("1 more voter may fail");

  damage(cwd, 3, "first value");
  expect(await run(verify, Exit.no)).toContain("node 3, group kv: it replaces the damaged files by itself");
  await until(WAIT_MS, "the file is replaced", async () => (await client.verify()).isIntact);
  await run(remove);
  expect(await client.clerk.list("")).toMatchObject({ entries: [] });

  await client.clerk.put("account", "second value");
  await client.verify();
  // A clean stop seals the log. After a kill, damage in the last write could pass for a torn tail.
  await children[1].kill("SIGTERM");
  damage(cwd, 2, "second value");
  expect(await serve(2).ended).toBe(Exit.node);
  expect(await run(inspect, Exit.node)).toContain("checksum");
  writeFileSync(join(cwd, "config.json"), JSON.stringify({ myid: 2 }));
  children[1] = type(replace);
  await until(WAIT_MS, "node 2 is replaced", () => children[1].stderr.includes("the cluster has replaced this node"));
  await untilWell();
  expect(await run(verify)).toContain("all replicas agree");

  await Promise.all(children.map((child) => child.kill()));
  for (const line of majority) await run(line);
  expect(readdirSync(join(cwd, "rebuilt")).sort()).toEqual([".gitignore", "node-1", "node-2", "node-3"]);
  const restored = [1, 2, 3].map((id) => serve(id, nodes, "rebuilt"));
  expect(await run("npx kvraft get account --timeout 30s"), restored[0].tail).toBe("second value");
});

test("the lost majority returns and refuses on both ports, and the operator goes back to its data", async () => {
  const [etcdPort, ...ports] = await freePorts(4);
  const addresses = ports.map((port) => `127.0.0.1:${port}`);
  const [a, b, c] = addresses;
  const nodes = `1=${a},2=${b},3=${c}`;
  const { type, run, serve, client, untilWell } = terminal(nodes);
  const original = [1, 2, 3].map((id) => serve(id));
  await client.clerk.put("stock", "old", LIMIT);
  await untilWell();
  await client.verify();
  await client.close();
  await killOnceNamed(original);
  await run("npx kvraft backup survivor.backup --from-dir kvraft-data/node-1");
  await run(`npx kvraft restore survivor.backup --nodes 1=${a} --data-dir rebuilt`);
  const survivor = serve(1, `1=${a}`, "rebuilt");
  await run(`npx kvraft put stock restored --nodes ${a} --timeout 60s`);

  const serveWithEtcd = () => type(`npx kvraft serve --myid 2 --etcd-port ${etcdPort}`);
  for (const old of [serveWithEtcd(), serve(3)]) {
    await expectRefusal(old);
    expect(old.stderr).toContain(`from before a restore of this cluster, which has answered at ${a}`);
  }
  expect(await run("npx kvraft get stock")).toBe("restored");
  await survivor.kill("SIGTERM");
  const again = serveWithEtcd();
  await expectRefusal(again);
  expect(again.stdout).toBe("");

  for (const line of SECTIONS.get(REFUSING)!) await run(line.replace("1=a:7001,2=b:7001,3=c:7001", nodes));
  for (const id of [1, 2, 3]) serve(id, nodes, "reunited");
  expect(await run("npx kvraft get stock --timeout 60s")).toBe("old");
});

test.for([
  { kept: "restored", other: "old" },
  { kept: "old", other: "restored" },
])(
  "the lost majority returns before the restored node runs, and the operator keeps the $kept side",
  async ({ kept, other }) => {
    const addresses = (await freePorts(3)).map((port) => `127.0.0.1:${port}`);
    const [a, b, c] = addresses;
    const commands = SECTIONS.get(RETURNED)!.map((line) =>
      line.replace(/\b([abc]):7001/g, (_, host) => addresses["abc".indexOf(host)]),
    );
    const [diff, reunite] = commands.slice(-2);
    const nodes = `1=${a},2=${b},3=${c}`;
    const { cwd, type, run, serve, client, untilWell } = terminal(nodes);
    const original = [1, 2, 3].map((id) => serve(id));
    await client.clerk.put("stock", "before the outage", LIMIT);
    await untilWell();
    await client.verify();
    await client.close();
    await killOnceNamed(original);

    await run("npx kvraft backup survivor.backup --from-dir kvraft-data/node-1");
    const steps = await run(`npx kvraft restore survivor.backup --nodes 1=${a} --data-dir rebuilt`);
    expect(steps).toMatch(/may boot again.*unplug or block.*only the new nodes' addresses/s);
    expect(steps).toContain('follow "Old nodes have returned"');
    const both = [serve(2), serve(3)];
    await run(`npx kvraft put stock old --nodes ${b},${c} --timeout 60s`);
    both.push(serve(1, `1=${a}`, "rebuilt"));
    await run(`npx kvraft put stock restored --nodes ${a} --timeout 60s`);
    await until(WAIT_MS, "all nodes log it", () => both.every(({ stderr }) => stderr.includes("split by a restore")));

    // A program that was given only the restored node's address is safe, and one with both sides is refused.
    expect(await run(`npx kvraft get stock --nodes ${a}`)).toBe("restored");
    const refused = type("npx kvraft get stock");
    expect(await refused.ended).not.toBe(Exit.ok);
    expect(refused.stderr).toMatch(/the cluster is split by a restore.*one side only/);
    const status = await run(`npx kvraft status --nodes ${b},${c}`, Exit.no);
    expect(status.match(/what to do: .*/g)).toEqual([expect.stringContaining('"Old nodes have returned"')]);

    for (const line of commands.slice(0, -2)) await run(line);
    expect((await run(diff, 1)).match(/^[<>].*/gm)).toHaveLength(2);
    await Promise.all(both.map((child) => child.kill("SIGTERM")));
    await run(reunite.replace("restored-side", `${kept}-side`));
    for (const id of [1, 2, 3]) serve(id, nodes, "reunited");
    expect(await run("npx kvraft get stock --timeout 60s")).toBe(kept);
    await until(WAIT_MS, "status finds nothing wrong", async () => (await type("npx kvraft status").ended) === Exit.ok);
    expect(readFileSync(join(cwd, `${other}-side.jsonl`), "utf8")).toContain(`{"key":"stock","value":"${other}"}`);
  },
);

test("one node is grown by editing nodes: the operator takes the wrong way, and then the right one", async () => {
  const [makeFolder, saveOwn, saveOthers, list, moveOwn, replace] = SECTIONS.get(TWO_CLUSTERS)!;
  const members = (await freePorts(3)).map((port, i) => `${i + 1}=127.0.0.1:${port}`);
  const { cwd, type, run, serve, client } = terminal(members.join(","));
  await client.close();
  writeFileSync(join(cwd, "config.json"), "{}");
  const alone = serve(1, members[0]);
  await run("npx kvraft put old lamp --timeout 60s");
  await alone.kill("SIGTERM");
  for (const id of [2, 3]) {
    const waiting = serve(id);
    await until(WAIT_MS, `node ${id} waits`, () => waiting.stderr.includes("no answer from node 1"));
    await waiting.kill("SIGTERM");
    const file = join(cwd, `kvraft-data/node-${id}/node.json`);
    writeFileSync(file, asAdmitted(readFileSync(file, "utf8")));
  }
  const others = [serve(2), serve(3)];
  await run("npx kvraft put new desk --timeout 60s");
  const stopped = serve(1);
  expect(await stopped.ended).toBe(Exit.node);
  expect(stopped.stderr).toContain("recovery.md#two-clusters-claim-one-node");
  await run(makeFolder);
  await run(saveOwn);
  await run(saveOthers);
  expect(await run(list)).toBe("new\tdesk\n");
  expect(await contentsOf([readFileSync(join(cwd, "both-sides/alone.backup"))])).toEqual({ old: "lamp" });
  expect(await contentsOf([readFileSync(join(cwd, "both-sides/others.backup"))])).toEqual({ new: "desk" });

  await run(moveOwn);
  const emptied = type(`${replace} --myid 1`);
  await until(WAIT_MS, "node 1 is admitted", () => /this node (may vote|was added)/.test(emptied.stderr));
  await Promise.all([emptied, ...others].map((child) => child.kill()));
  await run("mv kvraft-data/node-1 node-1-wrong");
  await run("mv node-1-aside/node-1 kvraft-data/node-1");

  // The node's message advises these steps.
  const joined = [serve(1)];
  for (const id of [2, 3]) {
    await run(`mv kvraft-data/node-${id} node-${id}-aside`);
    const joiner = type(`npx kvraft serve --config config.json --join --myid ${id}`);
    joined.push(joiner);
    await until(WAIT_MS, `node ${id} waits`, () => joiner.stderr.includes("waits to be added"));
    await run(`npx kvraft member add ${members[id - 1]} --timeout 60s`);
  }
  expect(await run(list)).toBe("old\tlamp\n");

  // The page restores the side that has the old keys.
  await Promise.all(joined.map((child) => child.kill()));
  const reunite = SECTIONS.get(RETURNED)!.at(-1)!.replace("restored-side", "both-sides/alone");
  await run(reunite.replace("1=a:7001,2=b:7001,3=c:7001", members.join(",")));
  for (const id of [1, 2, 3]) serve(id, members.join(","), "reunited");
  expect(await run(`${list} --timeout 60s`)).toBe("old\tlamp\n");
});

test("a conflict: the operator sees the key that differs, and keeps one replica", async () => {
  const commands = SECTIONS.get(CONFLICT)!;
  const [diff, transfer, moveAside, replace, verify] = commands.slice(-5);
  const nodes = (await freePorts(3)).map((port, i) => `${i + 1}=127.0.0.1:${port}`).join(",");
  const { cwd, type, run, client, untilWell } = terminal(nodes);
  // These nodes run in this process, so that the test can change their memory.
  const dataDir = join(cwd, "kvraft-data");
  // Each listing must come from the node that was just made the leader, so a stall must cause no election.
  const running = await Promise.all(
    [1, 2, 3].map((myid) => startNode({ myid, nodes, dataDir, secret: SECRET, runtime: stallFreeRuntime() })),
  );
  for (const node of running) onTestFinished(() => node.close());
  await client.clerk.put("account", "right", LIMIT);
  await client.clerk.put("other", "the same");
  await until(WAIT_MS, "all nodes have the keys", async () => (await client.verify()).isIntact);
  for (const node of running.slice(0, 2)) {
    corruptItem(node.groupOf("kv").kv!.store, "account", { value: `bad ${node.id}` });
  }
  expect(await run(verify, Exit.no)).toContain("choose a replica");
  expect(await run("npx kvraft status")).toContain("group kv: the replicas differ");

  for (const line of commands.slice(0, -5)) await run(line);
  expect((await run(diff, 1)).match(/^[<>].*/gm)).toEqual(["< account\tbad 1", "> account\tright"]);
  for (const node of running.slice(0, 2)) {
    await node.close();
    await run(`${transfer} --timeout 30s`);
    await run(moveAside.replaceAll("node-1", `node-${node.id}`));
    writeFileSync(join(cwd, "config.json"), JSON.stringify({ myid: node.id }));
    type(replace);
    await untilWell();
  }
  expect(await run(verify)).toContain("all replicas agree");
  expect(await client.clerk.get("account")).toBe("right");
});

test("damaged text: the operator finds each value with a zero byte, also if it has a TTL", async () => {
  const [find] = /npx kvraft export .*/.exec(readText("docs/operate/older-data.md"));
  const [port] = await freePorts(1);
  const { run, serve, client } = terminal(`1=127.0.0.1:${port}`);
  serve(1);
  const text = "Жизнь".repeat(300);
  await client.clerk.put("whole", text, LIMIT);
  await client.clerk.put("damaged", `${text}\0\0`);
  await client.clerk.put("expiring", `${text}\0\0${text}`, { ttlMs: 3_600_000 });
  const lines = (await run(find)).trim().split("\n");
  expect(lines.map((line) => JSON.parse(line).key)).toEqual(["damaged", "expiring"]);
});

test("one node: a damaged only copy", async () => {
  const { cwd, run } = terminal("1=127.0.0.1:1");
  const dataDir = join(cwd, "kvraft-data");
  mkdirSync(dataDir);
  const store = await openStore({ dataDir });
  await store.put("early", "first value");
  await store.put("late", "second value");
  await store.close();
  damage(cwd, 1, "second value");
  await expect(openStore({ dataDir })).rejects.toMatchObject({ code: "CORRUPT_LOG" });
  for (const line of SECTIONS.get(SINGLE[0])!) await run(line);
  await using restored = await openStore({ dataDir: join(cwd, "restored") });
  expect((await restored.list("")).entries).toMatchObject([{ key: "early", value: "first value" }]);
});

test("a sharded store: a target that is gone, and a lost shard group", async () => {
  const [[shards, leave], [dryRun, abandon]] = SHARDED.map((name) => SECTIONS.get(name)!);
  const [east, west, north] = (await freePorts(3)).map((port) => `127.0.0.1:${port}`);
  const { run, serve, client } = terminal(`1=${east}`);
  const [, westNode, northNode] = [east, west, north].map((address, i) => serve(1, `1=${address}`, `data-${i}`));
  await until(WAIT_MS, "all nodes run", () => [westNode, northNode].every(({ stderr }) => stderr.includes("leads")));
  await client.shards.init({ count: 6, ...LIMIT });
  await client.shards.join("east", east, LIMIT);
  await client.shards.join("west", west, LIMIT);
  const keys = Array.from({ length: 30 }, (_, i) => `folder-${i}/key`);
  await Promise.all(keys.map((key) => client.clerk.put(key, key)));
  expect(await run("npx kvraft verify")).toContain("shard group west:");
  await run("npx kvraft backup kv.backup");

  // The pause keeps the mover from finishing before the target dies.
  const controller = client.shards.controller();
  await controller.whilePaused(async () => {
    await client.shards.join("north", north, { wait: false, ...LIMIT });
    await northNode.kill();
  });
  expect(await run(shards, Exit.no)).toContain("north");
  await run(leave);

  await westNode.kill();
  expect(await run(dryRun)).toContain("west");
  await run(abandon);
  expect(await Promise.all(keys.map((key) => client.clerk.get(key)))).toEqual(keys);
  await run(shards);
});
