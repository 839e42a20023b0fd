// One trial of `checkStateMachine`: differential testing of replicas that get the same commands.
//
// Each replica lives one of the `LIVES`, which differs from the life before it in one way, such as being queried. So
// the first replica that disagrees with its predecessor shows which method is at fault. Each life has its own date
// and its own random numbers. A life's rank is its index in `LIVES`.
//
// `Surroundings` controls the clock that the replicas see. Its `date` is a small number that selects one of several
// calendar dates, over a year apart. A life uses its rank as that number.

import { isDeepStrictEqual, types } from "node:util";

import { FIRST_RULES, type ApplyContext } from "../../service/internal.js";
import { simulate, SimulationGuardError } from "../../sim/internal.js";
import { copyOf, digestOf, Fault, Replica, type Machine, type SnapshotMethod } from "./replica.js";
import { describeDifference, type Observation } from "./show.js";
import { Surroundings } from "./surroundings.js";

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

/** The outcomes of the generated queries, over all trials. */
export interface QueryTally {
  /** Whether some query has not thrown: it has answered, or its promise is pending, as for a long poll. */
  hasWorked: boolean;
  firstError?: unknown;
}

interface Life {
  /** Names the replica in a report. */
  readonly replica: string;
  /**
   * The method to blame if this life goes differently, and what is then wrong with that method. The report joins the
   * two into one sentence, such as "snapshot() or restore() loses state".
   */
  readonly method: string;
  readonly problem: string;
  /** Whether timers and promises run after each command. */
  readonly pauses?: boolean;
  readonly isQueried?: boolean;
  /** Whether the life may change how a correct snapshot is laid out, so that only a canonical one can be compared. */
  readonly changesLayout?: boolean;
  /** The snapshot or restore step that the trial runs between log entries. */
  readonly between?: "snapshot" | "restore fresh" | "restore older";
}

const NOT_DETERMINISTIC_PROBLEM =
  "is not deterministic; put times and random values into the command, and keep all state in the object, not in its module";

const LIVES: readonly Life[] = [
  { replica: "the first replica", method: "apply", problem: NOT_DETERMINISTIC_PROBLEM },
  { replica: "a replica that has started later", method: "apply", problem: NOT_DETERMINISTIC_PROBLEM },
  {
    replica: "a replica that pauses after each command",
    method: "apply",
    problem: "changes the state after it has returned; make every change at once, without a timer or a promise",
    pauses: true,
  },
  {
    replica: "a replica that is queried between commands",
    method: "query",
    problem: "changes the state, or answers from a stale cache; let it only read",
    isQueried: true,
  },
  {
    replica: "a replica that takes snapshots",
    method: "snapshot",
    problem: "changes the state; let it only read",
    isQueried: true,
    changesLayout: true,
    between: "snapshot",
  },
  {
    replica: "a restored replica",
    method: "snapshot",
    problem: "or restore() loses state; save and restore every field, with its type and any order that matters",
    isQueried: true,
    changesLayout: true,
    between: "restore fresh",
  },
  {
    replica: "a replica restored over older state",
    method: "restore",
    problem: "keeps some of the older state; replace all of it, including caches",
    isQueried: true,
    between: "restore older",
  },
];

/** The blame if two canonical snapshots have the same bytes, but in a different order. */
const WRONG_ORDER_BLAME = {
  method: "canonicalSnapshot",
  problem:
    "depends on the order of entries; sort them, or if their order matters, let snapshot() and restore() keep it",
};

/** How often a replica is asked again before its answer counts as constant. */
const REPEATED_QUERIES = 50;

/** Returns the first fault that the steps bring out, if any. */
export async function findFault(
  make: () => Machine,
  steps: Step[],
  seed: number,
  tally: QueryTally,
): Promise<Finding | undefined> {
  let trial: Trial | undefined;
  try {
    await simulate({ seed, globals: "virtual" }, () => (trial = new Trial(make, steps, tally)).run());
    return undefined;
  } catch (error) {
    if (trial === undefined) throw error;
    return trial.findingOf(error);
  }
}

/** Names the first clock, timer or randomness that the steps use. The simulator's strict guard throws at it. */
export async function suspectOf(make: () => Machine, steps: readonly Step[]): Promise<string | undefined> {
  // The guard's message starts like "Date.now() inside a simulation would...". Only the function's name is kept.
  const usedBy = (who: string, act: () => unknown): Promise<string | undefined> =>
    simulate({ seed: 1 }, async () => void act()).catch((error: unknown) =>
      error instanceof SimulationGuardError ? `${who} uses ${error.message.split(" inside a")[0]}` : undefined,
    );
  const machine = make();
  const applyAll = (): void => {
    for (const { method, value, context } of steps) if (method === "apply") machine.apply(copyOf(value), context);
  };
  return (await usedBy("apply()", applyAll)) ?? usedBy("the constructor", make);
}

