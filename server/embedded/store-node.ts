// Helpers for the single node behind an embedded store: its options, its shutdown when the store's clerk closes, and
// the errors of calls after it has failed. open-store.ts uses them, and so does a store that several processes share.

import {
  remainingOptionsOf,
  StoppedError,
  type ClerkCore,
  type MethodCall,
  type Dispatch,
} from "../../kvraft/internal.js";
import type { ClientEnd } from "../../labrpc/internal.js";
import { HeapTooSmallError, type CallOptions, type Clock, type Runtime } from "../../runtime/index.js";
import type { NodeOptions } from "../node/options.js";
import { partOfMemory } from "../config/state-limits.js";
import type { Group } from "../node/group/group.js";
import { WrongDirectoryError } from "../node/identity/identity.js";

/** The store takes one of this many equal parts of the machine's memory, and leaves the others to its application. */
const MEMORY_PARTS = 4;

/** Returns the options of a store's only node. */
export function storeNodeOptions(given: Readonly<Record<string, unknown>>, runtime: Runtime): NodeOptions {
  const settings = { ...given };
  const hasDisk = given["dataDir"] !== undefined;
  settings["maxMemoryBytes"] ??= partOfMemory(runtime, MEMORY_PARTS, hasDisk);
  return {
    ...settings,
    nodes: [{ id: 1, host: "127.0.0.1", port: 0 }],
    myid: 1,
    runtime,
    enableDataPersistence: hasDisk,
  };
}

/** Makes a clerk call `stop` once, after it has closed, even if its pending calls do not finish in time. */
export function stopAfterClosing(core: ClerkCore, clock: Clock, stop: (limits: CallOptions) => Promise<void>): void {
  let stopping: Promise<void> | undefined;
  const closeAndStop = async (call: MethodCall, next: Dispatch): Promise<void> => {
    const [options = {}] = call.name === "close" ? (call.args as [CallOptions?]) : [];
    const beganAt = clock.now();
    let timeLeft: CallOptions = { timeoutMs: 0 };
    try {
      await (next(call) as Promise<void>).catch(ignoreStopped);
      timeLeft = remainingOptionsOf(clock, beganAt, options);
    } finally {
      await (stopping ??= stop(timeLeft));
    }
  };
  core.intercept((call, next) => (call.facts.closes ? closeAndStop(call, next) : next(call)));
}

/** A store that has failed cannot end the clerk's session, which is no reason for `close` to fail. */
function ignoreStopped(error: unknown): void {
  if (!(error instanceof StoppedError)) throw error;
}

/** Returns the group's endpoint, whose calls fail once the group has stopped, because no other node can take over. */
export function untilFailed(group: Group, localEnd: ClientEnd): ClientEnd {
  return {
    ...localEnd,
    call: (method, args, hint) => {
      const failure = group.failure ?? group.suspension.cause;
      return failure === null ? localEnd.call(method, args, hint) : Promise.reject(failedStoreError(failure));
    },
  };
}

/** Returns the error for a call of a store whose node has failed. */
export function failedStoreError(failure: Error): Error {
  if (failure instanceof HeapTooSmallError) return failure;
  return Object.assign(new StoppedError(`the store has stopped: ${failure.message}`), { cause: failure });
}

/** Returns the error for a cluster's directory that is opened as a store. */
export function memberError(dataDir: string): WrongDirectoryError {
  return new WrongDirectoryError(
    `${dataDir} belongs to a cluster, whose data one node cannot serve alone; ` +
      "start the cluster, and reach it by its address: with --nodes or --config, or in code with connect. " +
      'To go back to one process, run "kvraft backup FILE" against the cluster, ' +
      'then "kvraft restore FILE --data-dir NEW_DIR", and open NEW_DIR. ' +
      'If the store is sharded, save the output of "kvraft export" instead, and run "kvraft import FILE --data-dir NEW_DIR"',
  );
}
