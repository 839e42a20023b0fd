// Checks one part of deploy/ with its own tool, and runs its nodes. Arguments: the part, and a folder in which .ci/run
// has installed the package and the tools.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { connect, createServer } from "node:net";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

import { backsUp } from "./backups.mjs";
import { upgradesOnCompose } from "./compose-upgrades.mjs";
import { hangup } from "./hangup.mjs";
import { OLD_RELEASE } from "./images.mjs";
import { eventually, freePort, Machines, run } from "./processes.mjs";
import { restores } from "./restores.mjs";
import { upgrades } from "./rollouts.mjs";
import { printsSampleStatus } from "./status.mjs";

const [part, tools] = process.argv.slice(2);
const installation = join(tools, "lib/node_modules/kvraft");
const deploy = join(installation, "deploy");
const scratch = mkdtempSync(join(tools, "run-"));
process.env.PATH = `${join(tools, "bin")}:${process.env.PATH}`;
let secret = randomBytes(32).toString("hex");
const machines = new Machines();
/** Empty nodes that may begin a cluster have a leader well within this time. */
const FOUNDING_MS = 4000;

const read = (path) => readFileSync(join(deploy, path), "utf8");
const pairs = (text, pattern) =>
  Object.fromEntries([...text.matchAll(pattern)].map(([, name, value]) => [name, value]));
const kvraft = (address, ...args) =>
  run(["kvraft", ...args, "--timeout", "60s"], { KVRAFT_NODES: address, KVRAFT_SECRET: secret });

function write(path, text) {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text, { mode: 0o600 });
  return path;
}

const installed = createRequire(join(installation, "package.json"))("kvraft/server");
/** Imports a module that the package does not export. */
const fromClone = (path) => import(new URL(`../../dist/${path}`, import.meta.url));