/** If a method throws that has worked in an earlier life, this life has broken the state, and gets the blame. */
function reassignBlame(fault: Fault, life: Life): Fault {
  const isRestored = life.between?.startsWith("restore") === true;
  // `apply` has worked once the lives that test it are over. `query` and the snapshot methods have worked once the
  // lives that restore begin.
  const hasWorkedBefore = fault.method === "apply" ? life.method !== "apply" : isRestored && fault.method !== "restore";
  if (!hasWorkedBefore || !types.isNativeError(fault.cause)) return fault;
  return new Fault(
    life.method,
    `${life.problem}\n  Then ${fault.method}() failed: ${String(fault.cause)}`,
    fault.cause,
  );
}

/**
 * Describes an error that no call has thrown. The text follows a method's name in the report, as in "apply() or another
 * method has started real I/O on a file". It drops the simulator's own advice for I/O, which is meant for whole
 * programs.
 */
function backgroundProblemOf(error: unknown): string {
  const io = /has started real I\/O (on a file|with a socket).*(?=, for which)/.exec(String(error));
  if (io === null) return `has failed in the background: ${String(error)}`;
  return `or another method ${io[0]}; if that is logging, turn it off for this test, and otherwise let the caller do it`;
}

class Trial {
  readonly #make: () => Machine;
  readonly #steps: readonly Step[];
  readonly #tally: QueryTally;
  readonly #surroundings = new Surroundings();
  /** What the latest life has shown of each result, answer and snapshot. */
  readonly #seen = new Map<string, Observation>();
  /** The rank of the current life, or -1 before the first. */
  #rank = -1;
  #stepsTaken = 0;
  /** False if even new machines give different snapshots, such as with an id that the constructor draws. */
  #hasRepeatableSnapshots = true;

  constructor(make: () => Machine, steps: readonly Step[], tally: QueryTally) {
    this.#make = make;
    this.#steps = steps;
    this.#tally = tally;
  }

  async run(): Promise<void> {
    // Snapshot a new machine at each date, to learn whether snapshots can be compared at all.
    const digests = LIVES.map((_, date) => {
      this.#surroundings.date = date;
      // `capture` begins a snapshot, and returns the function that reads its chunks.
      return digestOf(this.#newReplica().capture("snapshot")(), /* isUnordered */ true);
    });
    this.#hasRepeatableSnapshots = new Set(digests).size === 1;

    for (const life of LIVES) {
      this.#surroundings.date = ++this.#rank;
      const live = (): Promise<void> => this.#live(life);
      await (life.pauses ? this.#surroundings.withShortTimers(live) : live()).catch((error: unknown) => {
        throw error instanceof Fault ? reassignBlame(error, life) : error;
      });
    }
  }

