// Downloads the state of groups from the nodes of a running cluster (../../backup/protocol.ts), for an online backup
// (online.ts) or for a replica that is being rebuilt. The leader of a group freezes its state as a "capture", and sends
// it in pieces:
//
//   Plan                  any node lists the cluster's groups
//   for each group:
//     Open(token, group)  the leader captures the group's state under a random token
//     Pull(token, 0...)   the leader returns the capture's pieces, one for each request
//     Close(token)        the leader releases the capture
//
// A node whose data files were deleted keeps its state in memory, but cannot lead. If a group has no leader, a backup
// falls back to the memory of such a node, and warns that it may lack writes.

import { onAbort, withDeadline, type Clock, type KvraftError, type Runtime } from "../../../runtime/index.js";
import { randomToken, type CopyStore, type StateCopy } from "../../../service/internal.js";
import { extendChecksum } from "../../../storage/index.js";
import { Deadline, deadlineOf } from "../../client/deadline.js";
import { hasReason } from "../../protocol/reasons.js";
import { LAST_COPY } from "../../protocol/status.js";
import { BackupError } from "../../backup/errors.js";
import {
  BACKUP_SERVICE,
  type BackupReply,
  type CaptureFormat,
  type Opened,
  type Piece,
  type Plan,
} from "../../backup/protocol.js";
import type { Closable } from "./sharded.js";

/** The means by which a download calls the nodes of one cluster. */
export interface ClusterRoute {
  readonly runtime: Runtime;
  /** Returns the ids of the members that are known now. */
  ids(): readonly number[];
  /** Calls `"Service.Method"` among the admin RPCs of member `id`, as `ClientEnd.call` does. */
  call<R>(id: number, method: string, args: unknown): Promise<R | null>;
  /** Returns an error if retrying cannot help, for example because the client is closed. */
  fatalError(): Error | null;
}

export interface DownloadOptions {
  /** How long one request is retried. Default: `REQUEST_TIMEOUT_MS`, not counting pauses of this process. */
  readonly requestTimeoutMs: number | undefined;
  /** Receives the warning if a group is read from a node's memory. Without it, only a leader's state is accepted. */
  readonly warnOfLoss?: (warning: string) => void;
  /** Called with the size of each piece that has arrived. */
  readonly onPiece?: (group: string, bytes: number) => void;
}

const REQUEST_TIMEOUT_MS = 30_000;
const RETRY_MS = 100;
/** The search for a leader moves on from a silent node after this time. It is longer than a read barrier may take. */
const ATTEMPT_MS = 3000;
const CLOSE_MS = 1000;
/** The refusals after which another node, or the same one later, may accept the request. */
const TRANSIENT = ["NOT_LEADER", "TIMEOUT", "BUSY", "STOPPED"];

/**
 * Copies one group's state from its leader into `store`, to rebuild a replica.
 * @throws BackupError, the signal's reason, or what `store` throws
 */
export async function downloadGroup(
  route: ClusterRoute,
  group: string,
  signal: AbortSignal,
  store: CopyStore,
): Promise<StateCopy> {
  const download = new Download(route, { requestTimeoutMs: 2 * ATTEMPT_MS });
  const stopListening = onAbort(signal, () => download.cancel(signal.reason as Error));
  try {
    const [id, { index }] = await download.open(group);
    return { index, data: await store(index, download.pieces(id)) };
  } finally {
    stopListening();
    await download.close();
  }
}

/** Downloads one group after another: `open` makes a capture, and `pieces` reads and releases it. */
export class Download {
  /** The clock and the length of each request's timeout. */
  readonly clock: Clock;
  readonly requestTimeoutMs: number;
  readonly #options: DownloadOptions;
  #route: ClusterRoute;
  readonly #cancelled = new AbortController();
  /** The latest capture that `open` has asked for. */
  #capture: { token: string; group: string; format: CaptureFormat } = { token: "", group: "", format: null };
  /** The nodes that may hold that capture. */
  readonly #holders = new Set<number>();
  /** The resources to close with the download, in the order of opening. */
  readonly #toClose: Closable[] = [];

  constructor(route: ClusterRoute, options: DownloadOptions) {
    const { clock, timeoutMs } = deadlineOf(route.runtime.clock, options.requestTimeoutMs, REQUEST_TIMEOUT_MS);
    this.clock = clock;
    this.requestTimeoutMs = timeoutMs;
    this.#options = options;
    this.#route = route;
  }

  /** Aborted by `cancel`. The reason is the error to throw. */
  get signal(): AbortSignal {
    return this.#cancelled.signal;
  }

