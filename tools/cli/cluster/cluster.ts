import { join } from "node:path";

import type { Command } from "commander";

import { nonEmpty, oneOf, setting, integer } from "../../../runtime/index.js";
import { CLUSTER_FILE } from "../../../server/config/find-cluster.js";
import { DEFAULT_DATA_DIR, DEFAULT_ENGINE, ENGINE_NAMES, nodeSettings } from "../../../server/config/settings.js";
import { addCommand, readFlags } from "../command.js";
import { Exit, type Outside } from "../outside.js";
import { onStop } from "../signals.js";
import { visible } from "../visible.js";
import { CLOSE_TIMEOUT_MS, HOST, HTTP_OFFSET, nodeFile, prepareDirectory, SECRET_FILE } from "./plan.js";
import type { ClusterFlags, Plan, Planned } from "./plan.js";
import { setUpShards } from "./shard-setup.js";
import { Supervisor } from "./supervisor.js";

/** How much longer than `closeTimeout` a node may take before it is killed. */
const GRACE_MS = 3000;
const MAX_SIZE = 9;
const MAX_SHARD_GROUPS = 9;

const clusterFlags = {
  dataDir: setting(
    nonEmpty,
    DEFAULT_DATA_DIR,
    "<path>",
    "directory for data, configuration and logs; reuse it to resume the cluster",
  ),
  size: setting(integer(1, MAX_SIZE), 3, "<number>", "number of nodes; in a sharded store, of each group"),
  shardGroups: setting(
    integer(1, MAX_SHARD_GROUPS),
    undefined,
    "<number>",
    "run a sharded store of this many clusters (default: as in the last run, or not sharded)",
  ),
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

export function clusterCommand(program: Command, outside: Outside): void {
  const description =
    "run a cluster on this machine, one process per node, until Ctrl-C; a node that exits is restarted";
  addCommand(program, outside, { usage: "cluster", description, flags: clusterFlags }, (texts) =>
    runCluster(readFlags(clusterFlags, texts), texts["json"] !== undefined, outside),
  );
}

type Report = (event: object, text: string) => void;

async function runCluster(flags: ClusterFlags, json: boolean, outside: Outside): Promise<number> {
  const { dataDir, size } = flags;
  const plans = await prepareDirectory(flags);
  const [first] = plans as [Plan];
  const report: Report = (event, text) => outside.out(visible(json ? `${JSON.stringify(event)}\n` : `${text}\n`));
  const stopping = new AbortController();
  let waiting = plans.length * size;
  let end: (outcome: number | Error) => void = () => {};
  const ended = new Promise<number | Error>((resolve) => {
    end = resolve;
  });
  const announce = async (): Promise<void> => {
    const onProblem = (problem: string): void => report({ event: "waiting", problem }, `still waiting: ${problem}`);
    if (first.group !== undefined) await setUpShards(dataDir, plans, stopping.signal, onProblem);
    report({ event: "ready" }, readyText(dataDir, first));
  };
  const supervisors = plans.flatMap((plan) => {
    let failed = 0;
    const onUp = (): void => void (--waiting === 0 && announce().catch(end));
    const onFailed = (): void => void (++failed === size && end(Exit.usage));
    return plan.nodes.map(({ id }) => supervise(plan, id, { report, onUp, onFailed }));
  });
  // If this process exits abruptly, kill the nodes so that none is orphaned.
  process.on("exit", () => supervisors.forEach((each) => each.kill()));
  onStop(() => {
    report({ event: "stopping" }, "stopping; press Ctrl-C again to stop immediately");
    end(Exit.ok);
  });
  if (!json) outside.err(`starting ${supervisors.length} nodes ...\n`);
  for (const supervisor of supervisors) supervisor.start();
  const outcome = await ended;
  stopping.abort();
  await Promise.all(supervisors.map((each) => each.stop(CLOSE_TIMEOUT_MS + GRACE_MS)));
  report({ event: "stopped" }, "stopped");
  if (typeof outcome !== "number") throw outcome;
  return outcome;
}

interface NodeHooks {
  readonly report: Report;
  /** Called when the node serves for the first time. */
  readonly onUp: () => void;
  /** Called if the node cannot start, and will not be restarted. */
  readonly onFailed: () => void;
}

function supervise({ group, directory }: Plan, id: number, { report, onUp, onFailed }: NodeHooks): Supervisor {
  const name = group === undefined ? `node ${id}` : `${group} node ${id}`;
  const [, script] = process.argv;
  const program = [process.execPath, ...process.execArgv, script as string];
  let isFirst = true;
  return new Supervisor({
    command: [...program, "serve", "--config", nodeFile(directory, id)],
    finalCodes: [Exit.usage, Exit.removed],
    logFile: join(directory, `node-${id}.log`),
    onReady: ({ address, http, etcd }, pid) => {
      const ports = `${address}  http://${http}${etcd === undefined ? "" : `  etcd ${etcd}`}`;
      report({ event: "node", group, id, address, http, etcd, pid }, `${name}  ${ports}  process ${pid}`);
      if (isFirst) onUp();
      isFirst = false;
    },
    onExit: (how, errorOutput, restartMs, code) => {
      const final = code === Exit.removed ? "it was removed from the cluster, and stays stopped" : "it cannot start";
      const next = restartMs === null ? final : `restarting it in ${restartMs} ms`;
      const detail = errorOutput === "" ? "" : `\n  ${errorOutput.replaceAll("\n", "\n  ")}`;
      const event = { event: "exit", group, id, how, lastWords: errorOutput, restartMs };
      report(event, `${name} exited (${how}); ${next}${detail}`);
      if (code === Exit.usage) onFailed();
    },
  });
}

function readyText(dataDir: string, { group, nodes }: Plan): string {
  const config = dataDir === DEFAULT_DATA_DIR ? "" : ` --config ${quoted(join(dataDir, CLUSTER_FILE))}`;
  const last = `Ctrl-C stops it; data and logs stay in ${dataDir}`;
  if (group !== undefined)
    return `the sharded store is up; try: npx kvraft put acme/greeting hello${config}\nsee its groups with: npx kvraft shards${config}\n${last}`;
  const page = `http://${HOST}:${nodes[0]?.httpPort}`;
  return `the cluster is up; try: npx kvraft put greeting hello${config}\n${etcdctlText(dataDir, nodes)}watch it at ${page}, or with: npx kvraft status --watch${config}\n${last}`;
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
