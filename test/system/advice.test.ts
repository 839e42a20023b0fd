// @module-tag slow

// Follows the advice of messages as they print it, in a shell, for a cluster with a secret and awkward names.

import { spawnSync } from "node:child_process";
import { mkdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { expect, onTestFinished, test } from "vitest";

import { shell } from "../../runtime/index.js";
import { readText } from "../../server/node/identity/identity-file.js";
import { nodeDisk } from "../../storage/index.js";
import { Exit } from "../../tools/cli/outside.js";
import { Child, freePorts } from "../../tools/launcher/index.js";
import { needs } from "../harness/platform.js";
import { kvraft } from "../harness/process/command-line.js";
import { scratch } from "../harness/process/nodes.js";
import { BUILT_SERVER, scriptFor } from "../harness/process/processes.js";
import { until } from "../harness/waiting.js";

const SECRET = "the secret of the advice test";
const WAIT_MS = 60_000;

/** Resolves to the groups of `pattern` in the first message of a node's log that has it. */
function logged(node: Child, pattern: RegExp): Promise<string[]> {
  const find = (): string[] | undefined => {
    const texts: string[] = [];
    // An error is a field of its log line.
    const collect = (_: string, value: unknown): unknown => (typeof value === "string" && texts.push(value), value);
    for (const line of node.stderr.split("\n").slice(0, -1)) if (line.startsWith("{")) JSON.parse(line, collect);
    const found = texts.map((text) => pattern.exec(text)?.slice(1)).find(Boolean);
    if (found === undefined && !node.isRunning) throw new Error(`it has ended without ${pattern}: ${node.tail}`);
    return found;
  };
  return until(WAIT_MS, `a node logs ${pattern}`, find);
}

test("the commands in messages work as they are printed", async () => {
  needs("shell");
  const cwd = join(scratch(), "ada's $data");
  mkdirSync(cwd);
  const secretFile = join(cwd, "secret");
  writeFileSync(secretFile, SECRET, { mode: 0o600 });
  const children: Child[] = [];
  const type = (line: string, variables = {}): Child => {
    const child = new Child("sh", ["-c", scriptFor(line)], { cwd, env: { PATH: process.env["PATH"], ...variables } });
    onTestFinished(() => child.signal("SIGKILL"));
    children.push(child);
    return child;
  };
  const succeeds = async (line: string): Promise<void> => {
    const child = type(line);
    expect(await child.ended, child.stdout + child.stderr).toBe(Exit.ok);
  };
  const [one, two, three] = (await freePorts(3)).map((port) => `127.0.0.1:${port}`) as [string, string, string];
  const access = ["--secret-file", secretFile, "--cluster-id", "shop"];
  const run = (...args: string[]) => kvraft([...args, "--nodes", one, ...access, "--timeout", "30s"]);
  const change = (...args: string[]) => run("member", ...args);
  const founding = shell`kvraft serve --myid 1 --nodes ${`1=${one}`} ${access}`;
  const alone = type(founding);
  expect(await run("put", "k", "v")).toMatchObject({ code: Exit.ok });

  // A refused `member add` says how to start the node, and that node says how to add it.
  const prepare = async (node: string): Promise<{ child: Child; line: string; add: string }> => {
    const { err } = await run("member", "add", node);
    const [, line = ""] =
      /with KVRAFT_SECRET set for this cluster, run (kvraft .*) \[NODE_UNREACHABLE]/.exec(err) ?? [];
    const child = type(line, { KVRAFT_SECRET_FILE: secretFile });
    const [add = ""] = await logged(child, /waits to be added.*: (kvraft .*)/);
    return { child, line, add };
  };
  const [second, third] = await Promise.all([prepare(`2=${two}`), prepare(`3=${three}`)]);
  // The founder must first be restarted, as the refusal says.
  const [, restart] = /restart it with (.*), and repeat/.exec((await change("add", `2=${two}`)).err)!;
  await alone.kill("SIGTERM");
  const founder = type(`${founding.replace(/--nodes \S+/, "")} ${restart}`);
  await logged(founder, /(the node has started)/);
  await succeeds(second.add);
  const { out } = await change("add", `3=${three}`, "--no-wait");
  await succeeds(/"(kvraft member list.*)" shows/.exec(out)![1]!);
  expect(await change("add", `3=${three}`)).toMatchObject({ code: Exit.ok });

  // The founder loses its disk, and begins a new cluster, because it gets its first command, which names no other node.
  await founder.kill();
  rmSync(join(cwd, "kvraft-data", "node-1"), { recursive: true });
  mkdirSync(join(cwd, "kvraft-data", "node-1"));
  const wiped = type(founding);
  const [aside = "", repair] = await logged(wiped, /move (.*) aside and start this node once with (.*): it gets/);
  expect(await wiped.ended).toBe(Exit.node);
  renameSync(aside, `${aside}.old`);
  await logged(type(`${founding} ${repair}`), /(this node was added)/);
  await until(WAIT_MS, "all nodes are well", async () => (await run("status")).out.includes("1 more voter may fail"));

  expect(await change("remove", "3")).toMatchObject({ code: Exit.ok });
  const [directory = "", flags] = await logged(third.child, /to add it again, remove (.*) and start it with (.*)/);
  expect(await third.child.ended).toBe(Exit.removed);
  rmSync(directory, { recursive: true });
  const again = type(`${third.line} ${flags}`, { KVRAFT_SECRET_FILE: secretFile });
  await succeeds((await logged(again, /waits to be added.*: (kvraft .*)/))[0]!);
  expect(await run("get", "k")).toMatchObject({ out: "v\n" });
  expect(children.filter(({ stdout, stderr }) => (stdout + stderr).includes(SECRET))).toEqual([]);
});

test("a lack of file descriptors does not send the user to another directory, which would be empty", async () => {
  const read = () => Promise.reject(Object.assign(new Error("too many open files"), { code: "EMFILE" }));
  await expect(readText("/data", { ...nodeDisk, read })).rejects.toThrow(
    /\(EMFILE\);.* raise its limit \(ulimit -n\)$/,
  );
});

test("a store that Node's permission model refuses names that model, and opens without it", () => {
  const program = `import { openStore } from ${JSON.stringify(BUILT_SERVER)};
    await (await openStore({ dataDir: ${JSON.stringify(scratch())} })).close();`;
  const run = (...flags: string[]) =>
    spawnSync(process.execPath, [...flags, "--input-type=module", "-e", program], { encoding: "utf8" });
  const flag = process.allowedNodeEnvironmentFlags.has("--permission") ? "--permission" : "--experimental-permission";
  expect(run(flag, "--allow-fs-read=*").stderr).toContain("or run without --permission");
  expect(run().status).toBe(0);
});
