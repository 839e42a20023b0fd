import {
  checkOptions,
  errorOf,
  KvraftError,
  number,
  realRuntime,
  TimeoutError,
  withDeadline,
} from "../runtime/index.js";
import type { CallOptions, Runtime, Sockets } from "../runtime/index.js";
import { Clerks, type Clerk } from "../kvraft/internal.js";
import { WAITING_MS, type Waiting } from "../service/internal.js";
import { NODE_SERVICE, type AdminReply } from "./admin.js";
import { ClusterUsers } from "./cluster-users.js";
import { ConfigError } from "./config-error.js";
import { resolveCluster } from "./config.js";
import { findCluster } from "./find-cluster.js";
import { groupEnd } from "./group-routes.js";
import { refusalOf, withFailFast, untilClosed } from "./local-end.js";
import { checkReadiness, stopVerdict, type StopVerdict } from "./readiness.js";
import { resolveSeeds, type Seeds } from "./seeds.js";
import { DEFAULT_GROUP, NODE_GROUP, type ClusterConfig, type NodeAddress } from "./settings.js";
import type { Sample } from "./load.js";
import type { NodeStatus } from "./status.js";
import { connectTo, RefusedError, silentLogger } from "../transport/index.js";
import type { Logger, TcpEnd, TransportLimits } from "../transport/index.js";

/** The options of `connect`: the cluster's settings, plus those of this client. */
export interface ClientOptions extends ClientSettings, Pick<ClusterConfig, "nodes"> {}

/** Like `ClientOptions`, but the addresses may be strings, and need no ids. */
export interface SeedOptions extends ClientSettings {
  readonly nodes: Seeds;
}

/** The options of `connect` other than the addresses. */
export interface ClientSettings extends Omit<ClusterConfig, "nodes"> {
  /** The key/value group to talk to. Default "kv". */
  readonly group?: string;
  /**
   * If no node has been reached this many milliseconds after `connect`, calls fail with UNAVAILABLE. The default is 5000; with
   * Infinity they wait for a node. Once a node has been reached, only a call's own options limit how long it waits.
   */
  readonly connectTimeoutMs?: number;
  /**
   * Called with the reason when calls have had no reply for three seconds. They are still retried. `logger` gets a warning too.
   */
  readonly onWaiting?: (waiting: Waiting) => void;
  readonly logger?: Logger;
  readonly runtime?: Runtime;
  /** The socket implementation. The default is real TCP. */
  readonly sockets?: Sockets;
  readonly limits?: Partial<TransportLimits>;
}

/** A node refused a request. `code` is the error code from that node. */
export class RequestRefusedError extends KvraftError {}

/** No node of the cluster could be reached, or there is no leader. Code `UNAVAILABLE`. */
export class UnavailableError extends errorOf("UNAVAILABLE") {}

const DEFAULT_TIMEOUT_MS = 5000;
/** Stands in for the seeds while the other cluster settings are validated, because `resolveCluster` requires ids. */
const ANY_NODE: NodeAddress = { id: 1, host: "localhost", port: 1 };
const RETRY_MS = 50;
/**
 * The connect timeout of admin RPCs. It is short, because a running node connects at once and a dead one is not worth the wait.
 */
const CONNECT_MS = 1000;

/** A client with connections to all nodes of a cluster. Close it, or the process does not exit. */
export class KvClient implements AsyncDisposable {
  readonly clerk: Clerk;
  /** User management, for operators. */
  readonly users: ClusterUsers;
  /** Owns all key/value clients (Clerks) on these connections: the default `clerk`, and those from `makeClerk`. */
  readonly #clerks: Clerks;
  readonly #nodes: readonly NodeAddress[];
  readonly #group: string;
  readonly #runtime: Runtime;
  /** One RPC endpoint per node, in the order of `#nodes`. */
  readonly #ends: readonly TcpEnd[];
  readonly #onWaiting: (waiting: Waiting) => void;
  /** The time at which the cluster counts as unreachable. It is Infinity once any node has been reached. */
  #unreachableAt: number;
  readonly #owner = { name: "the client", isClosed: false };

