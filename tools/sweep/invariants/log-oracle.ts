// The base class of the Raft and Paxos oracles. An oracle observes the events of a simulated run, and reports each
// violated invariant. An incarnation is a server on one disk.

import { concatBytes, getOrMake } from "../../../runtime/index.js";
import type { Results } from "../../../service/internal.js";
import { EntryType, snapshotOf, type Snapshot } from "../../../consensus/index.js";
import type { StoredState } from "../../../storage/index.js";
import { DurableState } from "./durable.js";
import { MemberOracle } from "./members.js";
import { hashBytes } from "../hash.js";
import type { ClusterEventOf, ClusterObserver } from "../observer.js";
import type { Invariant } from "../invariant-list.js";

type Effect = { readonly type: string; readonly index?: number };

/** The committed content of a log index. */
export interface CommittedEntry {
  readonly term: number;
  readonly type: number;
}

/**
 * The invariants that hold for the logs of all engines. It tracks the durable state of each server, even one that is
 * down, and checks the layer above the log: services apply the committed entries once and in order, reach equal states,
 * and receive complete snapshots.
 */
export abstract class LogOracle implements ClusterObserver {
  /** The highest index that any server has committed. */
  maxCommitted = 0;
  protected readonly fail: (rule: Invariant, message: string) => void;
  /**
   * The disk of each incarnation, by its slot (the number that `MemberOracle` gives it). A wiped disk stays here,
   * because its replies may still be in flight.
   */
  protected readonly disks: DurableState[];
  protected readonly members: MemberOracle;
  /** The hashes of the snapshots that services took at each index. A correct run has one per index. */
  protected readonly snapshots = new Map<number, Set<number>>();
  /** The last index that each server has applied in its current boot. */
  readonly #applied: number[];
  readonly #results: (number | undefined)[] = [];
  readonly #stateHashes = new Map<number, number>();
  readonly #snapshotStates = new Map<number, number>();

  /** The first `first` of the servers are the bootstrapped members. */
  constructor(servers: number, fail: (rule: Invariant, message: string) => void, first = servers) {
    this.fail = fail;
    this.members = new MemberOracle(servers, first, fail);
    this.disks = Array.from({ length: servers }, () => new DurableState());
    this.#applied = this.disks.map(() => 0);
  }

  /** Returns the committed content of an index, or undefined if it is not committed. */
  protected abstract committedAt(index: number): CommittedEntry | undefined;

  /**
   * Checks that no election that the disks allow now could lose a committed entry, whether or not it ever takes place.
   * It examines every disk, so no event triggers it. The randomized tests of the consensus cores call it after each
   * step.
   */
  abstract checkPossibleElections(): void;

  protected disk(server: number): DurableState {
    return this.disks[this.members.slot(server)] as DurableState;
  }

  wiped({ server, incarnation }: ClusterEventOf<"wiped">): void {
    this.members.wipe(server, incarnation);
    this.disks.push(new DurableState());
  }

  /** Checks a boot's recovered state, and returns its snapshot. `grows` is the invariant that terms never decrease. */
  protected recover(server: number, stored: StoredState, grows: Invariant): Snapshot | null {
    const disk = this.disk(server);
    const before = disk.term;
    const problem = disk.recover(stored);
    if (problem !== null) this.fail("recovery", `server ${server} restarts with ${problem}`);
    if (disk.term < before) this.fail(grows, `server ${server} restarts in ${disk.term} instead of ${before}`);
    return stored.snapshot && snapshotOf(stored.snapshot);
  }

  /** A term, or a ballot, must be durable before a message that carries it is sent. */
  protected checkSaid(server: number, type: string, term: number): void {
    const durable = this.disk(server).term;
    if (term > durable) this.fail("saidDurable", `server ${server} sends ${type} of ${term}; durable is ${durable}`);
  }

  /** Checks that a changed commit index has grown and is reported to the driver. Returns false otherwise. */
  protected checkCommitGrows(server: number, before: number, index: number, effects: readonly Effect[]): boolean {
    if (index < before || !effects.some((effect) => effect.type === "commit" && effect.index === index)) {
      this.fail("commitGrows", `server ${server}: from ${before} to ${index}`);
    }
    return index > before;
  }

