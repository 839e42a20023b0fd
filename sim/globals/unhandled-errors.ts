// Diverts uncaught exceptions and unhandled rejections from the process to the simulation that is running. Node reports
// them through `process.emit`, so the guard (../guard.ts) replaces that function with a stub.

import { runInThisContext } from "node:vm";

import { Patch } from "./patch.js";
import { getRunning, type GuardedRun } from "./running.js";
import { isUnwinding } from "./scope.js";

type Callable = (...args: unknown[]) => unknown;

/**
 * The stub for `process.emit`. A listener would not do, because the test runner's own listeners would hear the error
 * too.
 */
function emit(this: unknown, event: string, ...args: unknown[]): unknown {
  const running = getRunning();
  const isDiverted = running !== null && divert(running, event, args);
  if (isDiverted) return true;
  return Reflect.apply(emitPatch.original as Callable, this, [event, ...args]);
}

/** Hands an event about an unhandled error to the run. Returns false if the process should get the event instead. */
function divert(run: GuardedRun, event: string, args: unknown[]): boolean {
  // `program` is set if the calling machine runs a whole Node program, which receives its own uncaught errors.
  const program = run.scopes?.current.program;
  switch (event) {
    case "unhandledRejection": {
      const [reason, promise] = args;
      if (program !== undefined) {
        program.onUncaught(reason, promise);
      } else if (!isCausedByExit(run, reason)) {
        run.rejections.set(promise, reason);
      }
      return true;
    }
    case "rejectionHandled":
      return run.rejections.delete(args[0]);
    case "uncaughtException": {
      const [error, origin] = args;
      // With --unhandled-rejections=strict, Node reports a rejection as both events.
      if (origin === "unhandledRejection") return true;
      if (program !== undefined) {
        program.onUncaught(error);
      } else if (!isCausedByExit(run, error)) {
        run.fail(error);
      }
      return true;
    }
    default:
      return false;
  }
}

/**
 * A simulated `process.exit` cannot stop its caller, so it throws. That error, and any error of code that runs on after
 * the exit, would not occur in a real process, and must not fail the run.
 */
function isCausedByExit({ scopes }: GuardedRun, error: unknown): boolean {
  return isUnwinding(error) || scopes?.hasExited === true;
}

/** Jest gives each test file a copy of `process`, on which Node emits nothing. */
export const emitPatch = new Patch(runInThisContext("process") as object, "emit", emit);

/**
 * Puts the original `process.emit` back if the stub is still in its place. That happens if a test sets up a spy during
 * a run and restores it afterwards, because the spy has saved the stub.
 */
export function removeLeftOverEmitStub(): void {
  if (Reflect.get(process, "emit") === emit) Reflect.set(process, "emit", emitPatch.original);
}
