import { MAX_SERVER_ID } from "../consensus/index.js";
import { DEFAULT_HISTORY_BYTES } from "../kvraft/index.js";
import {
  allOf,
  hidden,
  InvalidArgumentError,
  listOf,
  mustBe,
  nonEmpty,
  number,
  oneOf,
  portNumber,
  setting,
  someOf,
  integer,
  boolean,
} from "../runtime/index.js";
import type { Check, Checked, Settings } from "../runtime/index.js";
import { DEFAULT_MAX_PENDING_BYTES, DEFAULT_MAX_SESSIONS } from "../service/index.js";

// Every setting of a node is declared here, once. From these tables come types, checks, defaults, flags, variables, and the
// table in docs/operations.md: its explanations are the comments as they stand here.

export const LOG_LEVELS = ["debug", "info", "warn", "error", "silent"] as const;
export type LogLevel = (typeof LOG_LEVELS)[number];

/** Of the consensus algorithms; see engines.ts. */
export const ENGINE_NAMES = ["raft", "paxos"] as const;
export type EngineName = (typeof ENGINE_NAMES)[number];
export const DEFAULT_ENGINE: EngineName = "raft";

export const DEFAULT_DATA_DIR = "kvraft-data";
export const DEFAULT_GROUP = "kv";
/** The name under which a node serves what concerns it as a whole; see admin.ts. */
export const NODE_GROUP = "node";
/** Where a node keeps the users of its cluster; see users.ts. */
export const USERS_GROUP = "users";

const MAX_NODES = 9;
const MAX_TIMEOUT_MS = 60_000;
const MIN_STATE_BYTES = 1000;
const MIB = 1024 * 1024;
const MAX_NAME_LENGTH = 64;

// ---- what the values may be ---------------------------------------------------------------------------------------------

/** Names of groups and clusters: they go into paths, routes and labels. */
export const nameCheck: Check<string> = (value, field) => {
  if (typeof value === "string" && value.length <= MAX_NAME_LENGTH && /^[A-Za-z0-9][A-Za-z0-9._-]*$/.test(value))
    return value;
  throw mustBe(field, `a name of 1 to ${MAX_NAME_LENGTH} letters, digits, ".", "_" and "-"`, value);
};

const milliseconds = (least: number): Check<number> => integer(least, MAX_TIMEOUT_MS, "milliseconds");

/** A member of the cluster. Other nodes and clients reach it at this host and port. */
export interface NodeAddress {
  readonly id: number;
  readonly host: string;
  readonly port: number;
}

export const nodeId = integer(0, MAX_SERVER_ID);
const address: Check<NodeAddress> = allOf({ id: nodeId, host: nonEmpty, port: portNumber });
const addressList = listOf(address, "{id, host, port}");

function checkNodes(value: unknown, field: string): readonly NodeAddress[] {
  const nodes = addressList(value, field);
  if (nodes.length === 0 || nodes.length > MAX_NODES) throw mustBe(field, `a list of 1 to ${MAX_NODES} nodes`, value);
  for (const [i, { id, host, port }] of nodes.entries()) {
    const same = nodes.findIndex((other) => other.id === id || (other.host === host && other.port === port));
    if (same < i) {
      const what = nodes[same]?.id === id ? `id ${id}` : `address ${host}:${port}`;
      const message = `${field}[${i}] has the same ${what} as ${field}[${same}]; each node needs its own`;
      throw new InvalidArgumentError(message, field);
    }
    if (port === 0 && nodes.length > 1) throw mustBe(`${field}[${i}].port`, "a port from 1 to 65535", port);
  }
  // The result must not depend on how a file was written.
  return [...nodes].sort((a, b) => a.id - b.id);
}

