// Detects and repairs corruption in one replica. Each `Group` has one `Integrity`, which connects three parts. The
// scrubber checks its files against their checksums, the comparer checks its state against the other replicas, and the
// rebuilder replaces a state that a majority contradicts.
//
// A replica whose state was copied from another cannot vouch for that source. So the lineage (lineage.ts) records the
// sources of a copy, until a comparison with independent replicas has confirmed it.

import { snapshotSenders } from "../../../consensus/index.js";
import type { Service } from "../../../labrpc/internal.js";
import { poll, type Clock } from "../../../runtime/index.js";
import { Method, NEVER_OPENED } from "../../../service/internal.js";
import type { StoredSnapshot } from "../../../storage/index.js";
import { reportTo } from "../../../transport/index.js";
import { CHECK_CUSTOM, DIFFERS_AGAIN } from "../../protocol/comparison.js";
import type { GroupStatus } from "../../protocol/status.js";
import { UnavailableError } from "../../protocol/unavailable.js";
import { Comparer, type ComparerOptions } from "./comparer.js";
import { Lineage } from "./lineage.js";
import { Rebuilder, type RebuilderOptions } from "./rebuilder.js";
import { Scrubber, type ScrubberOptions } from "./scrubber.js";
import type { GroupStorage } from "./storage.js";

/** How an operator's request waits for a leader that can begin a comparison. */
const LEADER_WAIT = { intervalMs: 50, timeoutMs: 2500 };
/** How a rebuilt replica retries its request for the comparison that confirms it. */
const CONFIRM_WAIT = { intervalMs: 1000, timeoutMs: 60_000 };
/** How a copy retries asking its source from which nodes that one was copied. */
const SOURCES_WAIT = { intervalMs: 1000, timeoutMs: 10_000 };
/**
 * The comparison that confirms a rebuild waits this long, because a replica that is still busy with the previous one
 * would skip it.
 */
const CONFIRM_AFTER_MS = 1000;

export interface IntegritySettings extends Pick<RebuilderOptions, "copyFrom"> {
  /** The setting `verifyInterval`. */
  readonly intervalMs: number;
  /** Checks further files for an operator, and resolves to the number of damaged ones. */
  readonly scrubOthers?: () => Promise<number>;
}

interface IntegrityOptions
  extends IntegritySettings, Omit<ComparerOptions, "scrub" | "lineage" | "onConfirmed" | "onDiverged"> {
  readonly myid: number;
  /** Null without persistence. */
  readonly storage: GroupStorage | null;
  readonly takesSnapshots: boolean;
  /** @internal Whether the state machine is a program's own. */
  readonly isCustom: boolean;
}

export class Integrity {
  /** Asks the leader for a log entry without an effect. */
  readonly logNoop: () => Promise<unknown>;
  readonly #options: IntegrityOptions;
  readonly #scrubber: Scrubber | undefined;
  readonly #comparer: Comparer;
  readonly #rebuilder: Rebuilder;
  readonly #lineage: Lineage;
  readonly #stopped = new AbortController();
  /** The rebuilds since a comparison last confirmed this replica's state. */
  #unconfirmedRebuilds = 0;
  /**
   * How often this replica has differed from the majority without being rebuilt (see `#onDiverged`), and the log index
   * of the last such comparison, if any.
   */
  readonly #unrepaired: { count: number; index: number | null } = { count: 0, index: null };
  #badSnapshots = 0;

