// Takes and restores the snapshots of a service.
//
// A snapshot replaces the log up to some index, so it must hold everything that those entries have changed: the
// versions, the settings, the sessions and the state machine. Without the sessions, a restored server would take a
// retry for a new command, and apply it again. session-chunks.ts has the format.

import { Internal, isBytes } from "../../../runtime/index.js";
import { checkIsChunkList, type SnapshotChunks } from "../../snapshot-chunks.js";
import { takeHeaderAndSessions } from "../../snapshot-header.js";
import { decodeLimits, encodeLimits, type StateLimits, type StateMachine } from "../../state-machine.js";
import { Session } from "./dedup.js";
import { openOldSnapshot, type OldFormat } from "../../old/format-1.js";
import { openSnapshot, snapshotChunksOf, type OpenedSnapshot, type SessionRow } from "./session-chunks.js";
import type { SessionTable } from "./session-table.js";
import type { VersionsInForce } from "./versions-in-force.js";

/** What leaders write into the log now and then, so that all servers use the same values. */
export interface Settings {
  /** The *log time*: the clock by which sessions become idle. */
  timeMs: number;
  /** The limits on the size of the state machine's state. */
  limits: StateLimits;
}

/** All the state that the log changes. */
export interface ReplicatedParts<C, R> {
  readonly versions: VersionsInForce;
  readonly settings: Settings;
  readonly table: SessionTable;
  readonly machine: StateMachine<C, R>;
}

export class Snapshotter<C, R> {
  readonly #parts: ReplicatedParts<C, R>;
  readonly #oldFormat: OldFormat<C>;
  /** Whether the state machine is known not to take its snapshot as one Uint8Array. */
  #takesChunks: boolean;

  /** @throws InvalidArgumentError if the state machine's snapshot is one Uint8Array */
  constructor(parts: ReplicatedParts<C, R>, oldFormat: OldFormat<C>) {
    this.#parts = parts;
    this.#oldFormat = oldFormat;
    // A point-in-time snapshot may hold resources until it is read, so a machine that knows of those gets no trial.
    this.#takesChunks = parts.machine.hasStableSnapshots !== undefined;
    this.#refuseBytes();
  }

  /**
   * Makes a trial call of `snapshot()`. A machine that returns one Uint8Array also expects one in `restore`, and may
   * take the chunks for an empty state. So it must not run until its first real snapshot shows the mistake.
   */
  #refuseBytes(): void {
    if (this.#takesChunks) return;
    let trial: Iterable<Uint8Array>;
    try {
      trial = this.#parts.machine.snapshot();
    } catch {
      // Some machines cannot take a snapshot while they are empty. They get another trial after a restore.
      return;
    }
    // The first real snapshot reports an async `snapshot()`. Until then, its rejection must not end the process.
    if (trial instanceof Promise) trial.catch(() => {});
    if (isBytes(trial)) checkIsChunkList("snapshot", trial);
    this.#takesChunks = true;
  }

  /** Captures the state now. It must not be a generator, which would read the state only when it is iterated. */
  take(): Iterable<Uint8Array> {
    const machineChunks = this.#parts.machine.snapshot();
    return this.#afterOwnChunks(checkIsChunkList("snapshot", machineChunks));
  }

  /** Like `take`, but with the same bytes on all servers, so that they can compare their states. */
  takeCanonical(): Iterable<Uint8Array> {
    const machineChunks = this.#parts.machine.canonicalSnapshot?.() ?? [];
    return this.#afterOwnChunks(checkIsChunkList("canonicalSnapshot", machineChunks));
  }

  #afterOwnChunks(machineChunks: Iterable<Uint8Array>): Iterable<Uint8Array> {
    const { versions, settings, table } = this.#parts;
    const header = { versions: versions.stored, timeMs: settings.timeMs, limits: encodeLimits(settings.limits) };
    return snapshotChunksOf(header, table, machineChunks);
  }

  /** Replaces all state. Returns a promise only if it has to wait, for the disk or for the state machine. */
  restore(chunks: SnapshotChunks): void | Promise<void> {
    const isInMemory = chunks.isBuffered;
    if (!isInMemory) return this.#restoreFromDisk(chunks);
    return this.#restoreOpened(this.#open(chunks, () => chunks.take()));
  }

  async #restoreFromDisk(chunks: SnapshotChunks): Promise<void> {
    const ownChunks = await takeHeaderAndSessions(chunks);
    const machineReadsFromDisk = this.#parts.machine[Internal.streamsRestore] === true;
    if (!machineReadsFromDisk) await chunks.prefetch(/* isAll */ true);
    return this.#restoreOpened(this.#open(chunks, () => ownChunks.shift() as Uint8Array));
  }

  /** `takeOwnChunk` returns the header, and then each chunk of sessions. The state machine's remain in `chunks`. */
  #open(chunks: SnapshotChunks, takeOwnChunk: () => Uint8Array): OpenedSnapshot {
    const first = takeOwnChunk();
    const old = chunks.isOld ? openOldSnapshot(first, chunks, this.#oldFormat) : undefined;
    return old ?? openSnapshot(first, takeOwnChunk, chunks);
  }

  #restoreOpened(snapshot: OpenedSnapshot): void | Promise<void> {
    // Check the versions first, because a newer release may have written the rest in another format.
    this.#parts.versions.checkSupported(snapshot.versions, "the snapshot");
    const rows = snapshot.readSessions();

    // The state machine goes first. If it rejects its chunks, the other parts stay as they were.
    const restoring = this.#parts.machine.restore(snapshot.machineChunks);
    if (restoring instanceof Promise) return restoring.then(() => this.#adopt(snapshot, rows));
    this.#adopt(snapshot, rows);
  }

  #adopt(snapshot: OpenedSnapshot, rows: readonly SessionRow[]): void {
    this.#refuseBytes();
    const { versions, settings, table } = this.#parts;
    versions.adopt(snapshot.versions);
    settings.timeMs = snapshot.timeMs;
    settings.limits = decodeLimits(snapshot.limits);

    // The rows begin with the least recently used session, so adding them in turn restores the order of eviction.
    table.clear();
    for (const [id, token, lastSeq, usedAtMs, ...results] of rows) {
      table.add(new Session(id, token, lastSeq, results), usedAtMs);
    }
  }
}
