// The context that the lab tester passes to the body of each test: the clock, the random source, the implementation
// under test, and the run's statistics ("figures"). run.ts creates one `Lab` for each run.

import type { Network } from "../../labrpc/internal.js";
import { forkRandom, type Clock, type Random, type Runtime } from "../../runtime/index.js";
import { Journal, type Watched } from "./journal/journal.js";
import { LabError } from "./lab-error.js";
import { SafetyMonitor } from "./safety.js";
import { titleFor, type Subject } from "./subject.js";

export { LabError };

/** A cluster as a run sees it: the source of the statistics that a passed test prints, and a way to shut it down. */
export interface Meter {
  readonly servers: number;
  readonly net: Network;
  /** Counts the committed entries of a Raft cluster, or the client operations of a KV cluster. */
  operations(): number;
  /** Kills every server and waits until each has let go of its applyCh. */
  shutdown(): Promise<void>;
}

/** The labs' figures of one passed test (or of one printed stage of it). */
export interface Figures {
  readonly title: string;
  readonly seconds: number;
  readonly servers: number;
  readonly rpcs: number;
  readonly bytes: number;
  readonly operations: number;
}

/** A generous time for an election to settle (the labs' RaftElectionTimeout); no server is set to it. */
export const ELECTION_MS = 1000;

/** The labs' time limit for one test, by the run's clock. In a simulation that is virtual time. */
export const LIMIT_MS = 120_000;

/** The longest time, by the run's clock, for which a student's run goes on after an uncaught exception. */
export const UNCAUGHT_DELAY_MS = 50;

interface Totals {
  at: number;
  rpcs: number;
  bytes: number;
  operations: number;
}

/** One run of one test: its simulation, its figures, and the one place where anything that goes wrong ends it. */
export class Lab {
  readonly runtime: Runtime;
  /** The implementation that its clusters run. */
  readonly subject: Subject;
  readonly clock: Clock;
  /** The test's own random source; clusters and clerks fork theirs from the runtime. */
  readonly random: Random;
  /** Rejects with the first thing that went wrong anywhere in the run. */
  readonly failure: Promise<never>;
  /** Lines that a test wants printed under its heading. */
  readonly remarks: string[] = [];
  /** Checks for which the simulation must have ended: they may take real time. */
  readonly afterwards: (() => void)[] = [];
  /** Functions that return the `details` of a failure. */
  readonly describers: ((error: LabError) => string[])[] = [];
  readonly figures: Figures[] = [];
  /** A test that cannot judge this subject sets the reason here, and returns. */
  skipped: string | null = null;
  /** The event log of the cluster that was started last, or null if the run keeps none. */
  journal: Journal | null = null;
  readonly #keepsJournal: boolean;
  readonly #meters: Meter[] = [];
  #fail: (error: unknown) => void = () => {};
  #over = false;
  #title: string;
  #since: Totals = { at: 0, rpcs: 0, bytes: 0, operations: 0 };

  constructor(runtime: Runtime, title: string, subject: Subject, keepsJournal = false) {
    this.runtime = runtime;
    this.#keepsJournal = keepsJournal;
    this.subject = subject;
    this.clock = runtime.clock;
    this.random = forkRandom(runtime.random, "test");
    this.#title = titleFor(this.subject, title);
    this.failure = new Promise((_, reject) => (this.#fail = reject));
    this.failure.catch(() => {}); // the run awaits it; a failure during the last steps has nobody left to tell
    this.#since = this.#totals();
  }

  /** Ends the run: an error in a background task fails the test at once, as in MIT's Go tester, which exits. */
  fail(error: unknown): void {
    this.#over = true;
    this.#fail(error);
  }

  /** Adds to a failure's `details` what the test knows about the run. */
  describe(error: LabError): void {
    for (const describer of this.describers) error.details.push(...describer(error));
  }

  /** Starts a task beside the test; if it throws, the run ends. */
  spawn<T>(task: () => Promise<T>): Promise<T> {
    const running = task();
    running.catch((error: unknown) => this.fail(error));
    return running;
  }

  /**
   * If the run keeps a journal, records what the cluster does and checks Raft's safety rules after each event. Returns
   * the cluster's journal, or null. If a test has several clusters, `name` tells which one has violated a rule.
   */
  watch(cluster: Watched & { readonly network: Network }, size: number, name?: string): Journal | null {
    if (!this.#keepsJournal) return null;
    const journal = new Journal(this.clock, cluster, size);
    const monitor = new SafetyMonitor([...journal.servers.keys()]);
    journal.onFact = (fact) => {
      const violation = this.#over || !this.subject.isRaft ? null : monitor.check(fact);
      if (violation === null) return;
      // The report must show this cluster, even if the test has started another since.
      this.journal = journal;
      if (name !== undefined) violation.message = `${name}: ${violation.message}`;
      this.fail(violation);
    };
    this.journal = journal;
    cluster.network.observe(journal);
    journal.look();
    return journal;
  }

  /** Waits on the run's clock. Once the run is over it throws, so that tasks left behind come to an end. */
  async sleep(ms: number): Promise<void> {
    this.journal?.look();
    await this.clock.sleep(ms);
    if (this.#over) throw new LabError("the test is over");
  }

  remark(line: string): void {
    this.remarks.push(line);
  }

  addMeter(meter: Meter): void {
    this.#meters.push(meter);
  }

  /**
   * Some tests have stages, each of which is printed like a test. This begins a stage, and `endStage` records its
   * figures.
   */
  beginStage(title: string): void {
    this.#title = titleFor(this.subject, title);
    this.#since = this.#totals();
  }

  endStage(): void {
    const now = this.#totals();
    const before = this.#since;
    this.figures.push({
      title: this.#title,
      seconds: (now.at - before.at) / 1000,
      servers: Math.max(0, ...this.#meters.map((meter) => meter.servers)),
      rpcs: now.rpcs - before.rpcs,
      bytes: now.bytes - before.bytes,
      operations: now.operations - before.operations,
    });
    this.#since = now;
  }

  async finish(): Promise<void> {
    this.journal?.close();
    this.#over = true;
    for (const meter of this.#meters) await meter.shutdown();
  }

  #totals(): Totals {
    const totals = { at: this.clock.now(), rpcs: 0, bytes: 0, operations: 0 };
    for (const meter of this.#meters) {
      // Calls that reach no server count too.
      totals.rpcs += meter.net.getTotalCount();
      totals.bytes += meter.net.getTotalBytes();
      totals.operations += meter.operations();
    }
    return totals;
  }
}
