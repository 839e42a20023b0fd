// Replaces the state of a replica after a comparison (comparer.ts) has shown that it differs from the majority's.
//
// The replica stops serving at once, but goes on voting and storing entries, so the group keeps its majority. It copies
// the whole state from a leader whose state a majority agrees with. A marker file lasts until the replica's
// snapshot of the copied state is durable, because a restart would otherwise serve the wrong state again.

import { withTransferOptions } from "../../../consensus/index.js";
import { Internal, poll, SnapshotBlob, type Clock } from "../../../runtime/index.js";
import type { CopyStore, ServiceReplica, StateCopy } from "../../../service/internal.js";
import type { Directory, DurableStorage } from "../../../storage/index.js";
import { reportTo, type Logger } from "../../../transport/index.js";
import type { Comparer } from "./comparer.js";

/** The name of the marker file. It holds the ids of the nodes in the majority, separated by commas. */
export const DIVERGED_FILE = "diverged";
const MIN_RETRY_MS = 100;
const MAX_RETRY_MS = 5000;
const LEADER_POLL_MS = 100;
/** A search for a majority that waits only for silent voters starts over after this time, with a new comparison. */
const SEARCH_MS = 60_000;

/**
 * Returns the node ids in the marker of a group's directory, or null if there is no marker. An unreadable or malformed
 * marker gives an empty list, and the replica then finds a majority by a new comparison.
 */
export async function readMarker(directory: Directory, names: readonly string[]): Promise<number[] | null> {
  if (!names.includes(DIVERGED_FILE)) return null;
  const text = await directory.read(DIVERGED_FILE).then(
    (bytes) => Buffer.from(bytes).toString(),
    () => "",
  );
  return /^\d+(,\d+)*$/.test(text) ? text.split(",").map(Number) : [];
}

export interface RebuilderOptions {
  readonly group: string;
  readonly myid: number;
  readonly replica: ServiceReplica;
  readonly comparer: Comparer;
  /** Null without persistence. */
  readonly storage: { readonly directory: Directory | null; readonly durable: DurableStorage } | null;
  /** Copies the group's state from node `id`, which must be the leader. @throws KvraftError */
  readonly copyFrom: (id: number, signal: AbortSignal, store: CopyStore) => Promise<StateCopy>;
  /** Called when the state up to entry `index` has arrived from `node`, and before it replaces the wrong one. */
  readonly onCopied: (node: number, index: number) => void;
  readonly onRebuilt: () => Promise<void>;
  /** Asks the leader for a log entry without an effect. */
  readonly logNoop: () => Promise<unknown>;
  /** Resolves once a snapshot of the present state has replaced all of the group's files, which are kept aside. */
  readonly replaceFiles: () => Promise<void>;
  readonly clock: Clock;
  readonly logger: Logger;
}

export class Rebuilder {
  /** The rebuilds that have begun since the node started. */
  count = 0;
  readonly #options: RebuilderOptions;
  readonly #stopped = new AbortController();
  readonly #report: (error: unknown) => undefined;
  /** The voters whose state a majority has confirmed. */
  #trusted: readonly number[] = [];
  /** The marker's writes and removals, which must not overtake each other. */
  #marking: Promise<void> = Promise.resolve();

  constructor(options: RebuilderOptions) {
    this.#options = options;
    this.#report = reportTo(options, "a step of the rebuild has failed", this.#stopped.signal);
  }

  stop(): void {
    this.#stopped.abort();
  }

  /**
   * Stops serving, and rebuilds the state. `majority` are the nodes that are known to be right, and `why` is for the
   * log.
   */
  begin(majority: readonly number[], why: string): void {
    const { group, logger, replica } = this.#options;
    if (replica.rsm.rebuild.isActive) return;
    logger.error({ group }, `${why}; it serves nothing until it has copied the state of the majority`);
    this.#trusted = majority;
    this.count++;
    this.#rebuild(this.count).catch(this.#report);
  }

