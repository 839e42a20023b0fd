// The lab tester's child process. It reads a job from standard input, runs the tests on a student's code, and sends the
// results to `kvraft lab` (see supervise.ts), which thus survives whatever that code does.
import { writeSync } from "node:fs";
import { text as readAll } from "node:stream/consumers";

import { SeededRandom } from "../../../runtime/index.js";
import { keepGuard, simulate, type SimRuntime } from "../../../sim/internal.js";
import { LabError, type Lab } from "../lab.js";
import { explain, messageOf } from "../report.js";
import { runTest, summary, type Outcome } from "../run.js";
import type { Subject } from "../subject.js";
import { SUITES } from "../suites/index.js";
import type { LabTest } from "../test.js";
import { link, placesOf } from "./evaluate.js";
import { behindFacades } from "./facades.js";
import { causeOf, replayOf, reportOf, type Failure } from "./failure.js";
import { MESSAGE_FD, type Message, type Order } from "./job.js";
import { malformedError, watchingResults } from "./malformed.js";
import { solves, watchedLabs } from "./shipped.js";
import { subjectOf } from "./subject.js";
import { openBudget, PRICE, spend } from "./work.js";

const realNow = performance.now.bind(performance);
const realSetImmediate = setImmediate;
const exit = process.exit.bind(process);

class Tester {
  readonly #order: Order;
  /** The errors of this run that no test has awaited, in the order in which they came. */
  #errors: unknown[] = [];
  /** Describes the first malformed value that the code has returned in this run. */
  #malformed: string | undefined;
  #lab: Lab | undefined;
  /** The source of Math.random() while the student's file loads. */
  #random = new SeededRandom(0);
  /** The names of kvraft's own ("shipped") solutions that the student's code has called. */
  readonly #shipped = new Set<string>();
  /** Whether a failure of this job has been explained in full. Only the first one is. */
  #isExplained: boolean;
  #lastNotice = "";

  constructor(order: Order) {
    this.#order = order;
    this.#isExplained = order.isExplained;
  }

  async run(): Promise<void> {
    const { program, part, titles, isGraded } = this.#order;
    await this.#takeOverProcess();
    try {
      const labs = watchedLabs((name) => this.#noteShipped(name));
      const evaluate = await link(program, labs, isGraded);
      for (const title of titles) {
        const test = SUITES[part].tests.find((each) => each.title === title)!;
        await this.#runSeeds(test, evaluate);
      }
    } catch (error) {
      // The file itself cannot be run.
      this.#send({ type: "broken", message: messageOf(error) });
      this.#print([messageOf(error), ...explain(error, placesOf(error), null)]);
    }
  }

  async #takeOverProcess(): Promise<void> {
    for (const event of ["unhandledRejection", "uncaughtException"]) process.on(event, (error) => this.#fail(error));
    // With one channel for the student's output and the tester's, the two stay in order.
    for (const stream of [process.stdout, process.stderr]) {
      stream.write = (chunk: string | Uint8Array): boolean => {
        // Printing counts against the run's limit on work (work.ts).
        spend(PRICE.print);
        this.#send({ type: "output", text: Buffer.from(chunk).toString() });
        return true;
      };
    }
    // Math.random and Date.now throw only inside a simulation. A student's file can still call them while it loads, so
    // they must return the same values in each run.
    Math.random = () => this.#random.next();
    Date.now = () => 0;
    // A first simulation permanently installs the guard against real time and randomness, before the globals are frozen
    // or the student's code can keep a copy.
    keepGuard();
    await simulate({ seed: 0 }, async () => {});
  }

  async #runSeeds(test: LabTest, evaluate: () => Record<string, unknown>): Promise<void> {
    const { title } = test;
    const heading = `Test: ${title} ...`;
    const outcomes: Outcome[] = [];
    const started = realNow();
    for (const seed of this.#order.seeds) {
      const subject = this.#load(evaluate, seed);
      if (outcomes.length === 0) {
        this.#send({ type: "started" });
        // A long test shows its heading at once, and what the code prints belongs below.
        if (!test.isRule) this.#print([heading]);
      }
      const outcome = await this.#runOnce(test, subject, seed);
      if ("error" in outcome) return this.#tellFailure(outcome, test);
      if (outcome.skipped !== undefined) return this.#tellSkip(test, outcome.skipped);
      outcomes.push(outcome);
    }
    const [first] = outcomes as [Outcome];
    const isSingle = outcomes.length === 1;
    this.#send({ type: "result", result: { title, status: "passed", ...(isSingle && { figures: first.figures }) } });
    if (test.isRule) return this.#print(first.lines);
    const lines = isSingle ? first.lines : summary(title, outcomes, realNow() - started);
    this.#print(lines.filter((line) => line !== heading).map((line) => line.replace(heading, "  ...")));
  }

