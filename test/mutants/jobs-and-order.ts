import type { Edit, Mutant } from "./mutant.js";

const CLERK = "kvraft/client/clerk.ts";
const CLOCK = "kvraft/client/jobs/clock.ts";
const CONTENTION = "kvraft/client/contention.ts";
const EVERY = "kvraft/client/jobs/every.ts";
const SCHEDULE = "kvraft/client/jobs/schedule.ts";

const caughtBy =
  (script: string) =>
  (name: string, bug: string, edit: Edit): Mutant => ({ name, bug, edits: [edit], scripts: [script] });
const ofOrder = caughtBy("test/kvraft/write-order.test.ts");
const ofContention = caughtBy("test/kvraft/contention.test.ts");
const ofJobs = caughtBy("test/kvraft/job-clocks.test.ts");

export const orderMutants: readonly Mutant[] = [
  ofOrder("compare-overtakes", "compare overtakes an earlier write of its clerk", [
    "kvraft/client/compare.ts",
    "callOf(name, options, undefined, span)",
    "callOf(name, options)",
  ]),
  ofOrder("range-overtakes", "deleteRange overtakes an earlier write of its clerk", [
    CLERK,
    "callOf(name, options, key, span)",
    "callOf(name, options, key)",
  ]),
  ofOrder("transaction-is-overtaken", "a write overtakes an earlier transaction of its clerk", [
    "kvraft/client/transaction-order.ts",
    "this.claim.add(key, false);",
    "",
  ]),
  ofOrder("starved-transaction-blocks", "a transaction that keeps losing holds back its clerk's calls forever", [
    "kvraft/client/transaction-order.ts",
    "const MAX_FAILED_ATTEMPTS = 8;",
    "const MAX_FAILED_ATTEMPTS = Infinity;",
  ]),
  ofOrder("read-waits-for-a-transaction", "a plain read waits for a transaction whose function still runs", [
    "service/client/key-order.ts",
    "this.#claims.has(sequence) ?",
    "this.#claims.size > 0 ?",
  ]),
  ofContention("loser-never-queues", "a distant transaction loses to a near one forever", [
    CONTENTION,
    "this.#want([...(this.#changed ?? [])]);",
    "this.#want([]);",
  ]),
  ofContention("winner-ignores-the-queue", "a clerk that never loses does not check for waiting transactions", [
    CONTENTION,
    "++recent.commits % CHECK_INTERVAL !== 0 && !isRetry",
    "!isRetry",
  ]),
];

export const jobMutants: readonly Mutant[] = [
  ofJobs("job-follows-a-jump", "a job runs future periods when the wall clock jumps", [
    CLOCK,
    "gapMs <= MAX_DRIFT_MS || isAccepted",
    "true",
  ]),
  ofJobs("job-polls-no-clocks", "a process with a wrong clock takes over a job without asking the others", [
    "kvraft/client/jobs/poll.ts",
    "if (others > 0)",
    "if (others < 0)",
  ]),
  ofJobs("future-period-silences-the-job", "a job waits for a stored period that lies in the future", [
    EVERY,
    "lastMs > clock.now() + periodMs + TOLERANCE_MS",
    "lastMs > Infinity",
  ]),
  ofJobs("new-offset-repeats-a-period", "a job runs a period again under a later offset", [
    SCHEDULE,
    "lastMs + Math.min(periodMs, old?.periodMs ?? periodMs) / 2",
    "lastMs",
  ]),
  ofJobs("shorter-period-invents-runs", "a job runs the periods of a new schedule that lie before the change", [
    SCHEDULE,
    "if (periodMs >= old.periodMs) return first;",
    "if (periodMs > 0) return first;",
  ]),
  {
    name: "job-runs-periods-before-its-creation",
    bug: "a job that was created by a clock that is behind catches up periods that never existed",
    edits: [[EVERY, "pendingMs < beganMs - TOLERANCE_MS", "false"]],
    scenario: "scheduled",
    sweep: 100,
  },
  {
    name: "job-repeats-a-finished-period",
    bug: "a job records a finished period as the next one, and runs it again",
    edits: [[EVERY, "nextMs: dueMs + periodMs }", "nextMs: dueMs }"]],
    scenario: "scheduled",
    sweep: 20,
  },
  ofJobs("job-drops-periods-silently", "a job does not report the periods that it takes to be older than itself", [
    EVERY,
    "this.#reportDropped(pendingMs, lastMs);",
    "void 0;",
  ]),
  ofJobs("job-trusts-the-first-clock-back", "a restarted process whose clock is ahead runs future periods at once", [
    EVERY,
    "const SHORT_OUTAGE_POLLS = 3;",
    "const SHORT_OUTAGE_POLLS = 0;",
  ]),
  ofJobs("job-forgets-a-corrected-clock", "the correction of the creator's clock is lost when the creator ends", [
    EVERY,
    "clock.createdByJump ?? inheritedMs",
    "inheritedMs",
  ]),
  ofJobs("job-close-waits-forever", "closing a job waits for a cluster that is gone", [
    EVERY,
    "if (closing.aborted && run.signal.aborted) abandon.abort();",
    "",
  ]),
];
