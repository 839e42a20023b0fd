// Keeps one replica free of wrong bytes. The scrubber checks its files against their checksums, the comparer checks its state against
// the other replicas, and the rebuilder replaces a state that a majority contradicts.

import type { Service } from "../../labrpc/internal.js";
import { poll, type Clock } from "../../runtime/index.js";
import { Method, NEVER_OPENED } from "../../service/internal.js";
import type { GroupStatus } from "../protocol/status.js";
import { UnavailableError } from "../protocol/unavailable.js";
import { Comparer, type ComparerOptions } from "./comparer.js";
import { Rebuilder, type RebuilderOptions } from "./rebuilder.js";
import { Scrubber, type ScrubberOptions } from "./scrubber.js";
import type { GroupStorage } from "./storage.js";

const LEADER_WAIT = { intervalMs: 50, timeoutMs: 2500 };

export interface IntegritySettings extends Pick<RebuilderOptions, "copyFrom"> {
  /** The setting `verifyInterval`. */
  readonly intervalMs: number;
  /** Checks further files for an operator, and resolves to the number of damaged ones. */
  readonly scrubOthers?: () => Promise<number>;
}

interface IntegrityOptions extends IntegritySettings, Omit<ComparerOptions, "scrub" | "onDiverged"> {
  readonly myid: number;
  /** Null without persistence. */
  readonly storage: GroupStorage | null;
  readonly takesSnapshots: boolean;
}

export class Integrity {
  /** Asks the leader for a log entry without an effect. */
  readonly logNoop: () => Promise<unknown>;
  readonly #options: IntegrityOptions;
  readonly #scrubber: Scrubber | undefined;
  readonly #comparer: Comparer;
  readonly #rebuilder: Rebuilder;
  #badSnapshots = 0;

  constructor(options: IntegrityOptions) {
    const { replica, storage } = options;
    this.#options = options;
    const logNoop = (this.logNoop = async (): Promise<unknown> => {
      const leader = options.endOf(replica.raft.leaderHint() ?? -1);
      return leader?.call(`${replica.service.name}.${Method.endSession}`, NEVER_OPENED);
    });
    const durable = storage?.durable as ScrubberOptions["storage"] | undefined;
    const scrubber = (this.#scrubber = durable && new Scrubber({ ...options, storage: durable, logNoop }));
    if (storage !== null) storage.durable.onDamage = (error) => scrubber?.onDamage(error);
    const comparer = (this.#comparer = new Comparer({
      ...options,
      scrub: async (onRead) => ((await scrubber?.scrubNow(onRead)) ?? 0) + ((await options.scrubOthers?.()) ?? 0),
      onDiverged: (index, majority) =>
        this.#rebuilder.begin(majority, `this replica differs from nodes ${majority.join(", ")} at entry ${index}`),
    }));
    const replaceFiles = (): Promise<void> => scrubber?.replaceAll() ?? replica.snapshot();
    this.#rebuilder = new Rebuilder({ ...options, comparer, logNoop, replaceFiles });
    if (storage?.divergedFrom) this.#rebuilder.begin(storage.divergedFrom, "this replica had diverged when it stopped");
  }

  /** The RPC service for the other replicas. */
  get service(): Service {
    return this.#comparer.service;
  }

  /** See `Comparer.request`. */
  verify(): Promise<number | null> {
    return this.#comparer.request();
  }

  /** @internal */
  startComparing(): void {
    this.#comparer.schedule();
  }

  /** @internal */
  async scrub(): Promise<void> {
    await this.#scrubber?.scrubSlowly();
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
    return {
      comparison: this.#comparer.status(),
      isRebuilding: this.#options.replica.isRebuilding,
      rebuilds: this.#rebuilder.count,
      badSnapshots: this.#badSnapshots,
    };
  }

  stop(): void {
    this.#scrubber?.stop();
    this.#comparer.stop();
    this.#rebuilder.stop();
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