  /** `ordinal` is the value of `count` for this rebuild. */
  async #rebuild(ordinal: number): Promise<void> {
    const { group, logger, replaceFiles, replica } = this.#options;
    // This call makes the replica stop serving. It then asks for a copy of the state beyond the log index `afterIndex`.
    const rebuilt = replica.rsm.rebuild.start((afterIndex) => this.#fetch(afterIndex));
    const bytes = Buffer.from(this.#trusted.join(","));
    this.#changeMarker(async (directory) => (await directory.create(DIVERGED_FILE, [bytes])).close());
    await Promise.all([rebuilt, this.#avoidLeading()]);
    logger.warn(
      { group },
      "this replica has copied the state of the majority, and serves again; a comparison will check the copy",
    );

    await replaceFiles();
    // If another rebuild has begun meanwhile, the marker must stay.
    if (ordinal === this.count) this.#changeMarker((directory) => directory.removeNow([DIVERGED_FILE]));
    await this.#options.onRebuilt();
  }

  #changeMarker(change: (directory: Directory) => Promise<void>): void {
    const directory = this.#options.storage?.directory ?? null;
    if (directory === null || this.#stopped.signal.aborted) return;
    this.#marking = this.#marking.then(() => change(directory)).catch(this.#report);
  }

  /**
   * Hands leadership on whenever this replica has it during the rebuild. The replica is not barred from elections,
   * because its log may be the only complete one.
   */
  async #avoidLeading(): Promise<void> {
    const { clock, replica } = this.#options;
    const { raft } = replica;
    await poll(clock, { intervalMs: LEADER_POLL_MS, signal: this.#stopped.signal }, async () => {
      if (!replica.rsm.rebuild.isActive) return true;
      const options = withTransferOptions({ among: this.#trusted });
      if (raft.getState().isLeader) await raft.transferLeadership(undefined, options).catch(() => raft.stepDown());
      return false;
    });
  }

  /** Retries until it has a copy of the state at an index above `afterIndex`. Resolves to null after `stop`. */
  async #fetch(afterIndex: number): Promise<StateCopy | null> {
    const { signal } = this.#stopped;
    for (let pauseMs = MIN_RETRY_MS; !signal.aborted; pauseMs = Math.min(2 * pauseMs, MAX_RETRY_MS)) {
      const copy = await this.#copyFromLeader().catch(this.#report);
      // A copy's data are "gone" if they were only in a temporary file, and that file has been closed since.
      if (copy && copy.index > afterIndex && !copy.data.isGone && !signal.aborted) return copy;

      copy?.data.release();
      await this.#options.clock.sleep(pauseMs, signal).catch(() => {});
    }
    return null;
  }

  /** Copies the leader's state. Resolves to undefined if no other node leads, or if no majority confirms the leader. */
  async #copyFromLeader(): Promise<StateCopy | undefined> {
    const { copyFrom, logNoop, myid, onCopied, replica } = this.#options;
    const leader = replica.raft.leaderHint();
    if (leader === null || leader === myid) return undefined;
    if (!this.#trusted.includes(leader)) await this.#findMajority();
    if (!this.#trusted.includes(leader)) return undefined;

    // The copy must have a higher index than any snapshot of the wrong state, so an idle group needs a new entry.
    await logNoop();
    const copy = await copyFrom(leader, this.#stopped.signal, this.#holdCopy);
    onCopied(leader, copy.index);
    return copy;
  }

  /**
   * Holds a copy while it arrives. A large copy goes into a temporary file, because memory may not hold it beside the
   * wrong state. The next snapshot removes the file.
   */
  readonly #holdCopy: CopyStore = async (index, bytes) => {
    const durable = this.#options.storage?.durable;
    // `take` streams the bytes into a file of the storage.
    if (durable?.take !== undefined) {
      // The copy is about as large as this replica's own snapshot.
      const expectedBytes = durable.stats().snapshotBytes;
      const maxBytesInMemory = durable[Internal.paging]?.memoryBytes ?? Infinity;
      if (expectedBytes > maxBytesInMemory) return durable.take(index, bytes, /* isScratch */ true);
    }

    const parts: Uint8Array[] = [];
    for await (const part of bytes) parts.push(part);
    return new SnapshotBlob(parts);
  };

  /**
   * Has the other replicas compare their states again, because the leader took no part in the last comparison, or was
   * wrong too. Any majority is trusted here, even one whose states were copied from each other (lineage.ts), because
   * this replica's state is already known to be wrong.
   */
  async #findMajority(): Promise<void> {
    const { clock, comparer } = this.#options;
    const index = await comparer.request();
    if (index === null) return;

    // `collect` polls the voters for the digests of their states until the callback returns true. Wait as long as some
    // voter is still computing its digest (`isPending`). Wait for a voter that does not answer (`isSilent`) only while
    // there is no majority, and only until the deadline.
    const deadlineMs = clock.now() + SEARCH_MS;
    const { majority } = await comparer.collect(index, this.#stopped.signal, (found) => {
      const keepsWaiting =
        found.isPending || (found.isSilent && found.majority.length === 0 && clock.now() < deadlineMs);
      return !keepsWaiting;
    });
    if (majority.length > 0) this.#trusted = majority;
  }
}
