// @module-tag slow

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { expect, onTestFinished, test } from "vitest";

import { shellWord } from "../../../runtime/index.js";
import type { NodeStatus } from "../../../server/index.js";
import { Child } from "../../../tools/launcher/index.js";
import { needs } from "../../harness/platform.js";
import { kvraft } from "../../harness/process/command-line.js";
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
