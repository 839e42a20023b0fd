// Moves a kube-apiserver from a real etcd to three kvraft nodes and back, with the commands of
// docs/operate/moving-from-etcd.md as printed. Only the ports differ, because the documented ones may belong to a real
// etcd on this machine. The tests run in order.
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { beforeAll, describe, expect, test } from "vitest";

import { readText } from "../../harness/documents.js";
import { freePorts } from "../../harness/process/nodes.js";
import { byDepth } from "../../harness/runner/depth.js";
import { Authority } from "../../transport/certificates.js";
import { Child, program, run, scratchDirectory } from "./harness.js";
import { ApiServer, NAMESPACE } from "./kube-apiserver.js";
import { blocksOf, pathWithNpx } from "./pages.js";

const bash = program("bash");
program("etcd");
program("etcdctl");
program("etcdutl");

const PORTS = ["2379", "2380", "2381", "2383", "7001", "7002", "7003"];
const MAPS = `/api/v1/namespaces/${NAMESPACE}/configmaps`;
const EVENTS = `/api/v1/namespaces/${NAMESPACE}/events`;
/** The numbers of objects that are created before the first move, and between the two. */
const FIRST_OBJECTS = byDepth(200, 2000);
const LATER_OBJECTS = byDepth(30, 300);
const EVENT_COUNT = 20;
/** The events must outlive the time from their creation to the snapshot, which is about a second. */
const EVENT_TTL = "25s";
const FLAGS = ["--watch-cache=false", `--event-ttl=${EVENT_TTL}`, "--lease-reuse-duration-seconds=1"];

const api = new ApiServer();
const cwd = scratchDirectory();
const env = { PATH: pathWithNpx(), ETCDCTL_DIAL_TIMEOUT: "60s", ETCDCTL_COMMAND_TIMEOUT: "120s" };

let page: string;
/** The processes of the store that is in use. */
let servers: Child[];

const commands = (heading: string) => blocksOf(page, heading, "bash");
const shell = (script: string) =>
  run(bash, ["-euo", "pipefail", "-c", commands("Before you begin")[0] + script], { cwd, env });
const serve = (command: string) => new Child(bash, ["-c", `exec ${command}`], { name: command.slice(0, 60), cwd, env });
const stopServers = () => Promise.all(servers.map((server) => server.kill("SIGTERM")));

/** Starts the API server with the page's flags, on the first `count` of its addresses. */
async function startApi(count: number): Promise<void> {
  const [addresses, ...files] = blocksOf(page, "From etcd to kvraft", "text")[0].trim().split(/\s+/);
  const urls = addresses.replace("--etcd-servers=", "").split(",").slice(0, count);
  await api.start(urls, [...FLAGS, ...files.map((flag) => flag.replace("=", `=${cwd}/`))]);
}

function writeCertificates(): void {
  const authority = new Authority("etcd-ca");
  const issued = {
    "etcd/server": authority.issue("cp1.example.com", "localhost", "127.0.0.1"),
    "etcd/healthcheck-client": authority.issueFor({ commonName: "kube-etcd-healthcheck-client" }),
    "apiserver-etcd-client": authority.issueFor({ commonName: "kube-apiserver-etcd-client" }),
  };
  mkdirSync(join(cwd, "pki/etcd"), { recursive: true });
  writeFileSync(join(cwd, "pki/etcd/ca.crt"), authority.certificate);
  for (const [name, { cert, key }] of Object.entries(issued)) {
    writeFileSync(join(cwd, `pki/${name}.crt`), cert);
    writeFileSync(join(cwd, `pki/${name}.key`), key, { mode: 0o600 });
  }
}

async function moveToKvraft(): Promise<void> {
  const [save, restore, start, addUsers] = commands("From etcd to kvraft");
  await shell(save);
  await stopServers();
  await shell(restore);
  servers = start.trim().split("\n").map(serve);
  for (const node of servers) await node.prints("listens on");
  // A busy machine may take longer for the first election than a command waits.
  await shell("npx kvraft user list --config kvraft.json --timeout 60s");
  for (const line of addUsers.trim().split("\n")) await shell(line);
  await startApi(3);
}

async function moveToEtcd(): Promise<void> {
  const [save, restore, start] = commands("Back to etcd");
  await shell(save);
  await stopServers();
  await shell(restore);
  servers = [serve(start)];
  await startApi(1);
}

const configMap = (name: string, value = "first") => ({ metadata: { name }, data: { value } });
const lineOf = (type: string, { metadata }) => `${type} ${metadata.name} ${metadata.resourceVersion}`;

