import { once } from "node:events";
import { existsSync } from "node:fs";
import { createServer, type AddressInfo, type Server } from "node:net";
import { join } from "node:path";

import type { Command } from "commander";

import { nonEmpty, oneOf, setting, integer, type Resolved } from "../../runtime/index.js";
import { ConfigError } from "../../server/config-error.js";
import { resolveCluster, resolveNode } from "../../server/config.js";
import { readConfigFile } from "../../server/config-sources.js";
import { DEFAULT_ENGINE, ENGINE_NAMES } from "../../server/settings.js";
import type { EngineName } from "../../server/settings.js";
import { DEFAULT_DATA_DIR, nodeSettings } from "../../server/settings.js";
import type { LogLevel, NodeAddress, NodeConfig } from "../../server/settings.js";
import { nodeDisk } from "../../storage/index.js";
import { addCommand, readFlags } from "./command.js";
import { CLUSTER_FILE } from "./options.js";
import { Exit, type Outside } from "./outside.js";
import { holdsOnly, keepSecret, writePrivately } from "./private-files.js";
import { onStop } from "./signals.js";
import { Supervisor } from "./supervisor.js";
import { visible } from "./visible.js";

const HOST = "127.0.0.1";
/** The file with the cluster's secret, generated at the first start. The configurations of nodes and clients point to it. */
const SECRET_FILE = "secret";
const OWN_FILES = /^(cluster\.json|secret|node-\d+(\.json|\.log)?)$/;
/** A node's HTTP port is its RPC port plus this offset. */
const HTTP_OFFSET = 1000;
const CLOSE_TIMEOUT_MS = 5000;
/** How much longer than `closeTimeout` a node may take before it is killed. */
const GRACE_MS = 3000;
const MAX_SIZE = 9;

const clusterFlags = {
  dataDir: setting(
    nonEmpty,
    DEFAULT_DATA_DIR,
    "<path>",
    "directory for data, configuration and logs; reuse it to resume the cluster",
  ),
  size: setting(integer(1, MAX_SIZE), 3, "<number>", "number of nodes"),
  port: setting(
    integer(0, 65_000 - HTTP_OFFSET),
    7001,
    "<port>",
    "first of the nodes' consecutive ports; 0 picks free ones",
  ),
  etcdPort: setting(
    integer(0, 65_535 - MAX_SIZE),
    undefined,
    "<port>",
    "serve etcd's v3 API on this port and the following ones (default: as in the last run, or none)",
  ),
  engine: setting(
    oneOf(ENGINE_NAMES),
    undefined,
    "<name>",
    `consensus algorithm (default: that of the existing data, or ${DEFAULT_ENGINE})`,
  ),
  logLevel: nodeSettings.logLevel,
};
type ClusterFlags = Resolved<typeof clusterFlags>;

export function clusterCommand(program: Command, outside: Outside): void {
  const description =
    "run a cluster on this machine, one process per node, until Ctrl-C; a node that exits is restarted";
  addCommand(program, outside, { usage: "cluster", description, flags: clusterFlags }, (texts) =>
    runCluster(readFlags(clusterFlags, texts), texts["json"] !== undefined, outside),
  );
}

interface Planned extends NodeAddress {
  readonly httpPort: number;
  readonly etcdPort?: number;
}

