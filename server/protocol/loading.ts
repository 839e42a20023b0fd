// Describes an embedded store that is still loading its data, for the error of a call that has timed out meanwhile, and
// for the command line.

/** How far a start has come. It reads and checks the files, restores the snapshot, and then replays the log. */
export interface Loading {
  readonly step: "files" | "snapshot" | "log";
  /** The part of the step that is done, from 0 to 1. It is 0 throughout the step "files". */
  readonly fraction: number;
}

export function describeLoading({ step, fraction }: Loading): string {
  if (step === "files") return "its files are being read";
  return `${Math.floor(100 * fraction)} % of its ${step === "log" ? "log is replayed" : "snapshot is read"}`;
}

/** Returns what the error of a call says about the store's node. */
export function stillLoading(loading: Loading, isCommand = false): string {
  const advice = isCommand ? "leave out --timeout" : "give the first call { timeoutMs: Infinity }";
  return `no answer yet, because the store is still loading (${describeLoading(loading)}); to wait for that, ${advice}`;
}