/**
 * Creates, changes and deletes an object. Returns the events that a watch must show, without the delete's resource
 * version.
 */
async function churn(name: string): Promise<unknown[]> {
  const added = await api.raw("create", MAPS, configMap(name));
  const modified = await api.raw("replace", `${MAPS}/${name}`, configMap(name, "second"));
  await api.raw("delete", `${MAPS}/${name}`);
  return [lineOf("ADDED", added), lineOf("MODIFIED", modified), expect.stringContaining(`DELETED ${name} `)];
}

/** Starts a watch. The returned function ends it once it has shown `count` events, and resolves to those. */
function watch(path: string, resourceVersion: string): (count: number) => Promise<string[]> {
  const child = api.spawnKubectl(["get", `--raw=${path}?watch=1&resourceVersion=${resourceVersion}`]);
  const lines = (): string[] => child.stdout.split("\n").slice(0, -1);
  return async (count) => {
    await child.until(`the watch shows ${count} events`, () => lines().length >= count);
    await child.kill();
    return lines().map((line) => lineOf(JSON.parse(line).type, JSON.parse(line).object));
  };
}

const versionIn = (line: string): string => line.split(" ")[2];

beforeAll(async () => {
  const ports = await freePorts(PORTS.length);
  const documented = new RegExp(`\\b(${PORTS.join("|")})\\b`, "g");
  page = readText("docs/operate/moving-from-etcd.md").replace(documented, (port) => String(ports[PORTS.indexOf(port)]));
  writeCertificates();
  writeFileSync(join(cwd, "kvraft.json"), blocksOf(page, "Before you begin", "json")[0]);
  await shell(commands("Before you begin")[1]);
  servers = [serve(commands("Back to etcd")[2].replace("etcd-data", "old-etcd-data"))];
  await startApi(1);
  await api.kubectl(["create", "namespace", NAMESPACE]);
});

describe.each([
  { name: "kvraft", move: moveToKvraft, added: FIRST_OBJECTS, total: FIRST_OBJECTS },
  { name: "etcd", move: moveToEtcd, added: LATER_OBJECTS, total: FIRST_OBJECTS + LATER_OBJECTS },
])("after the move to $name", ({ name, move, added, total }) => {
  let objects: object[];
  let lastSeen: string;
  let missed: unknown[];
  let events: { metadata: { resourceVersion: string }; items: object[] };
  let movedAt: number;

  beforeAll(async () => {
    await api.createAll(
      MAPS,
      Array.from({ length: added }, (_, i) => configMap(`for-${name}-${i}`)),
    );
    const list = await api.raw("get", MAPS);
    objects = list.items;
    const seen = watch(MAPS, list.metadata.resourceVersion);
    const shown = await seen((await churn("seen")).length);
    lastSeen = versionIn(shown.at(-1));
    // The client is behind at the move, so it needs the history.
    missed = await churn("missed");
    const event = { metadata: { generateName: "brief-" }, involvedObject: { namespace: NAMESPACE } };
    await api.createAll(
      EVENTS,
      Array.from({ length: EVENT_COUNT }, () => event),
    );
    events = await api.raw("get", EVENTS);
    await api.stop();
    const status = await shell(
      `etcdctl --endpoints ${/https:\S+/.exec(commands("Back to etcd")[0])[0]} endpoint status -w json`,
    );
    movedAt = JSON.parse(status)[0].Status.header.revision;
    await move();
  });

  test("all objects have their old resource versions", async () => {
    expect(objects).toHaveLength(total);
    expect((await api.raw("get", MAPS)).items).toEqual(objects);
  });

  test("a watch resumes without a gap", async () => {
    const resumed = watch(MAPS, lastSeen);
    const expected = [...missed, ...(await churn("later"))];
    expect(await resumed(expected.length)).toEqual(expected);
  });

  test("a backup job can use the server's certificate", async () => {
    expect(await shell(commands("Backup jobs")[0])).toContain("Snapshot saved");
  });

  test("the events expire in the new store", async () => {
    expect(events.items).toHaveLength(EVENT_COUNT);
    const shown = await watch(EVENTS, events.metadata.resourceVersion)(EVENT_COUNT);
    expect(shown.filter((line) => line.startsWith("DELETED") && Number(versionIn(line)) > movedAt)).toHaveLength(
      EVENT_COUNT,
    );
    expect((await api.raw("get", EVENTS)).items).toEqual([]);
  });
});
