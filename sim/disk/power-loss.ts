// Decides at random what a power loss does to each unsynced write of a simulated file: the write is dropped, kept or
// torn, or it only extends the file with zeros.

import type { Random } from "../../runtime/index.js";
import type { Change, Inode } from "./file.js";

/**
 * The cumulative probabilities of what happens to an unsynced change on power loss: 30 % are dropped, 30 % kept, 25 %
 * torn, and the rest leave zeros.
 */
const DROPPED = 0.3;
const WHOLE = 0.6;
const TORN = 0.85;

/** Applies a power loss to one file. */
export function loseContent(inode: Inode, blockBytes: number, random: Random): void {
  for (const change of inode.pending) {
    const asOne = change.kind === "truncate" || change.bytes.length <= blockBytes || random.next() < 0.5;
    if (asOne) {
      loseChange(inode, change, random);
    } else {
      for (const block of blocksOf(change, blockBytes)) loseChange(inode, block, random);
    }
  }
  inode.restart();
}

function* blocksOf({ position, bytes }: Change & { kind: "write" }, blockBytes: number): Generator<Change> {
  for (let at = 0; at < bytes.length; at += blockBytes) {
    yield { kind: "write", position: position + at, bytes: bytes.subarray(at, at + blockBytes) };
  }
}

function loseChange(inode: Inode, change: Change, random: Random): void {
  const roll = random.next();
  if (roll < DROPPED) return;
  if (roll < WHOLE || change.kind === "truncate") return inode.durable.apply(change);
  const { position, bytes } = change;
  if (roll < TORN) {
    inode.durable.write(bytes.subarray(0, random.int(0, bytes.length)), position);
  } else {
    inode.durable.grow(position + bytes.length);
  }
}
