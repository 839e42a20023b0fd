// Runs a plan in a deterministic simulation. The sweep does this for many seeds. The phases of a run are:
//
//   chaos      faults strike while the clients work
//   liveness   a majority, the `core`, is healed, and all calls must finish
//   reading    every key is read
//   settling   the replicas must converge, and leak nothing
//
// All events of a run pass through its event bus, the `hub`. The oracle listens there, and checks the engine's
// invariants at each event. At the end, the clients' history is checked for linearizability.

import { STREAM_TIMEOUT_MS } from "../../kvraft/internal.js";
import { InvalidArgumentError } from "../../runtime/index.js";
import { checkLinearizable, simulate, type HistoryEvent, type Pace, type SimRuntime } from "../../sim/internal.js";
import type { Intervention, ClusterAction } from "./plan/actions.js";
import { Budget } from "./coverage/budget.js";
import { scheduleClockFaults } from "./cluster/clock-faults.js";
import { CLIENT_WAITS_MS } from "./plan/members.js";
import { cleanUpMs } from "./plan/slow.js";
import { forwardingMs } from "./plan/stress.js";
import { checkNodeClocks, CLOCK_CHECK_MS } from "./workload/node-clocks.js";
import { Coordination } from "./workload/coordination.js";
import type { Coverage } from "./coverage/coverage.js";
import { generatePlan } from "./plan/generate.js";
import { engineOf } from "./cluster/engine.js";
import { hideLeader } from "./cluster/hidden-leader.js";
import { jobPauseMs } from "./workload/job-load.js";
import { Load } from "./workload/load.js";
import { runSteadyLoad } from "./workload/steady-load.js";
import { Nemesis } from "./cluster/nemesis.js";
import { startProxies } from "./cluster/proxies.js";
import type { ClusterObserver } from "./observer.js";
import type { Plan } from "./plan/plan.js";
import { hasFurtherClients } from "./plan/scale.js";
import { leftOver } from "./cluster/left-over.js";
import { hashBytes } from "./hash.js";
import { commonOutcome, violationOf, type Outcome, type Violation } from "./outcome.js";
import type { MakeProgram, Program } from "./cluster/program.js";
import type { Invariant } from "./invariant-list.js";
import { ShardedRun } from "./shards/run.js";
import { Upgrades } from "./cluster/upgrades.js";
import { SimulatedCluster } from "./cluster/simulated-cluster.js";

/** Applies a user's action right after the next event. Adding all results to the plan reproduces the run. */
type Steer = (action: ClusterAction) => Intervention;

export interface RunOptions {
  /** Observers of the run. They do not affect it. */
  readonly observers?: readonly ClusterObserver[];
  /** If false, only the black-box checks and the product's own assertions run. Default: true. */
  readonly oracles?: boolean;
  /** Needed by plans with `nodes`, and used by no other. */
  readonly program?: MakeProgram | undefined;
  /** Pauses the run periodically, so that a user can follow it. */
  readonly pace?: Pace;
  /** Called once as the run begins, to hand the caller the function with which a user steers it. */
  readonly onSteering?: (steer: Steer) => void;
  /** Ends the run at the next pause of its `pace`, without the final checks. */
  readonly signal?: AbortSignal;
  /** Gets the history of all clients when the run is over, however it ended. */
  readonly onHistory?: (history: readonly HistoryEvent[]) => void;
}

/** The error that unwinds a run when its signal is aborted. */
const STOPPED = new Error("the run was ended by its signal");

/** The polling interval while waiting for the servers to converge. */
const POLL_MS = 20;
/** Messages from the chaos phase can arrive this late, and trigger further work. */
const LEFT_OVER_MS = 5000;
/**
 * The extra time for a slow plan, in which disks and links stay slow after the chaos phase. Each of its waits has its
 * own bound, so only a defect of the sweep reaches this one.
 */
const SLOW_LIMIT_MS = 7_200_000;

/** Generates the plan of `seed` and runs it on Raft. */
export function runSeed(seed: number, options?: RunOptions): Promise<Outcome> {
  return runPlan(generatePlan(seed), options);
}

/**
 * Runs a plan: the chaos phase, the liveness phase, and then the final checks. It never rejects because of what happens
 * in the run; a violation is part of the outcome. Equal plans give equal outcomes and hashes, even if they run
 * concurrently.
 */
