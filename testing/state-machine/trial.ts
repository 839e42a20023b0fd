// One trial of `checkStateMachine`: differential testing of replicas that get the same commands.
//
// Each replica lives one of the `LIVES`, which differs from the life before it in one way, such as being queried. So
// the first replica that disagrees with its predecessor shows which method is at fault.

import { inspect, isDeepStrictEqual, types } from "node:util";

import type { Clock } from "../../runtime/index.js";
import { FIRST_RULES, type ApplyContext } from "../../service/internal.js";
import { runningScopes, simulate, SimulationGuardError, type Scopes } from "../../sim/internal.js";
import { RealWork } from "../network/index.js";
import { digestOf, Fault, Replica, type Machine } from "./replica.js";

/** A command or a query. Neighbouring commands with one index form a log entry. */
export interface Step {
  readonly method: "apply" | "query";
  readonly value: unknown;
  readonly context: ApplyContext;
}

export interface Finding {
  readonly fault: Fault;
  /** The steps up to the one that has shown the fault. */
  readonly steps: readonly Step[];
  /** The position of the life that has shown the fault. A lower one names the cause more surely. */
  readonly rank: number;
}

interface Life {
  /** The method to blame if this life goes differently, and what is then wrong with that method. */
  readonly method: string;
  readonly problem: string;
  readonly isQueried?: boolean;
  /** Whether the life may change how a correct snapshot is laid out, so that only a canonical one can be compared. */
  readonly changesLayout?: boolean;
  /** What happens between log entries. */
  readonly between?: "snapshot" | "restore fresh" | "restore older";
}

const SHARED = "differs between replicas; use no randomness, and keep all state in the object, not in its module";

const LIVES: readonly Life[] = [
  { method: "apply", problem: SHARED },
  { method: "apply", problem: SHARED },
  { method: "query", problem: "changes the state, or answers from a stale cache; let it only read", isQueried: true },
  {
    method: "snapshot",
    problem: "changes the state; let it only read",
    isQueried: true,
    changesLayout: true,
    between: "snapshot",
  },
  {
    method: "snapshot",
    problem: "or restore() loses state; save and restore every field, with its type and any order that matters",
    isQueried: true,
    changesLayout: true,
    between: "restore fresh",
  },
  {
    method: "restore",
    problem: "keeps some of the older state; replace all of it, including caches",
    isQueried: true,
    between: "restore older",
  },
];

export const show = (value: unknown): string =>
  inspect(value, { depth: 5, breakLength: Infinity, compact: true, maxArrayLength: 20, maxStringLength: 100 });

/** Returns the first fault that the steps bring out, if any. */
export async function findFault(make: () => Machine, steps: Step[], seed: number): Promise<Finding | undefined> {
  // The lives come first, because they need module state that no replica has touched yet.
  const compared = await new Trial(make, steps).run(seed, "virtual");
  return (await new Trial(make, steps).run(seed, "strict")) ?? compared;
}

/** If a method throws that has worked in an earlier life, this life has broken the state, and gets the blame. */
function traced(fault: Fault, life: Life): Fault {
  const isRestored = life.between?.startsWith("restore") === true;
  const hasWorked = fault.method === "apply" ? life.method !== "apply" : isRestored && fault.method !== "restore";
  if (!hasWorked || !types.isNativeError(fault.cause)) return fault;
  return new Fault(
    life.method,
    `${life.problem}\n  Then ${fault.method}() failed: ${String(fault.cause)}`,
    fault.cause,
  );
}

class Trial {
  readonly #make: () => Machine;
  readonly #steps: readonly Step[];
  /** What the latest life has shown of each result, answer and snapshot. */
  readonly #seen = new Map<string, unknown>();
  #rank = -1;
  #stepsTaken = 0;
  /** False if even equal states give different snapshots, as they do with encryption. */
  #hasRepeatableSnapshots = true;

  constructor(make: () => Machine, steps: readonly Step[]) {
    this.#make = make;
    this.#steps = steps;
  }