  /** Each run evaluates the files anew, so that their variables cannot carry anything over from an earlier run. */
  #load(evaluate: () => Record<string, unknown>, seed: number): Subject {
    const { program, part, file } = this.#order;
    this.#errors = [];
    this.#malformed = undefined;
    this.#lab = undefined;
    this.#random = new SeededRandom(seed);
    openBudget({
      events: () => (this.#lab?.runtime as SimRuntime | undefined)?.trace.events ?? 0,
      isOwn: (path) => path in program.files,
      onExceeded: (error) => this.#fail(error),
    });
    const exports = watchingResults(behindFacades(evaluate()), (message) => void (this.#malformed ??= message));
    return subjectOf(exports, file || program.entry, part);
  }

  async #runOnce(test: LabTest, subject: Subject, seed: number): Promise<Outcome | Failure> {
    let outcome: Outcome | undefined;
    let thrown: unknown;
    try {
      const onLab = (lab: Lab): void => void (this.#lab = lab);
      outcome = await runTest(test, subject, { seed, time: "virtual", onLab, isPaced: true });
    } catch (error) {
      thrown = error;
    }
    // Let Node report uncaught errors first, because such an error is the cause of what a test finds later.
    await new Promise((resolve) => realSetImmediate(resolve));
    if (outcome !== undefined && this.#errors.length === 0) return outcome;
    const [error = thrown] = this.#errors;
    const { title } = test;
    const journal = this.#lab?.journal ?? null;
    if (this.#malformed === undefined) return { title, seed, error: this.#described(error), journal };
    // The journal is built from what the code has returned, so its hints and its page would mislead.
    return { title, seed, error: malformedError(this.#malformed, error), journal: null };
  }

  /** Wraps an exception of the student's code, so that its report has the same details as that of a failed check. */
  #described(error: unknown): LabError {
    if (error instanceof LabError) return error;
    const described = new LabError(messageOf(error), undefined, { cause: error });
    this.#lab?.describe(described);
    return described;
  }

  #fail(error: unknown): void {
    this.#errors.push(error);
    this.#lab?.fail(error);
  }

  #noteShipped(name: string): void {
    const { part, isGraded } = this.#order;
    if (!this.#shipped.has(name)) this.#send({ type: "shipped", name });
    this.#shipped.add(name);
    if (!isGraded || !solves(name, part)) return;
    const error = new LabError(`${name} of "kvraft/labs" is the shipped solution of ${part}, which earns no points`);
    this.#fail(error);
    throw error;
  }

  /** The first failure is explained in full; the others often have the same reason. */
  async #tellFailure(failure: Failure, { isRule }: LabTest): Promise<void> {
    const { title, seed, error } = failure;
    const message = messageOf(error);
    this.#send({ type: "result", result: { title, status: "failed", message, seed } });
    // A rule test relies on the earlier rules, so after a failure its own message could mislead.
    if (this.#isExplained && isRule) return this.#print([`Test: ${title} ... FAILED`]);
    this.#print([...(isRule ? [`Test: ${title} ...`] : []), `  ... FAILED: ${message}`]);
    if (this.#isExplained) return this.#print([`  Explain it: ${replayOf(failure, this.#order)}`]);
    this.#isExplained = true;
    const report = await reportOf(failure, replayOf(failure, this.#order), this.#order.folder);
    this.#send({ type: "report", text: `${report.join("\n")}\n`, cause: causeOf(failure) });
  }

  #tellSkip({ title, isRule }: LabTest, reason: string): void {
    this.#send({ type: "result", result: { title, status: "skipped", message: reason } });
    this.#print([isRule ? `Test: ${title} ... skipped` : "  ... skipped"]);
    if (reason !== this.#lastNotice) this.#print(reason.split("\n").map((line) => `  ${line}`));
    this.#lastNotice = reason;
  }

  #print(lines: readonly string[]): void {
    this.#send({ type: "text", text: `${lines.join("\n")}\n` });
  }

  /** Writes synchronously, so that a verdict has left the process before anything else can crash it. */
  #send(message: Message): void {
    const bytes = Buffer.from(`\n${this.#order.token}${JSON.stringify(message)}\n`);
    try {
      for (let written = 0; written < bytes.length;) written += writeSync(MESSAGE_FD, bytes, written);
    } catch {
      // The command line is gone.
      exit(1);
    }
  }
}

const input = await readAll(process.stdin);
// The input is empty if the command line has ended before it had a job for this process.
if (input !== "") await new Tester(JSON.parse(input) as Order).run();
exit(0);
