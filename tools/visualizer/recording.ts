// Runs a plan, and records the events as the `RunRecord` that the visualizer shows. It runs both in Node and in the
// page.

import {
  clientActor,
  findIllegal,
  logChanges,
  MessageRecorder,
  RunRecorder,
  storedLog,
  type HistoryEvent,
  type RunRecord,
} from "../../sim/internal.js";
import {
  describeAction,
  describeChange,
  describeFault,
  describeViolation,
  HISTORY_NAMES,
  runPlan,
  type RunOptions,
  scaleClientCount,
  shardClientCount,
  WrittenEntries,
  type Outcome,
  type Intervention,
  type ClusterEventOf,
  type ClusterObserver,
} from "../sweep/index.js";
import { SHARD, type StagePlan } from "./sharded-plan.js";
import { runShardedPlan } from "./sharded-run.js";

const WRITES: ReadonlySet<string> = new Set(["put", "append", "putIf", "putFor", "transaction"]);

export interface RecordPlanOptions extends RunOptions {
  readonly title?: string;
  /** The command that replays the run. */
  readonly replay?: string;
}

/** A run of a plan, with its record. */
export interface RecordedRun {
  readonly record: RunRecord;
  readonly outcome: Outcome;
}

/** Runs a plan of the sweep or of any lesson. */
export function runStagePlan(plan: StagePlan, options: RunOptions = {}): Promise<Outcome> {
  return plan.sharding === undefined ? runPlan(plan, options) : runShardedPlan(plan, plan.sharding, options);
}

/** Runs a plan and records all its events. Recording does not change the run. */
export async function recordPlan(plan: StagePlan, options: RecordPlanOptions = {}): Promise<RecordedRun> {
  const recorder = new PlanRecorder(plan, options);
  let history: readonly HistoryEvent[] = [];
  const outcome = await runStagePlan(plan, {
    ...options,
    observers: [...recorder.observers, ...(options.observers ?? [])],
    onHistory: (events) => {
      history = events;
      options.onHistory?.(events);
    },
  });
  return { record: recorder.finish(outcome, history), outcome };
}

/** Records the events that an observer of a simulated cluster receives. */
class PlanRecorder {
  readonly observers: readonly ClusterObserver[];
  readonly #recorder: RunRecorder;
  /** Maps the simulation's operation ids to the record's operation numbers. */
  readonly #operations = new Map<number, number>();
  readonly #title: string;
  readonly #plan: StagePlan;
  /** The interventions that the user added while the run executed. */
  readonly #added: Intervention[] = [];

