// One trial of `checkStateMachine`: differential testing of replicas that get the same commands.
//
// The trial runs the steps once for each scenario (scenarios.ts), on a new replica. Each scenario differs from the one
// before it in one way, such as that its replica is queried. So the first replica that disagrees with its predecessor
// shows which method is at fault.
//
// Each replica also sees other random numbers and another date. `Surroundings.date` selects one of several calendar
// dates, over a year apart.

import { isDeepStrictEqual } from "node:util";

import { FIRST_RULES, type ApplyContext } from "../../service/internal.js";
import { simulate, SimulationGuardError } from "../../sim/internal.js";
import { copyOf, digestOf, Fault, QUERY_THREW, Replica, unorderedDigestOf } from "./replica.js";
import type { Machine, SnapshotMethod } from "./replica.js";
import { reassignBlame, SCENARIOS, WRONG_ORDER_BLAME, type Scenario } from "./scenarios.js";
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
  /** The index in `SCENARIOS` of the scenario that has shown the fault. A lower one names the cause more surely. */
  readonly rank: number;
}

/** The outcomes of the generated queries, over all trials. */
export interface QueryTally {
  /** Whether some query has not thrown: it has answered, or its promise is pending, as for a long poll. */
  hasWorked: boolean;
  firstError?: unknown;
}

