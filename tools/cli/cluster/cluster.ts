// `kvraft cluster`, which runs a whole cluster or a sharded store on this machine, with one process for each node.
// plan.ts prepares the directory and the ports, and a `ClusterSupervisor` runs the nodes of each cluster. This file
// prints their events, and handles Ctrl-C and SIGHUP.

import { existsSync } from "node:fs";
import { join } from "node:path";

import type { Command } from "commander";

import {
  counted,
  integer,
  nonEmpty,
  oneOf,
  realRuntime,
  setting,
  shell,
  shellWord,
  visible,
} from "../../../runtime/index.js";
import { CLUSTER_FILE } from "../../../server/config/find-cluster.js";
import { DEFAULT_DATA_DIR, DEFAULT_ENGINE, ENGINE_NAMES, nodeSettings } from "../../../server/config/settings.js";
import { partOfMemory } from "../../../server/config/state-limits.js";
import { refuseMisspeltVariables } from "../../../server/config/unknown-variables.js";
import { WrongDirectoryError } from "../../../server/node/identity/identity-file.js";
import { misplacedIn } from "../../../server/node/identity/misplaced.js";
import { addCommand, readFlags } from "../command.js";
import { Exit, type Outside } from "../outside.js";
import { onHangUpInTerminal, onStop } from "../signals.js";
import { ClusterSupervisor, type Report } from "./cluster-supervisor.js";
import { DEFAULT_PORT } from "./found-data.js";
import { HOST, HTTP_OFFSET, prepareDirectory, SECRET_FILE } from "./plan.js";
import type { ClusterFlags, Plan, Planned } from "./plan.js";
import { Rescue } from "./rescue.js";
import { setUpShards } from "./shard-setup.js";

const MAX_SIZE = 9;
const MAX_SHARD_GROUPS = 9;

