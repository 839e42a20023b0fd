// The copy step of a shard's move. It reads the shard's export (its snapshot and later writes, as one byte stream) from
// the owning group in parts, and installs each part at the target group.
//
// The parts begin small and grow while they arrive quickly, as in TCP's slow start. On a thin link, a part of the
// largest size could outlast the transport's RPC timeout in every try.

import type { Clock } from "../../runtime/index.js";
import { extendChecksum } from "../../service/internal.js";
import { MoveBlockedError } from "../errors.js";
import { Outcome, ShardKind, type ExportPart, type Install, type InstallResult, type Member } from "../protocol.js";

/** The thinnest link carries a part of this size in two seconds. */
const FIRST_PART_BYTES = 32 << 10;
/** The size doubles after a full part that took less than the first time, and halves after one above the second. */
const QUICK_PART_MS = 2000;
const SLOW_PART_MS = 5000;
/** A part below this fraction of the requested size shows that the copy has caught up with the writes. */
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
  /** The size of the largest part that both groups take. */
  readonly partBytes: number;
  readonly clock: Clock;
  read(offset: number, maxBytes: number): Promise<ExportPart | Outcome>;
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
  readonly shard: number;
  readonly epoch: number;
  readonly attempt: number;
  /** Whether the installed shard waits for `activate`. Otherwise it serves at once. */
  readonly isLive: boolean;
}

/** Returns the command that installs one part. */
export function installCommand(destination: Destination, offset: number, part: ExportPart): Install {
  const { member, shard, epoch, attempt, isLive } = destination;
  const [exportId, bytes, isLast, [, checksumAfter]] = part;
  return [ShardKind.install, member, shard, epoch, attempt, exportId, offset, bytes, isLast, checksumAfter, isLive];
}

/** A read in flight. A part that is shorter than `maxBytes` shows the present end of the export. */
interface Reading {
  readonly maxBytes: number;
  readonly part: Promise<ExportPart | Outcome>;
}

export class Copy {
  /** The bytes that the target is known to have. */
  offset = 0;
  /** Whether the target had more of the same export already, from an earlier copy. */
  hasSkippedAhead = false;
  readonly #ends: CopyEnds;
  /** The size of the next read, unless the groups take less. */
  #nextBytes = FIRST_PART_BYTES;
  #source: string | undefined;

  constructor(ends: CopyEnds) {
    this.#ends = ends;
  }

  /** Copies until the target has nearly all that a serving shard's export has so far. @throws MoveBlockedError */
  catchUp(): Promise<CopyResult> {
    let shortParts = 0;
    return this.#run((fullness) => fullness < 1 && (fullness <= SMALL_PART || ++shortParts >= MAX_SHORT_PARTS));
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

  /** `isEnough` gets the size of each part as a fraction of the requested size. */
  async #run(isEnough: (fullness: number) => boolean): Promise<CopyResult> {
    const ends = this.#ends;
    let readAhead: Reading | undefined;
    for (;;) {
      const beganAt = ends.clock.now();
      const reading = readAhead ?? this.#read(this.offset);
      const part = await reading.part;
      if (part === Outcome.damaged) throw this.#damaged("in its owner's memory");
      // After a change of leader at the source, the parts come from another export, which must not be mixed with this
      // one.
      if (typeof part === "string" || part[0] !== (this.#source ??= part[0])) return "interrupted";
      const [, bytes, isLast, [before, after]] = part;
      if (extendChecksum(before, bytes) !== after) throw this.#damaged("on its way from the owner");
      const end = this.offset + bytes.length;
      const isFull = bytes.length === reading.maxBytes;
      const stops = !isLast && isEnough(bytes.length / reading.maxBytes);
      // The source encodes the next part while the target installs this one.
      readAhead = stops || isLast || !isFull ? undefined : this.#read(end);
      readAhead?.part.catch(() => {});
      // A numeric result is the offset of the next part that the target needs.
      const result = bytes.length === 0 && !isLast ? end : await ends.install(this.offset, part);
      if (result === Outcome.superseded) return "interrupted";
      if (result === Outcome.damaged) throw this.#damaged(`on its way to group ${ends.to}`);
      if (typeof result === "string" && result !== Outcome.done) {
        throw new MoveBlockedError(`group ${ends.to} has refused shard ${ends.shard}: ${result}`);
      }
      if (isFull) this.#resize(bytes.length, ends.clock.now() - beganAt);

      // An earlier mover may have got further with the same export.
      if (result !== end) readAhead = undefined;
      this.offset = result === Outcome.done ? end : result;
      if (this.offset > end) this.hasSkippedAhead = true;
      if (result === Outcome.done) return "installed";
      if (stops) return "caughtUp";
    }
  }

  #read(offset: number): Reading {
    const maxBytes = Math.min(this.#nextBytes, this.#ends.partBytes);
    return { maxBytes, part: this.#ends.read(offset, maxBytes) };
  }

  #resize(bytes: number, tookMs: number): void {
    if (tookMs < QUICK_PART_MS) this.#nextBytes = 2 * bytes;
    if (tookMs > SLOW_PART_MS) this.#nextBytes = Math.max(Math.floor(bytes / 2), FIRST_PART_BYTES);
  }

  #damaged(where: string): DamagedCopyError {
    return new DamagedCopyError(
      `a copy of shard ${this.#ends.shard} was damaged ${where}, and is made again; if this repeats, check the machines' memory`,
    );
  }
}
