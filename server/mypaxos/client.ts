// The client of the MyPaxos-style API (see README.md). It submits byte strings, called items, to the numbered groups of
// a cluster of `PaxosNode`s, which pass them to the program's callback in log order.

import { RemoteError, type ClientEnd } from "../../labrpc/internal.js";
import {
  closeOptionsOf,
  CALL_OPTIONS,
  checkOptions,
  checkSettingNames,
  EncodeError,
  getOrMake,
  InvalidArgumentError,
  isBytes,
  realRuntime,
  resolveSettings,
  withDeadline,
} from "../../runtime/index.js";
import type { CallOptions, Runtime } from "../../runtime/index.js";
import { StateMachineError } from "../../service/internal.js";
import { connectTo, resolveLimits, silentLogger } from "../../transport/index.js";
import type { Keyring, Logger, TcpEnd, TransportLimits } from "../../transport/index.js";
import { nodeOf } from "../config/address-text.js";
import { resolveCluster } from "../config/config.js";
import { clientKeyring } from "../config/credential-files.js";
import { withConfigErrors } from "../config/error.js";
import { clusterSettings, NODE_GROUP, sendSettings, type ClusterConfig, type NodeAddress } from "../config/settings.js";
import { refusalOf, withFailFast } from "../client/ends.js";
import { NODE_SERVICE, type AdminReply } from "../protocol/admin.js";
import { GROUP_SERVICE, groupEnd } from "../protocol/group-routes.js";
import type { BatchResults, Command } from "./callback.js";
import { ClientClosedError, GroupStoppedError, NoAddressError, UnknownGroupError } from "./errors.js";
import { checkGroupId, groupName } from "./groups.js";
import { GroupSender } from "./sender.js";

/** The options of a `PaxosClient`: the cluster's settings, and how the client batches items. */
export interface PaxosClientOptions extends Partial<ClusterConfig> {
  /** The number of items at which a group's buffer is sent. Default 8. */
  readonly sendBufferSize?: number;
  /** The maximum time that an item waits in the buffer, in milliseconds. 0 to 60000, default 5. */
  readonly flushIntervalMs?: number;
  readonly logger?: Logger;
  readonly runtime?: Runtime;
  readonly limits?: Partial<TransportLimits>;
}

const OPTIONS = [...Object.keys({ ...clusterSettings, ...sendSettings }), "logger", "runtime", "limits"];

const DEFAULT_CLOSE_MS = 10_000;
/** The maximum number of items in a batch. */
const MAX_BATCH_ITEMS = 65_000;
/** The size of a request without its items. */
const REQUEST_OVERHEAD_BYTES = 256;

/** How long `close` waits for a session to end. A session that is left open is evicted eventually. */
const END_SESSION_TIMEOUT_MS = 500;

/**
 * Sends items to groups. Each group has its own send buffer, which is sent when it is full (`setSendBufferSize`), when
 * its oldest item has waited for `flushIntervalMs`, when it holds 64 KiB, and on `flush` and `close`.
 *
 * An item's promise resolves to the result of the group's callback on the leader. The items of one client in one group
 * are applied exactly once and in submission order, despite lost replies, leader changes and restarts. A call waits for
 * its result indefinitely, unless its options set a limit.
 *
 * Before sending anything, a call can throw InvalidArgumentError (INVALID_ARGUMENT), EncodeError (ENCODE) if it is too
 * large, NoAddressError (NO_ADDRESS) or ClientClosedError (CLOSED). Later it can throw:
 * - UnknownGroupError (UNKNOWN_GROUP) or GroupStoppedError (GROUP_STOPPED);
 * - RefusedError (REFUSED) if most nodes refuse this client;
 * - TimeoutError (TIMEOUT), AbortError (ABORTED) or ClientClosedError, whose `maybeApplied` says whether the items may
 *   still be applied;
 * - SessionExpiredError (SESSION_EXPIRED) if the nodes evicted this client's session while the outcome was unknown;
 * - an error with the code of the node that refused the request.
 */
export class PaxosClient implements AsyncDisposable {
  readonly #runtime: Runtime;
  readonly #logger: Logger;
  readonly #limits: Partial<TransportLimits> | undefined;
  readonly #maxBytes: number;
  readonly #cluster: { readonly clusterId: string; readonly keyring: Keyring };
  readonly #flushIntervalMs: number;
  #bufferSize: number;
  /** The known nodes by "host:port", in the order in which they are tried. */
  #nodes = new Map<string, TcpEnd>();
  readonly #senders = new Map<number, GroupSender>();
  #closing: Promise<void> | undefined;

