// @module-tag slow

// Types the commands of docs/operate/replacing-credentials.md into a shell, while a program uses each port of three
// real nodes. Each machine is a folder, which stands for its /etc/kvraft.

import { execFile } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { promisify } from "node:util";

import { expect, onTestFinished, test } from "vitest";

import { connect } from "../../server/index.js";
import { addresses, freePorts, LocalCluster } from "../../tools/launcher/index.js";
import { blocksOf, readText } from "../harness/documents.js";
import { needs } from "../harness/platform.js";
import { EtcdClient } from "../harness/process/etcd-client.js";
import { scratch } from "../harness/process/nodes.js";
import { PROGRAM, scriptFor } from "../harness/process/processes.js";
import { until } from "../harness/waiting.js";
import { EtcdProgram, NativeProgram } from "./steady-programs.js";

const WAIT_MS = 60_000;
const PAGE = readText("docs/operate/replacing-credentials.md");
const blocksIn = (language: string): string[] =>
  blocksOf(PAGE).flatMap((block) => (block.language === language ? [block.code] : []));
const [prelude, bothSecrets, status, withdrawSecret, newUserSecret, endOverlap, ...ofCertificates] = blocksIn("bash");
const [bothAuthorities, newCertificates, withdrawAuthority, ...untested] = ofCertificates;

/** Stand-ins for the programs that reach other machines. */
const COMMANDS = {
  // The first election alone can take longer than the default timeout.
  npx: scriptFor('"$@" --timeout 60s'),
  ssh: 'cd "$MACHINES/$1" && shift && exec "$@"',
  systemctl: '[ "$*" = "reload kvraft" ] && if [ -f pid ]; then kill -HUP "$(cat pid)"; fi',
  scp: [
    'files=; while [ $# -gt 1 ]; do files="$files $1"; shift; done',
    'exec cp $files "$MACHINES/${1%%:*}/${1#*:/etc/kvraft/}"',
  ].join("\n"),
};

