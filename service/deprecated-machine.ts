// Support for state machines that were written for release 0.1.0. A state machine has one of two shapes:
//
// - "single", the old one: `snapshot()` returns one Uint8Array, and `restore` takes one.
// - "chunks", the current one: both use a list of chunks.
//
// An old snapshot is stored as a single chunk, so a machine can move to the current shape and keep its data.
//
// The methods have the same names in both shapes, so the shape is learned from what `snapshot()` returns. If a restore
// comes before the first snapshot, a trial call of `snapshot()` finds out.
//
// If the trial call throws, the shape is guessed: "chunks" if the machine has a `query` method, and else "single". That
// is only a guess, because in JavaScript a current machine may lack `query`, and an old one may happen to have it. So
// it is checked after the restore, and a wrong guess throws, which stops the server.

import { InvalidArgumentError, isBytes } from "../runtime/index.js";
import type { LogPosition, StateMachine } from "./state-machine.js";

/**
 * A state machine whose snapshot is a single byte string.
 * @deprecated Use `StateMachine` of "kvraft/service": return `[bytes]` from `snapshot`, take `[bytes]` in `restore`,
 * and add `query`.
 */
export interface OnePieceStateMachine<C, R> {
  apply(command: C, context: LogPosition): R;
  /** Returns the whole state, synchronously. */
  snapshot(): Uint8Array;
  /** Replaces the whole state. */
  restore(snapshot: Uint8Array): void;
}

type Machine = Pick<StateMachine<never, unknown>, "apply" | "snapshot" | "restore" | "hasStableSnapshots">;

/**
 * Whether a state machine's snapshot is one Uint8Array or chunks. It is "unknown" if the trial call of `snapshot()`
 * threw. Some machines cannot take a snapshot while their state is empty.
 */
type Shape = "single" | "chunks" | "unknown";

/** What the latest call of each machine's `snapshot()` has shown. */
const observedShapes = new WeakMap<Machine, Shape>();

/** Takes a snapshot of a machine of either shape, and returns it as chunks. Records the shape in `observedShapes`. */
export function snapshotOf(machine: Machine): Iterable<Uint8Array> {
  const snapshot = machine.snapshot();
  const isOnePiece = isBytes(snapshot);
  observedShapes.set(machine, isOnePiece ? "single" : "chunks");
  return isOnePiece ? [snapshot] : snapshot;
}

/**
 * Restores a machine of either shape.
 * @throws InvalidArgumentError if the snapshot does not fit the shape, or if the shape cannot be determined.
 */
export function restoreInto(machine: Machine, chunks: Iterable<Uint8Array>): void | Promise<void> {
  const isGuess = detectShape(machine) === "unknown";
  const assumed = detectOrGuessShape(machine);
  const restoring = machine.restore(assumed === "chunks" ? chunks : (onlyChunk(chunks) as never));
  if (!isGuess) return restoring;

  // The shape was a guess. Check it once the restore has finished, when `snapshot()` has a state to work on.
  if (restoring instanceof Promise) return restoring.then(() => confirmShape(machine, assumed));
  confirmShape(machine, assumed);
}

/**
 * Returns whether each command must get its own log entry. Release 0.1.0 did not batch commands, so an old machine
 * that takes the context of `apply` may use `index` as the id of a command.
 */
export function needsUniqueIndexes(machine: Machine): boolean {
  // `apply.length` is the number of declared parameters. Only with exactly one does `apply` ignore the context: with
  // two it takes the context, and `apply(...args)`, whose length is 0, may read it too.
  return machine.apply.length !== 1 && detectOrGuessShape(machine) === "single";
}

/** Returns the machine's shape, or a guess if that is unknown. */
function detectOrGuessShape(machine: Machine): Shape {
  const shape = detectShape(machine);
  if (shape !== "unknown") return shape;
  return "query" in machine ? "chunks" : "single";
}

/** Returns the machine's shape. The first call for a machine may make the trial call of `snapshot()`. */
function detectShape(machine: Machine): Shape {
  // Release 0.1.0 had no `hasStableSnapshots`, so a machine that sets it, even to false, has the current shape. Spare
  // it the trial call, because a point-in-time snapshot may hold resources until it is read.
  if (machine.hasStableSnapshots !== undefined && !observedShapes.has(machine)) return "chunks";
  return observedShapes.get(machine) ?? probe(machine);
}

/** Makes a trial call of `snapshot()`. Records and returns the shape that it shows, or "unknown" if it throws. */
function probe(machine: Machine): Shape {
  let shape: Shape;
  try {
    const snapshot = machine.snapshot();
    shape = isBytes(snapshot) ? "single" : "chunks";
    // A program may wrongly have made `snapshot()` async. The first real snapshot reports that mistake. Here, only keep
    // a rejection of the promise from ending the process.
    if (snapshot instanceof Promise) snapshot.catch(() => {});
  } catch {
    shape = "unknown";
  }
  observedShapes.set(machine, shape);
  return shape;
}

function confirmShape(machine: Machine, assumed: Shape): void {
  if (probe(machine) === assumed) return;
  const given = assumed === "chunks" ? "a list of chunks" : "one Uint8Array";
  throw new InvalidArgumentError(
    `restore() was given ${given}, but snapshot() does not return that; let snapshot() work on an empty state, ` +
      `or set hasStableSnapshots to false if restore() takes a list of chunks`,
  );
}

function onlyChunk(chunks: Iterable<Uint8Array>): Uint8Array {
  const all = [...chunks];
  if (all.length <= 1) return all[0] ?? new Uint8Array(0);
  throw new InvalidArgumentError(
    `the snapshot has ${all.length} chunks, but this state machine takes one Uint8Array; run the state machine that wrote it`,
  );
}
