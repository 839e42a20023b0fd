// One run of a `simulateStore` test with one seed. It starts a simulation and a cluster, runs the test's body, and
// checks the history (the record of the Clerks' calls) for linearizability. simulate-store.ts repeats a run to check
// that it is deterministic, to shrink its faults, and to record it.

import { createHash } from "node:crypto";

import { getOrMake, KvraftError, errorBeforeStart } from "../runtime/index.js";
import { MessageRecorder, RunRecorder, simulate } from "../sim/internal.js";
import type { CheckResult, NetObserver, SimReport, SimRuntime } from "../sim/internal.js";
import type { SimulatedCluster } from "./contract.js";
import { FaultLog, type LoggedFault } from "./fault-log.js";
import { StoreHistory } from "./history.js";
import type { Journal } from "./network/index.js";
import { replayVariables, type Settings } from "./options.js";
import { Output } from "./output.js";
import { Sent } from "./sent.js";
import { StoreCluster } from "./store-cluster.js";

export type TestBody = (cluster: SimulatedCluster) => unknown;

/** What decides a run, besides the test and its settings. */
export interface RunPlan {
  readonly seed: number;
  /** If present, `chaos` injects only the faults with these numbers. */
  readonly onlyFaults: readonly number[] | undefined;
  /** Whether the run is compared with another one, and so needs a `messageHash`. It does not change the run. */
  readonly isCompared?: boolean;
}

export interface Failure {
  readonly error: unknown;
  /** The name of the program that threw the error, if one did. */
  readonly program?: string;
}

/** One finished run of a test. */
export interface Run {
  readonly plan: RunPlan;
  readonly counts: { calls: number; successfulCalls: number };
  readonly clientNames: string[];
  readonly warnings: Set<string>;
  report: SimReport;
  faults: readonly LoggedFault[];
  /** What the test and its programs were waiting for at the end. */
  waiting: string[];
  /** Whether the body returned during `chaos`, before its first fault. */
  hasSkippedChaos?: boolean;
  /** The hash of the bytes of all messages. `report.traceHash` covers their times, but only a part of their content. */
  messageHash?: string;
  failure?: Failure;
  check?: CheckResult;
  recorder?: RunRecorder;
  output?: Output;
  /** What the services have sent or printed. It shows where two runs of a seed begin to differ. */
  sent?: Sent;
}

/**
 * A journal keeps the results that no seed controls, such as the cryptographic keys and signatures that services have
 * generated. All runs of one plan must be equal, so they share a journal.
 */
const journals = new WeakMap<RunPlan, Journal>();

/** Asks for a record of the run, from which failure.ts builds a page. */
export interface Recording {
  /** Earlier messages are left out, so that the page stays small. */
  readonly messagesFromMs: number;
}

/**
 * Runs a test once, and checks its history.
 * @throws AbortError if the signal aborts. Every other error is the run's `failure`.
 */
export async function runOnce(settings: Settings, body: TestBody, plan: RunPlan, recording?: Recording): Promise<Run> {
  const { seed, onlyFaults } = plan;
  const { limitMs, servers, signal } = settings;
  const run: Run = {
    plan,
    counts: { calls: 0, successfulCalls: 0 },
    clientNames: [],
    warnings: new Set(),
    report: { traceHash: "", events: 0, virtualMs: 0 },
    faults: [],
    waiting: [],
  };
  let startedCluster: StoreCluster | undefined;
  const messageHasher = createHash("sha256");

  const main = (runtime: SimRuntime): Promise<StoreHistory> => {
    const { clock } = runtime;
    // The network takes only one observer, so a recorded run does not hash its messages.
    let messages: NetObserver = {};
    if (recording !== undefined) {
      const replay = replayVariables(seed, onlyFaults);
      // The test creates its clients as it goes, so failure.ts fills in their number at the end.
      run.recorder = new RunRecorder({ title: `Seed ${seed}`, servers, clients: 0, seed, replay, clock });
      messages = recordMessages(run.recorder, recording.messagesFromMs);
    } else if (plan.isCompared === true) {
      messages = { sent: ({ bytes }) => void messageHasher.update(bytes) };
    }

    const history = new StoreHistory(clock);
    const log = new FaultLog(clock, run.recorder);
    const output = new Output(run.recorder);
    const sent = new Sent(runtime);
    run.faults = log.faults;
    run.output = output;
    run.sent = sent;

    return new Promise((resolve, reject) => {
      const cluster = new StoreCluster(settings, {
        runtime,
        seed,
        onlyFaults: onlyFaults && new Set(onlyFaults),
        recorder: run.recorder,
        counts: run.counts,
        clientNames: run.clientNames,
        history,
        log,
        messages,
        output,
        sent,
        // A function that the test has spawned as a program may send TCP data, which counts as messages too.
        onSpawnSends: (data) => void messageHasher.update(data),
        journal: getOrMake(journals, plan, () => []),
        warn: (message) => void run.warnings.add(message),
        onProgramError: (program, error) => {
          run.failure ??= { error, program };
          reject(error);
        },
      });
      startedCluster = cluster;
      const finished = cluster.leader().then(() => body(cluster));
      finished.then(() => resolve(history), reject);
    });
  };

  const cancellation = signal === undefined ? {} : { signal };
  const onEnd = (report: SimReport): void => {
    run.report = report;
    run.messageHash = messageHasher.copy().digest("hex");
    run.waiting = startedCluster?.waiting() ?? [];
    run.hasSkippedChaos = startedCluster?.isInChaos === true && chaosFaultsOf(run).length === 0;
    startedCluster?.close();
  };

  try {
    const history = await simulate({ seed, limitMs, globals: "virtual", onEnd, ...cancellation }, main);
    run.check = history.check();
    if (run.check.verdict === "not-linearizable") {
      const message = `the store's answers are not linearizable, which is a bug in kvraft or in the engine; please report it`;
      throw new KvraftError("NOT_LINEARIZABLE", `${message}\n${run.check.explanation}`);
    }
  } catch (error) {
    run.failure ??= { error };
  }

  // An abort is no failure of the seed. `errorBeforeStart` returns an AbortError if the signal has aborted.
  const abortError = errorBeforeStart("simulateStore", cancellation);
  if (abortError !== undefined) throw abortError;
  return run;
}

function recordMessages(recorder: RunRecorder, fromMs: number): NetObserver {
  const messages = new MessageRecorder(recorder);
  return {
    sent: (message) => (message.sentAtMs < fromMs ? undefined : messages.sent(message)),
    delivered: (message) => messages.delivered(message),
    // The reason "intervention" means that an observer has told the network to drop the message. Only `chaos` does so,
    // as it partitions a program off. So the page shows the reason "cut", as for any message lost to a partition.
    dropped: (message, why) => messages.dropped(message, why === "intervention" ? "cut" : why),
    duplicated: (message) => messages.duplicated(message),
  };
}

/** Returns the numbers of the faults that `chaos` has injected. */
export function chaosFaultsOf({ faults }: Run): number[] {
  return faults.flatMap(({ number }) => number ?? []);
}

export function codeOf({ failure }: Run): unknown {
  return (failure?.error as Partial<KvraftError> | undefined)?.code;
}

/** Returns the innermost stack frame of a run's error that is outside Node and libraries, or "". */
export function throwSiteOf({ failure }: Run): string {
  if (failure?.error instanceof KvraftError) return "";
  const lines = String((failure?.error as Partial<Error> | undefined)?.stack).split("\n");
  return lines.find((line) => /^\s+at .*:\d+/.test(line) && !/node:|node_modules/.test(line))?.trim() ?? "";
}
