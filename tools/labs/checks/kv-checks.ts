// The lab tester's checks of a key/value store: its values, the order of appends, and the sizes of logs and snapshots.

import type { Persister } from "../../../storage/index.js";
import { LabError } from "../lab.js";

/** Returns the text of a client's j-th write. No other write contains that text. */
export function marker(client: number, j: number): string {
  return `x ${client} ${j} y`;
}

/** Quotes the part of `value` near the offset `around`, because values grow to thousands of characters. */
function excerpt(value: string, around: number): string {
  const from = Math.max(0, around - 40);
  const to = around + 40;
  return `"${from > 0 ? "…" : ""}${value.slice(from, to)}${to < value.length ? "…" : ""}"`;
}

/** A key that only one client writes must hold `expected`. */
export function checkValue(key: string, value: string, expected: string): void {
  if (value === expected) return;
  let same = 0;
  while (same < value.length && value[same] === expected[same]) same++;
  throw new LabError(
    `get(${key}) returned ${excerpt(value, same)}, expected ${excerpt(expected, same)}`,
    // A value that is too long suggests a write that was applied twice.
    value.length > expected.length ? "exactlyOnce" : "linearizable",
  );
}

/** Each of the client's `count` appends must be in `value` exactly once, and in order. */
export function checkAppends(client: number, value: string, count: number): void {
  let last = -1;
  for (let j = 0; j < count; j++) {
    const wanted = marker(client, j);
    const at = value.indexOf(wanted);
    const again = value.lastIndexOf(wanted);
    const fail = (problem: string, place: number): never => {
      throw new LabError(`client ${client}: the append "${wanted}" ${problem} ${excerpt(value, place)}`, "exactlyOnce");
    };
    if (at < 0) fail("is missing in", last);
    if (again !== at) fail("is there twice, the second time in", again);
    if (at <= last) fail("is out of order in", at);
    last = at;
  }
}

/** The bytes that a server has persisted, and its name in a report. */
export interface Stored {
  readonly server: string;
  readonly size: number;
}

/** Finds the server with the largest Raft state, or the largest snapshot. */
export function largest(persisters: readonly Persister[], measure: "raftStateSize" | "snapshotSize"): Stored {
  const sizes = persisters.map((persister) => persister[measure]());
  const size = Math.max(...sizes);
  return { server: `S${sizes.indexOf(size)}`, size };
}

interface Sizes {
  readonly sizes: { readonly logMargin: number };
  readonly persisters: readonly Persister[];
}

/**
 * If `maxRaftState` is positive, the log may take at most `logMargin` times that many bytes. Otherwise snapshots are
 * off, and no server may have one.
 */
export function checkSizes({ sizes, persisters }: Sizes, maxRaftState: number, group?: string): void {
  const { server, size } = largest(persisters, maxRaftState > 0 ? "raftStateSize" : "snapshotSize");
  const name = group === undefined ? server : `${server} of group ${group}`;
  if (maxRaftState > 0) {
    const limit = sizes.logMargin * maxRaftState;
    if (size <= limit) return;
    throw new LabError(
      `the log was not trimmed on ${name}: it takes ${size} bytes, expected at most ${limit}`,
      "trims",
    );
  }
  if (size > 0) {
    throw new LabError(`${name} has a snapshot of ${size} bytes, although maxRaftState is ${maxRaftState}`, "trims");
  }
}