const clusterFlags = {
  dataDir: setting(
    nonEmpty,
    DEFAULT_DATA_DIR,
    "<path>",
    "directory for data, configuration and logs; reuse it to resume the cluster",
  ),
  from: setting(nonEmpty, undefined, "<path>", "begin with a copy of this closed store's directory, or of this backup"),
  size: setting(
    integer(1, MAX_SIZE),
    3,
    "<number>",
    "number of nodes to begin with; in a sharded store, of each group",
  ),
  shardGroups: setting(
    integer(1, MAX_SHARD_GROUPS),
    undefined,
    "<number>",
    "run a sharded store of this many clusters (default: as in the last run, or not sharded)",
  ),
  port: setting(
    integer(0, 65_000 - HTTP_OFFSET),
    DEFAULT_PORT,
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
  logLevel: setting(
    nodeSettings.logLevel,
    undefined,
    "<level>",
    "log level of the nodes (default: that of the last run, or info)",
  ),
};

export function clusterCommand(program: Command, outside: Outside): void {
  addCommand(program, outside, { name: "cluster", flags: clusterFlags }, (texts) => {
    // The nodes inherit the environment. This command always gives them a file with their ids and addresses.
    refuseMisspeltVariables(outside.environment, { ...texts, config: true, myid: true, nodes: true }, nodeSettings);
    return runCluster(readFlags(clusterFlags, texts), texts["json"] !== undefined, outside);
  });
}

/** Divides the machine's memory among the nodes, unless the user's environment sets their limit. */
function memoryOfEach(allNodes: number, { environment }: Outside): number | undefined {
  return environment["KVRAFT_MAX_MEMORY_BYTES"] ? undefined : partOfMemory(realRuntime(), allNodes);
}

async function runCluster(flags: ClusterFlags, json: boolean, outside: Outside): Promise<number> {
  const { dataDir, from } = flags;
  const report: Report = (event, text) => outside.out(visible(json ? `${JSON.stringify(event)}\n` : `${text}\n`));
  if (from !== undefined) {
    // Only a copy needs the code of a store in this process.
    const { copyStore } = await import("./copy.js");
    const { addresses, keys } = await copyStore(from, flags, outside);
    flags = { ...flags, addresses };
    const copied = `copied ${counted(keys, "key")} from ${from} to ${dataDir}`;
    report({ event: "copied", from, keys }, `${copied}; leave out --from at the next start`);
  }
  refuseMisplacedData(dataDir);
  const plans = await prepareDirectory(flags);
  const rescue = new Rescue(dataDir, report);
  const stopping = new AbortController();
  let end: (outcome: number | Error) => void = () => {};
  const ended = new Promise<number | Error>((resolve) => {
    end = resolve;
  });
  const onProblem = (problem: string): void => report({ event: "waiting", problem }, `still waiting: ${problem}`);
  let settingUp: Promise<void> | undefined;
  let announced = "";
  /** Prints the commands to try, and again whenever a change of the members alters them. */
  const announce = async (): Promise<void> => {
    if (!clusters.every(({ isUp }) => isUp)) return;
    const [first] = clusters as [ClusterSupervisor];
    if (first.plan.group !== undefined) await (settingUp ??= setUpShards(dataDir, plans, stopping.signal, onProblem));
    const text = readyText(dataDir, first.plan, outside.environment);
    if (text !== announced) report({ event: announced === "" ? "ready" : "hints" }, text);
    announced = text;
  };
  // The backup of a sharded store begins at its first cluster, whichever one has lost its files. `onLastCopy` is called
  // if the nodes' files are gone, so that their memory is the last copy of the data.
  const onLastCopy = (): void => rescue.offer((clusters[0] as ClusterSupervisor).plan);
  const hooks = { report, onLastCopy, onChange: () => void announce().catch(end), onFailed: () => end(Exit.usage) };
  const memoryBytes = memoryOfEach(plans.flatMap(({ nodes }) => nodes).length, outside);
  const clusters = plans.map((plan) => new ClusterSupervisor(plan, hooks, memoryBytes));
  // If this process exits abruptly, kill the nodes so that none is orphaned.
  process.on("exit", () => clusters.forEach((cluster) => cluster.kill()));
  process.on("exit", () => rescue.close());
  onStop(() => {
    report({ event: "stopping" }, "stopping; press Ctrl-C again to stop immediately");
    end(Exit.ok);
  });
  const reload = (): void => {
    rescue.readSecret();
    for (const cluster of clusters) cluster.reload();
    report(
      { event: "reloading" },
      "the nodes are reloading their secrets and certificates; their logs have the result",
    );
  };
  onHangUpInTerminal(reload, () => end(Exit.ok));
  if (!json) outside.err(`starting ${plans.flatMap(({ nodes }) => nodes).length} nodes ...\n`);
  for (const cluster of clusters) cluster.start().catch(end);
  const outcome = await ended;
  stopping.abort();
  await Promise.all(clusters.map((cluster) => cluster.settle()));
  await Promise.all(clusters.map((cluster) => cluster.stop()));
  report({ event: "stopped" }, "stopped");
  if (typeof outcome !== "number") throw outcome;
  return outcome;
}

function readyText(
  dataDir: string,
  { group, nodes: [first, ...others] }: Plan,
  environment: Outside["environment"],
): string {
  const config = dataDir === DEFAULT_DATA_DIR ? [] : ["--config", join(dataDir, CLUSTER_FILE)];
  const last = `Ctrl-C stops it; data and logs stay in ${dataDir}`;
  if (group !== undefined) {
    const put = shell`npx kvraft put acme/greeting hello ${config}`;
    return `the sharded store is up; try: ${put}\nsee its groups with: ${shell`npx kvraft shards ${config}`}\n${last}`;
  }
  const put = shell`npx kvraft put greeting hello ${config}`;
  const watch = shell`npx kvraft status --watch ${config}`;
  const page = first === undefined ? "" : ` at http://${HOST}:${first.httpPort}, or`;
  const etcdctl = first === undefined ? "" : etcdctlText(dataDir, [first, ...others], environment);
  return `the cluster is up; try: ${put}\n${etcdctl}watch it${page} with: ${watch}\n${last}`;
}

/**
 * Returns a line with an etcdctl command, or "". The command reads the secret from its file, so the screen never shows
 * it.
 */
function etcdctlText(dataDir: string, nodes: readonly Planned[], environment: Outside["environment"]): string {
  // The nodes inherit this variable, which turns on TLS for their etcd ports.
  const hasTls = Boolean(environment["KVRAFT_ETCD_TLS_CERT_FILE"]);
  const host = hasTls ? `https://${HOST}` : HOST;
  const endpoints = nodes.flatMap(({ etcdPort }) => (etcdPort === undefined ? [] : `${host}:${etcdPort}`));
  if (endpoints.length === 0) return "";
  const user = `"root:$(cat ${shellWord(join(dataDir, SECRET_FILE))})"`;
  // A variable keeps the secret out of the list of processes too.
  const login = process.platform === "win32" ? `$env:ETCDCTL_USER=${user};` : `ETCDCTL_USER=${user}`;
  const etcdctl = hasTls ? "etcdctl --cacert=CA_FILE" : "etcdctl";
  return `or with etcd's client: ${login} ${etcdctl} --endpoints=${endpoints.join(",")} put greeting hello\n`;
}

/** The nodes would refuse too, but only after this command has written its files. @throws WrongDirectoryError */
function refuseMisplacedData(dataDir: string): void {
  // A sharded store keeps its first cluster in g1/.
  const places = ["node-1", join("g1", "node-1")];
  if (places.some((place) => existsSync(join(dataDir, place)))) return;
  for (const place of places) {
    const found = misplacedIn(dataDir, place);
    if (found === undefined) continue;
    const remedy = `to use the node's files in ${found}, they must lie in ${join(dataDir, place)}`;
    throw new WrongDirectoryError(
      `the cluster would start empty; ${remedy}. For a new cluster, use another --data-dir`,
    );
  }
}
