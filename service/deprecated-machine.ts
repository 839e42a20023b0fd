// Support for state machines in the shape of 0.1.0 (format 1), whose snapshot is one Uint8Array instead of a list of
// chunks. Both shapes have the same method names, and `query` does not tell them apart: JavaScript allows it to be
// missing from a current machine, and an old one may have a method of that name. So the shape is taken from what
// `snapshot()` returns. If a restore comes before the first snapshot, `snapshot()` is called once to find out. An old
// snapshot is stored as a single chunk, so a machine can move to the current shape and keep its data.
//
// If that call throws, the node assumes the current shape only if the machine has `query`. A wrong guess stops the
// group with STATE_MACHINE.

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
 * Whether a state machine's snapshot is one Uint8Array or chunks. "unknown": `snapshot()` threw, as it may if empty.
 */
type Shape = "single" | "chunks" | "unknown";

const shapes = new WeakMap<Machine, Shape>();

/** Takes a snapshot as chunks, whether the state machine returns chunks or, as in 0.1.0, a single Uint8Array. */
export function snapshotOf(machine: Machine): Iterable<Uint8Array> {
  const snapshot = machine.snapshot();
  const isOnePiece = isBytes(snapshot);
  shapes.set(machine, isOnePiece ? "single" : "chunks");
  return isOnePiece ? [snapshot] : snapshot;
}

/**
 * Restores a machine of either shape.
 * @throws InvalidArgumentError if the snapshot does not fit the shape, or if the shape cannot be determined.
 */
export function restoreInto(machine: Machine, chunks: Iterable<Uint8Array>): void | Promise<void> {
  const shape = shapeOf(machine);
  const assumed = assumedShapeOf(machine);
  const restoring = machine.restore(assumed === "chunks" ? chunks : (onlyChunk(chunks) as never));
  if (shape !== "unknown") return restoring;
  if (restoring instanceof Promise) return restoring.then(() => confirmShape(machine, assumed));
  confirmShape(machine, assumed);
}

/**
 * Returns whether each command must get its own log entry. 0.1.0 (format 1) did not batch commands, so an old machine
 * that takes the context of `apply` may use `index` as the id of a command.
 */
export function needsUniqueIndexes(machine: Machine): boolean {
  // `apply.length` is 0 for `apply(...args)`, which may read the context argument too.
  return machine.apply.length !== 1 && assumedShapeOf(machine) === "single";
}

function assumedShapeOf(machine: Machine): Shape {
  const shape = shapeOf(machine);
  if (shape !== "unknown") return shape;
  return "query" in machine ? "chunks" : "single";
}

function shapeOf(machine: Machine): Shape {
  // Only state machines with chunked snapshots define `hasStableSnapshots`, so no trial `snapshot()` call is needed to
  // learn their format. Avoid that call: a point-in-time snapshot may hold resources until it is read.
  if (machine.hasStableSnapshots !== undefined && !shapes.has(machine)) return "chunks";
  return shapes.get(machine) ?? probe(machine);
}

function probe(machine: Machine): Shape {
  try {
    const snapshot = snapshotOf(machine);
    // An asynchronous snapshot() is always an error. Ignore it in this trial call; the first real snapshot reports it.
    if (snapshot instanceof Promise) snapshot.catch(() => {});
  } catch {
    shapes.set(machine, "unknown");
  }
  return shapes.get(machine) as Shape;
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