async function runCluster(flags: ClusterFlags, json: boolean, outside: Outside): Promise<number> {
  const { dataDir } = flags;
  try {
    // The user may have named a directory with other contents, which must stay readable. Only our own is made private.
    await nodeDisk.makeDirectory(dataDir, holdsOnly(OWN_FILES, dataDir));
    keepSecret(join(dataDir, SECRET_FILE));
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    throw new ConfigError("dataDir", `--data-dir: ${dataDir} cannot be created (${code}); choose another one`);
  }
  const { nodes: plan, engine } = readPlan(dataDir, flags) ?? makePlan(flags);
  const nodes = await probe(withEtcdPorts(plan, flags.etcdPort));
  writePlan(dataDir, nodes, engine, flags.logLevel);
  const report = (event: object, text: string): void =>
    outside.out(visible(json ? `${JSON.stringify(event)}\n` : `${text}\n`));
  let page = "";
  let waiting = nodes.length;
  let failed = 0;
  let end: (code: number) => void = () => {};
  const ended = new Promise<number>((resolve) => {
    end = resolve;
  });
  const supervisors = nodes.map(({ id }) => {
    let isFirst = true;
    return new Supervisor({
      command: [
        process.execPath,
        ...process.execArgv,
        process.argv[1] as string,
        "serve",
        "--config",
        nodeFile(dataDir, id),
      ],
      fatalCode: Exit.usage,
      logFile: join(dataDir, `node-${id}.log`),
      onReady: ({ address, http, etcd }, pid) => {
        const ports = `${address}  http://${http}${etcd === undefined ? "" : `  etcd ${etcd}`}`;
        report({ event: "node", id, address, http, etcd, pid }, `node ${id}  ${ports}  process ${pid}`);
        if (!isFirst) return;
        isFirst = false;
        if (id === nodes[0]?.id) page = `http://${http}`;
        if (--waiting === 0) report({ event: "ready" }, readyText(dataDir, page, nodes));
      },
      onExit: (how, errorOutput, restartMs) => {
        const next = restartMs === null ? "it cannot start" : `restarting it in ${restartMs} ms`;
        const detail = errorOutput === "" ? "" : `\n  ${errorOutput.replaceAll("\n", "\n  ")}`;
        const event = { event: "exit", id, how, lastWords: errorOutput, restartMs };
        report(event, `node ${id} exited (${how}); ${next}${detail}`);
        if (restartMs === null && ++failed === nodes.length) end(Exit.usage);
      },
    });
  });
  // If this process exits abruptly, kill the nodes so that none is orphaned.
  process.on("exit", () => supervisors.forEach((each) => each.kill()));
  onStop(() => {
    report({ event: "stopping" }, "stopping; press Ctrl-C again to stop immediately");
    end(Exit.ok);
  });
  if (!json) outside.err(`starting ${nodes.length} nodes ...\n`);
  for (const supervisor of supervisors) supervisor.start();
  const code = await ended;
  await Promise.all(supervisors.map((each) => each.stop(CLOSE_TIMEOUT_MS + GRACE_MS)));
  report({ event: "stopped" }, "stopped");
  return code;
}

function readyText(dataDir: string, page: string, nodes: readonly Planned[]): string {
  const file = join(dataDir, CLUSTER_FILE);
  const config = dataDir === DEFAULT_DATA_DIR ? "" : ` --config ${quoted(file)}`;
  return `the cluster is up; try: npx kvraft put greeting hello${config}\n${etcdctlText(dataDir, nodes)}watch it at ${page}, or with: npx kvraft status --watch${config}\nCtrl-C stops it; data and logs stay in ${dataDir}`;
}