  constructor(options: IntegrityOptions) {
    const { replica, storage } = options;
    this.#options = options;
    this.#lineage = storage?.lineage ?? new Lineage(null);

    const logNoop = async (): Promise<unknown> => {
      const leader = replica.raft.leaderHint();
      if (leader === null) return undefined;
      // The service has no no-op command, but closing a session that was never opened adds an entry and changes
      // nothing.
      return options.endOf(leader)?.call(`${replica.options.name}.${Method.endSession}`, NEVER_OPENED);
    };
    this.logNoop = logNoop;

    // A node without persistence has no files, and so no scrubber.
    if (storage !== null) {
      // A node's own storage always has the optional methods for scrubbing.
      const files = storage.durable as ScrubberOptions["storage"];
      const scrubber = new Scrubber({ ...options, replica: replica.rsm, storage: files, logNoop });
      storage.durable.onDamage = (error) => scrubber.onDamage(error);
      this.#scrubber = scrubber;
    }

    this.#comparer = new Comparer({
      ...options,
      scrub: async (onRead) => {
        const inGroup = (await this.#scrubber?.scrubNow(onRead)) ?? 0;
        const elsewhere = (await options.scrubOthers?.()) ?? 0;
        return inGroup + elsewhere;
      },
      lineage: this.#lineage,
      onConfirmed: (index) => this.#onConfirmed(index),
      onDiverged: (index, majority) => this.#onDiverged(index, majority),
    });

