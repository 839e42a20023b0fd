// Prepares the data directory of `kvraft cluster`: it chooses the nodes' ports, and writes their configuration files. A
// `Plan` holds those choices for one cluster.
//
// A plain cluster keeps its nodes' files in the directory itself. A sharded store has one cluster per group, in g1/,
// g2/ and so on, and all share the secret. Either way, cluster.json at the top is the clients' configuration. It is
// written last, so a directory without it gets new configuration files. Once the members have changed, each cluster
// also has a roster, which lists the current members (roster.ts).

import { once } from "node:events";
import { existsSync } from "node:fs";
import { createServer, type AddressInfo, type Server } from "node:net";
import { join } from "node:path";

import { DirectoryLockedError } from "../../../runtime/index.js";
import * as retrying from "../../../runtime/retrying-fs.js";
import { addressText } from "../../../server/config/address-text.js";
import { resolveCluster, resolveNode } from "../../../server/config/config.js";
import { ConfigError } from "../../../server/config/error.js";
import { CLUSTER_FILE } from "../../../server/config/find-cluster.js";
import { DEFAULT_ENGINE, DEFAULT_GROUP } from "../../../server/config/settings.js";
import type { EngineName, LogLevel, NodeAddress } from "../../../server/config/settings.js";
import { readConfigFile } from "../../../server/config/sources.js";
import {
  checkUnlocked,
  diagnosisOf,
  hideClusterFromGit,
  isLockedElsewhere,
  nodeDisk,
  storesIn,
} from "../../../storage/index.js";
import { holdsOnly, keepSecret, writePrivately } from "../private-files.js";
import { checkFit, engineOfData, findNodes } from "./found-data.js";
import { checkFixedSettings, keptSettingsIn } from "./node-settings.js";
import { addressesIn, readRoster, ROSTER_FILE, type Roster } from "./roster.js";

export const HOST = "127.0.0.1";
/**
 * The file with the cluster's secret, generated at the first start. The configurations of nodes and clients point to
 * it.
 */
export const SECRET_FILE = "secret";
const OWN_FILES = /^(\.gitignore|cluster\.json|members\.json|secret|g\d|node-\d+(\.json|\.log)?)$/;
/** A node's HTTP port is its RPC port plus this offset. */
export const HTTP_OFFSET = 1000;
export const CLOSE_TIMEOUT_MS = 5000;

/** The flags of `kvraft cluster`. Those that are undefined follow the previous run. */
export interface ClusterFlags {
  readonly dataDir: string;
  /** With --from, the cluster begins with a copy of existing data (copy.ts). */
  readonly from?: string | undefined;
  /** The nodes' addresses, if that copy has already fixed them. They take the place of `port`. */
  readonly addresses?: readonly NodeAddress[] | undefined;
  readonly size: number;
  readonly shardGroups: number | undefined;
  readonly port: number;
  readonly etcdPort: number | undefined;
  readonly engine: EngineName | undefined;
  readonly logLevel: LogLevel | undefined;
}

/** A node with all its ports. Until it is probed, a port of 0 stands for any free one. */
export interface Planned extends NodeAddress {
  readonly httpPort: number;
  readonly etcdPort?: number;
}

/** One cluster. */
export interface Plan {
  /** The cluster's name as a group of a sharded store, or undefined if it is a plain cluster. */
  readonly group: string | undefined;
  readonly directory: string;
  /** The nodes that `kvraft cluster` runs. */
  readonly nodes: readonly Planned[];
  /** All members, or null while they are the nodes with which the cluster began. */
  readonly roster: Roster | null;
  readonly engine: EngineName;
  /** Replaces the level in each node's file, unless it is undefined. */
  readonly logLevel: LogLevel | undefined;
}

export const nodeFile = (directory: string, id: number): string => join(directory, `node-${id}.json`);
const directoryOf = (dataDir: string, group: string | undefined): string =>
  group === undefined ? dataDir : join(dataDir, group);
const groupName = (index: number): string => `g${index + 1}`;

/**
 * Creates or updates the data directory, and returns its clusters. The first one is for clients. @throws ConfigError
 */
