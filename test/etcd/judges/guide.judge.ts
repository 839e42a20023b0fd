// Runs the commands and programs of docs/use/etcd.md as printed, and compares their output with the page. Only the
// ports differ, because the documented ones may belong to a real etcd on this machine. The tests run in order, and
// share one cluster.
import { writeFileSync } from "node:fs";
import { join } from "node:path";

import { beforeAll, expect, test } from "vitest";

import { readText } from "../../harness/documents.js";
import { freePorts } from "../../harness/process/nodes.js";
import { Authority } from "../../transport/certificates.js";
import { Child, eventually, program, run, scratchDirectory } from "./harness.js";
import { blocksOf, pathWithNpx } from "./pages.js";
import { etcdSources, goVariables, pythonWith } from "./programs.js";

const bash = program("bash");
const go = program("go");
const python = pythonWith("etcd3");
etcdSources();
program("curl");
program("etcdctl");

const cwd = scratchDirectory();
const env = {
  PATH: pathWithNpx(),
  ETCDCTL_DIAL_TIMEOUT: "60s",
  ETCDCTL_COMMAND_TIMEOUT: "120s",
};

let page: string;
let cluster: Child;

const blocks = (heading: string, language: string) => blocksOf(page, heading, language);

const shell = (script: string): Promise<string> => run(bash, ["-euo", "pipefail", "-c", script], { cwd, env });

/** The page sets etcdctl's variables once, and later sections rely on them. */
const withEtcdctl = (script: string): Promise<string> => shell(`${blocks("etcdctl", "bash")[0]}${script}`);

async function consecutivePorts(count: number): Promise<number[]> {
  const ports = await freePorts(count);
  return ports.every((port, i) => port === (ports[0] as number) + i) ? ports : consecutivePorts(count);
}

/** Runs a printed `kvraft cluster` command, which may begin with variables. */
async function startCluster(command: string): Promise<Child> {
  const script = `exec env ${command.trim()} --port 0`;
  const child = new Child(bash, ["-c", script], { name: "kvraft cluster", cwd, env, orphanSignal: "TERM" });
  await child.prints("Ctrl-C stops it");
  return child;
}

/** Writes `ca.pem` of a new authority, and for each entry `FILE.pem` and `FILE.key` with the entry's names. */
function writeCertificates(namesByFile: Record<string, [string, ...string[]]>): void {
  const authority = new Authority("judges");
  writeFileSync(join(cwd, "ca.pem"), authority.certificate);
  for (const [file, names] of Object.entries(namesByFile)) {
    const { cert, key } = authority.issue(...names);
    writeFileSync(join(cwd, `${file}.pem`), cert);
    writeFileSync(join(cwd, `${file}.key`), key, { mode: 0o600 });
  }
}

beforeAll(async () => {
  const ports = await consecutivePorts(3);
  page = readText("docs/use/etcd.md").replace(/\b23(79|80|81)\b/g, (port) => String(ports[Number(port) - 2379]));
  cluster = await startCluster(blocks("Start", "bash")[0]);
  return () => cluster.kill("SIGTERM");
});

test("the etcdctl line that `kvraft cluster` prints", async () => {
  const line = /etcd's client: (.*)/.exec(cluster.stdout)?.[1];
  expect(line, cluster.stdout).toContain("etcdctl");
  expect(await shell(line as string)).toBe("OK\n");
});

test("etcdctl", async () => {
  expect(await withEtcdctl(blocks("etcdctl", "bash")[1] as string)).toBe(blocks("etcdctl", "text")[0]);
});

test("the comparison of the nodes' keys", async () => {
  const { header } = JSON.parse(await withEtcdctl("etcdctl put compared 1 -w json"));
  const command = /`(etcdctl endpoint hashkv .*?)`/.exec(page)[1].replace("REVISION", header.revision);
  const lines = (await eventually("all nodes have the revision", () => withEtcdctl(command))).trim().split("\n");
  const hashes = lines.map((line) => line.split(", ")[1]);
  expect(hashes).toEqual([expect.stringMatching(/^\d+$/), hashes[0], hashes[0]]);
});

test("Python", async () => {
  writeFileSync(join(cwd, "example.py"), blocks("Python", "python")[0]);
  expect(await run(python, ["example.py"], { cwd })).toBe(blocks("Python", "text")[0]);
});

test("Go", async () => {
  writeFileSync(join(cwd, "example.go"), blocks("Go", "go")[0]);
  const output = await run(go, ["run", "example.go"], { cwd, env: goVariables() });
  expect(output).toBe(blocks("Go", "text")[0]);
});

test("curl", async () => {
  program("jq");
  expect(await shell(blocks("curl", "bash")[0])).toBe(blocks("curl", "text")[0]);
});

test("users", async () => {
  const [add, allowed, denied] = blocks("Users", "bash")[0].trim().split("\n") as [string, string, string];
  await withEtcdctl(add);
  // A new user can log in on a node once that node has applied the change.
  expect(await eventually("the new user can write", () => withEtcdctl(allowed))).toBe("OK\n");
  await expect(withEtcdctl(denied)).rejects.toThrow("etcdserver: permission denied");
});

test("TLS", async () => {
  writeCertificates({ node1: ["1", "127.0.0.1"], web: ["web"] });
  // The page's node uses the etcd port of the cluster above.
  await cluster.kill("SIGTERM");
  const [port] = await freePorts(1);
  const [serve, put] = blocks("TLS", "bash") as [string, string];
  const node = new Child(bash, ["-c", `exec ${serve.replace("7001", String(port))}`], { name: "node 1", cwd, env });
  await node.prints("listens on");
  expect(await node.until("a client with a certificate can write", () => shell(put))).toBe("OK\n");
  await node.kill();
});

test("TLS with only a password, set by variables of `kvraft cluster`", async () => {
  writeCertificates({ etcd: ["127.0.0.1"] });
  const [start, put] = blocks("TLS with only a password", "bash") as [string, string];
  cluster = await startCluster(start);
  expect(await cluster.until("a client with a password can write", () => shell(put))).toBe("OK\n");
  const printed = /etcd's client: (.*)/.exec(cluster.stdout)[1];
  expect(await shell(printed.replace("CA_FILE", "ca.pem"))).toBe("OK\n");
});
