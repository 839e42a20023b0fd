import {
  EncodeError,
  getOrMake,
  InvalidArgumentError,
  realRuntime,
  resolveSettings,
  withDeadline,
} from "../../runtime/index.js";
import type { CallOptions, Runtime } from "../../runtime/index.js";
import { RemoteError, type ClientEnd } from "../../labrpc/index.js";
import { StateMachineError } from "../../service/index.js";
import { NODE_SERVICE, type AdminReply } from "../admin.js";
import { configured } from "../config-error.js";
import { resolveCluster, type ResolvedCluster } from "../config.js";
import { NODE_GROUP, sendSettings, type ClusterConfig, type NodeAddress } from "../settings.js";
import { GROUP_SERVICE } from "../group.js";
import { groupEnd } from "../group-routes.js";
import { refusalOf, unlessHopeless } from "../local-end.js";
import { connectTo, resolveLimits, silentLogger } from "../../transport/index.js";
import type { Logger, TcpEnd, TransportLimits } from "../../transport/index.js";
import type { Answers, Command } from "./callback.js";
import { ClientClosedError, GroupStoppedError, NoAddressError, UnknownGroupError } from "./errors.js";
import { checkGroupId, groupName } from "./groups.js";
import { GroupSender } from "./sender.js";

export interface PaxosClientOptions extends Partial<ClusterConfig> {
  /** Items that a group's buffer holds before it is sent. Default 8. */
  readonly sendBufferSize?: number;
  /** An item waits no longer than this for others to go with it, in milliseconds. 0 to 60000, default 5. */
  readonly flushIntervalMs?: number;
  readonly logger?: Logger;
  readonly runtime?: Runtime;
  readonly limits?: Partial<TransportLimits>;
}

const DEFAULT_CLOSE_MS = 10_000;
/** Nodes refuse a client's request of more than 65,536 values, and each item is one. */
const MAX_BATCH_ITEMS = 65_000;
/** Of what a request takes beside its items. */
const REQUEST_BYTES = 256;

/** How long the end of a session is waited for: one that was not ended makes room for others in time. */
const END_MS = 500;

/**
 * Sends items to groups. Each group has a send buffer of its own, which is sent when it is full (`setSendBufferSize`), when
 * its oldest item has waited for `flushIntervalMs`, when it holds 64 KiB, and by `flush` and `close`.
 *
 * The promise of an item gets the answer of the group's callback, from the node that led. Items of one client in one group
 * are applied in the order in which they were submitted, each once, however often they must be sent: through lost answers,
 * new leaders and nodes that come back. A call waits until it has its answer, unless its options limit it.
 *
 * Every call throws InvalidArgumentError (INVALID_ARGUMENT), EncodeError (ENCODE) for what is too large, NoAddressError
 * (NO_ADDRESS) and ClientClosedError (CLOSED) before it sends anything. Later: UnknownGroupError (UNKNOWN_GROUP);
 * GroupStoppedError (GROUP_STOPPED); RefusedError (REFUSED) where most nodes refuse this client; TimeoutError (TIMEOUT), AbortError (ABORTED) and ClientClosedError, of which
 * `maybeApplied` says whether the items may be applied all the same; SessionExpiredError (SESSION_EXPIRED) where the nodes
 * have forgotten this client while the fate of its items was open; ForwardedError with the code of the node that refused.
 */
export class PaxosClient implements AsyncDisposable {
  readonly #runtime: Runtime;
  readonly #logger: Logger;
  readonly #limits: Partial<TransportLimits> | undefined;
  readonly #maxBytes: number;
  readonly #cluster: Pick<ResolvedCluster, "clusterId" | "secret" | "tls">;
  readonly #flushIntervalMs: number;
  #bufferSize: number;
  /** By "host:port", the one to ask first at the front. */
  #places = new Map<string, TcpEnd>();
  readonly #senders = new Map<number, GroupSender>();
  #closing: Promise<void> | undefined;

  /**
   * Connects to `nodes` in the background; without them call `setRemoteAddress` before anything is submitted. One node is
   * enough: it forwards to the leader, and tells where the others are, should it end.
   * @throws ConfigError naming the field.
   */
  constructor(options: PaxosClientOptions = {}) {
    const { sendBufferSize, flushIntervalMs, logger, runtime, limits, ...settings } = options;
    const sending = configured(() => resolveSettings(sendSettings, { sendBufferSize, flushIntervalMs }));
    this.#runtime = runtime ?? realRuntime();
    this.#logger = logger ?? silentLogger;
    this.#limits = limits;
    this.#maxBytes = resolveLimits(limits).maxClientFrameBytes - REQUEST_BYTES;
    this.#flushIntervalMs = sending.flushIntervalMs;
    this.#bufferSize = sending.sendBufferSize;
    const { nodes, ...cluster } = resolveCluster({ ...settings, nodes: settings.nodes ?? [ANY_NODE] });
    this.#cluster = cluster;
    if (settings.nodes !== undefined) for (const node of nodes) this.#addPlace(node.host, node.port, node.id);
  }

