// @module-tag slow

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { text } from "node:stream/consumers";

import { beforeEach, expect, onTestFinished, test } from "vitest";

import { needs } from "../harness/platform.js";
import { kvraft } from "../harness/process/command-line.js";
import { scratch, TestNodes } from "../harness/process/nodes.js";
import { PROGRAM } from "../harness/process/processes.js";

/** The cluster of the current test, and the variables with which a command finds it. */
const current = {} as { nodes: TestNodes; environment: Record<string, string> };

async function startCluster(): Promise<void> {
  current.nodes = await TestNodes.start(3);
  const addresses = current.nodes.addresses.map(({ id, host, port }) => `${id}=${host}:${port}`);
  current.environment = { KVRAFT_NODES: addresses.join(",") };
}

interface Running {
  readonly child: ChildProcess;
  readonly out: Promise<string>;
  readonly err: Promise<string>;
  readonly ended: Promise<[code: number | null, signal: string | null]>;
}

function start(...args: string[]): Running {
  const child = spawn(process.execPath, [PROGRAM, ...args], {
    env: { ...process.env, ...current.environment },
  });
  onTestFinished(() => void child.kill("SIGKILL"));
  const ended = once(child, "close") as Running["ended"];
  return { child, ended, out: text(child.stdout), err: text(child.stderr) };
}

beforeEach(startCluster);

test.each(["lock", "elect"])('%s without "--" passes on all flags but its own, and warns of those', async (name) => {
  const job = join(scratch(), "job.cjs");
  writeFileSync(job, 'console.log(process.argv.slice(2).join(" "))');
  const run = async (args: string): Promise<string[]> => {
    const { out, err } = start(name, "--ttl", "20s", "nightly", process.execPath, job, ...args.split(" "));
    return [(await out).trim(), ...((await err).match(/[^"]+(?=" goes to kvraft)/g) ?? [])];
  };
  const foreign = "-h db1 --help -V --version -Vx --full=yes --json=a -1 -";
  expect(await run(foreign)).toEqual([foreign]);
  expect(await run("a --timeout 10m -h --wait=1m --json b -- --ttl")).toEqual([
    "a -h b --ttl",
    "--timeout",
    "--wait",
    "--json",
    "--",
  ]);
  expect(await kvraft([name, "nightly", "job", "--ttl", "5ms"], current.environment)).toMatchObject({ code: 2 });
  expect((await kvraft([name, "nightly", "--help", "job"])).out).toContain("Usage:");
});

test("one command at a time, with its token; the exit code is passed on", async () => {
  const command = [
    "--",
    process.execPath,
    "-e",
    'console.log("token", process.env.KVRAFT_TOKEN); process.exitCode = 7',
  ];
  const all = [1, 2, 3].map(() => start("lock", "nightly", ...command));
  for (const { ended } of all) expect(await ended).toEqual([7, null]);
  const tokens = await Promise.all(all.map(({ out }) => out));
  expect(new Set(tokens).size).toBe(3);
  for (const token of tokens) expect(token).toMatch(/^token \d+\n$/);
  expect(await kvraft(["lock", "nightly"], current.environment)).toEqual({
    code: 1,
    out: "",
    err: 'the lock "nightly" is not held\n',
  });
  const { code, err } = await kvraft(["lock", "nightly", "--", "no-such-command"], current.environment);
  expect([code, err]).toEqual([127, "kvraft: no-such-command cannot be started (ENOENT)\n"]);
  expect(await kvraft(["lock", "nightly", "--", ""], current.environment)).toMatchObject({ code: 2 });
});

const holder = async (name: string): Promise<unknown> =>
  JSON.parse((await kvraft(["lock", name, "--json"], current.environment)).out);

