// Wraps a simulated server's consensus core, storage and replicated state, so that they report to the hub, the run's
// event bus. machine.ts installs the wrappers.
//
// Each wrapper belongs to one boot, which is one run of the machine's process. It reports nothing after that has
// crashed, and any listener of an event may crash it.

import { assert, concatBytes, getOrMake, Internal, runToEnd, type Steps } from "../../../runtime/index.js";
import type { WriteOp } from "../../../kvraft/internal.js";
import { BatchAt, batchesIn, joinChunks, stepsOfEntry } from "../../../service/internal.js";
import type { LogPosition, Replicated, Results } from "../../../service/internal.js";
import type { ReplicaState } from "../../../consensus/index.js";
import { withWrite, type DurableStorage, type Storage } from "../../../storage/index.js";
import type { KvEntry, Machine, Process, SimRuntime } from "../../../sim/internal.js";
import { hashBytes } from "../hash.js";
import type { CoreState } from "../observer.js";
import type { Plan } from "../plan/plan.js";
import type { Watch } from "./engine.js";
import type { Hub } from "./hub.js";
import { CheckedSnapshot, SlowChunks, slowly } from "./slow-chunks.js";

/**
 * The whole state is hashed at this interval of entries: often enough to compare servers, rarely enough to be cheap.
 */
const HASH_EVERY = 32;

export interface WatchedState extends Replicated<KvEntry, Results> {
  /**
   * Returns the part of the state that must be equal on all replicas. It is needed if their snapshots may differ in
   * other ways, as in uncollected garbage. Default: the whole snapshot.
   */
  agreedState?(): Iterable<Uint8Array>;
}

export interface WatchContext {
  readonly plan: Plan;
  readonly runtime: SimRuntime;
  readonly hub: Hub;
  /**
   * When the first server began to apply each entry, by index. It is filled only if the plan applies entries in slices
   * (`applySlice`).
   */
  readonly begunAtMs: Map<number, number>;
  /** Called when a server has created its consensus core. */
  readonly onCore: (server: number, state: CoreState) => void;
}

/** A simulated processor. */
interface Processor {
  work(ms: number): void;
  /** Spends the time to encode or decode this many bytes. */
  code(bytes: number): void;
}

interface WatchedMachine extends Machine {
  readonly storage: DurableStorage | null;
  /** Returns the agreed state, serialized. */
  stateBytes(): Uint8Array;
}

/**
 * Reports each step of the consensus core, and each effect that leaves it. The engine calls the returned function with
 * its names for these two events, such as "stepped" and "released" for Raft, and gets the observer for its core.
 */
export function watchLog(machine: Machine, boot: number, { hub, onCore, runtime }: WatchContext): Watch {
  const { number: server } = machine;
  return (stepType, releaseType) => ({
    begins: (state) => {
      if (machine.boot === boot) onCore(server, state as unknown as CoreState);
    },
    stepped: (input, effects, state: ReplicaState) => {
      if (machine.boot !== boot) return;
      // Mixes the term and the commit index into the hash by which runs are compared for determinism.
      runtime.note(state.term * 4096 + state.commitIndex);
      hub.emit(stepType, { server, input, effects, state } as never);
    },
    released: (effect, state: ReplicaState) => {
      if (machine.boot === boot) hub.emit(releaseType, { server, effect, state } as never);
    },
  });
}

/** Reports each write when it begins, and when it is durable. If the plan says so, it also slows snapshots down. */
export function watchStorage(storage: Storage, machine: Machine, process: Process, context: WatchContext): Storage {
  const { hub, plan } = context;
  const { number: server } = machine;
  const { boot, clock } = process;
  const watched = withWrite(storage, (write, done) => {
    if (machine.boot !== boot) return;
    hub.emit("writing", { server, write });
    if (machine.boot !== boot) return;
    storage.write(write, (error) => {
      if (machine.boot !== boot) return;
      if (error === null) hub.emit("durable", { server, write });
      if (machine.boot === boot) done(error);
    });
  });

  const { snapshotPartMs = 0 } = plan.kv;
  const take = storage.take?.bind(storage);
  if (take === undefined || snapshotPartMs === 0) return watched;
  return { ...watched, take: (index, pieces) => take(index, slowly(pieces, clock, snapshotPartMs)) };
}

