// The receiving side of an online backup (protocol.ts). It finds each group's leader, has it freeze the group's state
// (a capture), pulls one piece whenever the reader of the stream asks for more, and writes the file format. Remote
// clients and nodes differ only in their `BackupRoute`. If the cluster holds a shard map, the clusters of the store's
// groups follow it in the same file (sharded.ts).
//
//   Plan                  any node lists the cluster's groups
//   for each group:
//     Open(token, group)  the leader captures the group's state under a random token
//     Pull(token, 0...)   the leader returns the capture's pieces, one for each request
//     Close(token)        the leader releases the capture
//
// A node whose data files were deleted keeps its state in memory, but cannot lead. If a group has no leader, the backup
// falls back to the memory of such a node, and warns that it may lack writes.

import {
  AbortError,
  checkOptions,
  emitWarning,
  interruptible,
  InvalidArgumentError,
  KvraftError,
  nonEmpty,
  number,
  onAbort,
  oneOf,
  refusal,
  timeOfDay,
  watchDeadline,
  withDeadline,
} from "../../runtime/index.js";
import { extendChecksum } from "../../storage/index.js";
import type { CallOptions, Clock, Runtime } from "../../runtime/index.js";
import { randomToken, type CopyStore, type StateCopy } from "../../service/internal.js";
import { ShardMemberAt, type ShardController, type ShardGroup } from "../../shards/internal.js";
import { deadlineOf, type Deadline } from "../client/deadline.js";
import { RELEASE } from "../config/release.js";
import { DEFAULT_GROUP } from "../config/settings.js";
import { hasReason } from "../protocol/reasons.js";
import { LAST_COPY } from "../protocol/status.js";
import { BackupError } from "./errors.js";
import { noSuchStore } from "./etcd-format.js";
import { writeBackup, type BackupPart } from "./format.js";
import { COMMON_OPTIONS, FORMATS, progressOf, type BackupOptions } from "./options.js";
import { BACKUP_SERVICE, type BackupReply, type Opened, type Piece, type Plan, type PlannedGroup } from "./protocol.js";
import { IDLE_MS } from "./sender.js";
import { inGroup, PausedStore, type Closable } from "./sharded.js";

/** The means by which a backup calls the nodes of one cluster. */
export interface BackupRoute {
  readonly runtime: Runtime;
  /** Returns the ids of the members that are known now. */
  ids(): readonly number[];
  /** Calls `"Service.Method"` in the group "node" of member `id`, as `ClientEnd.call` does. */
  call<R>(id: number, method: string, args: unknown): Promise<R | null>;
  /** Returns an error if retrying cannot help, for example because the client is closed. */
  fatalError(): Error | null;
  /** Absent if the route cannot leave its cluster. */
  readonly shards?: ShardRoutes;
}

/** Connects a backup from the cluster that holds a shard map to the other clusters of the sharded store. */
export interface ShardRoutes {
  /** The client's own group. Its map is the one to back up if the cluster holds several. */
  readonly group: string;
  /** Calls `listener` whenever `fatalError` may have a new result. Returns the function that unsubscribes it. */
  onChange(listener: () => void): () => void;
  /** Returns a controller of the map in one of the cluster's groups. `clock` measures its timeouts. */
  openMap(group: string, clock: Clock): Closable & { readonly controller: ShardController };
  openCluster(group: ShardGroup): Closable & { readonly route: BackupRoute };
}

const REQUEST_TIMEOUT_MS = 30_000;
const RETRY_MS = 100;
/** The search for a leader moves on from a silent node after this time. It is longer than a read barrier may take. */
const ATTEMPT_MS = 3000;
const CLOSE_MS = 1000;
/**
 * The backup is refused after this many rounds in which only nodes of a release without online backup have answered.
 * One round is not enough, because newer nodes may still be connecting.
 */
const OLD_ROUNDS = 5;
/** The refusals after which another node, or the same one later, may accept the request. */
const TRANSIENT = ["NOT_LEADER", "TIMEOUT", "BUSY", "STOPPED"];

/**
 * Returns a backup of all groups, or of one in etcd's format. Nothing is sent before the first read of the stream.
 * @throws InvalidArgumentError at once. All other errors come from the stream.
 */
