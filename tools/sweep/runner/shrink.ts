// Minimizes a failing plan, so that a person can read the failure.

import { ddmin } from "../../../sim/internal.js";
import {
  runPlan,
  withoutDns,
  withoutHeaps,
  withoutProxies,
  type MemberChange,
  type Outcome,
  type Plan,
} from "../index.js";
import { programOf } from "./judge.js";
import { SCALE_LISTS, scaleSizeOf, SMALLER_LOADS } from "./shrink-scale.js";

export interface ShrinkOptions {
  /** Maximum number of runs. Default: 3000. */
  readonly maxRuns?: number;
  readonly signal?: AbortSignal;
  /** Called with each smaller plan that still fails. */
  readonly onSmaller?: (plan: Plan, runs: number) => void;
  /** How a plan is run. Default `runPlan`. */
  readonly run?: (plan: Plan) => Promise<Outcome>;
}

export interface Shrunk<P = Plan> {
  readonly plan: P;
  readonly outcome: Outcome;
  readonly runs: number;
  /** False if `maxRuns` or `signal` ended the shrinking, so that the plan may not be minimal. */
  readonly isDone: boolean;
}

const DEFAULT_MAX_RUNS = 3000;

/** Removing an element changes the random delays and may hide the failure, so the shrinker tries this many seeds. */
const SEEDS = 3;

/**
 * Shrinks a failing plan by delta debugging: removes faults, clients and operations, and simplifies
 * the rest, as long as the same invariant is violated. Each part of a plan has its own random stream, so removing one
 * leaves the others unchanged.
 * @returns null if `plan` violates no invariant.
 */
export async function shrinkPlan(plan: Plan, options: ShrinkOptions = {}): Promise<Shrunk | null> {
  const program = await programOf(plan);
  const run = options.run ?? ((smaller) => runPlan(smaller, { program }));
  const outcome = await run(plan);
  if (outcome.violation === null) return null;
  return await new Shrinker(plan, outcome, run, options).shrink();
}

class Shrinker {
  #plan: Plan;
  #outcome: Outcome;
  #runs = 1;
  readonly #rule: string;
  readonly #run: (plan: Plan) => Promise<Outcome>;
  readonly #options: ShrinkOptions;

  constructor(plan: Plan, outcome: Outcome, run: (plan: Plan) => Promise<Outcome>, options: ShrinkOptions) {
    this.#plan = plan;
    this.#outcome = outcome;
    this.#rule = outcome.violation?.rule as string;
    this.#run = run;
    this.#options = options;
  }

  async shrink(): Promise<Shrunk> {
    for (let before = -1; before !== sizeOf(this.#plan) && !this.#isOver;) {
      before = sizeOf(this.#plan);
      await this.#shorten();
      await this.#reduce(this.#plan.faults, (faults) => ({ ...this.#plan, faults }));
      await this.#reduce(changesOf(this.#plan), (changes) => withChanges(this.#plan, changes));
      await this.#reduce(operationsOf(this.#plan), (operations) => withOperations(this.#plan, operations));
      for (const list of SCALE_LISTS) {
        const found = list(this.#plan);
        if (found !== undefined) await this.#reduce(found.items, (items) => found.with(this.#plan, items));
      }
      // Each reduction is repeated until it no longer applies, or the failure disappears.
      for (const smaller of SMALLER_LOADS) while (await this.#try(smaller(this.#plan)));
      for (const plainer of PLAINER) await this.#try(plainer(this.#plan));
    }
    return { plan: this.#plan, outcome: this.#outcome, runs: this.#runs, isDone: !this.#isOver };
  }

  get #isOver(): boolean {
    return this.#runs >= (this.#options.maxRuns ?? DEFAULT_MAX_RUNS) || this.#options.signal?.aborted === true;
  }

  /** Faults and operations that come after the violation have no part in it. */
  async #shorten(): Promise<void> {
    const { atMs } = this.#outcome.violation as { atMs: number };
    const faults = this.#plan.faults.filter((fault) => fault.atMs <= atMs);
    if (faults.length < this.#plan.faults.length) await this.#try({ ...this.#plan, faults });
    if (atMs < this.#plan.chaosMs) await this.#try({ ...this.#plan, chaosMs: Math.max(1, Math.ceil(atMs)) });
  }

  #reduce<T>(parts: readonly T[], build: (parts: readonly T[]) => Plan): Promise<void> {
    return ddmin(
      parts,
      (left) => this.#try(build(left)),
      () => this.#isOver,
    );
  }

  /** Adopts the plan if it violates the same invariant, with its own seed or another one. */
  async #try(candidate: Plan | null): Promise<boolean> {
    if (candidate === null) return false;
    for (let i = 0; i < SEEDS && !this.#isOver; i++) {
      const plan = { ...candidate, seed: candidate.seed + i };
      this.#runs++;
      const outcome = await this.#run(plan);
      if (outcome.violation?.rule !== this.#rule) continue;
      this.#plan = plan;
      this.#outcome = outcome;
      this.#options.onSmaller?.(plan, this.#runs);
      return true;
    }
    return false;
  }
}

type Place = readonly [client: number, operation: number];

function operationsOf(plan: Plan): Place[] {
  return plan.clients.flatMap(({ operations }, client) => operations.map((_, i): Place => [client, i]));
}

/** Clients keep their numbers, and with them their random streams. */
function withOperations(plan: Plan, places: readonly Place[]): Plan {
  const clients = plan.clients.map((one, client) => {
    const kept = new Set(places.filter(([owner]) => owner === client).map(([, i]) => i));
    return { ...one, operations: one.operations.filter((_, i) => kept.has(i)) };
  });
  return { ...plan, clients };
}

const changesOf = ({ members }: Plan): readonly MemberChange[] => members?.changes ?? [];

function withChanges(plan: Plan, changes: readonly MemberChange[]): Plan {
  return plan.members === undefined ? plan : { ...plan, members: { ...plan.members, changes } };
}

function sizeOf(plan: Plan): number {
  return (
    plan.faults.length + changesOf(plan).length + operationsOf(plan).length + scaleSizeOf(plan) + plan.chaosMs / 1e6
  );
}

/** Each function returns a simpler plan, or null if its simplification does not apply. */
const PLAINER: readonly ((plan: Plan) => Plan | null)[] = [
  withoutDns,
  withoutHeaps,
  withoutProxies,
  (plan) => {
    const { network } = plan;
    if (network.loss + network.slow + network.duplicate === 0) return null;
    return { ...plan, network: { ...network, loss: 0, slow: 0, duplicate: 0 } };
  },
  (plan) => {
    const { members } = plan;
    return members?.lagMs === undefined
      ? null
      : { ...plan, members: { first: members.first, changes: members.changes } };
  },
  (plan) => (plan.disk.slowRate === 0 ? null : { ...plan, disk: { ...plan.disk, slowRate: 0 } }),
  (plan) => (plan.kv.maxRaftState < 0 ? null : { ...plan, kv: { ...plan.kv, maxRaftState: -1 } }),
  (plan) => {
    const isPlain = plan.clients.every((client) =>
      client.operations.every((op) => op.timeoutMs === 0 && !op.pipelined),
    );
    if (isPlain) return null;
    const clients = plan.clients.map((client) => ({
      ...client,
      operations: client.operations.map((op) => ({ ...op, timeoutMs: 0, byAbort: false, pipelined: false })),
    }));
    return { ...plan, clients };
  },
];