  constructor(plan: StagePlan, options: RecordPlanOptions) {
    this.#plan = plan;
    this.#title = options.title ?? `Seed ${plan.seed}`;
    this.#recorder = new RunRecorder({
      title: this.#title,
      seed: plan.seed,
      servers: plan.servers,
      // The 1 is an extra client that reads every key at the end of the run.
      clients:
        plan.clients.length +
        1 +
        (plan.workers?.length ?? 0) +
        (plan.watchers?.length ?? 0) +
        scaleClientCount(plan) +
        shardClientCount(plan),
      ...(options.replay !== undefined && { replay: options.replay }),
    });
    // This observer runs first, so that the others record under the current event's time and sequence number. `any` is
    // called for every kind of event.
    const clock: ClusterObserver = { any: ({ atMs, seq }) => this.#recorder.at(atMs, seq) };
    this.observers = [clock, this.#network(), this.#servers(), this.#clients(), this.#clusterEvents()];
    if (plan.sharding === undefined) return;
    const look = ({ server }: { readonly server: number }): void => this.#recorder.shard(server, SHARD);
    this.observers = [...this.observers, { started: look, applied: look, snapshotRestored: look }];
  }

  finish(outcome: Outcome, history: readonly HistoryEvent[]): RunRecord {
    const { violation, isStopped } = outcome;
    if (violation && this.#recorder.length === 0) this.#recorder.violation(violation.rule, violation.message);
    const allIsWell = isStopped
      ? "no rule was broken until it was stopped"
      : "all rules held, and the history is linearizable";
    const text = violation ? describeViolation(violation) : allIsWell;
    return this.#recorder.finish({
      outcome: { ok: outcome.ok, text },
      illegal: violation ? findIllegal(history, [...this.#operations.values()]) : null,
      hash: outcome.hash,
      plan: { ...this.#plan, interventions: [...this.#plan.interventions, ...this.#added] },
    });
  }

  #network(): ClusterObserver {
    const messages = new MessageRecorder(this.#recorder);
    return {
      sent: ({ message }) => messages.sent(message),
      delivered: ({ message }) => messages.delivered(message),
      dropped: ({ message, why }) => messages.dropped(message, why),
      duplicated: ({ message }) => messages.duplicated(message),
    };
  }

  #servers(): ClusterObserver {
    const written = new WrittenEntries();
    const recorder = this.#recorder;
    return {
      writing: ({ write }) => written.note(write),
      started: ({ server, stored }) => {
        const log = storedLog(stored);
        const first = (log.snapshot?.index ?? 0) + 1;
        recorder.start(server, { ...log, entries: log.entries.map((entry, i) => written.withData(first + i, entry)) });
      },
      crashed: ({ server, why, power }) => recorder.crash(server, power ? `${why}, power lost` : why),
      paused: ({ server }) => recorder.pause(server),
      resumed: ({ server }) => recorder.resume(server),
      clockChanged: ({ server, rate, jumpMs }) =>
        recorder.note(server, jumpMs === 0 ? `its clock goes at ${rate}` : `its clock jumps by ${jumpMs} ms`),
      failed: ({ server, error }) => recorder.note(server, error.message),
      diskHealth: ({ server, health }) => recorder.note(server, `its disk is ${health}`),
      stepped: (event) => {
        const { log } = event.state;
        this.#step(event, (index) => written.withData(index, log.entryAt(index)));
      },
      paxosStepped: (event) => {
        const { log } = event.state;
        this.#step(event, (index) => log.voteAt(index) && written.withData(index, log.entryAt(index)));
      },
      membersChanged: ({ server, latest: { members } }) => {
        const ids = (areVoters: boolean): number[] =>
          members.flatMap(({ id, isVoter }) => (isVoter === areVoters ? [id] : []));
        recorder.members(server, ids(true), ids(false));
      },
      applied: ({ server, index, term, entry }) => recorder.apply(server, index, term, entry),
      snapshotTaken: ({ server, index }) => recorder.snapshot(server, index),
      snapshotRestored: ({ server, index, bytes }) => recorder.restore(server, index, bytes),
    };
  }

  #step(
    { server, input, effects, state }: ClusterEventOf<"stepped"> | ClusterEventOf<"paxosStepped">,
    entryAt: Parameters<typeof logChanges>[2],
  ): void {
    const { role, term, votedFor, leader, commitIndex, durableIndex, log } = state;
    const votes = [...state.votes].filter(([, granted]) => granted).map(([id]) => id);
    const figures = { role, term, votedFor, leader, commitIndex, durableIndex, votes };
    this.#recorder.step(server, figures, logChanges(effects, log.lastIndex, entryAt), input.type);
  }

  #clients(): ClusterObserver {
    const recorder = this.#recorder;
    return {
      invoked: ({ id, client, process, operation }) => {
        const { kind, key, value } = operation;
        const argument = WRITES.has(kind) ? value : undefined;
        this.#operations.set(id, recorder.invoke(clientActor(client), process, HISTORY_NAMES[kind], key, argument));
      },
      returned: ({ id, end }) => {
        const operation = this.#operations.get(id);
        if (operation !== undefined && end.type !== "invoke") recorder.return(operation, end.type, end.value);
      },
    };
  }

  #clusterEvents(): ClusterObserver {
    const recorder = this.#recorder;
    return {
      faultBegan: ({ number, fault, servers }) => {
        recorder.faultBegins(number, fault.kind, describeFault(fault, servers), servers);
      },
      faultEnded: ({ number, fault }) => recorder.faultEnds(number, describeFault(fault, [])),
      intervened: ({ intervention }) => {
        if (!this.#plan.interventions.includes(intervention)) this.#added.push(intervention);
        const { action } = intervention;
        const server = "server" in action ? action.server : null;
        recorder.note(server, `by hand: ${describeAction(action)}`);
      },
      changeRequested: ({ change }) => recorder.note(null, `operator: ${describeChange(change)}`),
      noted: ({ text }) => recorder.note(null, text),
      phase: ({ phase }) => recorder.phase(phase),
      violation: ({ violation }) => recorder.violation(violation.rule, violation.message),
    };
  }
}