/** A snapshot that has begun, and whose chunks are read only after further commands. */
interface OpenSnapshot {
  readonly method: SnapshotMethod;
  /** The digest that the chunks would have had at the beginning. */
  readonly digest: string;
  readonly read: () => Uint8Array[];
}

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
  const main = (): Promise<void> => {
    // The trial takes control of the simulation's clock, so it can be created only in here.
    trial = new Trial(make, steps, tally);
    return trial.run();
  };

  try {
    await simulate({ seed, globals: "virtual" }, main);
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

/**
 * Returns the fault for an error that no call has thrown. `method` is the likeliest cause.
 *
 * The simulator reports I/O as "the program has started real I/O on a file in a.js, for which virtual time cannot wait;
 * ...", with advice for whole programs. That becomes "apply() or another method has started real I/O on a file in
 * a.js", with advice for state machines.
 */
function backgroundFault(method: string, error: unknown): Fault {
  const startedIo = /has started real I\/O (on a file|with a socket).*(?=, for which)/.exec(String(error))?.[0];
  if (startedIo === undefined) return new Fault(method, `has failed in the background: ${String(error)}`, error);
  const advice = "if that is logging, turn it off for this test, and otherwise let the caller do it";
  return new Fault(method, `or another method ${startedIo}; ${advice}`, error);
}

/** Throws if a snapshot shows commands that were applied after it had begun. */
function checkUnchanged(snapshots: readonly OpenSnapshot[]): void {
  for (const { method, digest, read } of snapshots) {
    if (unorderedDigestOf(read()) === digest) continue;
    throw new Fault(method, "shows later commands; copy the state before it returns, or remove hasStableSnapshots");
  }
}

class Trial {
  readonly #make: () => Machine;
  readonly #steps: readonly Step[];
  readonly #tally: QueryTally;
  readonly #surroundings = new Surroundings();
  /** What the latest scenario has shown of each result, answer and snapshot. */
  readonly #seen = new Map<string, Observation>();
  /** The index of the current scenario, or -1 before the first. */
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
    const digests = SCENARIOS.map((_, date) => {
      this.#surroundings.date = date;
      return unorderedDigestOf(this.#newReplica().takeSnapshot("snapshot"));
    });
    this.#hasRepeatableSnapshots = new Set(digests).size === 1;

    for (const scenario of SCENARIOS) {
      this.#rank++;
      this.#useOwnDate();
      const start = (): Promise<void> => this.#runScenario(scenario);
      const running = scenario.pauses ? this.#surroundings.withShortTimers(start) : start();
      await running.catch((error: unknown) => {
        throw error instanceof Fault ? reassignBlame(error, scenario) : error;
      });
    }
  }

  /** Turns the error with which the simulation has ended into a finding. */
  findingOf(error: unknown): Finding {
    const method = SCENARIOS[this.#rank]?.method ?? "apply";
    const fault = error instanceof Fault ? error : backgroundFault(method, error);
    return { fault, steps: this.#steps.slice(0, this.#stepsTaken), rank: this.#rank };
  }

  /** Selects the date of the current scenario. There are as many dates as scenarios. */
  #useOwnDate(): void {
    this.#surroundings.date = this.#rank;
  }

  #newReplica(): Replica {
    const replica = new Replica(this.#make(), this.#surroundings);
    replica.setRules(this.#steps[0]?.context.rules ?? FIRST_RULES);
    return replica;
  }

  async #runScenario(scenario: Scenario): Promise<void> {
    let replica = this.#newReplica();
    // This is the replica that was in use before the last restore. It still has the state of that time.
    let retired = this.#newReplica();
    let openSnapshots: OpenSnapshot[] = [];
    const betweenEntries = async (): Promise<void> => {
      if (scenario.between === "snapshot") {
        checkUnchanged(openSnapshots);
        openSnapshots = this.#beginSnapshots(replica);
      } else {
        // Move the state into another replica, and go on with that one.
        const successor =
          scenario.between === "restore fresh" ? new Replica(this.#make(), this.#surroundings) : retired;
        await successor.restore(replica);
        retired = replica;
        replica = successor;
      }
    };

    this.#stepsTaken = 0;
    this.#compareNewMachine(scenario, "before step 1");
    if (scenario.between !== undefined) await betweenEntries();

    // The first two scenarios never reach an `await` in this loop, so a change that `apply` defers is missing from
    // their state. The scenario that pauses then differs from them.
    for (const [at, { method, value, context }] of this.#steps.entries()) {
      const number = ++this.#stepsTaken;
      replica.setRules(context.rules);
      if (method === "apply") {
        this.#compare(scenario, `the result of step ${number}`, replica.apply(value, context));
      } else if (scenario.isQueried) {
        await this.#query(scenario, replica, `the outcome of step ${number}`, value);
      }
      this.#compareNewMachine(scenario, `after step ${number}`);

      // In a scenario that pauses, every timer is due within 1 ms, so a sleep of 2 ms lets it fire.
      if (scenario.pauses) await this.#surroundings.sleep(2);
      const endsLogEntry = context.index !== this.#steps[at + 1]?.context.index;
      if (scenario.between !== undefined && endsLogEntry) await betweenEntries();
    }

    this.#compareState(scenario, replica, "the final state");
    for (const [at, { method, value }] of this.#steps.entries()) {
      if (method === "query") await this.#query(scenario, replica, `the outcome of step ${at + 1} at the end`, value);
    }
    // This lets the simulator report real I/O or an unhandled rejection before the next scenario begins, and moves the
    // monotonic clock.
    await this.#surroundings.sleep(1);
  }

  /**
   * Checks that all new machines start equal. They do not if the commands change state that the machine keeps in its
   * module. One scenario is enough to show that, so only the first checks it.
   */
  #compareNewMachine(scenario: Scenario, when: string): void {
    if (this.#rank !== 0) return;
    const nameInReport = `a replica created ${when}`;
    this.#compareState({ ...scenario, replica: nameInReport }, this.#newReplica(), "a new machine");
  }

  /** Compares a query's outcome, unless it varies on this very replica, by chance or with the date. */
  async #query(scenario: Scenario, replica: Replica, what: string, query: unknown): Promise<void> {
    const onError = (error: unknown): void => void (this.#tally.firstError ??= error);
    const ask = (): Promise<unknown> => this.#surroundings.ask(() => replica.query(query, onError));

    // The outcome is an answer, a marker that the query waits, or `QUERY_THREW`. It is undefined if the query has
    // started real work that has not finished in time, and then it is not compared.
    const outcome = await ask();
    this.#tally.hasWorked ||= outcome !== QUERY_THREW;

    // If the outcome differs from the previous scenario's, ask again at all the dates. If the outcome then changes, it
    // varies by itself, and the difference is no fault.
    let isConstant = outcome !== undefined;
    if (isConstant && this.#differs(what, outcome)) {
      for (let i = 0; isConstant && i < REPEATED_QUERIES; i++) {
        this.#surroundings.date = i % SCENARIOS.length;
        await this.#surroundings.sleep(1);
        isConstant = isDeepStrictEqual(await ask(), outcome);
      }
      this.#useOwnDate();
    }

    if (isConstant) {
      this.#compare(scenario, what, outcome);
    } else {
      this.#seen.delete(what);
    }
  }

  /**
   * Takes each kind of snapshot. If the machine claims that its snapshots are stable, it also begins one more of each
   * kind, and returns those for `checkUnchanged`.
   */
  #beginSnapshots(replica: Replica): OpenSnapshot[] {
    const { machine } = replica;
    const methods = machine.canonicalSnapshot ? (["snapshot", "canonicalSnapshot"] as const) : (["snapshot"] as const);
    const open: OpenSnapshot[] = [];
    for (const method of methods) {
      const chunks = this.#comparableSnapshot(replica, method);
      if (chunks === undefined || machine.hasStableSnapshots !== true) continue;
      open.push({ method, digest: unorderedDigestOf(chunks), read: replica.beginSnapshot(method) });
    }
    return open;
  }

  /** Takes a snapshot twice. Returns undefined if equal states give different ones, as with a counter for nonces. */
  #comparableSnapshot(replica: Replica, method: SnapshotMethod): Uint8Array[] | undefined {
    const chunks = replica.takeSnapshot(method);
    const isRepeated = unorderedDigestOf(replica.takeSnapshot(method)) === unorderedDigestOf(chunks);
    return isRepeated && this.#hasRepeatableSnapshots ? chunks : undefined;
  }

  #compareState(scenario: Scenario, replica: Replica, state: string): void {
    if (replica.machine.canonicalSnapshot !== undefined) {
      const chunks = replica.takeSnapshot("canonicalSnapshot");
      // First compare the bytes in any order, which finds different content. Then compare them in order.
      this.#compare(scenario, `the content of canonicalSnapshot() of ${state}`, unorderedDigestOf(chunks), chunks);
      this.#compare({ ...scenario, ...WRONG_ORDER_BLAME }, `canonicalSnapshot() of ${state}`, digestOf(chunks), chunks);
    } else if (this.#hasRepeatableSnapshots) {
      const what = `the snapshot of ${state}`;
      const chunks = this.#comparableSnapshot(replica, "snapshot");
      // Forget the previous scenario's snapshot, so that this one is only stored for the next scenario, and not
      // compared.
      if (scenario.changesLayout) this.#seen.delete(what);
      if (chunks !== undefined) this.#compare(scenario, what, unorderedDigestOf(chunks), chunks);
    }
  }

  #differs(what: string, value: unknown): boolean {
    return this.#seen.has(what) && !isDeepStrictEqual(value, this.#seen.get(what)?.value);
  }

  /**
   * Throws a Fault if the value differs from the last one seen under the name `what`. Otherwise it stores the value.
   */
  #compare({ replica, method, problem }: Scenario, what: string, value: unknown, chunks?: Uint8Array[]): void {
    const observed = { value, replica, chunks };
    const seen = this.#seen.get(what);
    if (seen !== undefined && this.#differs(what, value)) {
      throw new Fault(method, `${problem}\n  Here ${what} ${describeDifference(observed, seen)}.`);
    }
    this.#seen.set(what, observed);
  }
}