async function startScene() {
  const machines = scratch();
  for (const folder of ["bin", "own", "app", "kv1", "kv2", "kv3"]) mkdirSync(join(machines, folder));
  for (const [name, script] of Object.entries(COMMANDS)) {
    writeFileSync(join(machines, "bin", name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  }
  const cluster = new LocalCluster({ script: PROGRAM, nodes: await addresses(3) });
  onTestFinished(() => cluster.close());
  const env = {
    PATH: join(machines, "bin") + delimiter + process.env["PATH"],
    MACHINES: machines,
    KVRAFT_NODES: cluster.listOf(...cluster.ids),
  };
  const type = async (block: string): Promise<string> =>
    (await promisify(execFile)("sh", ["-euc", prelude + block], { cwd: join(machines, "own"), env })).stdout;

  // The page's own commands make the first credentials too.
  await type(`touch secret\n${bothSecrets}${bothAuthorities}${newCertificates}`);
  await type("for host in kv1 kv2 kv3; do scp secret $host:/etc/kvraft/previous-secret; done");
  const etcdPorts = await freePorts(3);
  for (const id of cluster.ids) {
    const settings = JSON.parse(blocksIn("json")[0].replaceAll("/etc/kvraft", join(machines, `kv${id}`)));
    // A busy machine must cause no election.
    cluster.configure(id, { ...settings, etcdPort: etcdPorts[id - 1], electionTimeout: "3s" });
  }
  await cluster.startAll();
  for (const id of cluster.ids) writeFileSync(join(machines, `kv${id}`, "pid"), String(cluster.running(id).pid));
  await type(
    "npx kvraft user add web --read app/,locks/ --write app/,locks/ --save-secret web.secret; scp web.secret app:/etc/kvraft/",
  );

  const pathOf = (file: string): string => join(machines, file);
  const read = (file: string): string => readFileSync(pathOf(file), "utf8").trim();
  const tlsOf = (name: string) => ({
    ca: read("own/ca.pem"),
    cert: read(`own/${name}.pem`),
    key: read(`own/${name}.key`),
  });
  return { cluster, etcdPorts, type, pathOf, read, tlsOf };
}

test("every secret and certificate is replaced under load: no call fails, and each old one is refused afterwards", async () => {
  needs("shell");
  expect(untested).toEqual([]);
  const { cluster, etcdPorts, type, pathOf, read, tlsOf } = await startScene();
  const { nodes } = cluster;

  const etcdClient = (id: number, tls: object, token?: string): EtcdClient => {
    const client = new EtcdClient({ port: etcdPorts[id - 1], tls: { ...tls, servername: `kv${id}` }, token });
    onTestFinished(() => client.close());
    return client;
  };
  const loggedIn = async (tls: object, name: string, password: string): Promise<EtcdClient> => {
    const client = etcdClient(1, tls);
    await client.login(name, password);
    return client;
  };
  /** Waits until every node refuses a credential on both ports. A node takes a moment to act on a signal. */
  const expectRefused = async (tls: object, name: string, secret: string, token?: string): Promise<void> => {
    const isRefused = (call: Promise<unknown>, why: RegExp) =>
      call.then(
        () => false,
        (error) => why.test(`${error.code} ${error.message}`),
      );
    for (const node of nodes) {
      await until(WAIT_MS, `node ${node.id} refuses ${name} on its native port`, async () => {
        await using client = connect({ nodes: [node], tls, secret });
        // A server that rejects a certificate can only hang up, so such a call times out.
        return await isRefused(client.clerk.get("app/native", { timeoutMs: 1000 }), /^REFUSED|accept our certificate/);
      });
      const why = /authentication failed|invalid auth token|certificate/;
      expect(await isRefused(etcdClient(node.id, tls).login(name, secret), why)).toBe(true);
      expect(await isRefused(etcdClient(node.id, tls, token).call("range", { key: "app/etcd" }), why)).toBe(true);
    }
  };

  const files = { caFile: pathOf("app/ca.pem"), certFile: pathOf("app/web.pem"), keyFile: pathOf("app/web.key") };
  const native = await NativeProgram.start({ nodes, secretFile: pathOf("app/web.secret"), tls: files });
  const etcd = await EtcdProgram.start(() =>
    loggedIn(
      { ca: read("app/ca.pem"), cert: read("app/web.pem"), key: read("app/web.key") },
      "web",
      read("app/web.secret"),
    ),
  );
  const step = async (block: string): Promise<void> => {
    await type(block);
    await Promise.all([native.advances(), etcd.advances()]);
  };

  const oldSecret = read("own/secret");
  const { token: ofRoot } = await loggedIn(tlsOf("1"), "root", oldSecret);
  await step(bothSecrets);
  await until(WAIT_MS, "the previous secret can be removed", async () =>
    /node 1, 2, 3: the previous secret is still accepted; remove it/.test(await type(`${status.trim()} || true`)),
  );
  await step(withdrawSecret);
  await expectRefused(tlsOf("1"), "root", oldSecret, ofRoot);
  expect(await type("npx kvraft user list")).toMatch(/^web .*\(reissue\)/m);

  const oldUserSecret = read("app/web.secret");
  const { token: ofUser } = await loggedIn(tlsOf("web"), "web", oldUserSecret);
  await step(newUserSecret);
  await etcd.restart();
  await step(endOverlap);
  await expectRefused(tlsOf("web"), "web", oldUserSecret, ofUser);
  expect(await type("npx kvraft user list")).not.toContain("reissue");

  const old = { web: tlsOf("web"), node: tlsOf("1") };
  await step(bothAuthorities);
  await etcd.restart();
  await step(newCertificates);
  await etcd.restart();
  await step(withdrawAuthority);
  const ca = read("own/ca.pem");
  for (const [name, secret, tls] of [
    ["web", read("own/web.secret"), old.web],
    ["root", read("own/secret"), old.node],
  ] as const) {
    const { token } = await loggedIn(tlsOf("web"), name, secret);
    await expectRefused({ ...tls, ca }, name, secret, token);
  }

  await step("npx kvraft status");
  await Promise.all([native.finish(), etcd.finish()]);
});