export async function runPlan(plan: Plan, options: RunOptions = {}): Promise<Outcome> {
  const run = plan.shards === undefined ? new Run(plan, options) : new ShardedRun(plan, plan.shards, options);
  const { pace, signal } = options;
  let report = { traceHash: "", events: 0, virtualMs: 0 };
  /** The error of the caller's `pace.pause`, or `STOPPED`. Neither is a violation. */
  let pauseError: unknown = null;
  const pause = async (virtualMs: number): Promise<void> => {
    try {
      await pace?.pause(virtualMs);
      if (signal?.aborted) throw STOPPED;
    } catch (error) {
      pauseError = error;
      throw error;
    }
  };

  try {
    await simulate(
      {
        seed: plan.seed,
        ...(pace && { pace: { everyMs: pace.everyMs, pause } }),
        limitMs: timeLimitOf(plan),
        onEnd: (end) => {
          report = end;
        },
      },
      (runtime) => run.main(runtime),
    );
  } catch (error) {
    if (pauseError === null) {
      run.onError(error, report.virtualMs);
    } else if (pauseError !== STOPPED) {
      throw error;
    }
  }
  options.onHistory?.(run.history());
  return { ...run.outcome(report), ...(pauseError === STOPPED && { isStopped: true }) };
}

/**
 * Returns the simulated time after which a run counts as hung. It is only a backstop, so it is generous: the waits
 * after the chaos phase have their own, tighter bounds.
 */
function timeLimitOf(plan: Plan): number {
  const { chaosMs, clocks, limits, members, slow } = plan;
  const afterChaosMs = 3 * limits.livenessMs;
  const memberChangesMs = members === undefined ? 0 : limits.livenessMs + CLIENT_WAITS_MS;
  const clockChecksMs = (clocks?.checks.length ?? 0) * CLOCK_CHECK_MS;
  const limitMs = chaosMs + afterChaosMs + memberChangesMs + clockChecksMs + jobPauseMs(plan);
  return slow === undefined ? limitMs : limitMs + SLOW_LIMIT_MS;
}

class Run {
  readonly #plan: Plan;
  readonly #options: RunOptions;
  readonly #coverage: Coverage;
  /** Compares the run's costs, such as messages and latency, with the plan's limits. */
  readonly #budget: Budget;
  #sim: SimulatedCluster | null = null;
  /** The ordinary clients, whose history is checked for linearizability. */
  #load: Load | null = null;
  /** The further clients that use locks, watches and transactions, if the plan has any. */
  #coordination: Coordination | null = null;
  #upgrades: Upgrades | null = null;
  #violation: Violation | null = null;

  constructor(plan: Plan, options: RunOptions) {
    this.#plan = plan;
    this.#options = options;
    this.#coverage = engineOf(plan).makeCoverage(plan);
    this.#budget = new Budget(plan, this.#coverage, (rule, message) => this.#sim?.fail(rule, message));
  }

  history(): readonly HistoryEvent[] {
    return this.#load?.end() ?? [];
  }