  /**
   * Connects to `nodes` in the background. Without `nodes`, call `setRemoteAddress` before submitting. One node is
   * enough: it forwards to the leader, and the client learns the other addresses from it for failover.
   * @throws ConfigError naming the field.
   */
  constructor(options: PaxosClientOptions = {}) {
    withConfigErrors(() => checkSettingNames("PaxosClient", options, OPTIONS));
    const { sendBufferSize, flushIntervalMs, logger, runtime, limits, ...settings } = options;
    const sending = withConfigErrors(() => resolveSettings(sendSettings, { sendBufferSize, flushIntervalMs }));

    this.#runtime = runtime ?? realRuntime();
    this.#logger = logger ?? silentLogger;
    this.#limits = limits;
    this.#maxBytes = resolveLimits(limits).maxClientFrameBytes - REQUEST_OVERHEAD_BYTES;
    this.#flushIntervalMs = sending.flushIntervalMs;
    this.#bufferSize = sending.sendBufferSize;

    // `resolveCluster` demands at least one node. The client never connects to the placeholder.
    const { nodes, ...cluster } = resolveCluster({ ...settings, nodes: settings.nodes ?? [PLACEHOLDER_NODE] });
    const keyring = clientKeyring(cluster, settings, this.#runtime.clock, this.#logger);
    this.#cluster = { clusterId: cluster.clusterId, keyring };
    if (settings.nodes !== undefined) for (const node of nodes) this.#addNode(node.host, node.port, node.id);
  }

  /** Sets the number of items at which a group's buffer is sent; 1 disables batching. Default 8. */
  setSendBufferSize(size: number): void {
    // Each entry of `sendSettings` is a function that validates the setting, and returns its value.
    this.#bufferSize = sendSettings.sendBufferSize(size, "sendBufferSize");
    for (const sender of this.#senders.values()) sender.bufferSize = size;
  }

  /** Sets the node to try first. It must belong to the same cluster as the nodes that this client already knows. */
  setRemoteAddress(host: string, port: number): void {
    if (this.#closing !== undefined) throw alreadyClosedError();
    this.#addNode(host, port, undefined);
    const key = keyOf(host, port);
    // Move the node to the front. A key that occurs twice keeps its first position in a Map.
    this.#nodes = new Map([[key, this.#nodes.get(key) as TcpEnd], ...this.#nodes]);
    this.#onNodesChanged();
  }

  /**
   * Adds an item to a group's buffer. Bytes are copied, and a string is encoded as UTF-8. Resolves to the callback's
   * result, or undefined if it returned nothing.
   */
  async submit(item: Uint8Array | string, group: number, options: CallOptions = {}): Promise<unknown> {
    checkOptions("submit", options, CALL_OPTIONS);
    return this.#add(copyOfItem(item), group, options);
  }

  /**
   * Sends items as one atomic batch, after everything submitted before. They share one log entry, so no other item
   * comes between them, and either all are applied or none. Resolves to their results.
   */
  async submitAll(
    items: readonly (Uint8Array | string)[],
    group: number,
    options: CallOptions = {},
  ): Promise<unknown[]> {
    checkOptions("submitAll", options, CALL_OPTIONS);
    if (!Array.isArray(items)) throw new InvalidArgumentError(`submitAll takes a list of items, not ${typeof items}`);
    if (items.length > MAX_BATCH_ITEMS) {
      throw new EncodeError(`submitAll: ${items.length} items exceed the limit of ${MAX_BATCH_ITEMS}; split the batch`);
    }
    const results = await this.#add((items as readonly unknown[]).map(copyOfItem), group, options);
    return (results as BatchResults).map((result) => result?.[0]);
  }

  /**
   * Sends the buffer of a group immediately, or all buffers if `group` is omitted. Resolves once every item submitted
   * there has settled; each item's own promise has its outcome.
   */
  async flush(group?: number): Promise<void> {
    if (group !== undefined) checkGroupId(group);
    const senders = [...this.#senders].filter(([id]) => group === undefined || id === group);
    for (const [, sender] of senders) sender.flush();
    await Promise.all(senders.map(([, sender]) => sender.idle()));
  }

  /**
   * Rejects further items, sends the buffers, waits up to `timeoutMs` (default 10 s) for the results, and closes the
   * connections. Items still pending then fail with CLOSED. Repeated calls return the same promise.
   */
  close(options?: CallOptions): Promise<void> {
    this.#closing ??= this.#close(closeOptionsOf(options));
    return this.#closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #add(command: Command, group: number, options: CallOptions): Promise<unknown> {
    checkGroupId(group);
    if (this.#closing !== undefined) throw alreadyClosedError();
    if (this.#nodes.size === 0) throw new NoAddressError();
    // An empty batch has an empty list of results, and needs no request.
    if (!isBytes(command) && command.length === 0) return [];
    try {
      return await this.#senderOf(group).submit(command, options);
    } catch (error) {
      if (error instanceof StateMachineError) throw new GroupStoppedError(group, error);
      if (error instanceof RemoteError && error.code === "UNKNOWN_SERVICE") throw new UnknownGroupError(group, error);
      throw error;
    }
  }

  #senderOf(group: number): GroupSender {
    return getOrMake(this.#senders, group, () => {
      const servers = this.#endsOf(group);
      const options = { name: GROUP_SERVICE, servers, runtime: this.#runtime, maxBytes: this.#maxBytes };
      return new GroupSender(options, this.#bufferSize, this.#flushIntervalMs);
    });
  }

  /**
   * Returns the group's RPC endpoint on each known node. An unanswered call is normally retried. But if most nodes
   * refuse this client, for example for a wrong secret, these endpoints throw the refusal instead.
   */
  #endsOf(group: number): ClientEnd[] {
    return Array.from(this.#nodes.values(), (node) => {
      return withFailFast(groupEnd(node, groupName(group)), () => refusalOf(this.#nodes.values()));
    });
  }

  #onNodesChanged(): void {
    for (const [group, sender] of this.#senders) sender.servers = this.#endsOf(group);
  }

  /** Learns the addresses of the other nodes from this one, for failover. */
  async #discoverPeers(end: TcpEnd): Promise<void> {
    await end.ready();
    const reply = await groupEnd(end, NODE_GROUP).call<AdminReply>(`${NODE_SERVICE}.Status`, []);
    if (!reply?.ok || this.#closing !== undefined) return;
    for (const { id, address } of reply.status.peers) {
      const { host, port } = nodeOf({ id, address });
      this.#addNode(host, port, id);
    }
    this.#onNodesChanged();
  }

  #addNode(host: string, port: number, id: number | undefined): void {
    const key = keyOf(host, port);
    if (this.#nodes.has(key)) return;
    const end = connectTo({
      ...this.#cluster,
      host,
      port,
      as: "client",
      expectNodeId: id === undefined ? "" : String(id),
      runtime: this.#runtime,
      logger: this.#logger,
      limits: this.#limits,
    });
    this.#nodes.set(key, end);
    // Discovery is best effort: it fails if the node refuses this client.
    this.#discoverPeers(end).catch(() => {});
  }

  async #close(options: CallOptions): Promise<void> {
    const senders = [...this.#senders.values()];
    const deadline = { timeoutMs: DEFAULT_CLOSE_MS, ...options };
    try {
      await withDeadline(this.#runtime.clock, "close", deadline, this.flush());
      await Promise.allSettled(senders.map((sender) => sender.close({ timeoutMs: END_SESSION_TIMEOUT_MS })));
    } catch {
      // A sender makes an error for each pending call, which says whether that call may have been applied.
      for (const sender of senders) sender.abort(closedMidCallError);
    }
    await Promise.all(Array.from(this.#nodes.values(), (end) => end.close()));
  }
}

/** A placeholder that lets the cluster settings pass validation before any node is known. */
const PLACEHOLDER_NODE: NodeAddress = { id: 1, host: "127.0.0.1", port: 1 };

const keyOf = (host: string, port: number): string => `${host}:${port}`;

function copyOfItem(item: unknown): Uint8Array {
  if (typeof item === "string") return Uint8Array.from(Buffer.from(item));
  if (isBytes(item)) return Uint8Array.from(item);
  throw new InvalidArgumentError(
    `an item must be a Uint8Array or a string, not ${item === null ? "null" : typeof item}`,
  );
}

function alreadyClosedError(): ClientClosedError {
  return new ClientClosedError("this client is closed; create a new one", false);
}

function closedMidCallError(maybeApplied: boolean): ClientClosedError {
  return new ClientClosedError("this client was closed before the call completed", maybeApplied);
}