  /** Directs all further requests to another cluster. Call it only between two groups. */
  switchCluster(route: ClusterRoute): void {
    this.#route = route;
  }

  /** Asks any node for the list of the cluster's groups. */
  async fetchPlan(): Promise<Plan> {
    const [, plan] = await this.#askUntilAccepted<Plan>("Plan", [], "no node has answered");
    return plan;
  }

  /** Makes a group's leader capture its state, and returns that node. */
  open(group: string, format: CaptureFormat = null): Promise<[id: number, opened: Opened]> {
    const token = randomToken(this.#route.runtime);
    this.#capture = { token, group, format };
    const args = [token, group, format, /* from memory */ false, /* isPatient */ true];
    return this.#askUntilAccepted<Opened>("Open", args, `group "${group}" has no leader`);
  }

  /** Yields the capture that node `id` has opened. It pulls a piece only when the consumer asks for one. */
  async *pieces(id: number): AsyncGenerator<Uint8Array> {
    const { group } = this.#capture;
    let crc = 0;
    let isLast = false;
    for (let number = 0; !isLast; number++) {
      const piece = await this.#pull(id, number);
      isLast = piece.isLast;
      if (isLast) await this.#releaseCapture();
      this.#options.onPiece?.(group, piece.bytes.length);
      yield piece.bytes;

      // Verify the piece only now. During the `yield`, the consumer has computed the file's own checksum over these
      // bytes. If they are still intact after that, the file's checksum covers the right bytes. A check before the
      // `yield` would miss a bit that flips in memory between the two.
      crc = extendChecksum(crc, piece.bytes);
      if (crc !== piece.crc) throw damagedInTransit(id, group);
    }
  }

  /** Makes the download fail with `error`, and closes it. */
  cancel(error: Error): void {
    this.#cancelled.abort(error);
    // The consumer may never ask for another piece, so its own cleanup may never run.
    void this.close();
  }

  throwIfStopped(): void {
    this.#cancelled.signal.throwIfAborted();
    const error = this.#route.fatalError();
    if (error !== null) throw error;
  }

  /** Returns `resource`, which `close` will close too. */
  closeLater<T extends Closable>(resource: T): T {
    this.#toClose.push(resource);
    return resource;
  }

  async close(): Promise<void> {
    await this.#releaseCapture();
    for (const each of this.#toClose.splice(0).reverse()) await each.close();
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
    let deadline = new Deadline(this.clock, this.requestTimeoutMs);
    const refusals = new Refusals();

    while (deadline.leftMs() > 0) {
      const untried = new Set(this.#route.ids());
      while (untried.size > 0 && deadline.leftMs() > 0) {
        const id = refusals.nextToTry(untried);
        untried.delete(id);
        const reply = await this.#call<T>(id, method, args, ATTEMPT_MS);
        // A node that has not replied may have opened a capture all the same.
        if (method === "Open" && (reply === null || reply.ok)) this.#holders.add(id);
        if (reply === null) continue;
        if (reply.ok) return [id, reply.value];
        refusals.add(id, reply);
        if (reply.isProgressing) {
          deadline = deadline.step();
          untried.add(id);
        }
      }

      // If half of the nodes or more have lost their files, no leader can be elected, so stop waiting for one.
      const withoutFiles = refusals.nodesWithoutFiles().length;
      if (withoutFiles > 0 && 2 * withoutFiles >= new Set(this.#route.ids()).size) break;
      await this.#backOff();
    }

    const mayReadMemory = this.#options.warnOfLoss !== undefined;
    if (mayReadMemory) {
      const fromMemory = await this.#openMemory<T>(refusals.nodesWithoutFiles());
      if (fromMemory !== undefined) return fromMemory;
    }

    // Throw the most telling error.
    if (refusals.lastCopyError !== null) throw refusals.lastCopyError;
    if (mayReadMemory && refusals.nodesWithoutFiles().length > 0) {
      throw new BackupError("UNAVAILABLE", `${LAST_COPY}; no node has sent its memory, so take the backup again`);
    }
    if (refusals.busyError !== null) throw refusals.busyError;
    const advice =
      "check `kvraft status`; if no node says that its files are gone, and the majority is lost for good, use `kvraft backup FILE --from-dir DIR`";
    throw new BackupError("UNAVAILABLE", `${problem} within ${this.requestTimeoutMs} ms; ${advice}`);
  }

  /** Repeats the latest `Open` at each of these nodes, whose files are gone, until one captures its memory. */
  async #openMemory<T>(ids: readonly number[]): Promise<[id: number, value: T] | undefined> {
    const { token, group, format } = this.#capture;
    for (const id of ids) {
      this.#holders.add(id);
      const args = [token, group, format, /* from memory */ true];
      const reply = await this.#call<T>(id, "Open", args, this.requestTimeoutMs);
      if (reply === null || !reply.ok) continue;

      const what = `Since group "${group}" has no leader, it is read from the memory of node ${id}`;
      // This reads: "... keep every node running until this backup is complete. Since group ..."
      this.#options.warnOfLoss?.(
        `${LAST_COPY} until this backup is complete. ${what}; the backup may be behind, and lack acknowledged writes`,
      );
      return [id, reply.value];
    }
    return undefined;
  }

  async #pull(id: number, number: number): Promise<Piece> {
    const deadline = new Deadline(this.clock, this.requestTimeoutMs);
    while (deadline.leftMs() > 0) {
      const reply = await this.#call<Piece>(id, "Pull", [this.#capture.token, number], deadline.leftMs());
      if (reply?.ok) return reply.value;
      if (reply !== null && !TRANSIENT.includes(reply.code)) throw new BackupError(reply.code, reply.message);
      await this.#backOff();
    }
    const what = `node ${id}, which was sending the backup, has not answered for ${this.requestTimeoutMs} ms`;
    throw new BackupError("BACKUP_INTERRUPTED", `${what}; take the backup again`);
  }

  /** Resolves to null if there is no reply in time. */
  async #call<T>(id: number, method: string, args: unknown, timeoutMs: number): Promise<BackupReply<T> | null> {
    this.throwIfStopped();
    const limits = { timeoutMs, signal: this.#cancelled.signal };
    const reply = this.#route.call<BackupReply<T>>(id, `${BACKUP_SERVICE}.${method}`, args);
    try {
      return await withDeadline(this.clock, method, limits, reply);
    } catch (error) {
      // A request that was cancelled in flight may still open a capture.
      if (method === "Open") this.#holders.add(id);
      this.throwIfStopped();
      if ((error as KvraftError).code === "TIMEOUT") return null;
      throw error;
    }
  }

  async #backOff(): Promise<void> {
    this.throwIfStopped();
    await this.clock.sleep(RETRY_MS, this.#cancelled.signal);
  }

  /** Releases the current capture. If a request is lost, the node's idle timeout does it. */
  async #releaseCapture(): Promise<void> {
    const holders = [...this.#holders];
    const { token } = this.#capture;
    this.#holders.clear();
    const close = async (id: number): Promise<unknown> => {
      const reply = this.#route.call(id, `${BACKUP_SERVICE}.Close`, [token]);
      return withDeadline(this.#route.runtime.clock, "Close", { timeoutMs: CLOSE_MS }, reply);
    };
    await Promise.allSettled(holders.map(close));
  }
}

/**
 * Collects what the nodes have said when they refused one request, to choose the next node and the final error. `add`
 * throws if further attempts are useless.
 */
class Refusals {
  busyError: BackupError | null = null;
  /** A refusal which says that so many nodes have lost their files that only memory may hold the data. */
  lastCopyError: BackupError | null = null;
  /** The leader that the latest hint has named. */
  #leader: number | null = null;
  /** The nodes whose files are gone, each with the last log index that it has applied in memory. */
  readonly #memoryIndexes = new Map<number, number>();

  nextToTry(untried: ReadonlySet<number>): number {
    if (this.#leader !== null && untried.has(this.#leader)) return this.#leader;
    return [...untried][0] as number;
  }

  add(id: number, { code, message, leader, memoryIndex }: BackupReply<unknown> & { ok: false }): void {
    const error = new BackupError(code, message);
    if (!TRANSIENT.includes(code)) throw error;
    if (code === "BUSY") this.busyError = error;
    if (hasReason(message, "lastCopy")) this.lastCopyError = error;

    if (memoryIndex === undefined) {
      this.#memoryIndexes.delete(id);
    } else {
      this.#memoryIndexes.set(id, memoryIndex);
    }
    this.#leader = leader ?? this.#leader;
  }

  /** Returns the nodes whose files are gone, first the one that has applied most. */
  nodesWithoutFiles(): number[] {
    return [...this.#memoryIndexes].sort(([, a], [, b]) => b - a).map(([id]) => id);
  }
}

function damagedInTransit(id: number, group: string): BackupError {
  const what = `group "${group}" has arrived from node ${id} with a wrong checksum`;
  const advice = "take the backup again, and if that fails too, check the memory and the network of both machines";
  return new BackupError("BACKUP_INTERRUPTED", `${what}; ${advice}`);
}