  async main(runtime: SimRuntime): Promise<void> {
    const { observers = [], oracles = true } = this.#options;
    const engine = engineOf(this.#plan);
    const { servers, members } = this.#plan;
    const fail = (rule: Invariant, message: string): void => {
      if (this.#isOracleReliable()) this.#sim?.fail(rule, message);
    };
    const oracle = engine.makeOracle(servers, fail, members?.first ?? servers);
    const watching = [...(oracles ? [oracle] : []), ...this.#budget.observers, this.#coverage, ...observers];

    const sim = new SimulatedCluster(this.#plan, runtime, watching, this.#program());
    this.#sim = sim;
    this.#upgrades = new Upgrades(sim);
    const load = new Load(sim);
    this.#load = load;
    if (hasFurtherClients(this.#plan)) this.#coordination = new Coordination(sim, load.hurried);
    this.#options.onSteering?.((action) => sim.interventions.add(action));

    await Promise.race([sim.broken, this.#phases(sim, load)]);
    if (sim.violation === null) this.#checkFinalState(sim, load);
    sim.hub.emit("phase", { phase: "over" });
  }

  /**
   * The oracle relies on each disk's full history, which breaks off when a whole node loses files and then recovers
   * from the others. From the loss on, only the clients' view is checked.
   */
  #isOracleReliable(): boolean {
    if (this.#plan.nodes !== true || this.#sim === null) return true;
    return !this.#sim.cluster.machines.some((machine) => machine.hasLostFiles);
  }

  #program(): Program | null {
    if (this.#plan.nodes !== true) return null;
    const { program } = this.#options;
    if (program === undefined) {
      throw new InvalidArgumentError("a plan with whole nodes needs `program`: see tools/sweep/nodes");
    }
    return program(this.#plan);
  }

  async #phases(sim: SimulatedCluster, load: Load): Promise<void> {
    const { clock, hub, plan } = sim;
    const nemesis = new Nemesis(sim);
    hub.emit("phase", { phase: "chaos" });
    if (plan.proxies !== undefined) startProxies(plan.proxies, sim);
    for (const machine of sim.cluster.machines) machine.start();
    nemesis.start();
    if (plan.clocks !== undefined) scheduleClockFaults(plan.clocks, clock, sim.cluster.machines);
    // The simulated operator changes the cluster's members, if the plan has such changes.
    for (const change of plan.members?.changes ?? []) {
      clock.setTimeout(() => sim.operator?.request(change), change.atMs);
    }
    const working = Promise.all([load.run(), this.#coordination?.run()]);
    await this.#chaos(sim);
    nemesis.stop();
    if (sim.operator !== null) sim.core = await sim.operator.finish();

    // The remaining operations only prove liveness, so the pauses between them are skipped.
    load.hurry();
    hub.emit("phase", { phase: "liveness" });
    // A node needs all the others to be admitted to the cluster. After `heal`, those outside the `core` stay faulty.
    await sim.admitAllNodes();
    sim.heal(sim.core);
    const updateCuts = plan.hidesLeader === true ? hideLeader(sim) : undefined;
    const cancelLivenessTimer = sim.boundLiveness((phrase) => this.#reportStall(sim, load, phrase), {
      oldestCallAtMs: () => load.oldestCallAtMs,
      extraMs: jobPauseMs(plan),
    });
    await working;
    // These are the operations that a user has started by hand.
    for (const done of load.byHand) await done;

    hub.emit("phase", { phase: "reading" });
    await load.readAll();
    await this.#coordination?.finish();
    // An unsharded store has a single group.
    const groups = [sim];
    if (plan.steadyLoad) await runSteadyLoad(sim, plan.steadyLoad, groups, this.#coordination, updateCuts);

    hub.emit("phase", { phase: "settling" });
    while (!this.#hasConverged(sim)) await clock.sleep(POLL_MS);
    cancelLivenessTimer();
    await this.#checkLeftOver(sim);
    if (plan.clocks !== undefined) await checkNodeClocks(sim, plan.clocks);
  }

  /** Waits for the end of the chaos phase. With `lagMs`, the majority must then have applied all older commits. */
  async #chaos(sim: SimulatedCluster): Promise<void> {
    const { clock, plan } = sim;
    const { chaosMs, core, limits } = plan;
    const { lagMs = 0 } = limits;
    await clock.sleep(chaosMs - lagMs);
    if (lagMs === 0) return;
    const commitIndex = sim.leader()?.kv?.raft.status().commitIndex ?? 0;
    await clock.sleep(lagMs);
    for (const server of core.servers) {
      const { appliedIndex = 0 } = sim.cluster.machine(server).kv?.raft.status() ?? {};
      if (appliedIndex >= commitIndex) continue;
      sim.fail("lag", `server ${server} is at ${appliedIndex}; ${commitIndex} was committed ${lagMs} ms ago`);
    }
  }

  /** The leak check: waits until the healed servers hold no resource that they no longer need, or fails the run. */
  async #checkLeftOver(sim: SimulatedCluster): Promise<void> {
    const { clock, cluster, plan } = sim;
    const machines = sim.core.servers.map((server) => cluster.machine(server));
    const hasWatches = (): boolean => machines.some(({ kv }) => kv?.status().watchers);

    // A watch's stream may outlive its client: the client has crashed, or a late duplicate of a request has opened the
    // stream. The leader drops such a stream only after a timeout, which counts here from when a watch is first seen.
    let streamsEndAtMs: number | undefined;
    if (hasWatches()) {
      streamsEndAtMs = clock.now() + STREAM_TIMEOUT_MS;
      while (clock.now() < streamsEndAtMs && hasWatches()) await clock.sleep(POLL_MS);
    }

    // If the leader is hidden from the clients, the other nodes forward their requests. Resent ones may still be queued
    // on that second link, and each of them will add to the log.
    const queuedRequestsMs = plan.hidesLeader === true ? forwardingMs(plan) : 0;
    let deadlineMs = 0;
    let lastSnapshotSum = -1;
    for (;;) {
      // The deadline starts anew with each snapshot of any server, because the previous snapshot has yet to be removed.
      const snapshotSum = machines.reduce((sum, { kv }) => sum + (kv?.raft.status().lastIncludedIndex ?? 0), 0);
      if (snapshotSum > lastSnapshotSum) deadlineMs = clock.now() + LEFT_OVER_MS + cleanUpMs(plan) + queuedRequestsMs;
      lastSnapshotSum = snapshotSum;

      // A late request may open the first stream only now, after the wait above. The deadline then allows for its
      // timeout.
      if (hasWatches()) {
        streamsEndAtMs ??= clock.now() + STREAM_TIMEOUT_MS;
        deadlineMs = Math.max(deadlineMs, streamsEndAtMs + LEFT_OVER_MS);
      }

      const left = leftOver(machines, plan);
      // A late message may have added to the log again.
      if (left === null && this.#hasConverged(sim)) return;
      if (clock.now() >= deadlineMs) return sim.fail("nothingLeft", left ?? "the log still grows");
      await clock.sleep(POLL_MS);
    }
  }

  /** Reports what the run still waits for when its time is up. `late` is a phrase such as "9000 ms after healing". */
  #reportStall(sim: SimulatedCluster, load: Load, late: string): void {
    const [waiting] = load.inFlight.values();
    if (waiting !== undefined) {
      const { kind, key } = waiting.operation;
      const more = load.inFlight.size > 1 ? `, and ${load.inFlight.size - 1} more` : "";
      return sim.fail("liveness", `${late}, client ${waiting.client} waits for ${kind} ${key}${more}`);
    }

    const missing = this.#coordination?.missing ?? null;
    if (missing !== null) return sim.fail("liveness", `${late}, ${missing}`);
    // Only a slow plan has a steady load, which reports no missing work of its own.
    if (sim.plan.slow !== undefined && this.#hasConverged(sim)) {
      return sim.fail("liveness", `${late}, a worker or the steady load has not finished`);
    }
    if (this.#upgrades?.isDone === false) {
      return sim.fail("convergence", `${late}, not all servers are at the newest cluster version`);
    }

    const core = sim.core.servers.map((i) => sim.cluster.machine(i).kv?.raft.status());
    const figures = core.map((status) => `${status?.id}: ${status?.appliedIndex} of ${status?.commitIndex}`);
    sim.fail("convergence", `${late}, applied and committed are ${figures.join(", ")}`);
  }

  #hasConverged(sim: SimulatedCluster): boolean {
    return sim.hasConverged && this.#upgrades?.isDone !== false;
  }

  #checkFinalState(sim: SimulatedCluster, load: Load): void {
    this.#budget.judge(sim.clock.now());
    if (sim.violation !== null) return;
    const hashes = sim.core.servers.map((i) => hashBytes(sim.cluster.machine(i).stateBytes()));
    if (new Set(hashes).size > 1) return sim.fail("stateEqual", "healed servers end in different states");
    // The stores' histories of earlier revisions must agree too. "the end" names this moment in a violation's message.
    for (const server of sim.core.servers) sim.histories?.compare(server, "the end");
    this.#coordination?.checkPast();

    // The search budget is large, because one history in a hundred thousand takes a minute to check.
    const { verdict, explanation } = checkLinearizable(load.history.events, {
      maxNodes: 1e8,
      missingAsEmpty: false,
      othersDelete: this.#coordination !== null,
    });
    if (verdict === "not-linearizable") {
      sim.fail("linearizable", explanation);
    } else if (verdict === "unknown") {
      sim.fail("undecided", explanation);
    }
  }

  /** Called when `simulate` rejects: the simulation deadlocked, or an unexpected error was thrown. */
  onError(error: unknown, atMs: number): void {
    const sim = this.#sim;
    if (sim === null) throw error;
    if (sim.violation === null) this.#violation = violationOf(error, atMs, sim.hub.seq);
  }

  /** An outcome's `events` are those of the hub. The simulator's own events, such as timers, are its `steps`. */
  outcome(report: { traceHash: string; events: number; virtualMs: number }): Outcome {
    const violation = this.#sim?.violation ?? this.#violation;
    return {
      ...commonOutcome(this.#plan.seed, violation, report),
      events: this.#sim?.hub.seq ?? 0,
      operations: this.#load?.operations ?? 0,
      unanswered: this.#load?.unanswered ?? 0,
      coverage: this.#coverage.counts(),
    };
  }
}