  /**
   * Any data-loss alarm is false: in simulations, servers that lost files stay down, and all others have their data.
   */
  protected checkNoDataLossAlarm(server: number, effects: readonly Effect[]): void {
    if (effects.some(({ type }) => type === "amnesia")) {
      this.fail("falseAlarm", `server ${server} says that a follower lacks what it had acknowledged`);
    }
  }

  // ---- the service --------------------------------------------------------------------------------------------------

  protected beginService(server: number, snapshot: Snapshot | null): void {
    this.#applied[server] = snapshot?.index ?? 0;
    if (snapshot !== null) this.#checkSnapshot(server, snapshot);
  }

  applied({ server, index, term, answers }: ClusterEventOf<"applied">): void {
    const committed = this.committedAt(index);
    if (committed?.term !== term) {
      const what = committed === undefined ? "is not committed" : `is of term ${committed.term} elsewhere`;
      this.fail("stateMachineSafety", `server ${server} applies (${index}, term ${term}), which ${what}`);
    }
    this.#checkNext(server, this.#applied[server] as number, index);
    this.#applied[server] = index;
    const hash = hashAnswers(answers);
    const known = this.#results[index];
    if (known === undefined) {
      this.#results[index] = hash;
    } else if (known !== hash) {
      this.fail("stateEqual", `entry ${index} has another result on server ${server}`);
    }
  }

  /** Only entries without a command may be skipped. */
  #checkNext(server: number, before: number, index: number): void {
    if (index <= before) {
      return this.fail("appliedGrows", `server ${server} applies entry ${index} after entry ${before}`);
    }
    for (let skipped = before + 1; skipped < index; skipped++) {
      if (this.committedAt(skipped)?.type === EntryType.command) {
        return this.fail("appliedGrows", `server ${server} applies entry ${index} after ${before}, without ${skipped}`);
      }
    }
  }

  snapshotTaken({ server, index, bytes, stateBytes = bytes, isWhole }: ClusterEventOf<"snapshotTaken">): void {
    getOrMake(this.snapshots, index, () => new Set()).add(hashBytes(bytes));
    this.#checkEqual(this.#snapshotStates, server, index, hashBytes(stateBytes));
    if (!isWhole) this.fail("snapshotWhole", `later writes got into the snapshot of server ${server} at ${index}`);
    if (index > (this.#applied[server] as number)) {
      this.fail("snapshotWhole", `server ${server} takes a snapshot at ${index}, which it has not applied`);
    }
  }

  snapshotRestored({ server, index, bytes }: ClusterEventOf<"snapshotRestored">): void {
    const before = this.#applied[server] as number;
    if (index < before) {
      this.fail("appliedGrows", `server ${server} goes back from entry ${before} to a snapshot at ${index}`);
    }
    this.#applied[server] = index;
    if (!this.snapshots.get(index)?.has(hashBytes(bytes))) {
      this.fail("snapshotWhole", `server ${server} restores ${bytes.length} bytes at ${index} that no server stored`);
    }
  }

  #checkSnapshot(server: number, { index, term, data }: Snapshot): void {
    if (this.committedAt(index)?.term !== term) {
      this.fail(
        "snapshotWhole",
        `server ${server} has stored a snapshot up to (${index}, term ${term}), never committed`,
      );
    } else if (data.isInMemory && !this.snapshots.get(index)?.has(hashBytes(concatBytes(data.parts)))) {
      // A snapshot that is not in memory is checked when it is restored.
      this.fail("snapshotWhole", `server ${server} has stored a snapshot at ${index} that no server took`);
    }
  }

  stateHash({ server, index, hash }: ClusterEventOf<"stateHash">): void {
    this.#checkEqual(this.#stateHashes, server, index, hash);
  }

  #checkEqual(hashes: Map<number, number>, server: number, index: number, hash: number): void {
    const known = getOrMake(hashes, index, () => hash);
    if (known !== hash) {
      this.fail("stateEqual", `server ${server} has a different state at ${index} than other servers`);
    }
  }
}

/** A cheap hash that differs if servers return different results. */
function hashAnswers(answers: Results): number {
  let hash = answers === null ? 1 : 2;
  for (const answer of answers ?? []) {
    const part = typeof answer === "number" ? answer : answer instanceof Uint8Array ? -1 : hashAnswers(answer);
    hash = (Math.imul(hash, 31) + part) | 0;
  }
  return hash;
}