export async function prepareDirectory(flags: ClusterFlags): Promise<readonly Plan[]> {
  const { dataDir, etcdPort } = flags;
  // A directory without a configuration may still hold nodes' data, from `kvraft restore` or from --from.
  const isConfigured = existsSync(join(dataDir, CLUSTER_FILE));
  const groups = groupsOf(flags, isConfigured);
  await Promise.all(groups.flatMap((group) => storesIn(directoryOf(dataDir, group))).map(checkNotRunElsewhere));

  const wanted: Plan[] = [];
  for (const [i, group] of groups.entries()) {
    const found = await findNodes(directoryOf(dataDir, group));
    const engine = flags.engine ?? engineOfData(found);
    const plan = isConfigured ? readPlan(flags, group) : makePlan({ ...flags, engine }, group, i);
    // `checkFit` keeps nodes without data from founding a second cluster beside the existing data. With a roster they
    // cannot do that, because they wait to be added (see `writePlan`).
    if (plan.roster === null) {
      checkFit(found, { flags, ids: plan.nodes.map(({ id }) => id), engine: plan.engine, isNew: !isConfigured });
    }
    for (const { id } of plan.nodes) checkFixedSettings(nodeFile(plan.directory, id));
    wanted.push(plan);
  }

  // The nodes of all clusters are probed together, so that their ports are distinct. Each plan then takes its own back.
  const probed = await probe(wanted.flatMap((plan) => withEtcdPorts(plan.nodes, etcdPort)));
  const plans: Plan[] = [];
  for (const plan of wanted) {
    const nodes = probed.splice(0, plan.nodes.length);
    plans.push({ ...plan, nodes });
  }

  await makeDirectories(dataDir, groups);
  // The first cluster goes last, because it writes the cluster.json at the top.
  for (const plan of plans.toReversed()) writePlan(plan);
  return plans;
}

/**
 * A node that runs in a sandbox or on another machine uses no port here, so only its directory's lock shows that it
 * runs.
 * @throws DirectoryLockedError
 */
async function checkNotRunElsewhere(nodeDirectory: string): Promise<void> {
  await checkUnlocked(join(nodeDirectory, DEFAULT_GROUP)).catch((error: unknown) => {
    // Other problems are reported later: a local node by the probe of its port, and a bad directory by the node's
    // start.
    if (error instanceof DirectoryLockedError && isLockedElsewhere(error)) throw error;
  });
}

/** Returns the addresses for a new plain cluster. @throws ConfigError if one of its ports is in use. */
export async function firstAddresses(flags: ClusterFlags): Promise<NodeAddress[]> {
  const plan = makePlan(flags, undefined, 0);
  return addressesOf({ ...plan, nodes: await probe(withEtcdPorts(plan.nodes, flags.etcdPort)) });
}

/** Returns the `group` of each cluster. @throws ConfigError if the flags contradict the directory or each other. */
function groupsOf({ dataDir, shardGroups, etcdPort }: ClusterFlags, isConfigured: boolean): (string | undefined)[] {
  // A plain cluster has 0 shard groups. The flag decides only if the directory holds no cluster yet.
  const requested = shardGroups ?? 0;
  const count = countStoredGroups(dataDir, isConfigured) ?? requested;
  if (shardGroups !== undefined && shardGroups !== count) {
    const found = count === 0 ? "a cluster that is not sharded" : `a store with --shard-groups ${count}`;
    const message = `${dataDir} holds ${found}; leave out --shard-groups to resume it, or use another --data-dir`;
    throw new ConfigError("shardGroups", message);
  }
  if (count === 0) return [undefined];
  if (etcdPort !== undefined) {
    const why = "etcd's API needs one revision for all keys, and each shard has its own";
    throw new ConfigError("etcdPort", `--etcd-port does not work with a sharded store: ${why}`);
  }
  return Array.from({ length: count }, (_, i) => groupName(i));
}

/** Returns the number of shard groups in a directory: 0 if it holds a plain cluster, and null if it holds none. */
function countStoredGroups(dataDir: string, isConfigured: boolean): number | null {
  // Without a configuration, only the first node's data show a cluster.
  const marker = isConfigured ? CLUSTER_FILE : "node-1";
  const holdsCluster = (directory: string): boolean => existsSync(join(directory, marker));
  let count = 0;
  while (holdsCluster(join(dataDir, groupName(count)))) count++;
  if (count > 0) return count;
  return holdsCluster(dataDir) ? 0 : null;
}