  /** Use `connect`. */
  constructor(options: SeedOptions) {
    const { group = DEFAULT_GROUP, logger = silentLogger, runtime = realRuntime(), ...others } = options;
    const { sockets, limits, connectTimeoutMs = DEFAULT_TIMEOUT_MS, onWaiting, ...settings } = others;
    const seeds = resolveSeeds(settings.nodes);
    const { clusterId, secret, tls } = resolveCluster({ ...settings, nodes: [ANY_NODE] });
    const nodes = seeds.map(({ id, host, port }, i) => ({ id: id ?? i + 1, host, port }));
    this.#nodes = nodes;
    this.#group = group;
    this.#runtime = runtime;
    this.#unreachableAt = runtime.clock.now() + number(0, Infinity)(connectTimeoutMs, "connectTimeoutMs");
    this.#onWaiting = (waiting) => {
      logger.warn({ ...waiting }, "calls have no reply yet; still retrying");
      onWaiting?.(waiting);
    };
    this.#ends = seeds.map(({ id, host, port }) => {
      const to = { host, port, as: "client", expectNodeId: String(id ?? "") } as const;
      return connectTo({ ...to, runtime, sockets, clusterId, secret, tls, logger, limits });
    });
    const ends = this.#ends.map((end) =>
      untilClosed(withFailFast(groupEnd(end, group), this.#fatalError), this.#owner),
    );
    this.#clerks = new Clerks(ends, { runtime, onWaiting: this.#onWaiting });
    this.clerk = this.#clerks.make();
    this.users = new ClusterUsers({
      runtime,
      secret,
      ask: (method, args, timeoutMs) => this.#callAny(method, args, timeoutMs),
      statuses: async () => (await this.status()).flatMap(({ status }) => status ?? []),
    });
  }

  /**
   * Waits until there is a connection to at least one node. Calling this before other methods is optional.
   * @throws RefusedError if most nodes refuse this client; UnavailableError with the reason for each node.
   */
  async ready({ timeoutMs = DEFAULT_TIMEOUT_MS }: { timeoutMs?: number } = {}): Promise<void> {
    const refused = new AbortController();
    const attempts = this.#ends.map((end) =>
      end.ready({ timeoutMs, signal: refused.signal }).catch((error: unknown) => {
        if (refusalOf(this.#ends) !== null) refused.abort();
        throw error;
      }),
    );
    const { clock } = this.#runtime;
    const report = (): void =>
      this.#onWaiting({ waitedMs: WAITING_MS, reason: this.whyNot(), lastReplies: [], heard: [] });
    const timer = clock.setTimeout(report, WAITING_MS);
    try {
      await Promise.any(attempts);
    } catch {
      throw refusalOf(this.#ends) ?? this.#unreachable();
    } finally {
      clock.clearTimeout(timer);
    }
  }

  #unreachable(): UnavailableError {
    return new UnavailableError(`no node can be reached. ${this.whyNot()}`);
  }

  /** Returns the error with which calls should fail instead of retrying, or null. See `connectTimeoutMs`. */
  readonly #fatalError = (): Error | null => {
    if (this.#unreachableAt !== Infinity && this.#ends.some(wasReached)) {
      this.#unreachableAt = Infinity;
    }
    return refusalOf(this.#ends) ?? (this.#runtime.clock.now() >= this.#unreachableAt ? this.#unreachable() : null);
  };

  /** Creates another Clerk on the same connections. Its calls are not ordered with those of other Clerks. */
  makeClerk(): Clerk {
    return this.#clerks.make();
  }

  /** Returns the status of each node, sorted by id. A node that does not reply in time has an `error` instead. */
  status({ timeoutMs = DEFAULT_TIMEOUT_MS }: { timeoutMs?: number } = {}): Promise<Sample[]> {
    return Promise.all(
      this.#nodes.map(async ({ id, host, port }, i): Promise<Sample> => {
        const address = `${host}:${port}`;
        try {
          const reply = await this.#call(this.#ends[i] as TcpEnd, "Status", [], timeoutMs);
          return { id, address, status: statusOf(reply), error: null };
        } catch (error) {
          return { id, address, status: null, error: (error as Error).message };
        }
      }),
    );
  }

  /**
   * Says whether every group keeps a caught-up majority without this node. Ask before each step of a rolling restart.
   * @throws ConfigError if there is no such node; AbortError
   */
  async canStop(node: number, { signal, timeoutMs = DEFAULT_TIMEOUT_MS }: CallOptions = {}): Promise<StopVerdict> {
    const { clock } = this.#runtime;
    const readiness = checkReadiness(() => this.status({ timeoutMs }), clock);
    return stopVerdict(await withDeadline(clock, "canStop", signal ? { signal } : {}, readiness), node);
  }

  /**
   * Transfers leadership of the group to node `target`, by default to the node with the longest log. Resolves to the id of the
   * new leader.
   * @throws RequestRefusedError with the leader's code; UnavailableError; TimeoutError
   */
  async transferLeadership(
    target?: number,
    { timeoutMs = DEFAULT_TIMEOUT_MS }: { timeoutMs?: number } = {},
  ): Promise<number> {
    const { clock } = this.#runtime;
    const deadline = clock.now() + timeoutMs;
    const before = await this.#leader(deadline, null);
    if (target === before) return before;
    const reply = await this.#call(
      this.#endOf(before),
      "Transfer",
      [this.#group, target ?? null],
      deadline - clock.now(),
    );
    statusOf(reply);
    return this.#leader(deadline, before);
  }

  /** Makes a node take a snapshot of the group immediately. @throws RequestRefusedError, UnavailableError */
  async snapshot(node: number, { timeoutMs = DEFAULT_TIMEOUT_MS }: { timeoutMs?: number } = {}): Promise<NodeStatus> {
    return statusOf(await this.#call(this.#endOf(node), "Snapshot", [this.#group], timeoutMs));
  }

  /** The ids of all nodes. */
  get nodes(): readonly number[] {
    return this.#nodes.map(({ id }) => id);
  }

  /** Describes the connection error of each disconnected node. Returns "" if there is none. */
  whyNot(): string {
    const reasons: string[] = [];
    for (const [i, end] of this.#ends.entries()) {
      const { error } = end.state();
      const { id, host, port } = this.#nodes[i] as NodeAddress;
      if (error !== null) reasons.push(`node ${id} (${host}:${port}): ${error.message}`);
    }
    return reasons.join("; ");
  }

  /** Ends this client's sessions and closes its connections. Calls still pending after a second fail with STOPPED. */
  async close(): Promise<void> {
    await this.#clerks[Symbol.asyncDispose]();
    this.#owner.isClosed = true;
    await Promise.all(this.#ends.map((end) => end.close()));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Polls until a node other than `not` reports that it is the leader, and returns its id. */
  async #leader(deadline: number, not: number | null): Promise<number> {
    const { clock } = this.#runtime;
    for (;;) {
      const left = deadline - clock.now();
      if (left <= 0)
        throw new UnavailableError(`no ${not === null ? "" : "new "}leader was found in time. ${this.whyNot()}`);
      const answers = await this.status({ timeoutMs: Math.min(left, DEFAULT_TIMEOUT_MS / 5) });
      for (const { id, status } of answers) {
        const group = status?.groups[this.#group];
        if (status !== null && group === undefined) this.#unknownGroup(id, status);
        if (group?.role === "leader" && id !== not) return id;
      }
      await clock.sleep(RETRY_MS);
    }
  }

  #unknownGroup(id: number, status: NodeStatus): never {
    const known = Object.keys(status.groups).join(", ");
    throw new ConfigError("group", `node ${id} has no group "${this.#group}"; it has ${known}`);
  }

  #endOf(node: number): TcpEnd {
    const i = this.#nodes.findIndex(({ id }) => id === node);
    if (i < 0) throw new ConfigError("node", `there is no node ${node}; known are ${this.nodes.join(", ")}`);
    return this.#ends[i] as TcpEnd;
  }

  /** Sends an admin RPC that any node can serve to the first connected node. */
  async #callAny(method: string, args: unknown, timeoutMs: number): Promise<AdminReply & { ok: true }> {
    const { clock } = this.#runtime;
    const deadline = clock.now() + timeoutMs;
    await this.ready({ timeoutMs });
    for (;;) {
      const ready = this.#ends.find((end) => end.state().status === "ready");
      const left = deadline - clock.now();
      if (left <= 0) throw new UnavailableError(`no node has answered within ${timeoutMs} ms. ${this.whyNot()}`);
      if (ready !== undefined) return accepted(await this.#call(ready, method, args, left));
      await clock.sleep(RETRY_MS);
    }
  }

  async #call(end: TcpEnd, method: string, args: unknown, timeoutMs: number): Promise<AdminReply> {
    await end.ready({ timeoutMs: Math.min(timeoutMs, CONNECT_MS) });
    const answer = groupEnd(end, NODE_GROUP).call<AdminReply>(`${NODE_SERVICE}.${method}`, args);
    const late = (): Error => new TimeoutError(`no answer within ${timeoutMs} ms`, method !== "Status");
    const reply = await withDeadline(this.#runtime.clock, method, { timeoutMs }, answer, late);
    if (reply === null) throw new UnavailableError(end.state().error?.message ?? "the node did not reply");
    return reply;
  }
}