/** "1=127.0.0.1:7001,2=127.0.0.1:7002"; without ids they are numbered from 1. */
function nodesFrom(text: string): unknown {
  const items = text.split(",").filter((item) => item !== "");
  return items.map((item, i) => {
    const match = /^(?:(\d+)=)?(?:\[([^\]]+)\]|([^:=[\]]+)):(\d+)$/.exec(item);
    if (match === null) throw mustBe(`nodes[${i}]`, "id=host:port or host:port", item);
    const [, id, host6, host, port] = match;
    return { id: id === undefined ? i + 1 : Number(id), host: host6 ?? host, port: Number(port) };
  });
}

const secrets = allOf({ peer: nonEmpty, client: nonEmpty });
const secret: Check<string | ReturnType<typeof secrets>> = (value, field) =>
  typeof value === "object" ? secrets(value, field) : nonEmpty(value, field);

const stateBytes = integer(MIN_STATE_BYTES, Number.MAX_SAFE_INTEGER, "bytes");
const neverOrBytes: Check<number> = Object.assign(
  (value: unknown, field: string): number => {
    if (value === -1 || (Number.isSafeInteger(value) && (value as number) >= MIN_STATE_BYTES)) return value as number;
    throw mustBe(field, `a whole number of bytes from ${MIN_STATE_BYTES}, or -1 for no snapshots`, value);
  },
  { fromText: stateBytes.fromText! },
);

const nameList = listOf(nameCheck, "names");
const groupNames: Check<readonly string[]> = Object.assign((value: unknown, field: string): readonly string[] => {
  const groups = nameList(value, field);
  for (const [i, group] of groups.entries()) checkGroupName(group, `${field}[${i}]`, groups.slice(0, i));
  return groups;
}, nameList);

export function checkGroupName(group: string, field: string, others: readonly string[]): void {
  if (group === NODE_GROUP || group === USERS_GROUP) {
    throw new InvalidArgumentError(`${field} must not be "${group}", which the node itself uses`, field);
  }
  if (others.includes(group)) {
    throw new InvalidArgumentError(`${field} must be another name: there is a group "${group}" already`, field);
  }
}

// ---- the tables -----------------------------------------------------------------------------------------------------------

/** What everybody who talks to a cluster must know. */
export const clusterSettings = {
  /**
   * All members, 1 to 9, the same on each node, in any order: `[{id, host, port}]`, or `1=host:port,2=host:port`. Other nodes
   * and clients connect to this host and port: it is the advertised address.
   */
  nodes: setting(
    Object.assign(checkNodes, { fromText: nodesFrom }),
    undefined,
    "<list>",
    "all members: 1=host:port,2=host:port,...",
  ),
  /** Nodes and clients that name another cluster are refused. */
  clusterId: setting(nameCheck, "kvraft", "<name>", "name of the cluster; callers that name another one are refused"),
  /**
   * Shared by nodes and clients, at least 16 bytes; in a file also `{"peer": ..., "client": ...}`. It has no flag, which other
   * users of the machine could see.
   */
  secret: setting(hidden(secret), undefined, "<secret>", "secret that nodes and clients share"),
  /** A file that holds the secret. White space around it does not count. */
  secretFile: setting(hidden(nonEmpty), undefined, "<path>", "file that holds the secret"),
  /** Mutual TLS. All three certificates are needed, as files or as text. */
  tls: setting(
    someOf({
      /** PEM. Certificates of the authority that signed all others. */
      caFile: setting(nonEmpty, undefined, "<path>", "certificate of the authority that signed the others"),
      /** PEM. The certificate of this side; a node's must name its id. */
      certFile: setting(nonEmpty, undefined, "<path>", "certificate to show"),
      /** PEM. The private key of the certificate, without a passphrase. */
      keyFile: setting(hidden(nonEmpty), undefined, "<path>", "private key of the certificate"),
      /** The text itself in place of `tls.caFile`. */
      ca: setting(nonEmpty, undefined),
      /** The text itself in place of `tls.certFile`. */
      cert: setting(nonEmpty, undefined),
      /** The text itself in place of `tls.keyFile`. */
      key: setting(hidden(nonEmpty), undefined),
    }),
    undefined,
  ),
};

