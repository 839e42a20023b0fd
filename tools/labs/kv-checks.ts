import { LabError } from "./lab.js";

/** The labs' marker of a client's j-th write; it occurs in no other. */
export function marker(client: number, j: number): string {
  return `x ${client} ${j} y`;
}

/** Values grow to thousands of characters: of a long one, `around` a place is enough. */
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
    // More than was written was written twice.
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

interface Sizes {
  readonly sizes: { readonly logMargin: number };
  logSize(): number;
  snapshotSize(): number;
}

/** With snapshots the log must stay near their limit; without, there must be none. */
export function checkSizes(cluster: Sizes, maxRaftState: number): void {
  if (maxRaftState > 0) {
    const size = cluster.logSize();
    const limit = cluster.sizes.logMargin * maxRaftState;
    if (size > limit)
      throw new LabError(`the log was not trimmed: it takes ${size} bytes, expected at most ${limit}`, "trims");
  } else {
    const size = cluster.snapshotSize();
    if (size > 0) throw new LabError(`a snapshot of ${size} bytes, although maxRaftState is ${maxRaftState}`, "trims");
  }
}