async function makeDirectories(dataDir: string, groups: readonly (string | undefined)[]): Promise<void> {
  try {
    await makeDirectory(dataDir);
    const directories = groups.flatMap((group) => (group === undefined ? [] : [directoryOf(dataDir, group)]));
    for (const directory of directories) await makeDirectory(directory);
    hideClusterFromGit(dataDir, directories);
    keepSecret(join(dataDir, SECRET_FILE));
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    const remedy = diagnosisOf(error) ?? "choose another one";
    throw new ConfigError("dataDir", `--data-dir: ${dataDir} cannot be created (${code}); ${remedy}`);
  }
}

/** The user may have named a directory with other contents, which must stay readable. Only our own is made private. */
async function makeDirectory(directory: string): Promise<void> {
  const isPrivate = holdsOnly(OWN_FILES, directory);
  await nodeDisk.makeDirectory(directory, isPrivate);
}

/** Reads the previous run's ports and engine, so that nodes and clients find each other again. */
function readPlan(flags: ClusterFlags, group: string | undefined): Plan {
  const { dataDir, size, logLevel } = flags;
  const directory = directoryOf(dataDir, group);
  const file = join(directory, CLUSTER_FILE);
  const roster = readRoster(directory);
  const nodes: Planned[] = [];
  let storedEngine: EngineName = roster?.engine ?? DEFAULT_ENGINE;
  try {
    const members = roster === null ? resolveCluster(readConfigFile(file)).nodes : addressesIn(roster);
    for (const member of members) {
      // A roster may list members that this command does not run. They have no file here, or one for another address.
      const name = nodeFile(directory, member.id);
      if (roster !== null && !existsSync(name)) continue;
      const config = resolveNode(readConfigFile(name));
      if (roster !== null && addressText(config.address) !== addressText(member)) continue;

      const { http, etcd } = config;
      if (http === undefined) throw new ConfigError("httpPort", `${name} has no httpPort`);
      nodes.push({ ...member, httpPort: http.port, ...(etcd && { etcdPort: etcd.port }) });
      storedEngine = config.engine;
    }
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    const message = `${dataDir} holds an incomplete cluster: ${error.message}; fix that file, or use another --data-dir`;
    throw new ConfigError(error.field, message);
  }

  // --size is checked only while there is no roster, so that the first run's command still works after the members have
  // changed.
  if (roster === null && nodes.length !== size) {
    const what = group === undefined ? "a cluster" : "groups";
    const message = `${dataDir} holds ${what} of ${nodes.length} nodes, not ${size}; give --size ${nodes.length}`;
    throw new ConfigError("size", `${message}, or another --data-dir`);
  }
  if (flags.engine !== undefined && flags.engine !== storedEngine) {
    const message = `${dataDir} holds a cluster with the engine ${storedEngine}, not ${flags.engine}`;
    throw new ConfigError("engine", `${message}; use another --data-dir`);
  }
  return { group, directory, nodes, roster, engine: storedEngine, logLevel };
}

/** Returns the addresses of all members. */
export function addressesOf({ nodes, roster }: Plan): NodeAddress[] {
  return roster === null ? nodes.map(({ id, host, port }) => ({ id, host, port })) : addressesIn(roster);
}

/** Replaces the file atomically, because a client or a restarting node may read it at any time. */
function writeJson(file: string, value: object): void {
  writePrivately(`${file}.new`, `${JSON.stringify(value, null, 2)}\n`);
  retrying.renameSync(`${file}.new`, file);
}