  /**
   * With virtual globals, the replicas live their lives. In strict mode one replica only applies, and the simulator's
   * guard finds a clock or randomness even if it has had no effect.
   */
  async run(seed: number, globals: "virtual" | "strict"): Promise<Finding | undefined> {
    // A constructor may read the clock, so the guard must not see it.
    const guarded = globals === "strict" ? new Replica(this.#make()) : undefined;
    let fault: unknown;
    await simulate({ seed, globals }, async ({ clock }) => {
      try {
        if (guarded === undefined) await this.#liveAll(clock);
        else this.#applyAll(guarded);
      } catch (error) {
        fault = error;
        // The simulator warns if the guard's error does not end the run.
        if (error instanceof Fault && error.cause instanceof SimulationGuardError) throw error.cause;
      }
    }).catch((error: unknown) => {
      fault ??= new Fault(
        LIVES[this.#rank]?.method ?? "apply",
        `has failed in the background: ${String(error)}`,
        error,
      );
    });
    if (fault === undefined) return undefined;
    if (!(fault instanceof Fault)) throw fault;
    return { fault, steps: this.#steps.slice(0, this.#stepsTaken), rank: this.#rank };
  }

  #applyAll(replica: Replica): void {
    for (const { method, value, context } of this.#steps) {
      this.#stepsTaken++;
      replica.setRules(context.rules);
      if (method === "apply") replica.apply(value, context);
    }
  }

  async #liveAll(clock: Clock): Promise<void> {
    const idle = this.#start();
    const digests = [idle, idle, this.#start()].map((replica) => digestOf(replica.capture("snapshot")(), true));
    this.#hasRepeatableSnapshots = new Set(digests).size === 1;
    for (const life of LIVES) {
      this.#rank++;
      await this.#live(life, clock).catch((error: unknown) => {
        throw error instanceof Fault ? traced(error, life) : error;
      });
    }
  }

  #start(): Replica {
    const replica = new Replica(this.#make());
    replica.setRules(this.#steps[0]?.context.rules ?? FIRST_RULES);
    return replica;
  }

  async #live(life: Life, clock: Clock): Promise<void> {
    const realWork = new RealWork(runningScopes() as Scopes, []);
    let replica = this.#start();
    let older = this.#start();
    let finishSnapshots: (() => void) | undefined;
    const betweenEntries = async (): Promise<void> => {
      if (this.#rank === 0) this.#compareState(life, this.#start(), "a new machine");
      if (life.between === "snapshot") {
        finishSnapshots?.();
        finishSnapshots = this.#beginSnapshots(replica);
      } else if (life.between !== undefined) {
        const target = life.between === "restore fresh" ? new Replica(this.#make()) : older;
        await target.restore(replica, (work) => realWork.run(work));
        older = replica;
        replica = target;
      }
    };

    this.#stepsTaken = 0;
    await betweenEntries();
    for (const [at, { method, value, context }] of this.#steps.entries()) {
      const number = ++this.#stepsTaken;
      replica.setRules(context.rules);
      if (method === "apply") this.#compare(life, `the result of step ${number}`, replica.apply(value, context));
      else if (life.isQueried) this.#compare(life, `the outcome of step ${number}`, await replica.query(value, clock));
      if (context.index !== this.#steps[at + 1]?.context.index) await betweenEntries();
    }

    this.#compareState(life, replica, "the final state");
    const asking = life.method === "apply" ? { ...life, method: "query" } : life;
    for (const [at, { method, value }] of this.#steps.entries()) {
      if (method !== "query") continue;
      this.#compare(asking, `the outcome of step ${at + 1}, repeated at the end,`, await replica.query(value, clock));
    }
    await Promise.race([Promise.all(replica.lateAnswers), clock.sleep(0)]);
    // This lets the simulator report real I/O or an unhandled rejection before the next life begins.
    await clock.sleep(0);
  }

  /** Takes snapshots. The returned function checks after later commands that stable ones have not changed. */
  #beginSnapshots(replica: Replica): () => void {
    const { machine } = replica;
    const methods = machine.canonicalSnapshot ? (["snapshot", "canonicalSnapshot"] as const) : (["snapshot"] as const);
    const begun = methods.flatMap((method) => {
      const digest = digestOf(replica.capture(method)(), true);
      const isChecked = machine.hasStableSnapshots === true && this.#hasRepeatableSnapshots;
      return isChecked ? { method, digest, read: replica.capture(method) } : [];
    });
    return () => {
      for (const { method, digest, read } of begun) {
        if (digestOf(read(), true) === digest) continue;
        throw new Fault(method, "shows later commands; copy the state before it returns, or remove hasStableSnapshots");
      }
    };
  }

  #compareState(life: Life, replica: Replica, state: string): void {
    if (replica.machine.canonicalSnapshot !== undefined) {
      this.#compare(life, `canonicalSnapshot() of ${state}`, digestOf(replica.capture("canonicalSnapshot")()));
    } else if (this.#hasRepeatableSnapshots) {
      const what = `the snapshot of ${state}`;
      if (life.changesLayout) this.#seen.delete(what);
      this.#compare(life, what, digestOf(replica.capture("snapshot")(), true));
    }
  }

  #compare({ method, problem }: Life, what: string, value: unknown): void {
    const expected = this.#seen.get(what);
    if (this.#seen.has(what) && !isDeepStrictEqual(value, expected)) {
      throw new Fault(method, `${problem}\n  Here ${what} is ${show(value)}, but was ${show(expected)}.`);
    }
    this.#seen.set(what, value);
  }
}
