// The benchmarks' helpers for timing, percentiles and tables.

/** Returns a copy in ascending order. */
const sorted = (values: readonly number[]): number[] => values.toSorted((a, b) => a - b);

/** Returns the quantile `part` of the values: 0.5 gives the median, and 0.99 the 99th percentile. */
export function percentile(values: readonly number[], part: number): number {
  return sorted(values)[Math.min(values.length - 1, Math.floor(values.length * part))] as number;
}

export const median = (values: readonly number[]): number => percentile(values, 0.5);

/** Formats the median of the rounds' ratios, and their range from the 10th to the 90th percentile. */
export function describeRatios(ratios: readonly number[]): string {
  const [middle, low, high] = [0.5, 0.1, 0.9].map((part) => percentile(ratios, part).toFixed(2));
  return `${middle} (${low} to ${high})`;
}

/** Runs `work` several times. Returns the duration of each round in milliseconds, in ascending order. */
export async function timed(rounds: number, work: (round: number) => unknown): Promise<number[]> {
  const times: number[] = [];
  for (let round = 0; round < rounds; round++) {
    const started = performance.now();
    await work(round);
    times.push(performance.now() - started);
  }
  return sorted(times);
}

export interface Rate {
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
}

/**
 * Measures a closed loop for `ms`: each caller makes a call, waits for it, and makes the next. Throws if a call
 * resolves to null.
 */
export async function closedLoop(
  callers: number,
  ms: number,
  call: (caller: number) => Promise<unknown>,
): Promise<{ waits: number[]; ms: number }> {
  const waits: number[] = [];
  const started = performance.now();
  const caller = async (_: unknown, i: number): Promise<void> => {
    for (let begun = started; begun - started < ms;) {
      if ((await call(i)) === null) throw new Error("no answer");
      const ended = performance.now();
      waits.push(ended - begun);
      begun = ended;
    }
  };
  await Promise.all(Array.from({ length: callers }, caller));
  return { waits, ms: performance.now() - started };
}

/** Summarizes a `closedLoop`. */
export async function rateOf(callers: number, ms: number, call: (caller: number) => Promise<unknown>): Promise<Rate> {
  const { waits, ms: tookMs } = await closedLoop(callers, ms, call);
  const seconds = tookMs / 1000;
  return { perSecond: waits.length / seconds, p50Ms: percentile(waits, 0.5), p99Ms: percentile(waits, 0.99) };
}

/** Returns the CPU time of this process since its start, in microseconds. */
export function ownCpuMicros(): number {
  const { user, system } = process.cpuUsage();
  return user + system;
}

/** Rounds to an integer with thousands separators. */
export const grouped = (value: number): string => Math.round(value).toLocaleString("en");

/** Formats a Markdown table. The first row is its header. */
export function markdownTable(rows: readonly (readonly string[])[]): string {
  const [header = [], ...body] = rows;
  const widths = header.map((_, i) => Math.max(3, ...rows.map((row) => row[i]?.length ?? 0)));
  const line = (row: readonly string[]): string =>
    `| ${widths.map((width, i) => (row[i] ?? "").padEnd(width)).join(" | ")} |`;
  return [header, widths.map((width) => "-".repeat(width)), ...body].map(line).join("\n");
}