export function onlineBackup(route: BackupRoute, options: BackupOptions = {}): AsyncIterable<Uint8Array> {
  checkOptions("backup", options, [...COMMON_OPTIONS, "requestTimeoutMs", "format", "group", "onLoss"]);
  const { format = "kvraft", group = route.shards?.group ?? DEFAULT_GROUP } = options;
  const isForEtcd = oneOf(FORMATS)(format, "format") === "etcd";
  if (!isForEtcd && options.group !== undefined) {
    throw new InvalidArgumentError('group needs the format "etcd"; any other backup covers all groups', "group");
  }
  const download = new Download(route, options);
  const bytes = isForEtcd ? download.etcdFile(nonEmpty(group, "group")) : writeBackup(download.parts());
  return interruptible(bytes, () =>
    download.cancel(new AbortError("the reader has left the backup", false, undefined)),
  );
}

/**
 * Copies one group's state from its leader into `store`. @throws BackupError, the signal's reason, or what `store`
 * throws
 */
export function downloadGroup(
  route: BackupRoute,
  group: string,
  signal: AbortSignal,
  store: CopyStore,
): Promise<StateCopy> {
  return new Download(route, { requestTimeoutMs: 2 * ATTEMPT_MS }).copyOf(group, signal, store);
}

/** One running backup, or one copy of a group for a replica that is being rebuilt. */
class Download {
  /** The route to the cluster that is being copied. */
  #route: BackupRoute;
  readonly #options: CallOptions;
  readonly #warnOfLoss: (warning: string) => void;
  /** Set if the copy rebuilds a replica. It must then come from the leader, and not from another node's memory. */
  #needsLeader = false;
  /** The template for the timeout of a request: `step()` starts a new timeout of the same length, on the same clock. */
  readonly #requestTimeout: Deadline;
  readonly #progress: ReturnType<typeof progressOf>;
  /** Aborted when the caller's deadline passes or its signal fires. The reason is the error to throw. */
  readonly #cancelled = new AbortController();
  /** The random token that names the current capture, and the nodes that may hold a capture with that token. */
  #token = "";
  readonly #holders = new Set<number>();
  /**
   * The resources that a sharded store's backup must close, in the order of opening: the pause of shard moves, and
   * connections.
   */
  readonly #toClose: Closable[] = [];
  #createdAtMs = 0;
  #totalBytes = 0;

  constructor(route: BackupRoute, options: BackupOptions) {
    const { requestTimeoutMs } = options;
    if (requestTimeoutMs !== undefined) number(1, Infinity)(requestTimeoutMs, "requestTimeoutMs");
    this.#route = route;
    this.#options = options;
    this.#requestTimeout = deadlineOf(route.runtime.clock, requestTimeoutMs, REQUEST_TIMEOUT_MS);
    this.#warnOfLoss = typeof options.onLoss === "function" ? options.onLoss : emitWarning;
    this.#progress = progressOf(options);
  }

