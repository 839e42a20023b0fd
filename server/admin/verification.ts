// The client's side of `kvraft verify`. It has each group's leader log a comparison, an entry at which every replica
// hashes its state, and then polls the nodes' statuses until every replica has a verdict. The replicas judge and repair
// themselves, so a client that gives up changes nothing.

import { checkOptions, CALL_OPTIONS, InvalidArgumentError, poll, withDeadline } from "../../runtime/index.js";
import type { CallOptions, Clock } from "../../runtime/index.js";
import { USERS_GROUP } from "../config/settings.js";
import { CHECK_CUSTOM, DIFFERS_AGAIN, type Verdict } from "../protocol/comparison.js";
import { allGroups, type GroupStatus, type Sample } from "../protocol/status.js";
import { givenTimeout } from "../client/deadline.js";

/** The options of `KvClient.verify`. By default it takes as long as the replicas make progress. */
export interface VerifyOptions extends CallOptions {
  /** Called after each poll, with the bytes that all nodes together have hashed and read back so far. */
  readonly onProgress?: ((progress: { readonly bytes: number }) => void) | undefined;
}

/** The result of a verification for one group on one node. */
export interface ReplicaVerification {
  readonly node: number;
  readonly group: string;
  /**
   * - `agrees`: a majority has the same state as this replica.
   * - `differs`: a majority has another state. There is a `reason` if the state machine is a custom one.
   * - `conflict`: some replicas differ, and no majority says which are right.
   * - `unconfirmed`: no replica is known to differ, but too few have answered for a majority.
   * - `incomparable`: the state machine has no `canonicalSnapshot`. Its files are still checked.
   * - `unchecked`: the replica took no part, and `reason` says why.
   */
  readonly outcome: Verdict | "incomparable" | "unchecked";
  readonly reason: string | null;
  /** The log index at which the state was hashed, and its checksum there. */
  readonly index: number | null;
  readonly digest: string | null;
  /** Present if the state is an unconfirmed copy of another replica's. The two count once towards a majority. */
  readonly isCopy?: true;
  /** The damaged files that the node has found. It replaces them by itself. */
  readonly damagedFiles: number;
}

/** The result of `KvClient.verify`. */
export interface Verification {
  /** Whether every replica was checked, agrees with a majority, and has no damaged file. */
  readonly isIntact: boolean;
  readonly replicas: readonly ReplicaVerification[];
}

/** The requests that `verify` sends to a cluster. The client supplies them. */
export interface VerifyRoute {
  readonly clock: Clock;
  statuses(): Promise<readonly Sample[]>;
  /** Begins the comparisons, and resolves to the index of each group's entry. */
  begin(): Promise<Readonly<Record<string, number>>>;
}

const POLL_MS = 100;
/** A replica that shows no progress for this long is given up. */
const STALL_MS = 15_000;

export async function verify(route: VerifyRoute, options: VerifyOptions = {}): Promise<Verification> {
  checkOptions("verify", options, [...CALL_OPTIONS, "onProgress"]);
  const { onProgress = () => {}, signal } = options;
  const timeoutMs = givenTimeout(options.timeoutMs);
  const limits = { ...(signal && { signal }), ...(timeoutMs !== undefined && { timeoutMs }) };
  if (typeof onProgress !== "function") throw new InvalidArgumentError("onProgress must be a function", "onProgress");

  const ended = new AbortController();
  const running = run(route, onProgress, ended.signal);
  // The caller gets errors through `withDeadline`. If the limits are invalid, that may fail before it has attached a
  // handler to `running`, whose rejection must not go unhandled then.
  running.catch(() => {});
  return await withDeadline(route.clock, "verify", limits, running).finally(() => ended.abort());
}

async function run(
  route: VerifyRoute,
  onProgress: NonNullable<VerifyOptions["onProgress"]>,
  signal: AbortSignal,
): Promise<Verification> {
  const { clock } = route;
  const indexes = Object.entries(await route.begin());

  // Each round updates one watch for each replica, by node and group. `poll` repeats a round that returns false, and
  // resolves to the outcomes once no replica is still working.
  const watches = new Map<string, ReplicaWatch>();
  // The bytes of all replicas, as of the last round.
  let totalBytes = 0;
  const replicas = await poll(clock, { intervalMs: POLL_MS, signal }, async () => {
    const samples = await route.statuses();
    const outcomes = indexes.flatMap(([group, index]) =>
      samples.map((sample) => {
        const key = `${sample.id} ${group}`;
        if (!watches.has(key)) watches.set(key, new ReplicaWatch(sample.id, group, index));
        return watches.get(key)?.update(sample, clock.now(), totalBytes) ?? null;
      }),
    );
    totalBytes = [...watches.values()].reduce((sum, watch) => sum + watch.bytes, 0);
    onProgress({ bytes: totalBytes });
    return outcomes.every((each) => each !== null) && outcomes;
  });

  const isIntact = replicas.every(
    ({ outcome, damagedFiles }) => (outcome === "agrees" || outcome === "incomparable") && damagedFiles === 0,
  );
  return { isIntact, replicas };
}

