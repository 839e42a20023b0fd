// The copy step of a shard's move. It reads the shard's export (its snapshot and later writes, as one byte stream) from
// the owning group in parts, and installs each part at the target group.

import { extendChecksum, supports } from "../../service/internal.js";
import { MoveBlockedError } from "../errors.js";
import { Outcome, ShardKind, type ExportPart, type Install, type InstallResult, type Member } from "../protocol.js";

/** A part below this fraction of the largest one shows that the copy has caught up with the writes. */
const SMALL_PART = 1 / 4;
/**
 * Under steady writes, the parts may never get that small. The copy then counts as caught up after this many parts that
 * were not full.
 */
const MAX_SHORT_PARTS = 3;

/** The owner and the target, as a copy uses them. */
export interface CopyEnds {
  /** The names of the shard and of the target, for errors. */
  readonly shard: number;
  readonly to: string;
  readonly partBytes: number;
  read(offset: number): Promise<ExportPart | Outcome>;
  install(offset: number, part: ExportPart): Promise<InstallResult>;
}

/**
 * Why a copy has stopped: the target has the whole shard, it lacks only the last writes, or the copy must start over.
 */
export type CopyResult = "installed" | "caughtUp" | "interrupted";

/** A copy has failed its checksum. The next attempt starts over, so the mover goes on. */
export class DamagedCopyError extends MoveBlockedError {
  static override kvraftName = "DamagedCopyError";
}

/** The facts that all `install` commands of one copy share. */
export interface Destination {
  readonly member: Member;
  /** The cluster version of the target. */
  readonly clusterVersion: number;
  readonly shard: number;
  readonly epoch: number;
  readonly attempt: number;
  /** Whether the installed shard waits for `activate`. Otherwise it serves at once. */
  readonly isLive: boolean;
}

/** Returns the command that installs one part. A target below cluster version 3 takes no checksum, and no `isLive`. */
export function installCommand(destination: Destination, offset: number, part: ExportPart): Install {
  const { member, clusterVersion, shard, epoch, attempt, isLive } = destination;
  const [exportId, bytes, isLast, checksums] = part;
  const command = [ShardKind.install, member, shard, epoch, attempt, exportId, offset, bytes, isLast] as const;

  const [, checksumAfter] = checksums ?? [];
  if (checksumAfter === undefined || !supports(clusterVersion, "transferChecksums")) return command;
  return [...command, checksumAfter, isLive];
}

export class Copy {
  /** The bytes that the target is known to have. */
  offset = 0;
  readonly #ends: CopyEnds;
  #source: string | undefined;

  constructor(ends: CopyEnds) {
    this.#ends = ends;
  }

  /** Copies until the target has nearly all that a serving shard's export has so far. @throws MoveBlockedError */
  catchUp(): Promise<CopyResult> {
    const { partBytes } = this.#ends;
    let shortParts = 0;
    return this.#run(
      ({ length }) => length < partBytes && (length <= SMALL_PART * partBytes || ++shortParts >= MAX_SHORT_PARTS),
    );
  }

  /**
   * Copies one part. A target that has more of the same export says so, and `offset` skips ahead.
   * @throws MoveBlockedError
   */
  step(): Promise<CopyResult> {
    return this.#run(() => true);
  }

  /** Copies the rest of a frozen shard. @throws MoveBlockedError */
  finish(): Promise<CopyResult> {
    return this.#run(() => false);
  }

  async #run(isEnough: (bytes: Uint8Array) => boolean): Promise<CopyResult> {
    const ends = this.#ends;
    let reading: Promise<ExportPart | Outcome> | undefined;
    for (;;) {
      const part = await (reading ?? ends.read(this.offset));
      if (part === Outcome.damaged) throw this.#damaged("in its owner's memory");
      // After a change of leader at the source, the parts come from another export, which must not be mixed with this
      // one.
      if (typeof part === "string" || part[0] !== (this.#source ??= part[0])) return "interrupted";
      const [, bytes, isLast, checksums] = part;
      const [before, after] = checksums ?? [];
      if (before !== undefined && extendChecksum(before, bytes) !== after) {
        throw this.#damaged("on its way from the owner");
      }
      const end = this.offset + bytes.length;
      const stops = !isLast && isEnough(bytes);
      // The source encodes the next part while the target installs this one.
      reading = stops || isLast || bytes.length < ends.partBytes ? undefined : ends.read(end);
      reading?.catch(() => {});
      // A numeric result is the offset of the next part that the target needs.
      const result = bytes.length === 0 && !isLast ? end : await ends.install(this.offset, part);
      if (result === Outcome.superseded) return "interrupted";
      if (result === Outcome.damaged) throw this.#damaged(`on its way to group ${ends.to}`);
      if (typeof result === "string" && result !== Outcome.done) {
        throw new MoveBlockedError(`group ${ends.to} has refused shard ${ends.shard}: ${result}`);
      }
      // An earlier mover may have got further with the same export.
      if (result !== end) reading = undefined;
      this.offset = result === Outcome.done ? end : result;
      if (result === Outcome.done) return "installed";
      if (stops) return "caughtUp";
    }
  }

  #damaged(where: string): DamagedCopyError {
    return new DamagedCopyError(
      `a copy of shard ${this.#ends.shard} was damaged ${where}, and is made again; if this repeats, check the machines' memory`,
    );
  }
}