    const replaceFiles = (): Promise<void> => this.#scrubber?.replaceAll() ?? replica.rsm.snapshot();
    this.#rebuilder = new Rebuilder({
      ...options,
      comparer: this.#comparer,
      logNoop,
      replaceFiles,
      onCopied: (node, index) => this.#onCopied(node, index),
      onRebuilt: () => this.#confirmSoon(),
    });

    if (storage?.divergedFrom) this.#rebuild(storage.divergedFrom, "this replica had diverged when it stopped");
  }

  /** The RPC service for the other replicas. */
  get service(): Service {
    return this.#comparer.service;
  }

  /** Whether the state is this replica's own, or a copy that independent replicas have confirmed. */
  get isConfirmed(): boolean {
    const { replica } = this.#options;
    return replica.state.isServing && !replica.rsm.rebuild.isActive && !this.#lineage.isCopy;
  }

  /** Call it for each snapshot, before the storage gets it. */
  onSnapshot({ data, index }: StoredSnapshot): void {
    // The engine notes in `snapshotSenders` which node has sent a snapshot. One that this node took has no sender.
    const sender = snapshotSenders.get(data);
    if (sender !== undefined && this.#options.replica.state.isComparable) this.#onCopied(sender, index);
  }

  /** Asks the leader for a comparison. Resolves to the index of its entry, or to null if no leader has taken it. */
  verify(): Promise<number | null> {
    return this.#comparer.request();
  }

  /** @internal Starts the timer of the periodic comparisons. */
  startComparing(): void {
    this.#comparer.schedule();
  }

  /** @internal Checks the replica's files slowly, in the background. The node calls it periodically. */
  async scrub(): Promise<void> {
    await this.#scrubber?.scrubSlowly();
  }

  /** @internal Checks the replica's files at once and quickly, and resolves to the number of damaged ones. */
  async scrubNow(): Promise<number> {
    return (await this.#scrubber?.scrubNow(() => {})) ?? 0;
  }

  onBadSnapshot(node: number, index: number): void {
    const { group, logger } = this.#options;
    this.#badSnapshots++;
    const what = `the snapshot up to entry ${index} has arrived from node ${node} with a wrong checksum`;
    logger.error(
      { group, node, index },
      `${what}; it is sent again. Check the memory and the network of both machines`,
    );
  }

  status(): Pick<GroupStatus, "comparison" | "isRebuilding" | "rebuilds" | "badSnapshots"> {
    const comparison = this.#comparer.status();
    const differsAgain = comparison !== null && comparison.index === this.#unrepaired.index;
    return {
      comparison: differsAgain ? { ...comparison, differsAgain: true } : comparison,
      isRebuilding: this.#options.replica.rsm.rebuild.isActive,
      // Despite its name, `rebuilds` counts each time that the replica has diverged, even if it was not rebuilt.
      rebuilds: this.#rebuilder.count + this.#unrepaired.count,
      badSnapshots: this.#badSnapshots,
    };
  }

  stop(): void {
    this.#scrubber?.stop();
    this.#comparer.stop();
    this.#rebuilder.stop();
    this.#stopped.abort();
  }

  #onConfirmed(index: number): void {
    const { group, isCustom, logger } = this.#options;
    this.#lineage.confirm(index);
    this.#saveLineage();
    if (this.#unconfirmedRebuilds === 0) return;
    this.#unconfirmedRebuilds = 0;
    const advice = isCustom ? CHECK_CUSTOM : "check this machine's memory";
    logger.warn({ group, index }, `the rebuilt replica agrees with the majority; ${advice}`);
  }

  /**
   * If a custom state machine differs right after a rebuild, the likely cause is its own code, which would spoil every
   * further copy too. So it is not rebuilt again until it has agreed once, or its node restarts.
   */
  #onDiverged(index: number, majority: readonly number[]): void {
    const { group, isCustom, logger } = this.#options;
    const what = `this replica differs from nodes ${majority.join(", ")} at entry ${index}`;
    if (!isCustom || this.#unconfirmedRebuilds === 0) return this.#rebuild(majority, what);
    this.#unrepaired.count++;
    this.#unrepaired.index = index;
    logger.error({ group, index }, `${what} although it was rebuilt, and goes on serving; ${DIFFERS_AGAIN.advice}`);
  }

  #rebuild(majority: readonly number[], why: string): void {
    if (!this.#options.replica.rsm.rebuild.isActive) this.#unconfirmedRebuilds++;
    this.#rebuilder.begin(majority, why);
  }

  /** Records that the state was copied from `node`, and asks that node from which nodes its own state was copied. */
  #onCopied(node: number, index: number): void {
    const { signal } = this.#stopped;
    const fetchSources = async (): Promise<void> => {
      const sources = await poll(this.#options.clock, { ...SOURCES_WAIT, signal }, () =>
        this.#comparer.sourcesOf(node),
      );
      // Add the node's own sources to the lineage. Null means that they are unknown.
      this.#lineage.resolve(node, sources ?? null);
      this.#saveLineage();
    };
    this.#lineage.addCopy(node, index);
    fetchSources().catch(reportTo(this.#options, "asking for the sources of a copy has failed", signal));
  }

  /**
   * Stores from which replicas the state was copied. A failure only leaves an older and more cautious record, and the
   * next snapshot tries again.
   */
  #saveLineage(): void {
    const { signal } = this.#stopped;
    if (signal.aborted) return;
    this.#lineage.save().catch(reportTo(this.#options, "storing the sources of a copy has failed", signal));
  }

  /**
   * Asks for a comparison that confirms a rebuilt state. A repeated rebuild waits for the next periodic one, or a
   * replica that always goes wrong would rebuild without pause.
   */
  async #confirmSoon(): Promise<void> {
    const { clock } = this.#options;
    const { signal } = this.#stopped;
    await clock.sleep(CONFIRM_AFTER_MS, signal);
    await poll(clock, { ...CONFIRM_WAIT, signal }, async () => {
      // Stop if the state has been confirmed meanwhile, or if this rebuild is a repeated one.
      if (this.#unconfirmedRebuilds !== 1) return true;

      // Otherwise retry until no comparison is running here, and a leader has accepted a new, non-urgent one.
      const latest = this.#comparer.status();
      if (latest !== null && !latest.isDone) return false;
      const index = await this.#comparer.request(/* isUrgent */ false);
      return index !== null;
    });
  }
}

/** Begins a comparison in each group, and returns the index of each one's entry. @throws UnavailableError */
export async function beginComparisons(
  groups: ReadonlyMap<string, { readonly integrity: Integrity }>,
  clock: Clock,
): Promise<Record<string, number>> {
  const begin = async (name: string, integrity: Integrity): Promise<[string, number]> => {
    const index = await poll(clock, LEADER_WAIT, async () => (await integrity.verify()) ?? undefined);
    if (index !== undefined) return [name, index];
    throw new UnavailableError(`group ${name} has no leader that could begin a comparison; see "kvraft status"`);
  };
  return Object.fromEntries(await Promise.all(Array.from(groups, ([name, { integrity }]) => begin(name, integrity))));
}