/** Of one node. Times in milliseconds, sizes in bytes. */
export const nodeSettings = {
  ...clusterSettings,
  /** The `id` of this node. */
  myid: setting(nodeId, undefined, "<id>", "id of this node"),
  /** The address to listen on, where it is not the one in `nodes`. */
  bind: setting(
    someOf({
      /** The host to listen on: `0.0.0.0`, behind NAT, in a container. Default: the host in `nodes`. */
      host: setting(nonEmpty, undefined, "<host>", "host to listen on (default: the one in nodes)"),
      /** The port to listen on; 0: any free one. Default: the port in `nodes`. */
      port: setting(portNumber, undefined, "<port>", "port to listen on; 0: any free one (default: the one in nodes)"),
    }),
    undefined,
  ),
  /**
   * Listen beyond loopback without secret and TLS: everyone who can connect can read, write, and take part as a node. Without
   * this setting that is an error.
   */
  allowUnauthenticated: setting(boolean, false, "", "accept everyone on addresses that other machines can reach"),
  /**
   * A follower starts an election after one to two times this long without a message from the leader. 20 to 60000. Set it above
   * the longest pause of process, disk or network; failover time grows with it. Deprecated name: `timeout` (`--timeout`,
   * `KVRAFT_TIMEOUT`).
   */
  electionTimeout: setting(milliseconds(20), 500, "<ms>", "election timeout", "timeout"),
  /**
   * How often an idle leader sends a heartbeat. 1 to half of `electionTimeout`. Deprecated name: `learningInterval`
   * (`--learning-interval`, `KVRAFT_LEARNING_INTERVAL`). Default: a fifth of `electionTimeout`.
   */
  heartbeatInterval: setting(
    milliseconds(1),
    undefined,
    "<ms>",
    "heartbeat interval (default: a fifth of the election timeout)",
    "learningInterval",
  ),
  /**
   * A nearby follower that the majority does not need hears from the leader only this often: about reads, and with Raft about
   * writes too. If another node stalls, calls wait up to this long. Capped at `heartbeatInterval`; 0 turns it off.
   */
  followerRest: setting(milliseconds(0), 20, "<ms>", "batch messages to followers that the majority does not need"),
  /** This node keeps its data in `<dataDir>/node-<myid>/<group>`. A local file system. */
  dataDir: setting(nonEmpty, DEFAULT_DATA_DIR, "<path>", "directory for data: <path>/node-<myid>/<group>"),
  /**
   * `false` keeps everything in memory: a node that ends forgets its data and its vote, and the cluster can lose acknowledged
   * writes. For experiments.
   */
  enableDataPersistence: setting(boolean, true, "<yes|no>", "no: keep everything in memory"),
  /**
   * Once, at the first start after data were lost and what is left of them was removed: this node gets a copy of everything.
   * Where nothing is missing, that is an error. See [lost data](#a-node-has-lost-its-data).
   */
  replaceLostData: setting(boolean, false, "", "this node has lost its data: copy everything from the others"),
  /**
   * The consensus algorithm under all groups, `raft` or `paxos` (Multi-Paxos). The same on all nodes, which refuse each other
   * otherwise, and for as long as the data exist.
   */
  engine: setting(oneOf(ENGINE_NAMES), DEFAULT_ENGINE, "<name>", "consensus algorithm, the same on all nodes"),
  /**
   * Names of the key/value groups, the same on each node: independent stores with a log each, on one port. The first is the
   * default.
   */
  groups: setting(groupNames, [DEFAULT_GROUP] as readonly string[], "<names>", "key/value groups"),
  /** A group takes a snapshot when its log is about this large. From 1000; -1: never, the log grows without end. */
  maxRaftState: setting(neverOrBytes, 64 * MIB, "<bytes>", "take a snapshot when the log is this large; -1: never"),
  /**
   * A group delays writes while this many bytes of them wait to be committed; clients try again by themselves. From 1000.
   */
  maxPendingBytes: setting(
    stateBytes,
    DEFAULT_MAX_PENDING_BYTES,
    "<bytes>",
    "delay writes above this many uncommitted bytes",
  ),
  /** How many clients can write at a time; further ones take turns with them. */
  maxSessions: setting(integer(1, 10_000_000), DEFAULT_MAX_SESSIONS, "<count>", "clients that can write at a time"),
  /**
   * The most watches and lock waiters that a group's leader holds for all clients; further ones fail with `TOO_MANY_WATCHES`.
   * Default: 250,000, or one per 4 KiB of a smaller heap.
   */
  maxWatches: setting(integer(1, 10_000_000), undefined, "<count>", "most watches and lock waiters in a group"),
  /**
   * The largest value, in bytes as UTF-8, up to 15 MiB. The limits of the leader count, for all nodes; a write beyond one fails
   * and changes nothing, and deletes still work.
   */
  maxValueBytes: setting(integer(1, 15 * MIB, "bytes"), 8 * MIB, "<bytes>", "largest value"),
  /**
   * The most that a group may hold, by [its count](#limits) of memory. Default: an equal share of a third of the heap, see
   * `--max-old-space-size` of Node.js.
   */
  maxStateBytes: setting(
    stateBytes,
    undefined,
    "<bytes>",
    "most that a group may hold (default: its share of a third of the heap)",
  ),
  /** The most keys that a group may have. Default: as many as `maxStateBytes` allows. */
  maxKeys: setting(integer(1), undefined, "<count>", "most keys of a group"),
  /**
   * How much of its last changes a group remembers, in bytes: for watches that resume, and for lists and transactions that see one
   * revision. 0: nothing.
   */
  maxHistoryBytes: setting(
    integer(0),
    DEFAULT_HISTORY_BYTES,
    "<bytes>",
    "last changes to remember, for watches that resume",
  ),
  /**
   * Holds the cluster version at this value or below, so that nodes can go back to an older release. One node with it is enough.
   * See [upgrades](upgrades.md). Default: no hold.
   */
  maxClusterVersion: setting(integer(1), undefined, "<version>", "keep the cluster version from rising above this"),
  /** The port of the HTTP server for health, status and metrics; 0: any free one. Default: no such server. */
  httpPort: setting(portNumber, undefined, "<port>", "HTTP server for health, status, metrics (default: none)"),
  /**
   * The host that the HTTP server listens on. It knows no passwords: another host than loopback needs
   * `allowUnauthenticated`. Default: `127.0.0.1`.
   */
  httpHost: setting(nonEmpty, undefined, "<host>", "host of the HTTP server (default: 127.0.0.1)"),
  /** The time that a node may take to hand over leadership and answer open requests when it is closed. 0 to 60000. */
  closeTimeout: setting(milliseconds(0), 5000, "<ms>", "time limit for an orderly end"),
  /** What `kvraft serve` logs: `debug`, `info`, `warn`, `error` or `silent`. */
  logLevel: setting(oneOf(LOG_LEVELS), "info", "<level>", "what to log"),
};

/** Settings as people give them: `R` are those that nobody can leave out. */
export type Given<S extends Settings, R extends keyof S> = Readonly<Checked<Pick<S, R>> & Partial<Checked<Omit<S, R>>>>;

/** What everybody who talks to a cluster must know. */
export type ClusterConfig = Given<typeof clusterSettings, "nodes">;
export type TlsConfig = NonNullable<ClusterConfig["tls"]>;
/** The settings of one node, as they stand in a configuration file. Times in milliseconds, sizes in bytes. */
export type NodeConfig = Given<typeof nodeSettings, "nodes" | "myid"> & Partial<DeprecatedNodeSettings>;

/** The deprecated names in `nodeSettings`. They are declared here so that editors can mark them. */
export type DeprecatedNodeSettings = {
  /** @deprecated Use `electionTimeout`. */
  readonly timeout: number;
  /** @deprecated Use `heartbeatInterval`. */
  readonly learningInterval: number;
};

/** How a client of callback groups puts items together. */
export const sendSettings = {
  sendBufferSize: setting(integer(1), 8),
  flushIntervalMs: setting(number(0, 60_000), 5),
};
