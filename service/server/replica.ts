// One server's replica of a service: the log and its apply loop (rsm.ts), whose entries pass the client sessions
// (sessions/sessions.ts), which deduplicate retries, on their way to the state machine. The leader also writes versions
// (upgrader.ts), its clock and its size limits (proposer.ts) into the log, so that all replicas agree.
//
// A replica knows nothing of RPCs. A server puts `Handlers` (handlers.ts) in front of it.

import { resolveReplicaConfig, type ReplicatedLog } from "../../consensus/index.js";
import { clusterTag, EntryKind, type Entry } from "../entries.js";
import { Method } from "../messages.js";
import { NO_LIMITS } from "../state-machine.js";
import { FIRST_CLUSTER_VERSION, FIRST_RULES, newestClusterVersion, type Versions } from "../versions.js";
import { CatchUp } from "./catch-up.js";
import { peersOf } from "./member-ends.js";
import { handlerOptionsOf, maxVersionsOf, type HandlerOptions, type ServiceOptions } from "./options.js";
import { Proposer } from "./proposer.js";
import { Rsm } from "./rsm.js";
import { Sessions, type Results } from "./sessions/sessions.js";
import { Upgrader } from "./upgrader.js";

/** A healthy server answers a version poll within this time, or within an election timeout if that is longer. */
const MIN_POLL_TIMEOUT_MS = 1000;
/** A server has caught up if its lag is below this, or below an election timeout if that is longer. */
const MIN_LAG_LIMIT_MS = 1000;

export class ServiceReplica<C = unknown, R = unknown, Q = unknown, A = unknown> {
  readonly options: HandlerOptions<C, R, Q, A>;
  /** The replicated state: the sessions, limits and versions, around the state machine. */
  readonly state: Sessions<C, R>;
  readonly rsm: Rsm<Entry<C>, Results>;
  readonly raft: ReplicatedLog;
  readonly catchUp: CatchUp;
  readonly proposer: Proposer<C, R>;
  readonly upgrader: Upgrader;
  readonly #lagLimitMs: number;

  /** Starts the log, and begins to restore the stored snapshot. */
  constructor(options: ServiceOptions<C, R, Q, A>) {
    this.options = handlerOptionsOf(options);
    const maxVersions = maxVersionsOf(options);
    const { stateMachine, runtime, idleMs } = this.options;

    // `rules` is the newest state machine version, and `old` converts data of format 1.
    const { rules = FIRST_RULES, old, limits = NO_LIMITS, watch } = options;
    const newest = { newestRules: rules, newestClusterVersion: newestClusterVersion(runtime) };
    const state = new Sessions<C, R>(stateMachine, { ...newest, idleMs, ...(old && { old }) });
    this.state = state;

    // As in §8 of the Raft paper, a no-op at the start of a term lets a new leader answer reads, and commit what it
    // inherits, at once.
    const config = { ...options.config, noopOnElection: true };
    const observedState = watch?.(state) ?? state;
    this.rsm = new Rsm(observedState, { ...options, config, isServing: () => state.isServing });
    this.raft = this.rsm.log;
    this.catchUp = new CatchUp(this.rsm);
    this.proposer = new Proposer({ rsm: this.rsm, state, catchUp: this.catchUp, clock: runtime.clock, limits, idleMs });

    const { electionTimeoutMaxMs } = resolveReplicaConfig(config);
    this.#lagLimitMs = Math.max(electionTimeoutMaxMs, MIN_LAG_LIMIT_MS);
    this.upgrader = this.#startUpgrader(options, maxVersions, electionTimeoutMaxMs);
  }

  get lastApplied(): number {
    return this.rsm.lastApplied;
  }

  /** The term that this server leads, or 0 if it is not the leader. */
  get leadingTerm(): number {
    const { isLeader, term } = this.raft.getState();
    return isLeader ? term : 0;
  }

  /**
   * The versions in this server's state. `rules` is the state machine version, and is 0 before the first version entry.
   */
  get versions(): Versions {
    return { cluster: this.state.clusterVersion, rules: this.state.rules };
  }

  /**
   * Whether this server lags the leader's commit index by at most one second, or one election timeout if that is
   * longer.
   */
  get isCaughtUp(): boolean {
    // A custom log may not report its lag, and then counts as having none.
    return !this.rsm.isRestoring && (this.raft.lag?.().ms ?? 0) <= this.#lagLimitMs;
  }

  /**
   * Stricter than `isCaughtUp`: a leader is known, and this server has applied up to the leader's last reported commit.
   */
  get isCurrent(): boolean {
    // A custom log may not report its lag, and then counts as current.
    const { isCurrent = true, ms = 0 } = this.raft.lag?.() ?? {};
    return isCurrent && ms <= this.#lagLimitMs && !this.rsm.isRestoring;
  }

  /**
   * Proposes a command of the server itself, and resolves once it is applied. It is exempt from backpressure, so that
   * commands such as expiries cannot starve. Otherwise it rejects as `Rsm.submit` does.
   */
  commit(command: C): Promise<unknown> {
    return this.rsm.submitOwn([EntryKind.plain, command]);
  }

  /** Makes every replica hash its state, and resolves to the index of that log entry. Rejects as `Rsm.submit` does. */
  async compare(isUrgent: boolean): Promise<number> {
    const [index] = (await this.rsm.submit([EntryKind.compare, isUrgent])) as [number];
    return index;
  }

  /** Starts the part that raises the versions in the log, up to `max`, once all members support them. */
  #startUpgrader(options: ServiceOptions<C, R, Q, A>, max: Versions, electionTimeoutMaxMs: number): Upgrader {
    const startedWithEmptyLog = this.raft.status().lastIndex === 0;
    return new Upgrader({
      clock: options.runtime.clock,
      log: this.raft,
      peers: () => peersOf(options, this.raft),
      method: `${options.name}.${Method.rules}`,
      pollTimeoutMs: Math.max(electionTimeoutMaxMs, MIN_POLL_TIMEOUT_MS),
      newestCluster: newestClusterVersion(options.runtime),
      max,
      // The view says whether this node is new, and which cluster version its other consensus groups have reached. A
      // lone service has no other groups, and is new if it started with an empty log.
      view: options.clusterView ?? { isNew: () => startedWithEmptyLog, reachedVersion: () => FIRST_CLUSTER_VERSION },
      inForce: () => this.versions,
      isEmpty: () => this.lastApplied === 0,
      propose: ({ cluster, rules }) => this.rsm.submitVersions([EntryKind.rules, ...clusterTag(cluster), rules]),
    });
  }
}
