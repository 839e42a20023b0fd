// One simulated run of a sharded store. It has the phases of an unsharded run (../run.ts), after a first one without
// faults in which the shard map is created. It also has the same clients, with routed clerks. They are checked against
// one reference model per shard.

import { checkLinearizable, type HistoryEvent, type SimRuntime } from "../../../sim/internal.js";
import { shardOf } from "../../../shards/internal.js";
import type { ClusterEventOf } from "../observer.js";
import { hashBytes } from "../hash.js";
import type { Invariant } from "../invariant-list.js";
import { commonOutcome, violationOf, type Outcome, type Violation } from "../outcome.js";
import type { Operation } from "../plan/load.js";
import type { GroupPlan, Plan } from "../plan/plan.js";
import { hasFurtherClients, scaleClientCount } from "../plan/scale.js";
import { valueOf } from "../values.js";
import { Coordination, type Models } from "../workload/coordination.js";
import { jobPauseMs } from "../workload/job-load.js";
import { Load } from "../workload/load.js";
import { runSteadyLoad } from "../workload/steady-load.js";
import { MoverProcess } from "./mover.js";
import { ShardOperator } from "./operator.js";
import type { ShardsPlan } from "../plan/shards.js";
import { runScans } from "./scans.js";
import type { ShardModel } from "./shard-model.js";
import { ShardedStore, type Group, type StoreOptions } from "./store.js";

const LOOK_MS = 20;
/** The server's default: a snapshot keeps this many bytes of history per byte of `maxRaftState`. */
const SAVED_PER_LOG_BYTE = 5;
const ENOUGH_HISTORY_BYTES = 1 << 20;

/** In a sharded store, the clients' checks of watches, tokens and leases report the invariants of moves. */
const RULES: Readonly<Partial<Record<Invariant, Invariant>>> = {
  watchWhole: "shardWatch",
  needlessCompaction: "shardWatch",
  lockTokens: "shardRevisions",
  leaseTime: "shardLease",
  lockHolders: "shardLease",
};

export class ShardedRun {
  readonly #plan: Plan;
  readonly #shards: ShardsPlan<GroupPlan>;
  readonly #options: StoreOptions;
  #store: ShardedStore | null = null;
  #load: Load | null = null;
  #violation: Violation | null = null;
  /** The operations by id, and the shard of each invocation in the history. */
  readonly #operations = new Map<number, Operation>();
  readonly #shardsOfCalls = new Map<HistoryEvent, number>();

  constructor(plan: Plan, shards: ShardsPlan<GroupPlan>, options: StoreOptions) {
    this.#plan = plan;
    this.#shards = shards;
    this.#options = options;
  }

  /** Returns no history, because shards have no common revisions by which one could be checked as a whole. */
  history(): readonly HistoryEvent[] {
    return [];
  }