  parts(): AsyncGenerator<BackupPart> {
    return this.#run((plan) => {
      this.#totalBytes = plan.groups.reduce((sum, { bytes }) => sum + bytes, 0);
      const maps = plan.groups.filter(({ role }) => role?.hasMap);
      const map = maps.find(({ name }) => name === this.#route.shards?.group) ?? maps[0];
      // Without a shard map, the backup covers only this cluster. `checkRestorable` throws if that would be useless.
      if (map === undefined) return this.#streamCluster(checkRestorable(plan), null);
      return this.#cancelIfStalled(this.#streamShardedStore(plan, map));
    });
  }

  /** Yields one group in etcd's format, which its leader writes. */
  etcdFile(group: string): AsyncGenerator<Uint8Array> {
    return this.#run((plan) => this.#streamEtcdFile(plan, group));
  }

  async *#streamEtcdFile(plan: Plan, name: string): AsyncGenerator<Uint8Array> {
    const stores = plan.groups.filter(({ kind }) => kind === "kv");
    const group = stores.find((each) => each.name === name);
    if (group === undefined) {
      throw noSuchStore(
        name,
        stores.map((each) => each.name),
      );
    }
    this.#totalBytes = group.bytes;
    const [id, { format }] = await this.#capture(name, "etcd");
    if (format === undefined) throw unsupported(id, "etcd's format");
    // The caller gets copies, because each piece is verified after it has been yielded.
    for await (const bytes of this.#streamPieces(id, name)) if (bytes.length > 0) yield bytes.slice();
  }

  /** Asks a node for the plan, which lists the cluster's groups, and follows it within the caller's deadline. */
  async *#run<T>(follow: (plan: Plan) => AsyncIterable<T>): AsyncGenerator<T> {
    const { runtime } = this.#route;
    const refused = refusal("backup", this.#options);
    if (refused !== undefined) throw refused;
    const stopWatching = watchDeadline(runtime.clock, "backup", this.#options, (makeError) =>
      this.cancel(makeError(/* maybeApplied */ false)),
    );
    try {
      this.#createdAtMs = timeOfDay(runtime);
      yield* follow(await this.#fetchPlan());
    } finally {
      stopWatching?.();
      await this.#close();
    }
  }

  async copyOf(group: string, signal: AbortSignal, store: CopyStore): Promise<StateCopy> {
    this.#needsLeader = true;
    const release = onAbort(signal, () => this.cancel(signal.reason as Error));
    try {
      const [id, { index }] = await this.#capture(group);
      return { index, data: await store(index, this.#streamPieces(id, group)) };
    } finally {
      release();
      await this.#close();
    }
  }

  cancel(error: Error): void {
    this.#cancelled.abort(error);
    // The reader may never ask for another part, so the generator's cleanup may never run.
    void this.#close();
  }

  async #close(): Promise<void> {
    await this.#releaseCapture();
    for (const each of this.#toClose.splice(0).reverse()) await each.close();
  }

  #closeLater<T extends Closable>(each: T): T {
    this.#toClose.push(each);
    return each;
  }

  async #fetchPlan(): Promise<Plan> {
    const [, plan] = await this.#askUntilAccepted<Plan>("Plan", [], "no node has answered");
    return plan;
  }

  /** Yields the map's cluster, and then each cluster with a group that the backup still lacks. */
  async *#streamShardedStore(plan: Plan, map: PlannedGroup): AsyncGenerator<BackupPart> {
    const home = this.#route;
    const { shards } = home;
    if (shards === undefined) {
      const advice = "use `kvraft backup FILE`, or backup() of a client from connect()";
      throw new BackupError(
        "BACKUP_UNSUPPORTED",
        `this store is sharded, and a node backs up only its own cluster; ${advice}`,
      );
    }

    // Closing the client must also close the connections to the other clusters.
    const unsubscribe = shards.onChange(() => {
      const error = home.fatalError();
      if (error !== null) this.cancel(error);
    });
    this.#closeLater({ close: async () => unsubscribe() });

    // Pause the moves of shards. If the backup is cancelled meanwhile, the `finally` throws the reason for that, in
    // place of whatever error it has caused in `begin`.
    const { controller } = this.#closeLater(shards.openMap(map.name, this.#requestTimeout.clock));
    const paused = this.#closeLater(
      new PausedStore(controller, this.#cancelled.signal, this.#requestTimeout.timeoutMs),
    );
    await paused.begin(map.mapInMemory).finally(() => this.#throwIfStopped());

    // Add the groups of other clusters to the estimated size.
    const local = new Set(plan.groups.map(({ role }) => role?.member?.[ShardMemberAt.name]));
    for (const { group, bytes } of paused.groups) if (!local.has(group.name)) this.#totalBytes += bytes;

    // The map's group goes first, because a restore takes the first map in the file for that of the store.
    yield* this.#streamCluster(
      { ...plan, groups: [map, ...plan.groups.filter((each) => each !== map)] },
      paused,
      /* isSharded */ true,
    );
    for (const { group } of paused.groups) {
      // Skip a group that was copied with an earlier cluster.
      if (paused.has(group)) continue;
      this.#throwIfStopped();
      this.#route = this.#closeLater(shards.openCluster(group)).route;
      try {
        yield* this.#streamCluster(await this.#fetchPlan(), paused);
      } catch (error) {
        throw this.#cancelled.signal.aborted ? error : inGroup(group, error);
      }
      await paused.check(group);
    }

    // End the pause. This throws if a shard has moved in spite of it. Again, a cancellation takes precedence.
    await paused.finish().finally(() => this.#cancelled.signal.throwIfAborted());
  }

  /**
   * Cancels the backup if the reader stalls, which would otherwise keep shard moves paused for as long as this process
   * lives.
   */
  async *#cancelIfStalled(parts: AsyncIterable<BackupPart>): AsyncGenerator<BackupPart> {
    const { clock } = this.#route.runtime;
    const what = `the reader has taken nothing for ${IDLE_MS} ms, so shards may move again; take the backup again`;
    for await (const part of parts) {
      const timer = clock.setTimeout(() => this.cancel(new BackupError("BACKUP_INTERRUPTED", what)), IDLE_MS);
      const release = onAbort(this.#cancelled.signal, () => clock.clearTimeout(timer));
      try {
        yield part;
      } finally {
        release();
        clock.clearTimeout(timer);
      }
    }
  }

  /** Yields a cluster's header and its groups. `paused` is null unless the backup is of a sharded store. */
  async *#streamCluster(plan: Plan, paused: PausedStore | null, isSharded = false): AsyncGenerator<BackupPart> {
    const { clusterId, clusterIdentity, engine, groups } = plan;
    const about = { createdAtMs: this.#createdAtMs, source: "online", release: RELEASE, clusterId, engine } as const;
    yield {
      type: "header",
      header: {
        ...about,
        ...(clusterIdentity && { clusterIdentity }),
        groups: groups.map(({ name }) => name),
        ...(isSharded && { isSharded }),
      },
    };
    for (const group of groups) yield* this.#streamGroup(group, paused);
  }

  async *#streamGroup(
    { name, kind, role: plannedRole }: PlannedGroup,
    paused: PausedStore | null,
  ): AsyncGenerator<BackupPart> {
    const [id, { index, term, role }] = await this.#capture(name);
    // `role` is the group's part in a sharded store. A plain group has none.
    if (role !== undefined && plannedRole === undefined && paused === null) {
      throw new BackupError("BACKUP_INTERRUPTED", `group "${name}" has become sharded; take the backup again`);
    }
    if (role !== undefined) paused?.onCaptured(name, role);
    yield { type: "group", group: { name, kind, index, term } };
    for await (const bytes of this.#streamPieces(id, name)) yield { type: "snapshot", bytes };
  }

  /**
   * Makes a group's leader capture its state, and returns that node. `format` is a rest parameter so that the request
   * has no third argument unless etcd's format is wanted.
   */
  #capture(group: string, ...format: [] | ["etcd"]): Promise<[id: number, opened: Opened]> {
    this.#token = randomToken(this.#route.runtime);
    return this.#askUntilAccepted<Opened>("Open", [this.#token, group, ...format], `group "${group}" has no leader`);
  }

  async *#streamPieces(id: number, name: string): AsyncGenerator<Uint8Array> {
    for (let next = 0, crc = 0, isLast = false; !isLast; next++) {
      const piece = await this.#pull(id, next);
      // A node of release 0.2.0 sends no checksum, but repeats its last piece on request. Comparing the two copies
      // detects damage in transit.
      const expected = piece.crc ?? extendChecksum(crc, (await this.#pull(id, next)).bytes);
      isLast = piece.isLast;
      if (isLast) await this.#releaseCapture();
      this.#progress(name, piece.bytes.length, this.#totalBytes);
      yield piece.bytes;

      // Verify the piece only now. During the `yield`, the consumer has computed the file's own checksum over these
      // bytes. If they are still intact after that, the file's checksum covers the right bytes. A check before the
      // `yield` would miss a bit that flips in memory between the two.
      crc = extendChecksum(crc, piece.bytes);
      if (crc !== expected) throw damagedInTransit(id, name);
    }
  }

  /**
   * Tries the nodes in turn, a hinted leader first, until one accepts the request. Returns that node and its result.
   * It repeats such rounds until the request's timeout, and then falls back to a node's memory.
   * `problem` begins the error message if no node accepts.
   */
  async #askUntilAccepted<T>(
    method: "Plan" | "Open",
    args: readonly unknown[],
    problem: string,
  ): Promise<[id: number, value: T]> {
    const deadline = this.#requestTimeout.step();
    let leader: number | null = null;
    let busy: KvraftError | null = null;
    // A refusal which says that so many nodes have lost their files that only memory may hold the data.
    let lastCopy: KvraftError | null = null;
    // The nodes whose files are gone, each with the last log index that it has applied in memory.
    const memoryIndexes = new Map<number, number>();

    for (let roundsWithOnlyOld = 0; deadline.leftMs() > 0; await this.#backOff()) {
      const untried = new Set(this.#route.ids());
      // A node of this round whose release has no online backup, if there is one.
      let oldNode: number | null = null;
      let hasNewerNodeAnswered = false;
      while (untried.size > 0 && deadline.leftMs() > 0) {
        const id: number = leader !== null && untried.has(leader) ? leader : ([...untried][0] as number);
        untried.delete(id);
        const reply: BackupReply<T> | "old" | null = await this.#call<T>(id, method, args, ATTEMPT_MS);
        if (reply === "old") {
          if (id === leader) throw unsupported(id);
          oldNode = id;
          continue;
        }

        // A node that has not replied may have opened a capture all the same.
        if (method === "Open" && (reply === null || reply.ok)) this.#holders.add(id);
        if (reply === null) continue;
        if (reply.ok) return [id, reply.value];

        // The node has refused. Keep what the refusal says, for the next attempt and for the final error.
        const error = new BackupError(reply.code, reply.message);
        if (!TRANSIENT.includes(reply.code)) throw error;
        if (reply.code === "BUSY") busy = error;
        if (hasReason(reply.message, "lastCopy")) lastCopy = error;
        if (reply.memoryIndex === undefined) {
          memoryIndexes.delete(id);
        } else {
          memoryIndexes.set(id, reply.memoryIndex);
        }
        hasNewerNodeAnswered = true;
        leader = reply.leader ?? leader;
      }

      if (oldNode !== null && !hasNewerNodeAnswered && ++roundsWithOnlyOld === OLD_ROUNDS) throw unsupported(oldNode);
      // If half of the nodes or more have lost their files, no leader can be elected, so stop waiting for one.
      if (memoryIndexes.size > 0 && 2 * memoryIndexes.size >= new Set(this.#route.ids()).size) break;
    }

    // No node has accepted. Fall back to the memory of a node whose files are gone.
    const fromMemory = this.#needsLeader ? undefined : await this.#openMemory<T>(memoryIndexes, args);
    if (fromMemory !== undefined) return fromMemory;

    // Throw the most telling error. `LAST_COPY` is a warning that ends in "keep every node running".
    if (lastCopy !== null) throw lastCopy;
    if (memoryIndexes.size > 0 && !this.#needsLeader) {
      throw new BackupError("UNAVAILABLE", `${LAST_COPY}; no node has sent its memory, so take the backup again`);
    }
    const advice =
      "check `kvraft status`; if no node says that its files are gone, and the majority is lost for good, use `kvraft backup FILE --from-dir DIR`";
    throw busy ?? new BackupError("UNAVAILABLE", `${problem} within ${this.#requestTimeout.timeoutMs} ms; ${advice}`);
  }

  async #pull(id: number, piece: number): Promise<Piece> {
    for (const deadline = this.#requestTimeout.step(); deadline.leftMs() > 0; await this.#backOff()) {
      const reply = await this.#call<Piece>(id, "Pull", [this.#token, piece], deadline.leftMs());
      if (reply === "old") throw unsupported(id);
      if (reply?.ok) return reply.value;
      if (reply !== null && !TRANSIENT.includes(reply.code)) throw new BackupError(reply.code, reply.message);
    }
    const what = `node ${id}, which was sending the backup, has not answered for ${this.#requestTimeout.timeoutMs} ms`;
    throw new BackupError("BACKUP_INTERRUPTED", `${what}; take the backup again`);
  }

  /**
   * Captures the memory of the node that has applied most, among those whose files are gone. The second parameter holds
   * the arguments of the refused `Open` request. Only refusals of `Open` fill `indexes`.
   */
  async #openMemory<T>(
    indexes: ReadonlyMap<number, number>,
    [token, group, format = null]: readonly unknown[],
  ): Promise<[id: number, value: T] | undefined> {
    for (const [id] of [...indexes].sort(([, a], [, b]) => b - a)) {
      this.#holders.add(id);
      const reply = await this.#call<T>(
        id,
        "Open",
        [token, group, format, /* from memory */ true],
        this.#requestTimeout.timeoutMs,
      );
      if (reply === "old" || reply?.ok !== true) continue;
      const what = `Since group "${group as string}" has no leader, it is read from the memory of node ${id}`;
      // This reads: "... keep every node running until this backup is complete. Since group ..."
      this.#warnOfLoss(
        `${LAST_COPY} until this backup is complete. ${what}; the backup may be behind, and lack acknowledged writes`,
      );
      return [id, reply.value];
    }
    return undefined;
  }

  /** Resolves to null if there is no reply in time, and to "old" if the node's release has no online backup. */
  async #call<T>(id: number, method: string, args: unknown, timeoutMs: number): Promise<BackupReply<T> | "old" | null> {
    this.#throwIfStopped();
    const limits = { timeoutMs, signal: this.#cancelled.signal };
    const reply = this.#route.call<BackupReply<T>>(id, `${BACKUP_SERVICE}.${method}`, args);
    try {
      return await withDeadline(this.#requestTimeout.clock, method, limits, reply);
    } catch (error) {
      // A request that was cancelled in flight may still open a capture.
      if (method === "Open") this.#holders.add(id);
      this.#throwIfStopped();
      const { code } = error as KvraftError;
      if (code === "TIMEOUT") return null;
      if (code !== "UNKNOWN_SERVICE") throw error;
      this.#holders.delete(id);
      return "old";
    }
  }

  async #backOff(): Promise<void> {
    this.#throwIfStopped();
    await this.#requestTimeout.clock.sleep(RETRY_MS, this.#cancelled.signal);
  }

  #throwIfStopped(): void {
    this.#cancelled.signal.throwIfAborted();
    const error = this.#route.fatalError();
    if (error !== null) throw error;
  }

  /** Releases the current capture. If a request is lost, the node's idle timeout does it. */
  async #releaseCapture(): Promise<void> {
    const holders = [...this.#holders];
    const token = this.#token;
    this.#holders.clear();
    const close = async (id: number): Promise<unknown> => {
      const reply = this.#route.call(id, `${BACKUP_SERVICE}.Close`, [token]);
      return withDeadline(this.#route.runtime.clock, "Close", { timeoutMs: CLOSE_MS }, reply);
    };
    await Promise.allSettled(holders.map(close));
  }
}

