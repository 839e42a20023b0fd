// The parent's side of the lab tester's child process (child.ts). It collects the verdicts on a student's code, and
// replaces the process if that code crashes it.

import { replayOf } from "./failure.js";
import { recapOf } from "./recap.js";
import type { Job, Message, TestResult } from "./job.js";
import { TestProcess } from "./process.js";

export interface Supervision {
  /** Whether the code is a hand-in that must be confined. */
  readonly isGraded?: boolean;
  /** A process that has been started ahead of time. */
  readonly first?: TestProcess;
  /** Stops the job. Its remaining tests are then "not graded". */
  readonly signal?: AbortSignal;
  /** Stops the job if one run of a test takes this long by the wall clock. Default: no limit. */
  readonly timeoutMs?: number;
  /** Gets the tester's text. If a test has failed, it ends with a recap of the first failure. */
  readonly onText?: (text: string) => void;
  /** Gets what the student's code prints. */
  readonly onOutput?: (text: string) => void;
  readonly onResult?: (result: TestResult) => void;
}

export interface JobResult {
  /** One result for each title of the job. */
  readonly tests: readonly TestResult[];
  /** The names of kvraft's own solutions of labs that the code has called. */
  readonly shipped: readonly string[];
}

/** The longest delay that setTimeout accepts. */
const MAX_TIMEOUT_MS = 2 ** 31 - 1;
/** A message may quote the student's data, which has no bound. */
const MAX_MESSAGE_LENGTH = 2000;
const MAX_REPORT_LENGTH = 20_000;

/** Runs a job's tests. If the code ends its process, that test fails, and the later ones run in a new process. */
export async function supervise(job: Job, options: Supervision): Promise<JobResult> {
  const supervisor = new Supervisor(job, options);
  let { first } = options;
  do {
    await supervisor.runRemaining(first ?? new TestProcess(options.isGraded));
    first = undefined;
  } while (supervisor.tests.length < job.titles.length);
  if (!options.signal?.aborted) supervisor.printRecap();
  return { tests: supervisor.tests, shipped: [...supervisor.shipped] };
}

class Supervisor {
  readonly tests: TestResult[] = [];
  readonly shipped = new Set<string>();
  readonly #job: Job;
  readonly #options: Supervision;
  /** The gist of each report, by the title of its test. */
  readonly #causes = new Map<string, readonly string[]>();
  #isInTest = false;
  #hasStartedTest = false;

  constructor(job: Job, options: Supervision) {
    this.#job = job;
    this.#options = options;
  }

  /** Runs one process to its end, which adds at least one result. */
  async runRemaining(child: TestProcess): Promise<void> {
    const { signal, timeoutMs } = this.#options;
    const before = this.tests.length;
    const interrupt = (): void => child.stop("the run was interrupted");
    signal?.addEventListener("abort", interrupt);
    if (signal?.aborted) interrupt();
    const backstop = timeoutMs === undefined ? undefined : this.#startBackstop(child, timeoutMs);
    const isExplained = this.tests.some(({ report }) => report !== undefined);
    const order = { ...this.#job, titles: this.#remaining(), isExplained };
    const ending = await child.run(order, (message) => {
      if (message.type === "result") backstop?.refresh();
      this.#receive(message);
    });
    clearTimeout(backstop);
    signal?.removeEventListener("abort", interrupt);
    if (this.#remaining().length === 0) return;
    if (ending.type === "stopped") return this.#end(this.#remaining(), "not graded", ending.why);
    const message =
      ending.type === "memory" ? "your code ran out of memory" : `your code ended the test process (${ending.how})`;
    if (this.#isInTest) {
      this.#end(this.#remaining().slice(0, 1), "failed", message);
    } else if (this.tests.length === before) {
      this.#end(this.#remaining(), "failed", `${message} while it was loading`);
    }
    // Otherwise the process ended between two tests, for example while it wrote a page. That changes no verdict.
  }

  printRecap(): void {
    const first = this.tests.find(({ status }) => status === "failed");
    // A file that cannot load fails all tests without running one, and its error is already the last output.
    if (first === undefined || !this.#hasStartedTest) return;
    const { seeds } = this.#job;
    const { title, message = "", seed = seeds[0]! } = first;
    // A process that has crashed has not said with which seed.
    const allSeeds = first.seed === undefined && seeds.length > 1 ? ` --seeds ${seeds.length}` : "";
    const replay = replayOf({ title, seed }, this.#job) + allSeeds;
    const recap = recapOf(title, [message, ...(this.#causes.get(title) ?? [])], replay);
    this.#options.onText?.(`\n${recap.join("\n")}\n`);
  }

  /** Starts the wall-clock timeout for one test with all its seeds. Each result restarts it. */
  #startBackstop(child: TestProcess, timeoutMs: number): NodeJS.Timeout {
    const limitMs = Math.min(timeoutMs * this.#job.seeds.length, MAX_TIMEOUT_MS);
    return setTimeout(() => {
      child.stop(
        `"${this.#remaining()[0]}" had no result after ${limitMs / 1000} s; raise --timeout, or read the code`,
      );
    }, limitMs);
  }

  #remaining(): readonly string[] {
    return this.#job.titles.slice(this.tests.length);
  }

  #receive(message: Message): void {
    const { onText, onOutput } = this.#options;
    switch (message.type) {
      case "started":
        this.#isInTest = true;
        this.#hasStartedTest = true;
        break;
      case "result":
        this.#add(message.result);
        break;
      case "report":
        this.tests.push({ ...this.tests.pop()!, report: message.text.slice(0, MAX_REPORT_LENGTH) });
        this.#causes.set(this.tests.at(-1)!.title, message.cause);
        onText?.(message.text);
        break;
      case "text":
        onText?.(message.text);
        break;
      case "output":
        onOutput?.(message.text);
        break;
      case "shipped":
        this.shipped.add(message.name);
        break;
      case "broken":
        for (const title of this.#remaining()) this.#add({ title, status: "failed", message: message.message });
        break;
    }
  }

  #end(titles: readonly string[], status: "failed" | "not graded", message: string): void {
    this.#options.onText?.(`  ... ${status === "failed" ? "FAILED" : "stopped"}: ${message}\n`);
    for (const title of titles) this.#add({ title, status, message });
  }

  #add(result: TestResult): void {
    const { message } = result;
    this.#isInTest = false;
    this.tests.push(message === undefined ? result : { ...result, message: message.slice(0, MAX_MESSAGE_LENGTH) });
    this.#options.onResult?.(result);
  }
}