/** Reports each entry that the replicated state applies, and each snapshot that it takes or restores. */
export function watchState(
  state: WatchedState,
  machine: WatchedMachine,
  process: Process,
  processor: Processor | null,
  { begunAtMs, hub, plan, runtime }: WatchContext,
): Replicated<KvEntry, Results> {
  const { number: server } = machine;
  const { boot } = process;
  const entryMs = plan.processor?.entryMs ?? 0;
  const { snapshotPartMs = 0 } = plan.kv;

  let index = machine.storage?.load().snapshot?.index ?? 0;
  let snapshotInProgress: CheckedSnapshot | null = null;
  let isApplying = false;

  const onApplied = (entry: KvEntry, place: LogPosition, answers: Results): void => {
    index = place.index;
    if (entryMs > 0) chargeProcessor(processor, entryMs, entry);
    if (machine.boot !== boot) return;
    runtime.note(index);
    hub.emit("applied", { server, index, term: place.term, entry, answers, begunAtMs: begunAtMs.get(index) });
    if (index % HASH_EVERY === 0) hub.emit("stateHash", { server, index, hash: hashBytes(machine.stateBytes()) });
  };

  function* applyInSteps(entry: KvEntry, place: LogPosition): Steps<Results> {
    snapshotInProgress?.beforeChange();
    if (plan.applySlice !== undefined) getOrMake(begunAtMs, place.index, () => runtime.clock.now());
    isApplying = true;
    const answers = yield* stepsOfEntry(state, entry, place);
    isApplying = false;
    onApplied(entry, place, answers);
    return answers;
  }

  // A snapshot is read in chunks, while further entries are applied. None of those may leak into it. So the first call
  // of `beforeChange` hashes the state, and `isWhole` says whether the finished snapshot has that hash.
  const takeSnapshot = (): CheckedSnapshot => {
    assert(!isApplying, "a snapshot began while an entry was half applied");
    const at = index;
    const hasLocalState = state.agreedState !== undefined;
    const stateBytes = hasLocalState ? machine.stateBytes() : undefined;
    const snapshot = new CheckedSnapshot(state, processor, (bytes, isWhole) => {
      if (snapshotInProgress === snapshot) snapshotInProgress = null;
      if (machine.boot === boot) hub.emit("snapshotTaken", { server, index: at, bytes, stateBytes, isWhole });
    });
    // Local state depends on the garbage or on the free disk space, which may change before the next entry.
    if (hasLocalState) snapshot.beforeChange();
    snapshotInProgress = snapshot;
    return snapshot;
  };

  return {
    apply: (entry, place) => runToEnd(applyInSteps(entry, place)),
    [Internal.applyInSteps]: applyInSteps,
    snapshot: takeSnapshot,
    get hasStableSnapshots() {
      return state.hasStableSnapshots ?? false;
    },
    // The server gathers chunks until it has `chunkBytes`. With 1, it writes each chunk alone, as for a large snapshot.
    ...(snapshotPartMs > 0 && { chunkBytes: 1 }),
    restore: (parts, at) => {
      snapshotInProgress?.beforeChange();
      index = at;
      const bytes = concatBytes(joinChunks(parts));
      if (machine.boot === boot) hub.emit("snapshotRestored", { server, index, bytes });
      return state.restore(new SlowChunks(bytes, process, processor, snapshotPartMs), at);
    },
  };
}

/** Charges the simulated processor for applying an entry: a fixed time, and the time to decode its values. */
function chargeProcessor(processor: Processor | null, entryMs: number, entry: KvEntry): void {
  let valueBytes = 0;
  for (const batch of batchesIn<WriteOp>(entry)) {
    for (const op of batch[BatchAt.slots]) valueBytes += op === null ? 0 : lengthOf(op);
  }
  processor?.work(entryMs);
  processor?.code(valueBytes);
}

/** Returns the length of the string or bytes that a write carries. */
const lengthOf = ([, , value]: WriteOp): number =>
  typeof value === "object" || typeof value === "string" ? value.length : 0;