/** Resolves a node's variables as they are, without moving them to loopback. Paths are taken below `root`. */
async function settingsOf(variables, root = "") {
  const { resolveNode } = await fromClone("server/config/config.js");
  const { nodeSettings } = await fromClone("server/config/settings.js");
  const { combine } = await fromClone("server/config/sources.js");
  const rooted = Object.entries(variables).map(([name, value]) => [name, value.replace(/^\//, `${root}/`)]);
  return resolveNode(combine(nodeSettings, { environment: Object.fromEntries(rooted) }));
}

function writeSecrets(directory, previous = secret) {
  write(join(directory, "previous-secret"), previous);
  write(join(directory, "secret"), secret);
}

const dockerfile = read("docker/Dockerfile");
const instruction = (name) => JSON.parse(new RegExp(`^${name} .*?(\\[.*\\])$`, "m").exec(dockerfile)[1]);
const image = {
  env: pairs(dockerfile, /^ENV (\w+)=(.*)$/gm),
  entrypoint: instruction("ENTRYPOINT"),
  cmd: instruction("CMD"),
  healthcheck: instruction("HEALTHCHECK"),
};

async function serves(nodes) {
  for (const node of nodes) await node.passes("/readyz");
  await kvraft(nodes[0].address, "put", "greeting", "hello");
  assert.match(await kvraft(nodes.at(-1).address, "get", "greeting"), /hello/);
}

async function stopAll(nodes) {
  for (const code of await Promise.all(nodes.map((node) => node.stop()))) assert.equal(code, 0);
  for (const { log } of nodes) assert.doesNotMatch(log, /no such setting|chmod|in the clear/);
}

async function systemd() {
  const text = read("systemd/kvraft.service");
  const unit = pairs(text, /^(\w+)=(.*)$/gm);
  const [installed, ...args] = unit.ExecStart.split(" ");
  const program = installed.replace("/usr/local", tools);
  // The tool only warns of an unknown key, so its output counts too. It may also mention other units of this machine.
  const copy = write(join(scratch, "kvraft.service"), text.replace(installed, program));
  assert.doesNotMatch(await run(["systemd-analyze", "verify", copy]), /kvraft/);
  const rating = await run(["systemd-analyze", "security", "--offline=true", copy]);
  assert.match(rating, /Overall exposure level for kvraft.service: [\d.]+ (OK|SAFE)/);
  assert.equal(unit.MemoryDenyWriteExecute, undefined, "Node's compiler needs executable memory");
  assert.equal(unit.Restart, "always");
  assert.match(unit.After, /\btime-sync\.target/);
  assert.doesNotMatch(`${unit.Wants} ${unit.Requires}`, /time/, "a node must start without a time server");

  const env = pairs(read("systemd/kvraft.env"), /^(\w+)=(.*)$/gm);
  const command = [program, ...args.map((arg) => arg.replace("${STATE_DIRECTORY}", `/var/lib/${unit.StateDirectory}`))];
  const start = (host, more) => {
    const root = join(scratch, host);
    writeSecrets(join(root, "etc/kvraft"));
    return machines.start({ host, root, command, env: { ...env, ...more } });
  };
  const hosts = Object.entries(pairs(env.KVRAFT_NODES, /(\d+)=([^:]+)/g));
  const etcd = await etcdExample(env, join(scratch, hosts[0][1]));
  const nodes = [];
  for (const [id, host] of hosts) nodes.push(await start(host, { KVRAFT_MYID: id, ...(nodes.length === 0 && etcd) }));
  await serves(nodes);
  await reloads(nodes, unit.ExecReload);
  await backupTimer(nodes[0]);

  const isFinal = (code) => unit.RestartPreventExitStatus.split(" ").includes(String(code));
  const [id, host] = hosts.at(-1);
  await kvraft(nodes[0].address, "member", "remove", id);
  const removed = await nodes.pop().exited();
  assert.ok(isFinal(removed), `systemd would restart a removed node, which exits with ${removed}`);
  assert.equal(String(removed), unit.SuccessExitStatus);
  assert.equal(await (await start(host, { KVRAFT_MYID: id })).exited(), removed, "after a reboot");
  assert.equal(unit.RestartPreventExitStatus, `${removed} 8`, "a restart may cure all but a heap that is too small");
  await stopAll(nodes);
}

async function backupTimer({ env, root }) {
  const names = ["kvraft-backup.service", "kvraft-backup.timer"];
  const copies = names.map((name) => write(join(scratch, name), read(`systemd/${name}`).replace("/usr/local", tools)));
  assert.doesNotMatch(await run(["systemd-analyze", "verify", ...copies]), /kvraft/);
  const unit = pairs(read("systemd/kvraft-backup.service"), /^(\w+)=(.*)$/gm);
  const minutes = (span) => parseInt(span) * { min: 1, h: 60 }[span.replace(/^\d+/, "")];
  const interval = minutes(unit.StartLimitIntervalSec);
  const attempts = unit.StartLimitBurst * (minutes(unit.TimeoutStartSec) + minutes(unit.RestartSec));
  assert.ok(attempts < interval, "a backup that fails slowly would be retried forever");
  const timer = pairs(read("systemd/kvraft-backup.timer"), /^(\w+)=(.*)$/gm);
  assert.ok(interval < 24 * 60 - minutes(timer.RandomizedDelaySec), "the limit would refuse the next day's backup");
  const directory = `/var/lib/${unit.StateDirectory}`;
  const [, ...args] = unit.ExecStart.replace("${STATE_DIRECTORY}", directory).split(" ");
  await backsUp({ args, env, root, directory });
}

/** Returns the variables for the etcd port that kvraft.env suggests, after checking that they keep passwords secret. */
async function etcdExample(env, root) {
  const etcd = pairs(read("systemd/kvraft.env"), /^#(KVRAFT_ETCD_\w+)=(.*)$/gm);
  const [cert, key] = [etcd.KVRAFT_ETCD_TLS_CERT_FILE, etcd.KVRAFT_ETCD_TLS_KEY_FILE].map((path) =>
    write(root + path, ""),
  );
  const newKey = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", key];
  await run(["openssl", "req", "-x509", ...newKey, "-subj", "/CN=etcd", "-out", cert]);
  const { plaintextWarning } = await fromClone("server/config/plaintext-warning.js");
  assert.equal(plaintextWarning(await settingsOf({ ...env, ...etcd, KVRAFT_SECRET: secret }, root)), null);
  return etcd;
}

/** Gives running nodes a new secret with the unit's reload command. */
async function reloads(nodes, execReload) {
  const [, shell, script] = /^(\S+) -c '(.*)'$/.exec(execReload.replaceAll("$$", "$"));
  const previous = secret;
  secret = randomBytes(32).toString("hex");
  for (const node of nodes) {
    writeSecrets(join(node.root, "etc/kvraft"), previous);
    await run([shell, "-c", script], { MAINPID: `${node.pid}` });
    await eventually("the node reloads", () => node.log.includes("were reloaded"));
  }
  await serves(nodes);
}

/** Runs the Dockerfile's check of its build context. */
async function needsOneTarball() {
  const folder = mkdtempSync(join(scratch, "package-"));
  const [, script] = /^RUN (set -- .*)$/m.exec(dockerfile);
  const check = () => run(["sh", "-c", script.replace("/tmp/package", folder)]);
  await assert.rejects(check(), { stderr: /exactly one/ });
  write(join(folder, "kvraft-0.9.0.tgz"), "");
  await check();
  write(join(folder, "kvraft-0.10.0.tgz"), "");
  await assert.rejects(check(), { stderr: /exactly one .*0\.10\.0.*0\.9\.0/ });
}

async function compose() {
  await needsOneTarball();
  const config = ["docker-compose", "--file", join(deploy, "docker/compose.yaml"), "config", "--format", "json"];
  await assert.rejects(run(config, { KVRAFT_SECRET: "" }), /put KVRAFT_SECRET in .env/);
  const { services } = JSON.parse(await run(config, { KVRAFT_SECRET: secret }));
  const { refusalOf } = await fromClone("server/node/monitoring/http.js");
  const nodes = [];
  const containers = [];
  for (const [host, { environment, volumes, ports }] of Object.entries(services)) {
    const env = { ...image.env, ...environment };
    assert.equal(volumes[0].target, env.KVRAFT_DATA_DIR);
    assert.ok(env.KVRAFT_NODES.includes(`=${host}:${ports[0].target}`));
    const { bind, http, maxMemoryBytes } = await settingsOf(env);
    assert.deepEqual([bind.host, http.host], ["::", "::"], "a network may have only IPv6");
    assert.equal(maxMemoryBytes, 2 ** 30, "a node must not size its store for the whole machine");
    const { published, host_ip: hostIp } = ports.find(({ target }) => target === http.port);
    // Docker passes a request to a published port on to the container's own address.
    const request = { path: "/", host: `${hostIp}:${published}`, port: http.port, isLocal: false };
    assert.equal(refusalOf(request, { ...http, names: [] }), null);
    assert.equal(hostIp, "127.0.0.1");
    const command = [...image.entrypoint, ...image.cmd];
    containers.push({ host, root: join(scratch, host), command, env });
  }
  const start = async (index, more) => {
    nodes[index] = await machines.start({ ...containers[index], env: { ...containers[index].env, ...more } });
  };
  for (const index of containers.keys()) await start(index, OLD_RELEASE);
  await serves(nodes);
  await upgradesOnCompose(nodes, start);
  await run(image.healthcheck, nodes[0].env).catch(async () => {
    // An election may have made the node unready for a moment.
    await nodes[0].passes("/readyz");
    await run(image.healthcheck, nodes[0].env);
  });
  await assert.rejects(run(["kvraft", "get", "greeting", "--nodes", nodes[0].address]), /REFUSED/);
  await monitoring((await (await nodes[0].get("/metrics")).text()) + (await otherMetrics()) + (await tlsMetrics()));
  await restores("On Compose", { nodes, start, machines, scratch });
  await stopAll([nodes.pop()]);
  await printsSampleStatus(nodes[0].env);
  await stopAll(nodes);
  await assert.rejects(run(image.healthcheck, nodes[0].env));
}

/** Returns the metrics of a node with shards, and with an etcd port that has had a call. */
async function otherMetrics() {
  const { connect: connectClient, startNode } = installed;
  const [port, etcdPort] = [await freePort(), await freePort()];
  const nodes = `1=127.0.0.1:${port}`;
  const node = await startNode({
    nodes,
    myid: 1,
    groups: ["kv", "etcd"],
    etcdPort,
    etcdGroup: "etcd",
    dataDir: join(scratch, "other"),
  });
  const client = connectClient(nodes);
  await client.shards.init({ count: 2 });
  await client.shards.join("east", `127.0.0.1:${port}`);
  await fetch(`http://127.0.0.1:${etcdPort}/v3/maintenance/status`, { method: "POST", body: "{}" });
  const metrics = await node.metrics();
  await client.close();
  await node.close();
  return metrics;
}

/** Returns the metrics of a node with a certificate. */
async function tlsMetrics() {
  const { startNode } = installed;
  const certFile = join(scratch, "node.pem");
  const keyFile = join(scratch, "node.key");
  await run([
    "openssl",
    "req",
    "-x509",
    "-newkey",
    "rsa:2048",
    "-nodes",
    "-subj",
    "/CN=1",
    "-keyout",
    keyFile,
    "-out",
    certFile,
  ]);
  const tls = { caFile: certFile, certFile, keyFile };
  const node = await startNode({
    nodes: `1=127.0.0.1:${await freePort()}`,
    myid: 1,
    tls,
    dataDir: join(scratch, "tls"),
  });
  const metrics = await node.metrics();
  await node.close();
  return metrics;
}

/** Checks the rules and the panels, and that each metric in them has a sample in `metrics`. */
async function monitoring(metrics) {
  const { panels } = JSON.parse(read("grafana/dashboard.json"));
  const queries = panels.flatMap(({ targets }) => targets.map(({ expr }) => expr.replaceAll("$__rate_interval", "5m")));
  const rules = queries.map((expr, i) => ({ record: `panel:${i}`, expr }));
  const asRules = write(join(scratch, "panels.yml"), JSON.stringify({ groups: [{ name: "panels", rules }] }));
  await run(["promtool", "check", "rules", join(deploy, "prometheus/alerts.yml"), asRules]);
  await run(["promtool", "test", "rules", join(deploy, "prometheus/alerts.test.yml")]);
  const named = new Set((read("prometheus/alerts.yml") + read("grafana/dashboard.json")).match(/(?<!:)kvraft_\w+/g));
  const missing = [...named].filter((name) => !new RegExp(`^${name}[{ ]`, "m").test(metrics));
  assert.deepEqual(missing, []);
}

/** Returns the variables that the kubelet sets for a Service with a cluster IP. */
function serviceLinks({ metadata, spec }) {
  const prefix = metadata.name.toUpperCase().replaceAll("-", "_");
  const [{ name, port }] = spec.ports;
  const ip = "127.0.0.1";
  const link = `${prefix}_PORT_${port}_TCP`;
  return {
    [`${prefix}_SERVICE_HOST`]: ip,
    [`${prefix}_SERVICE_PORT`]: `${port}`,
    [`${prefix}_SERVICE_PORT_${name.toUpperCase()}`]: `${port}`,
    [`${prefix}_PORT`]: `tcp://${ip}:${port}`,
    [link]: `tcp://${ip}:${port}`,
    [`${link}_PROTO`]: "tcp",
    [`${link}_PORT`]: `${port}`,
    [`${link}_ADDR`]: ip,
  };
}

/** Stands in for a Service with a cluster IP: each connection goes to the next of `nodes`. Returns its address. */
async function balancer(nodes) {
  const port = await freePort();
  let count = 0;
  const server = createServer((client) => {
    const pod = connect(Number(nodes[count++ % nodes.length].address.split(":")[1]), "127.0.0.1");
    client.on("error", () => pod.destroy()).pipe(pod);
    pod.on("error", () => client.destroy()).pipe(client);
  });
  server.listen(port, "127.0.0.1").unref();
  return `127.0.0.1:${port}`;
}

/** `address` stands in for the Service. */
async function backupJob([claim, cronJob], service, address) {
  const { containers, volumes } = cronJob.spec.jobTemplate.spec.template.spec;
  const [{ args, env: variables, volumeMounts }] = containers;
  const mountOf = (volume) => volumeMounts.find(({ name }) => name === volume.name).mountPath;
  const own = Object.fromEntries(variables.map(({ name, value }) => [name, value]));
  assert.equal(own.KVRAFT_NODES, `${service.metadata.name}:${service.spec.ports[0].port}`);
  const root = join(scratch, "backup");
  writeSecrets(root + mountOf(volumes.find((volume) => volume.secret)));
  const moved = { KVRAFT_NODES: address, KVRAFT_SECRET_FILE: root + own.KVRAFT_SECRET_FILE };
  const directory = mountOf(volumes.find((volume) => volume.persistentVolumeClaim?.claimName === claim.metadata.name));
  await backsUp({ args, env: { ...image.env, ...serviceLinks(service), ...own, ...moved }, root, directory });
}

async function kubernetes() {
  const { parseAllDocuments } = createRequire(join(tools, "lib/"))("yaml");
  const objectsIn = (path) => parseAllDocuments(read(path)).map((document) => document.toJS());
  const objects = objectsIn("kubernetes/kvraft.yaml");
  const find = (kind, name) => objects.find((each) => each.kind === kind && each.metadata.name === name);
  const { metadata, spec } = find("StatefulSet", "kvraft");
  const [container] = spec.template.spec.containers;
  const settings = find("ConfigMap", container.envFrom[0].configMapRef.name).data;
  const mountOf = (volume) => container.volumeMounts.find(({ name }) => name === volume).mountPath;
  assert.equal(mountOf(spec.volumeClaimTemplates[0].metadata.name), image.env.KVRAFT_DATA_DIR);
  const hostOf = (ordinal) => `${metadata.name}-${ordinal}.${spec.serviceName}`;
  const start = (ordinal, more) => {
    const fields = { "metadata.name": `${metadata.name}-${ordinal}` };
    const own = container.env.map(({ name, value, valueFrom }) => [
      name,
      value ?? fields[valueFrom.fieldRef.fieldPath],
    ]);
    const env = {
      ...image.env,
      ...serviceLinks(find("Service", "kvraft-client")),
      ...settings,
      ...Object.fromEntries(own),
      ...more,
    };
    const root = join(scratch, hostOf(ordinal));
    writeSecrets(join(root, mountOf("secret")));
    return machines.start({ host: hostOf(ordinal), root, command: [...image.entrypoint, ...container.args], env });
  };
  const probe = (pod, { httpGet: { path, port } }) =>
    pod.passes(path, container.ports.find(({ name }) => name === port).containerPort);

  // A pod without a majority is alive, but not ready.
  const pods = [await start(0, OLD_RELEASE)];
  for (const each of [container.startupProbe, container.livenessProbe]) await probe(pods[0], each);
  assert.equal((await pods[0].get(container.readinessProbe.httpGet.path)).status, 503);
  while (pods.length < spec.replicas) pods.push(await start(pods.length, OLD_RELEASE));
  await serves(pods);
  const service = await balancer(pods);
  await kvraft(service, "put", "early", "kept");
  await backupJob(objectsIn("kubernetes/backup.yaml"), find("Service", "kvraft-client"), service);

  await upgrades(pods, async (ordinal, more) => {
    pods[ordinal] = await start(ordinal, more);
  });

  const volumeOf = (pod) => join(pod.root, image.env.KVRAFT_DATA_DIR);
  const rejoins = async (ordinal) => {
    await pods[ordinal].stop();
    rmSync(volumeOf(pods[ordinal]), { recursive: true });
    pods[ordinal] = await start(ordinal);
    await probe(pods[ordinal], container.readinessProbe);
    await eventually(
      "the pod votes again",
      async () => (await (await pods[ordinal].get("/members")).json()).failuresTolerated === 1,
    );
    assert.match(await kvraft(pods[ordinal].address, "get", "early"), /kept/);
  };
  await rejoins(0);

  // Two pods that have lost their volumes wait, both without the third pod and with it.
  const stayUnready = async (waiting) => {
    for (const pod of waiting) await probe(pod, container.livenessProbe);
    await sleep(FOUNDING_MS);
    for (const pod of waiting) {
      assert.equal((await pod.get(container.readinessProbe.httpGet.path)).status, 503);
      assert.equal((await (await pod.get("/status")).json()).groups.kv.leader, null);
    }
  };
  await stopAll(pods);
  const lost = [1, 2];
  for (const ordinal of lost) {
    renameSync(volumeOf(pods[ordinal]), `${volumeOf(pods[ordinal])}.away`);
    pods[ordinal] = await start(ordinal);
  }
  await stayUnready(pods.slice(1));
  pods[0] = await start(0);
  await stayUnready(pods);
  for (const ordinal of lost) {
    await pods[ordinal].stop();
    rmSync(volumeOf(pods[ordinal]), { recursive: true });
    renameSync(`${volumeOf(pods[ordinal])}.away`, volumeOf(pods[ordinal]));
  }
  for (const ordinal of lost) pods[ordinal] = await start(ordinal);
  await serves(pods);
  assert.match(await kvraft(service, "get", "early"), /kept/);

  const startWith = async (ordinal, more) => {
    Object.assign(settings, more);
    pods[ordinal] = await start(ordinal);
  };
  await restores("On Kubernetes", { nodes: pods, start: startWith, machines, scratch });

  // These are the steps of "Grow and shrink" in docs/operate/deploy.md.
  settings.KVRAFT_JOIN = "true";
  settings.KVRAFT_NODES += `,3=${hostOf(3)}:7001`;
  const added = await start(3);
  await probe(added, container.startupProbe);
  await kvraft(service, "member", "add", `3=${added.address}`);
  await probe(added, container.readinessProbe);
  pods.push(added);
  // An original pod restarts with the changed ConfigMap.
  assert.equal(await pods[0].stop(), 0);
  pods[0] = await start(0);
  await serves(pods);
  await rejoins(3);
  assert.match(await kvraft(service, "get", "greeting"), /hello/);
  await stopAll(pods);
}

await { systemd, compose, kubernetes, hangup: () => hangup(scratch, secret) }[part]();
