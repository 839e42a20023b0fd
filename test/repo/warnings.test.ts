// @module-tag slow
// Code that detects a mistake refuses it, and a warning is only for cases in which going on is right. So each warning
// is listed here, with that reason. If a result can be wrong after your new warning, or data be lost, throw instead.

import { expect, test } from "vitest";

import { OF_NODES_AND_COMMANDS } from "./operator-warnings.js";
import { findWarningSites } from "./warning-sites.js";

/** By file, a quotation from the call that warns, and why going on is right. */
type Reasons = Record<string, Record<string, string>>;

const OF_THE_LIBRARY: Reasons = {
  "adapters/express-rate-limit.ts": {
    "a refund of the rate limit": "The request keeps counting, which errs on the strict side.",
  },
  "adapters/item-watch.ts": {
    "a listener of unstorage": "The error is the listener's own, and the other listeners still need their events.",
    "waits for the store": "The watch keeps trying, and then reports every item that has changed.",
    "has ended": "The Clerk is closed or refused, so its calls fail too. The watch has no caller to refuse.",
    "${what}": "It passes the last two warnings on.",
  },
  "adapters/own-clerk.ts": {
    "could not close its client": "The client was idle, and the next call opens another.",
  },
  "queue/reporter.ts": {
    "pass onError to work": "A failed task is retried or kept as a dead letter, and a failed call is made again.",
    "an error in its ": "The error is the listener's own, and the task's outcome must still be stored.",
    "pass onDead to work": "The dead letter stays in the store until it is retried or removed.",
    "a worker of the queue": "It passes all these warnings on.",
  },
  "kvraft/client/jobs/registry.ts": {
    "is already started in this process": "The job's lock lets only one of the two functions run.",
  },
  "kvraft/client/jobs/reporter.ts": {
    "warn?.(message)": "A wall clock is wrong, and the job goes by a better one. Stopping would lose its runs.",
    LOST_AGAIN: "The period is repeated, as a job promises.",
    "it has ended in this process": "The job has stopped, and without onError it has no caller to tell.",
    "it keeps retrying": "No period is skipped, and the cause may pass.",
    "a run has lasted": "Later periods wait, and are made up.",
    "close() has waited": "Only the program knows whether its run may be cut short.",
  },
  "kvraft/client/ranges/delete-range.ts": {
    "has deleted the keys under": "The program has asked for every key, and holders lose their locks with an error.",
  },
  "kvraft/client/transactions/late-work.ts": {
    ENDLESS_READS: "Reads change nothing, and a write after them fails the transaction.",
  },
  "kvraft/client/transactions/contention/shared-contention.ts": {
    "still retries": "A starving transaction commits nothing wrong, and commits once the other writers pause.",
  },
  "labrpc/refusals.ts": {
    "${error.message}. ${advice}":
      "The call itself rejects. The warning is for callers that take that for a lost reply.",
  },
  "runtime/options/arguments.ts": {
    "(message)": "A harness may pass a partial stand-in. If that lacks something, the call throws.",
  },
  "server/node/files/gone-files.ts": {
    "(message)": "The node has stopped serving, and its calls fail. The warning tells a program that makes none.",
  },
  "server/admin/backup/download.ts": {
    "${LAST_COPY}": "This is a rescue: the node's memory holds the last copy.",
  },
  "server/admin/backup/online.ts": {
    "warn(loss)": "The caller has asked for a salvage, and the backup records each loss.",
  },
  "server/client/split-warning.ts": {
    "runtime.warn?.(message)": "It passes the next warning on.",
    "This client uses the side of": "A client that has a side keeps it, so that a copy never captures it.",
  },
  "server/config/store-path.ts": {
    "warn(problem)": "The store exists, and must open so that its keys can be moved.",
  },
  "server/node/files/node-files.ts": {
    "was deleted, and is taken again": "The node has checked that no other process has written its files.",
    "this.warn(message)": "The node waits for a lock, or git may see its files. Neither changes the data.",
  },
  "server/node/space/node-space.ts": { "files.warn(message)": "It passes on the warning of replay-check.ts." },
  "server/embedded/shared/handle.ts": {
    "Pass the same options": "One set of limits is in force. A refusal would stop a rolling reload that changes one.",
    "have no reply yet": "The calls only wait, within their timeouts.",
  },
  "server/node/space/replay-check.ts": {
    replayWarning: "It is about old data, which must open.",
    "which has failed": "The group does not serve, and its log stays as it is.",
  },
  "server/node/space/snapshot-planner.ts": {
    CLOSED_TOO_EARLY: "The log has every write, so the next start is only slower.",
  },
  "sim/scheduler.ts": {
    "had already passed": "The run has returned, so there is nothing left to reject.",
    "emitWarning(warning)": "It passes on the warnings that were held back during a run.",
    WOKEN_FROM_OUTSIDE: "The run's own checks hold. Only its replay is in doubt.",
    "has caught this error": "The guard has refused the call, and a program may try one on purpose.",
  },
  "sim/simulate.ts": {
    "has failed": "The run rejects. The warning names the seed if the thrown value cannot.",
  },
  "sim/stall.ts": {
    "ten virtual minutes": "A call without a timeout may wait for any time, and the run has not passed.",
  },
  "storage/directory/git-ignore.ts": {
    "no longer hides everything": "The user has edited that file, and the store is unharmed.",
  },
  "testing/service.ts": {
    "has exited with code": "A service may exit under faults, as it would in production, and its callers see that.",
  },
  "testing/services/boot.ts": {
    "refusal.message": "An import that needs the ignored hook fails, and the error names the hook.",
  },
  "testing/services/files.ts": {
    "got EROFS": "The write has been refused. The warning is for a service that swallows the error.",
  },
  "testing/store-cluster.ts": {
    BORROWED_CLERK: "The test's own checks still run, and a program may report through that Clerk on purpose.",
  },
  "testing/simulate-store.ts": {
    "${warning}": "It passes on the warnings of a seed.",
    "sent different values": "The events of both runs are equal, and the test's own checks have held in both.",
    "ended before the first fault":
      "The test's own checks have held, and it may run chaos in the background on purpose.",
    "calls succeeded": "The test's own checks have held, and they may expect every call to fail.",
    "could not decide": "That check tests the store. The test's own checks have held.",
  },
};

/** Returns the warnings without a reason, and the reasons without a warning. */
function mismatchesOf(sites: readonly { file: string; call: string }[], reasons: Reasons): string[] {
  const listed = Object.entries(reasons).flatMap(([file, quotes]) =>
    Object.keys(quotes).map((quote) => ({ file, quote })),
  );
  const matches = (site, { file, quote }): boolean => site.file === file && site.call.includes(quote);
  const unlisted = sites.filter((site) => !listed.some((entry) => matches(site, entry)));
  const unused = listed.filter((entry) => !sites.some((site) => matches(site, entry)));
  return [
    ...unlisted.map(({ file, call }) => `${file} needs a reason for ${call}`),
    ...unused.map(({ file, quote }) => `${file} has no warning with ${quote}`),
  ];
}

const sites = findWarningSites();

test("each warning of the library has a reason why going on is right", () => {
  const ofTheLibrary = sites.filter(({ isForOperator }) => !isForOperator);
  expect(mismatchesOf(ofTheLibrary, OF_THE_LIBRARY)).toEqual([]);
});

test("each warning of nodes and commands has a reason why going on is right", () => {
  const forOperators = sites.filter(({ isForOperator }) => isForOperator);
  expect(mismatchesOf(forOperators, OF_NODES_AND_COMMANDS)).toEqual([]);
});