/** Whether the node was ever reached. A refusal as "busy" counts, because the node is up and the client should keep waiting. */
function wasReached(end: TcpEnd): boolean {
  const { node, error } = end.state();
  return node !== null || (error instanceof RefusedError && error.reason === "busy");
}

function accepted(reply: AdminReply): AdminReply & { ok: true } {
  if (reply.ok) return reply;
  throw new RequestRefusedError(reply.code, reply.message);
}

const statusOf = (reply: AdminReply): NodeStatus => accepted(reply).status;

/**
 * Creates a client of a cluster that runs in other processes. One address is enough: the client learns the members from it, and
 * that node forwards its calls while it cannot reach the leader. Without addresses, it uses the cluster that the command line
 * would find: `KVRAFT_*` variables, the file in `KVRAFT_CONFIG`, or a `kvraft cluster` in the working directory.
 *
 * It connects in the background and returns at once. If it cannot connect, its calls fail: with RefusedError (REFUSED) if most
 * nodes refuse it, for example for a wrong secret or clusterId, and with UnavailableError (UNAVAILABLE) if no node was reached
 * within `connectTimeoutMs`.
 * @throws ConfigError naming the field.
 * @example
 * await using client = connect("127.0.0.1:7001");
 */
export function connect(nodes?: Seeds, options?: ClientSettings): KvClient;
export function connect(options: SeedOptions): KvClient;
export function connect(options: ClientOptions): KvClient;
export function connect(target?: Seeds | SeedOptions, options?: ClientSettings): KvClient {
  // Only the type is checked here, because the settings refuse every unknown name.
  for (const each of [isSeeds(target) ? undefined : target, options]) {
    checkOptions("connect", each, Object.keys(each ?? {}));
  }
  if (target === undefined) return new KvClient(withFoundCluster(options ?? {}));
  if (!isSeeds(target)) {
    if (options === undefined) return new KvClient(target);
    throw new ConfigError("options", "connect takes one object of options, or addresses and then options");
  }
  if ((options as Partial<SeedOptions> | undefined)?.nodes !== undefined) {
    throw new ConfigError("nodes", "the addresses are given twice; remove nodes from the options");
  }
  return new KvClient({ ...options, nodes: target });
}

function isSeeds(value: unknown): value is Seeds {
  return typeof value === "string" || Array.isArray(value);
}

/** Adds the settings that the command line would find. A secret in `options` replaces one found in either form. */
function withFoundCluster(options: ClientSettings): SeedOptions {
  const { secret, secretFile, ...found } = findCluster();
  const given = Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined));
  const hasSecret = "secret" in given || "secretFile" in given;
  return { ...found, ...(!hasSecret && { secret, secretFile }), ...given } as SeedOptions;
}