/** Follows one replica through the comparison at `index`, or a later one that has superseded it. */
class ReplicaWatch {
  bytes = 0;
  readonly #node: number;
  readonly #group: string;
  readonly #index: number;
  /** A majority's verdict is kept, because a rebuilt replica may agree in the next comparison. */
  #final: ReplicaVerification | null = null;
  /** How far the replica had come when it last made progress, and the time of that. */
  #progress = { index: -1, bytes: -1, atMs: 0 };

  constructor(node: number, group: string, index: number) {
    this.#node = node;
    this.#group = group;
    this.#index = index;
  }

  /** Returns the replica's outcome so far, or null while it is working. `allBytes` is the progress of all replicas. */
  update({ status, error }: Sample, nowMs: number, allBytes: number): ReplicaVerification | null {
    if (this.#final !== null) return this.#final;
    const group = allGroups(status)[this.#group];
    if (group === undefined) return this.#unchecked(error ?? "the node does not have this group");
    if (group.failure !== null) return this.#unchecked(`the group has stopped: ${group.failure}`);
    const outcome = this.#outcomeOf(group);
    if (outcome !== null) return outcome;

    // Progress means that the replica applies entries up to the comparison, or hashes more bytes. A replica that has
    // finished waits for the digests of the others, so their bytes count for it too.
    const index = Math.min(group.appliedIndex, this.#index);
    const bytes = group.comparison?.isDone ? allBytes : this.bytes;
    const hasProgressed = index !== this.#progress.index || bytes !== this.#progress.bytes;
    if (hasProgressed) this.#progress = { index, bytes, atMs: nowMs };
    if (nowMs - this.#progress.atMs < STALL_MS) return null;
    return this.#unchecked(`it has made no progress for ${STALL_MS / 1000} s`);
  }

  #outcomeOf({ appliedIndex, comparison, isCaughtUp, isRebuilding, kind }: GroupStatus): ReplicaVerification | null {
    if (!comparison || comparison.index < this.#index) {
      if (isRebuilding) return this.#unchecked("it had diverged, and is being rebuilt");
      const hasPassed = appliedIndex >= this.#index && isCaughtUp;
      return hasPassed ? this.#unchecked("it has caught up from a snapshot meanwhile") : null;
    }

    const { bytes, damagedFiles, digest, failure, index, isDone, verdict } = comparison;
    this.bytes = bytes;
    if (failure !== null) return this.#unchecked(failure);
    const outcome = digest === null ? "incomparable" : verdict;
    if (!isDone || outcome === null) return null;

    // The system group has the kind "custom" too, but its state machine is not the program's.
    const isProgramsMachine = kind === "custom" && this.#group !== USERS_GROUP;
    let reason: string | null = null;
    if (comparison.differsAgain) {
      // The replica was rebuilt, and still differs.
      reason = `${DIFFERS_AGAIN.text}; ${DIFFERS_AGAIN.advice}`;
    } else if (outcome === "differs" && isProgramsMachine) {
      reason = `its state differs from the majority's, so it copies theirs by itself; ${CHECK_CUSTOM}`;
    }

    const found = { node: this.#node, group: this.#group, outcome, reason, index, digest, damagedFiles } as const;
    // "conflict" and "unconfirmed" can still change when more digests arrive. Any other outcome is kept in `#final`.
    const isFinal = outcome !== "conflict" && outcome !== "unconfirmed";
    if (isFinal) {
      this.#final = found;
      return found;
    }
    // A copy counts as one with its source, which may be the reason why there is no majority yet.
    return comparison.isCopy ? { ...found, isCopy: true } : found;
  }

  #unchecked(reason: string): ReplicaVerification {
    const nothing = { index: null, digest: null, damagedFiles: 0 };
    return { node: this.#node, group: this.#group, outcome: "unchecked", reason, ...nothing };
  }
}