  async main(runtime: SimRuntime): Promise<void> {
    const store = (this.#store = new ShardedStore(this.#plan, this.#shards, runtime, this.#options));
    const { home } = store;
    const load = (this.#load = new Load(home));
    home.hub.add({
      invoked: ({ id, operation }) => {
        this.#operations.set(id, operation);
        this.#shardsOfCalls.set(load.history.events.at(-1) as HistoryEvent, this.#shardOf(operation.key));
      },
      returned: (event) => this.#checkApplied(store, event),
    });
    await Promise.race([home.broken, this.#phases(store, load)]);
    if (home.violation === null) this.#judge(store, load);
    home.hub.emit("phase", { phase: "over" });
  }

  async #phases(store: ShardedStore, load: Load): Promise<void> {
    const { clock, hub } = store.home;
    const { chaosMs, clients, steadyLoad, watchers = [], workers = [] } = this.#plan;
    // The hosts of the ordinary clients, the final reader, the workers, the watchers and the scale loads come first.
    let host = clients.length + 1 + workers.length + watchers.length + scaleClientCount(this.#plan);
    const operator = new ShardOperator(store, host++);
    const movers = this.#shards.movers.map((plan, i) => new MoverProcess(store, i, host++, plan));
    const coordination = hasFurtherClients(this.#plan)
      ? new Coordination(store.home, load.hurried, this.#models(store))
      : null;
    for (const { sim } of store.groups) for (const machine of sim.cluster.machines) machine.start();
    await operator.init();
    hub.emit("phase", { phase: "chaos" });
    for (const { nemesis } of store.groups) nemesis.start();
    for (const mover of movers) void mover.run();
    const working = Promise.all([operator.run(), load.run(), coordination?.run(), runScans(store, host, load.hurried)]);
    await Promise.race([working, clock.sleep(chaosMs)]);
    store.heal();
    load.hurry();
    hub.emit("phase", { phase: "liveness" });
    const endBound = store.home.boundLiveness(
      (late) => this.#tooLate(store, load, late, operator.missing ?? coordination?.missing),
      { extraMs: jobPauseMs(this.#plan) },
    );
    await working;
    for (const mover of movers) mover.stop();
    hub.emit("phase", { phase: "reading" });
    await load.readAll();
    await coordination?.finish();
    const sims = store.groups.map(({ sim }) => sim);
    if (steadyLoad) await runSteadyLoad(store.home, steadyLoad, sims, coordination);
    hub.emit("phase", { phase: "settling" });
    while (!store.groups.every(isSettled)) await clock.sleep(LOOK_MS);
    endBound();
  }

  #shardOf(key: string): number {
    return shardOf(key, this.#shards.count);
  }

  #models({ groups, oracle: { models } }: ShardedStore): Models {
    const kept = groups.map(({ sim: { plan } }) => {
      const { historyBytes, maxRaftState } = plan.kv;
      // The shards of a group share its history, and each keeps at least about its share.
      if (historyBytes !== undefined) return Math.floor((0.99 * historyBytes) / models.length);
      return maxRaftState > 0 ? SAVED_PER_LOG_BYTE * maxRaftState : ENOUGH_HISTORY_BYTES;
    });
    return {
      all: models,
      historyBytes: Math.min(...kept),
      maxReplyBytes: Math.min(...groups.map(({ sim }) => sim.plan.kv.maxReplyBytes ?? Infinity)),
      of: (key) => models[this.#shardOf(key)] as ShardModel,
      rules: RULES,
    };
  }

  /** An acknowledged write must have been committed by the shard's owner, and a failed one must not. */
  #checkApplied({ home, oracle, values }: ShardedStore, { client, end, id }: ClusterEventOf<"returned">): void {
    const operation = this.#operations.get(id) as Operation;
    const { key, kind, value } = operation;
    if (this.#options.oracles === false || end.type === "info" || !["put", "append", "putFor"].includes(kind)) return;
    const written = values.writerOf(valueOf(operation));
    const group = written && oracle.models[this.#shardOf(key)]?.appliedBy.get(written);
    if (written === undefined || (group !== undefined) === (end.type === "ok")) return;
    const outcome =
      group === undefined ? "succeeded, but no group has applied it" : `failed, but ${group} has applied it`;
    home.fail("shardWrites", `the ${kind} of "${value}" to ${key} by client ${client} has ${outcome}`);
  }

  #tooLate({ groups, home }: ShardedStore, load: Load, late: string, missing: string | null | undefined): void {
    const [waiting] = load.inFlight.values();
    const call = waiting && `client ${waiting.client} waits for ${waiting.operation.kind} ${waiting.operation.key}`;
    const behind = groups.find((group) => !isSettled(group));
    if ((missing ?? call) === undefined && behind !== undefined) {
      return home.fail("convergence", `${late}, ${behind.name} has not converged`);
    }
    home.fail("liveness", `${late}, ${missing ?? call ?? "a worker, a scan or the steady load has not finished"}`);
  }

  #judge({ groups, home }: ShardedStore, load: Load): void {
    for (const { isOff, name, sim } of groups) {
      const hashes = isOff ? [] : sim.core.servers.map((i) => hashBytes(sim.cluster.machine(i).stateBytes()));
      if (new Set(hashes).size > 1) {
        return home.fail("stateEqual", `the healed servers of ${name} end in different states`);
      }
    }
    for (const [shard, history] of this.#splitHistory(load.end()).entries()) {
      const { verdict, explanation } = checkLinearizable(history, { maxNodes: 1e8, missingAsEmpty: false });
      if (verdict !== "linearizable") {
        home.fail(verdict === "unknown" ? "undecided" : "linearizable", `shard ${shard}: ${explanation}`);
      }
    }
  }

  /** Returns each shard's part of the history. Linearizability is local, so the whole has it if each part has. */
  #splitHistory(events: readonly HistoryEvent[]): HistoryEvent[][] {
    const parts = Array.from({ length: this.#shards.count }, (): HistoryEvent[] => []);
    const current = new Map<number, number | undefined>();
    for (const event of events) {
      if (event.type === "invoke") current.set(event.process, this.#shardsOfCalls.get(event));
      const shard = current.get(event.process);
      // An "others" event tells the checker that unrecorded clients write under a prefix. It has no shard, so every
      // shard's history gets it.
      for (const part of shard === undefined ? parts : parts.slice(shard, shard + 1)) part.push(event);
    }
    return parts;
  }

  /** Called when `simulate` rejects: the simulation deadlocked, or an unexpected error was thrown. */
  onError(error: unknown, atMs: number): void {
    if (this.#store === null) throw error;
    this.#violation = violationOf(error, atMs, this.#store.home.hub.seq);
  }

  outcome(report: { traceHash: string; events: number; virtualMs: number }): Outcome {
    const { groups = [], home } = this.#store ?? {};
    const violation = home?.violation ?? this.#violation;
    const coverage: Record<string, number> = {};
    for (const group of groups) {
      for (const [name, count] of Object.entries(group.coverage.counts())) {
        coverage[name] = (coverage[name] ?? 0) + count;
      }
    }
    return {
      ...commonOutcome(this.#plan.seed, violation, report),
      events: groups.reduce((sum, { sim }) => sum + sim.hub.seq, 0),
      coverage,
      operations: this.#load?.operations ?? 0,
      unanswered: this.#load?.unanswered ?? 0,
    };
  }
}

/**
 * Whether a group is off, or its healed servers are running and have applied everything that any of them has committed.
 */
function isSettled({ isOff, sim }: Group): boolean {
  return isOff || (sim.leader() !== null && sim.hasConverged);
}