/**
 * Returns the plan of a cluster without a shard map.
 * @throws BackupError if all its data groups belong to a sharded store, which cannot be restored without its map
 */
function checkRestorable(plan: Plan): Plan {
  const groups = plan.groups.filter(({ kind }) => kind !== "system");
  const { member, mapAddress } = groups[0]?.role ?? {};
  if (!member || groups.some(({ role }) => role === undefined)) return plan;
  const what = `this cluster is group ${JSON.stringify(member[ShardMemberAt.name])} of a sharded store, and cannot be restored alone`;
  const advice = `back up the whole store from the cluster with the shard map${mapAddress ? ` (${mapAddress})` : ""}`;
  throw new BackupError("BACKUP_UNSUPPORTED", `${what}; ${advice}`);
}

function damagedInTransit(id: number, group: string): BackupError {
  const what = `group "${group}" has arrived from node ${id} with a wrong checksum`;
  const advice = "take the backup again, and if that fails too, check the memory and the network of both machines";
  return new BackupError("BACKUP_INTERRUPTED", `${what}; ${advice}`);
}

function unsupported(id: number, feature = "online backup"): BackupError {
  const advice = "upgrade it, or stop one node and use `kvraft backup FILE --from-dir DIR`";
  return new BackupError("BACKUP_UNSUPPORTED", `node ${id} runs a release without ${feature}; ${advice}`);
}