  /** How many items each group's buffer holds before it is sent: 1 sends each by itself. Default 8. */
  setSendBufferSize(size: number): void {
    this.#bufferSize = sendSettings.sendBufferSize(size, "sendBufferSize");
    for (const sender of this.#senders.values()) sender.bufferSize = size;
  }

  /** The node to ask first from now on. It must be one of the same cluster as those that this client knows already. */
  setRemoteAddress(host: string, port: number): void {
    if (this.#closing !== undefined) throw closedBefore();
    this.#addPlace(host, port, undefined);
    const key = keyOf(host, port);
    this.#places = new Map([[key, this.#places.get(key) as TcpEnd], ...this.#places]);
    this.#onPlaces();
  }

  /**
   * Puts an item into the buffer of a group. Bytes are copied; a string stands for its UTF-8. Resolves to the answer of the
   * callback: undefined where it gave none.
   */
  async submit(item: Uint8Array | string, group: number, options: CallOptions = {}): Promise<unknown> {
    return this.#add(bytesOf(item), group, options);
  }

  /**
   * Sends items as one batch, behind everything that was submitted before: they stand next to each other in one entry of
   * the log, and no item of anybody else comes between. All are applied, or none. Resolves to their answers.
   */
  async submitAll(
    items: readonly (Uint8Array | string)[],
    group: number,
    options: CallOptions = {},
  ): Promise<unknown[]> {
    if (!Array.isArray(items)) throw new InvalidArgumentError(`submitAll takes a list of items, not ${typeof items}`);
    if (items.length > MAX_BATCH_ITEMS) {
      throw new EncodeError(`submitAll: a batch of ${items.length} items, and ${MAX_BATCH_ITEMS} are allowed`);
    }
    const answers = await this.#add((items as readonly unknown[]).map(bytesOf), group, options);
    return (answers as Answers).map((answer) => answer?.[0]);
  }

  /**
   * Sends what is in the buffer of a group now; without `group`, in all of them. Resolves once everything that was
   * submitted there has its outcome, which the promises of the items tell.
   */
  async flush(group?: number): Promise<void> {
    if (group !== undefined) checkGroupId(group);
    const senders = [...this.#senders].filter(([id]) => group === undefined || id === group);
    for (const [, sender] of senders) sender.flush();
    await Promise.all(senders.map(([, sender]) => sender.idle()));
  }

  /**
   * Refuses further items, sends what is in the buffers, waits for the answers for `timeoutMs` (default 10 s), and closes
   * the connections. What has no answer then fails (CLOSED). Every call waits for the same end.
   */
  close(options: CallOptions = {}): Promise<void> {
    this.#closing ??= this.#close(options);
    return this.#closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #add(command: Command, group: number, options: CallOptions): Promise<unknown> {
    checkGroupId(group);
    if (this.#closing !== undefined) throw closedBefore();
    if (this.#places.size === 0) throw new NoAddressError();
    // An empty batch.
    if (!(command instanceof Uint8Array) && command.length === 0) return command;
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

  #endsOf(group: number): ClientEnd[] {
    return Array.from(this.#places.values(), (node) => {
      return unlessHopeless(groupEnd(node, groupName(group)), () => refusalOf(this.#places.values()));
    });
  }

  #onPlaces(): void {
    for (const [group, sender] of this.#senders) sender.servers = this.#endsOf(group);
  }

  /** Asks a node where the others are, should it end. */
  async #learnFrom(end: TcpEnd): Promise<void> {
    await end.ready();
    const reply = await groupEnd(end, NODE_GROUP).call<AdminReply>(`${NODE_SERVICE}.Status`, []);
    if (!reply?.ok || this.#closing !== undefined) return;
    for (const { id, address } of reply.status.peers) {
      const colon = address.lastIndexOf(":");
      this.#addPlace(address.slice(0, colon).replace(/^\[|\]$/g, ""), Number(address.slice(colon + 1)), id);
    }
    this.#onPlaces();
  }

  #addPlace(host: string, port: number, id: number | undefined): void {
    const key = keyOf(host, port);
    if (this.#places.has(key)) return;
    const end = connectTo({
      ...{ ...this.#cluster, host, port, as: "client", expectNodeId: id === undefined ? "" : String(id) },
      ...{ runtime: this.#runtime, logger: this.#logger, limits: this.#limits },
    });
    this.#places.set(key, end);
    // A node that refuses this client tells it nothing.
    this.#learnFrom(end).catch(() => {});
  }

  async #close(options: CallOptions): Promise<void> {
    const senders = [...this.#senders.values()];
    const limits = { timeoutMs: DEFAULT_CLOSE_MS, ...options };
    try {
      await withDeadline(this.#runtime.clock, "close", limits, this.flush());
      await Promise.allSettled(senders.map((sender) => sender.close({ timeoutMs: END_MS })));
    } catch {
      for (const sender of senders) sender.abort(closedDuring);
    }
    await Promise.all(Array.from(this.#places.values(), (end) => end.close()));
  }
}

/** For the checks of a cluster's settings, where no node is known yet. */
const ANY_NODE: NodeAddress = { id: 1, host: "127.0.0.1", port: 1 };

const keyOf = (host: string, port: number): string => `${host}:${port}`;

function bytesOf(item: unknown): Uint8Array {
  if (typeof item === "string") return Uint8Array.from(Buffer.from(item));
  if (item instanceof Uint8Array) return Uint8Array.from(item);
  throw new InvalidArgumentError(
    `an item must be a Uint8Array or a string, not ${item === null ? "null" : typeof item}`,
  );
}

function closedBefore(): ClientClosedError {
  return new ClientClosedError("this client is closed; make another one", false);
}

function closedDuring(maybeApplied: boolean): ClientClosedError {
  return new ClientClosedError("this client was closed before the call had its answer", maybeApplied);
}