/** Double quotes keep a path with spaces together in sh, cmd.exe and PowerShell alike. */
const quoted = (path: string): string => (/[\s&()';]/.test(path) ? `"${path}"` : path);

/** Returns a line with an etcdctl command, or "". The command reads the secret from its file, so the screen never shows it. */
function etcdctlText(dataDir: string, nodes: readonly Planned[]): string {
  const endpoints = nodes.flatMap(({ etcdPort }) => (etcdPort === undefined ? [] : `${HOST}:${etcdPort}`));
  if (endpoints.length === 0) return "";
  const user = `"root:$(cat ${quoted(join(dataDir, SECRET_FILE))})"`;
  // A variable keeps the secret out of the list of processes too.
  const login = process.platform === "win32" ? `$env:ETCDCTL_USER=${user};` : `ETCDCTL_USER=${user}`;
  return `or with etcd's client: ${login} etcdctl --endpoints=${endpoints.join(",")} put greeting hello\n`;
}

// ---- files in the data directory --------------------------------------------------------------------------------------

const nodeFile = (dataDir: string, id: number): string => join(dataDir, `node-${id}.json`);

interface Plan {
  readonly nodes: readonly Planned[];
  readonly engine: EngineName;
}

/** Reads the previous run's ports and engine, so that nodes and clients find each other again. Returns null at the first run. */
function readPlan(dataDir: string, { size, engine: wanted }: ClusterFlags): Plan | null {
  const file = join(dataDir, CLUSTER_FILE);
  if (!existsSync(file)) return null;
  let nodes: Planned[];
  let engine: EngineName = DEFAULT_ENGINE;
  try {
    nodes = resolveCluster(readConfigFile(file)).nodes.map((node) => {
      const name = nodeFile(dataDir, node.id);
      const { http, etcd, engine: found } = resolveNode(readConfigFile(name));
      engine = found;
      if (http === undefined) throw new ConfigError("httpPort", `${name} has no httpPort`);
      return { ...node, httpPort: http.port, ...(etcd && { etcdPort: etcd.port }) };
    });
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    const message = `${dataDir} holds an incomplete cluster: ${error.message}; fix that file, or use another --data-dir`;
    throw new ConfigError(error.field, message);
  }
  if (nodes.length !== size) {
    const message = `${dataDir} holds a cluster of ${nodes.length} nodes, not ${size}; give --size ${nodes.length}`;
    throw new ConfigError("size", `${message}, or another --data-dir`);
  }
  if (wanted !== undefined && wanted !== engine) {
    const message = `${dataDir} holds a cluster with the engine ${engine}, not ${wanted}; use another --data-dir`;
    throw new ConfigError("engine", message);
  }
  return { nodes, engine };
}

function writePlan(dataDir: string, plan: readonly Planned[], engine: EngineName, logLevel: LogLevel): void {
  const nodes = plan.map(({ id, host, port }) => ({ id, host, port }));
  const write = (file: string, value: object): void => writePrivately(file, `${JSON.stringify(value, null, 2)}\n`);
  for (const { id, httpPort, etcdPort } of plan) {
    const file = nodeFile(dataDir, id);
    // Paths in a configuration file are relative to that file.
    const settings = {
      engine,
      httpPort,
      ...(etcdPort !== undefined && { etcdPort }),
      closeTimeout: CLOSE_TIMEOUT_MS,
      logLevel,
    };
    const config: NodeConfig = { myid: id, nodes, dataDir: ".", secretFile: SECRET_FILE, ...settings };
    write(file, config);
  }
  write(join(dataDir, CLUSTER_FILE), { nodes, secretFile: SECRET_FILE });
}

function makePlan({ size, port: first, engine = DEFAULT_ENGINE }: ClusterFlags): Plan {
  const nodes = Array.from({ length: size }, (_, i) => {
    const port = first === 0 ? 0 : first + i;
    return { id: i + 1, host: HOST, port, httpPort: first === 0 ? 0 : port + HTTP_OFFSET };
  });
  return { nodes, engine };
}

/** Unlike the other ports, these may change from run to run, because no data refer to them. Port 0 keeps earlier ones. */
function withEtcdPorts(plan: readonly Planned[], first: number | undefined): readonly Planned[] {
  if (first === undefined) return plan;
  const taken = plan.flatMap(({ port, httpPort }) => [port, httpPort]);
  const clash = first === 0 ? undefined : taken.find((port) => port >= first && port < first + plan.length);
  if (clash !== undefined) {
    const message = `--etcd-port ${first}: a node already uses port ${clash}; choose another one, such as 2379`;
    throw new ConfigError("etcdPort", message);
  }
  return plan.map((node, i) => ({ ...node, etcdPort: first === 0 ? (node.etcdPort ?? 0) : first + i }));
}

/**
 * Binds every port once, to report a port in use before any node starts, and to replace port 0 with a free one. All ports are
 * held at the same time, so that they are distinct.
 */
async function probe(plan: readonly Planned[]): Promise<Planned[]> {
  const servers: Server[] = [];
  const hold = async (wanted: number): Promise<number> => {
    const server = createServer();
    servers.push(server);
    await once(server.listen(wanted, HOST), "listening");
    return (server.address() as AddressInfo).port;
  };
  try {
    const found: Planned[] = [];
    for (const node of plan) found.push({ ...node, port: await hold(node.port), httpPort: await hold(node.httpPort) });
    for (const [i, { etcdPort }] of plan.entries()) {
      if (etcdPort !== undefined) found[i] = { ...(found[i] as Planned), etcdPort: await hold(etcdPort) };
    }
    return found;
  } catch (error) {
    const { port, code } = error as NodeJS.ErrnoException & { port?: number };
    if (plan.some(({ etcdPort }) => etcdPort === port)) {
      const message = `port ${port} cannot be used (${code}): etcd or another cluster may be running`;
      throw new ConfigError("etcdPort", `${message}. Choose a different --etcd-port`);
    }
    throw new ConfigError(
      "port",
      `port ${port} cannot be used (${code}): another cluster may be running. Choose a different --data-dir and --port`,
    );
  } finally {
    await Promise.all(servers.map((server) => new Promise((resolve) => server.close(resolve))));
  }
}