test("elect: others see the leader, --wait 0 exits with 1, and signals reach the command", async () => {
  needs("signals");
  const first = start(
    "elect",
    "boss",
    "--value",
    "ada",
    "--",
    "sh",
    "-c",
    "trap 'exit 5' TERM; while :; do sleep 0.1; done",
  );
  await expect.poll(() => holder("boss"), { timeout: 20_000 }).toMatchObject({ value: "ada" });
  for (const wait of ["0", "200"]) {
    expect(await kvraft(["lock", "boss", "--wait", wait, "--", "true"], current.environment)).toMatchObject({
      code: 1,
    });
  }
  const waiting = start("elect", "boss", "--", "true");
  const second = start("elect", "boss", "--value", "grace", "--", "sh", "-c", "exit 0");
  const places = async (): Promise<number> =>
    (await kvraft(["list", "locks/boss/"], current.environment)).out.split("\n").length - 1;
  await expect.poll(places, { timeout: 20_000 }).toBe(3);
  waiting.child.kill("SIGINT");
  expect(await waiting.ended).toEqual([130, null]);
  expect(await places()).toBe(2);
  first.child.kill("SIGTERM");
  expect(await first.ended).toEqual([5, null]);
  expect(await second.ended).toEqual([0, null]);
});

test("without a majority it exits with 3 and says why, not as if the lock were held", async () => {
  const lock = await current.nodes.node(1).clerk.lock("x", { ttlMs: 60_000 });
  const waiting = kvraft(["lock", "x", "--wait", "1s", "--timeout", "300ms", "--", "true"], current.environment);
  const joins = current.nodes.node(1).clerk.watch("locks/x/", { from: lock.token + 1 });
  await Promise.race([joins[Symbol.asyncIterator]().next(), waiting]);
  await Promise.all([2, 3].map((id) => current.nodes.node(id).close({ timeoutMs: 0 })));
  const later = [[], ["--wait", "0"], ["--wait", "100"]].map((wait) =>
    kvraft(["lock", "y", ...wait, "--timeout", "300ms", "--", "true"], current.environment),
  );
  for (const { code, err } of await Promise.all([waiting, ...later])) {
    expect([code, err]).toEqual([3, expect.stringMatching(/\. \w.*\[(TIMEOUT|UNAVAILABLE)\]/)]);
  }
});

test("a lost lock kills a command that ignores SIGTERM", async () => {
  needs("signals");
  const stubborn = ["sh", "-c", "trap '' TERM; echo in; while :; do sleep 0.1; done"];
  const { child, ended, err } = start("lock", "x", "--ttl", "2500", "--", ...stubborn);
  await once(child.stdout!, "data");
  child.kill("SIGSTOP");
  await expect.poll(() => holder("x"), { timeout: 20_000 }).toBeNull();
  child.kill("SIGCONT");
  expect(await ended).toEqual([137, null]);
  expect(await err).toMatch(/the lock "x" may have passed to another holder; .* \[LOCK_LOST\]\n$/);
});

test("the command's child processes are stopped with it", async () => {
  needs("signals");
  const script = "sh -c 'trap \"\" TERM; while :; do echo; sleep 0.1; done' & wait";
  const { child, ended } = start("lock", "x", "--ttl", "5000", "--", "sh", "-c", script);
  await once(child.stdout!, "data");
  child.kill("SIGTERM");
  // `ended` resolves only when the last process that shares the output pipe has exited.
  expect(await ended).toEqual([143, null]);
});

test("the command ends when kvraft itself is killed", async () => {
  needs("signals");
  // The script eventually exits on its own, so that a failed test leaves no process behind.
  // The list is made before "in", because the SIGTERM would also end `seq`.
  const stubborn =
    "trap 'echo told' TERM; all=$(seq 200); sleep 1; echo in; for i in $all; do sleep 0.1; done; echo alive";
  // The command has a tenth of the TTL to handle the SIGTERM.
  const { child, ended, out } = start("lock", "x", "--ttl", "20000", "--", "sh", "-c", stubborn);
  await once(child.stdout!, "data");
  child.kill("SIGKILL");
  expect([await ended, await out]).toEqual([[null, "SIGKILL"], "in\ntold\n"]);
});

test("watch prints each change until it is told to stop", async () => {
  needs("signals");
  await kvraft(["txn", "put a/1 x", "put b y"], current.environment);
  await kvraft(["del", "a/1"], current.environment);
  const { child, ended, out } = start("watch", "a/", "--from", "1");
  let lines = 0;
  child.stdout?.on("data", (chunk: Buffer) => (lines += chunk.toString().split("\n").length - 1));
  await expect.poll(() => lines, { timeout: 20_000 }).toBe(2);
  child.kill("SIGINT");
  expect(await ended).toEqual([0, null]);
  expect(await out).toBe("1\tput\ta/1\tx\n2\tdelete\ta/1\n");
});