  /** Turns the error with which the simulation has ended into a finding. */
  findingOf(error: unknown): Finding {
    const method = LIVES[this.#rank]?.method ?? "apply";
    const fault = error instanceof Fault ? error : new Fault(method, backgroundProblemOf(error), error);
    return { fault, steps: this.#steps.slice(0, this.#stepsTaken), rank: this.#rank };
  }

  #newReplica(): Replica {
    const replica = new Replica(this.#make(), this.#surroundings);
    replica.setRules(this.#steps[0]?.context.rules ?? FIRST_RULES);
    return replica;
  }

  async #live(life: Life): Promise<void> {
    let replica = this.#newReplica();
    let older = this.#newReplica();
    let finishSnapshots: (() => void) | undefined;
    const betweenEntries = async (): Promise<void> => {
      if (life.between === "snapshot") {
        finishSnapshots?.();
        finishSnapshots = this.#beginSnapshots(replica);
      } else {
        const target = life.between === "restore fresh" ? new Replica(this.#make(), this.#surroundings) : older;
        await target.restore(replica);
        older = replica;
        replica = target;
      }
    };

    // If the machine keeps state in its module, commands also change the machines that are created later. One life is
    // enough to show that, so only the first checks it. `name` says in the report when the machine was created.
    const compareNewMachine = (name: string): void => {
      if (this.#rank === 0) this.#compareState({ ...life, replica: name }, this.#newReplica(), "a new machine");
    };

    this.#stepsTaken = 0;
    compareNewMachine("a replica created before step 1");
    if (life.between !== undefined) await betweenEntries();

    // The first two lives never reach an `await` in this loop, so a change that `apply` defers is missing from their
    // state. The life that pauses then differs from them.
    for (const [at, { method, value, context }] of this.#steps.entries()) {
      const number = ++this.#stepsTaken;
      replica.setRules(context.rules);
      if (method === "apply") {
        this.#compare(life, `the result of step ${number}`, replica.apply(value, context));
      } else if (life.isQueried) {
        await this.#query(life, replica, `the outcome of step ${number}`, value);
      }
      compareNewMachine(`a replica created after step ${number}`);
      // In a life that pauses, every timer is due within 1 ms, so a sleep of 2 ms lets it fire.
      if (life.pauses) await this.#surroundings.sleep(2);
      if (life.between !== undefined && context.index !== this.#steps[at + 1]?.context.index) await betweenEntries();
    }

    this.#compareState(life, replica, "the final state");
    for (const [at, { method, value }] of this.#steps.entries()) {
      if (method === "query") await this.#query(life, replica, `the outcome of step ${at + 1} at the end`, value);
    }
    // This lets the simulator report real I/O or an unhandled rejection before the next life begins, and moves the
    // monotonic clock.
    await this.#surroundings.sleep(1);
  }

  /** Compares a query's outcome, unless it varies on this very replica, by chance or with the date. */
  async #query(life: Life, replica: Replica, what: string, query: unknown): Promise<void> {
    const onError = (error: unknown): void => void (this.#tally.firstError ??= error);
    const ask = (): Promise<unknown> => this.#surroundings.ask(() => replica.query(query, onError));

    // The outcome is an answer, a marker that the query waits, or "an error". It is undefined if the query has started
    // real work that has not finished in time, and then it is not compared.
    const outcome = await ask();
    this.#tally.hasWorked ||= outcome !== "an error";

    // If the outcome differs from the previous life's, ask again at all the dates. If the outcome then changes, it
    // varies by itself, and the difference is no fault.
    let isConstant = outcome !== undefined;
    for (let i = 0; isConstant && this.#differs(what, outcome) && i < REPEATED_QUERIES; i++) {
      this.#surroundings.date = i % LIVES.length;
      await this.#surroundings.sleep(1);
      isConstant = isDeepStrictEqual(await ask(), outcome);
    }
    this.#surroundings.date = this.#rank;

    if (isConstant) {
      this.#compare(life, what, outcome);
    } else {
      this.#seen.delete(what);
    }
  }

  /** Takes snapshots. The returned function checks after later commands that stable ones have not changed. */
  #beginSnapshots(replica: Replica): () => void {
    const { machine } = replica;
    const methods = machine.canonicalSnapshot ? (["snapshot", "canonicalSnapshot"] as const) : (["snapshot"] as const);
    const begun = methods.flatMap((method) => {
      const chunks = this.#comparableSnapshot(replica, method);
      if (chunks === undefined || machine.hasStableSnapshots !== true) return [];
      return { method, digest: digestOf(chunks, /* isUnordered */ true), read: replica.capture(method) };
    });
    return () => {
      for (const { method, digest, read } of begun) {
        if (digestOf(read(), /* isUnordered */ true) === digest) continue;
        throw new Fault(method, "shows later commands; copy the state before it returns, or remove hasStableSnapshots");
      }
    };
  }

  /** Takes a snapshot twice. Returns undefined if equal states give different ones, as with a counter for nonces. */
  #comparableSnapshot(replica: Replica, method: SnapshotMethod): Uint8Array[] | undefined {
    const chunks = replica.capture(method)();
    const isRepeated = digestOf(replica.capture(method)(), true) === digestOf(chunks, true);
    return isRepeated && this.#hasRepeatableSnapshots ? chunks : undefined;
  }

  #compareState(life: Life, replica: Replica, state: string): void {
    if (replica.machine.canonicalSnapshot !== undefined) {
      const chunks = replica.capture("canonicalSnapshot")();
      // First compare the bytes in any order (`true`), which finds different content. Then compare them in order.
      this.#compare(life, `the content of canonicalSnapshot() of ${state}`, digestOf(chunks, true), chunks);
      this.#compare({ ...life, ...WRONG_ORDER_BLAME }, `canonicalSnapshot() of ${state}`, digestOf(chunks), chunks);
    } else if (this.#hasRepeatableSnapshots) {
      const what = `the snapshot of ${state}`;
      const chunks = this.#comparableSnapshot(replica, "snapshot");
      // Forget the previous life's snapshot, so that this one is only stored for the next life, and not compared.
      if (life.changesLayout) this.#seen.delete(what);
      if (chunks !== undefined) this.#compare(life, what, digestOf(chunks, true), chunks);
    }
  }

  #differs(what: string, value: unknown): boolean {
    return this.#seen.has(what) && !isDeepStrictEqual(value, this.#seen.get(what)?.value);
  }

  /**
   * Throws a Fault if the value differs from the last one seen under the name `what`. Otherwise it stores the value.
   */
  #compare({ replica, method, problem }: Life, what: string, value: unknown, chunks?: Uint8Array[]): void {
    const observed = { value, replica, chunks };
    const seen = this.#seen.get(what);
    if (seen !== undefined && this.#differs(what, value)) {
      throw new Fault(method, `${problem}\n  Here ${what} ${describeDifference(observed, seen)}.`);
    }
    this.#seen.set(what, observed);
  }
}
