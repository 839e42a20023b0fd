// @module-tag slow

import { copyFileSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { expect, onTestFinished, test } from "vitest";

import { shellWord } from "../../../runtime/index.js";
import type { NodeStatus } from "../../../server/index.js";
import { prepareDirectory } from "../../../tools/cli/cluster/plan.js";
import { Child } from "../../../tools/launcher/index.js";
import { fileOf, message, Model } from "../../etcd/snapshot/files.js";
import { needs } from "../../harness/platform.js";
import { argumentsOf, kvraft } from "../../harness/process/command-line.js";
import { scratch } from "../../harness/process/nodes.js";
import { Program, PROGRAM } from "../../harness/process/processes.js";

const put = (dataDir: string) =>
  kvraft(["put", "key", "value", "--config", join(dataDir, "cluster.json"), "--timeout", "60s"]);

test("kvraft cluster serves etcd's API, and in a later run on the same port without the flag", async () => {
  const args = ["cluster", "--data-dir", scratch(), "--size", "1", "--port", "0"];
  const urls = new Set<unknown>();
  for (const flags of [["--etcd-port", "0"], []]) {
    const program = new Program([...args, ...flags]);
    const { etcd } = await program.event(({ event }) => event === "node");
    urls.add(etcd);
    expect(await (await fetch(`${etcd as string}/version`)).json()).toMatchObject({ etcdserver: "3.6.9" });
    program.signal("SIGINT");
    expect(await program.ended).toBe(0);
  }
  expect(urls.size).toBe(1);
});

test("kvraft cluster leaves the nodes a memory limit that the user has set", async () => {
  const env = { ...process.env, KVRAFT_MAX_MEMORY_BYTES: String(256 << 20) };
  const dataDir = scratch();
  const program = new Program(["cluster", "--data-dir", dataDir, "--size", "1", "--port", "0"], { env });
  const { http } = await program.event(({ event }) => event === "node");
  // The first write brings the limits into the store.
  expect(await put(dataDir)).toMatchObject({ code: 0 });
  const { groups } = (await (await fetch(`http://${http as string}/status`)).json()) as NodeStatus;
  expect(groups["kv"].store!.maxBytes).toBeLessThan(256 << 20);
  program.signal("SIGINT");
  expect(await program.ended).toBe(0);
});

const ONE_NODE = ["--size", "1", "--port", "0"];
/** The longest wait covers the starts of two processes. */
const PATIENTLY = { timeout: 90_000 };
const logOf = (dataDir: string) => readFileSync(join(dataDir, "node-1.log"), "utf8");

test("SIGHUP makes the nodes of kvraft cluster take up a new secret", async () => {
  needs("signals");
  const dataDir = scratch();
  const program = new Program(["cluster", "--data-dir", dataDir, ...ONE_NODE]);
  await program.event(({ event }) => event === "ready");
  writeFileSync(join(dataDir, "secret"), "a new secret that is long enough");
  program.signal("SIGHUP");
  await expect.poll(() => logOf(dataDir), PATIENTLY).toContain("were reloaded");
  expect(await put(dataDir)).toMatchObject({ code: 0 });
  expect(await program.kill("SIGINT")).toBe(0);
  expect(program.stdout).not.toContain('"event":"exit"');
});

test("kvraft cluster outlives SIGHUP in an open terminal, and stops when that closes", async () => {
  // The `script` of util-linux provides the terminal.
  needs("linux");
  const dataDir = scratch();
  const pidFile = join(dataDir, "pid");
  const exitFile = join(dataDir, "exit");
  const cluster = [process.execPath, PROGRAM, "cluster", "--data-dir", dataDir, ...ONE_NODE].map(shellWord).join(" ");
  const command = `trap : HUP; sh -c 'echo $$ >"$0"; exec "$@"' ${shellWord(pidFile)} ${cluster}; echo $? >${shellWord(exitFile)}`;
  writeFileSync(exitFile, "");
  const env = { ...process.env, SHELL: "/bin/sh" };
  const terminal = new Child("script", ["--quiet", "--command", command, "/dev/null"], { env });
  onTestFinished(() => terminal.signal("SIGKILL"));
  await expect.poll(() => terminal.stdout, PATIENTLY).toContain("the cluster is up");
  const pid = Number(readFileSync(pidFile, "utf8"));
  const exitCode = () => readFileSync(exitFile, "utf8");
  onTestFinished(() => void (exitCode() === "" && process.kill(pid, "SIGKILL")));

  // A shell forwards the signal while its terminal is still there, and no second signal follows.
  process.kill(pid, "SIGHUP");
  await expect.poll(() => logOf(dataDir), PATIENTLY).toContain("were reloaded");
  expect(await put(dataDir)).toMatchObject({ code: 0 });
  await terminal.kill();
  await expect.poll(exitCode, PATIENTLY).not.toBe("");
  expect(logOf(dataDir)).toContain('"why":"SIGTERM"');
  // The last lines of output are lost with the terminal, which the exit code 6 reports.
  expect(exitCode()).toMatch(/^[06]\n$/);
});

/** Starts a cluster of one node, and resolves once it is up. */
async function startAlone(dataDir: string, flags: string[] = [], variables = {}) {
  const args = ["cluster", "--data-dir", dataDir, "--size", "1", "--port", "0", ...flags];
  const program = new Program(args, { env: { ...process.env, ...variables } });
  const { http } = await program.event(({ event }) => event === "node");
  await program.event(({ event }) => event === "ready");
  const stop = async (): Promise<void> => {
    program.signal("SIGINT");
    expect(await program.ended).toBe(0);
  };
  return { program, http, stop, config: ["--config", join(dataDir, "cluster.json"), "--timeout", "60s"] };
}

function addSettings(file: string, settings: object): void {
  writeFileSync(file, JSON.stringify({ ...JSON.parse(readFileSync(file, "utf8")), ...settings }));
}

test("a node of kvraft cluster runs with the settings that were added to its file", async () => {
  const dataDir = scratch();
  await (await startAlone(dataDir, ["--etcd-port", "0"])).stop();
  addSettings(join(dataDir, "node-1.json"), { historyRetention: "1h", maxMemoryBytes: "64MiB" });

  const { http, stop } = await startAlone(dataDir);
  const status = async () => (await (await fetch(`http://${http as string}/status`)).json()) as NodeStatus;
  expect((await status()).etcd!.historyLimit).toBe("historyRetention");
  // The limits come into force with the first write.
  expect(await put(dataDir)).toMatchObject({ code: 0 });
  expect((await status()).groups.kv.store.maxBytes).toBeLessThan(64 << 20);
  await stop();
});

test("kvraft cluster keeps an added setting when the members change", async () => {
  const dataDir = scratch();
  const file = join(dataDir, "node-1.json");
  const program = new Program(["cluster", "--data-dir", dataDir, "--port", "0"]);
  await program.event(({ event }) => event === "ready");
  addSettings(file, { maxKeys: 5 });
  expect(await put(dataDir)).toMatchObject({ code: 0 });
  const config = ["--config", join(dataDir, "cluster.json"), "--timeout", "60s"];
  expect(await kvraft(["member", "remove", "3", ...config])).toMatchObject({ code: 0 });
  await program.event(({ event, id }) => event === "removed" && id === 3);
  program.signal("SIGINT");
  await program.ended;
  expect(JSON.parse(readFileSync(file, "utf8"))).toMatchObject({ maxKeys: 5, join: true });
});

test("the settings that were added to a node's file stay, unless the command depends on them", async () => {
  const dataDir = scratch();
  const flags = { dataDir, size: 1, shardGroups: 2, port: 0, etcdPort: undefined, engine: undefined };
  const prepare = (logLevel?) => prepareDirectory({ ...flags, logLevel });
  await prepare();

  const file = join(dataDir, "g2", "node-1.json");
  const read = () => JSON.parse(readFileSync(file, "utf8"));
  const added = { closeTimeout: "9s", logLevel: "debug", maxClusterVersion: 6, bind: { host: "127.0.0.1" } };
  addSettings(file, added);
  await prepare();
  expect(read()).toMatchObject(added);
  await prepare("warn");
  expect(read()).toMatchObject({ ...added, logLevel: "warn" });

  addSettings(file, { clusterId: "mine" });
  const before = read();
  await expect(prepare()).rejects.toThrow(`${file} has its own clusterId, which kvraft cluster must choose; remove it`);
  expect(read()).toEqual(before);
});

test("the users of a backup can log in once the old secret is where kvraft cluster --from says", async () => {
  const oldDir = scratch();
  const dataDir = scratch();
  const backup = join(scratch(), "kv.backup");
  const webSecret = join(scratch(), "web.secret");
  const old = await startAlone(oldDir);
  await kvraft(["user", "add", "web", "--all", "--save-secret", webSecret, ...old.config]);
  await kvraft(["backup", backup, ...old.config]);
  await old.stop();
  const putAsWeb = async ({ config }) => (await kvraft(["put", "k", "v", ...config, "--secret-file", webSecret])).code;

  const copy = await startAlone(dataDir, ["--from", backup]);
  expect(await putAsWeb(copy)).not.toBe(0);
  await copy.stop();
  const [, place] = /unless (.*) has it, stop this command, copy it there/.exec(copy.program.stderr)!;
  copyFileSync(join(oldDir, "secret"), place);
  const resumed = await startAlone(dataDir);
  expect(await putAsWeb(resumed)).toBe(0);
  await resumed.stop();

  // The manual also allows the copy before the first start.
  const prepared = scratch();
  copyFileSync(join(oldDir, "secret"), join(prepared, "secret"));
  const direct = await startAlone(prepared, ["--from", backup]);
  expect(await putAsWeb(direct)).toBe(0);
  await direct.stop();
});

test("kvraft cluster --from a snapshot of etcd prints the commands that replace etcd's users", async () => {
  needs("shell");
  const model = new Model().commit(["a", "1"]);
  model.add("authUsers", "admin", message("admin", "bcrypt", ["root"]));
  const snapshot = join(scratch(), "etcd.db");
  writeFileSync(snapshot, fileOf(model));
  const { program, stop } = await startAlone(scratch(), ["--from", snapshot]);
  expect(program.stderr).toContain("etcd's 1 user and 0 roles do not carry over");
  const [, command, config] = /^ {2}(kvraft user add .*)\n {2}# give each command (.*)/m.exec(program.stderr)!;
  const added = await kvraft(argumentsOf(`${command} ${config} --timeout 60s`));
  expect(added).toMatchObject({ code: 0, out: expect.stringContaining("admin") });
  await stop();
});