/** Writes the configuration files of a cluster's nodes and clients. Settings that were added to a node's file stay. */
export function writePlan(plan: Plan): void {
  const { group, directory, roster, engine, logLevel } = plan;
  const all = addressesOf(plan);
  // Paths in a configuration file are relative to that file.
  const secretFile = group === undefined ? SECRET_FILE : `../${SECRET_FILE}`;
  // Once the members have changed, a node that loses its data must wait to be replaced, and not found a cluster with
  // the present members. A sole member has no cluster to wait for.
  const mustJoin = roster !== null && all.length > 1;

  for (const { id, host, port, httpPort, etcdPort } of plan.nodes) {
    // While a member is being replaced, the roster may have another address for its id than the one at which it runs.
    const nodes = all.map((node) => (node.id === id ? { id, host, port } : node));
    const file = nodeFile(directory, id);
    const defaults = { myid: id, nodes, dataDir: ".", secretFile, closeTimeout: CLOSE_TIMEOUT_MS };
    writeJson(file, {
      ...defaults,
      ...keptSettingsIn(file),
      ...(mustJoin && { join: true }),
      engine,
      httpPort,
      ...(etcdPort !== undefined && { etcdPort }),
      ...(logLevel !== undefined && { logLevel }),
    });
  }

  if (roster === null) {
    retrying.rmSync(join(directory, ROSTER_FILE), { force: true });
  } else {
    writeJson(join(directory, ROSTER_FILE), roster);
  }
  writeJson(join(directory, CLUSTER_FILE), { nodes: all, secretFile });
  if (group === groupName(0)) writeJson(join(directory, "..", CLUSTER_FILE), { nodes: all, secretFile: SECRET_FILE });
}

/** Returns the ports for an added node, or null while its own port is in use. */
export async function claimPorts(node: NodeAddress, { nodes }: Plan): Promise<Planned | null> {
  const servesEtcd = nodes.some(({ etcdPort }) => etcdPort !== undefined);
  const etcd = servesEtcd ? { etcdPort: 0 } : {};
  // If the usual HTTP port is in use, any free one will do.
  for (const httpPort of [node.port + HTTP_OFFSET, 0]) {
    // A port that is in use is the only error of the probe.
    const [planned] = await probe([{ ...node, httpPort, ...etcd }]).catch(() => []);
    if (planned !== undefined) return planned;
  }
  return null;
}

/** Plans a new cluster, the one with this `index` among the groups. Their nodes' ports count up from --port. */
function makePlan(flags: ClusterFlags, group: string | undefined, index: number): Plan {
  const { dataDir, size, logLevel, engine = DEFAULT_ENGINE } = flags;
  const usesFreePorts = flags.port === 0;
  const firstPort = flags.port + index * size;
  const nodes = Array.from({ length: size }, (_, i) => {
    const defaultPort = usesFreePorts ? 0 : firstPort + i;
    const port = flags.addresses?.[i]?.port ?? defaultPort;
    return { id: i + 1, host: HOST, port, httpPort: usesFreePorts ? 0 : port + HTTP_OFFSET };
  });
  return { group, directory: directoryOf(dataDir, group), nodes, roster: null, engine, logLevel };
}

/**
 * Assigns the etcd ports. Unlike the other ports, these may change from run to run, because no data refer to them. If
 * `first` is 0, a node keeps its port of the last run, or else gets a free one.
 */
function withEtcdPorts(nodes: readonly Planned[], first: number | undefined): readonly Planned[] {
  if (first === undefined) return nodes;
  const taken = nodes.flatMap(({ port, httpPort }) => [port, httpPort]);
  const clash = first === 0 ? undefined : taken.find((port) => port >= first && port < first + nodes.length);
  if (clash !== undefined) {
    const message = `--etcd-port ${first}: a node already uses port ${clash}; choose another one, such as 2379`;
    throw new ConfigError("etcdPort", message);
  }
  return nodes.map((node, i) => ({ ...node, etcdPort: first === 0 ? (node.etcdPort ?? 0) : first + i }));
}

/**
 * Binds every port once, to report a port in use before any node starts, and to replace port 0 with a free one. All
 * ports are held at the same time, so that they are distinct.
 */
async function probe(nodes: readonly Planned[]): Promise<Planned[]> {
  const servers: Server[] = [];
  const hold = async (wanted: number, host = HOST): Promise<number> => {
    const server = createServer();
    servers.push(server);
    await once(server.listen(wanted, host), "listening");
    return (server.address() as AddressInfo).port;
  };
  try {
    const found: Planned[] = [];
    for (const node of nodes) {
      found.push({ ...node, port: await hold(node.port, node.host), httpPort: await hold(node.httpPort) });
    }
    for (const [i, { etcdPort }] of nodes.entries()) {
      if (etcdPort !== undefined) found[i] = { ...(found[i] as Planned), etcdPort: await hold(etcdPort) };
    }
    return found;
  } catch (error) {
    const { port, code } = error as NodeJS.ErrnoException & { port?: number };
    if (nodes.some(({ etcdPort }) => etcdPort === port)) {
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
