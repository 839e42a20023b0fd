/**
 * The labels that docs/labs.md and docs/testing.md give to parts of the suite, and the files that hold all tests of each. To search the
 * names of all tests for "2A" takes a minute, because every file must be loaded for that.
 */
export const LABELS: Readonly<Record<string, readonly string[]>> = {
  "2A": ["test/2a.test.ts"],
  "2B": ["test/2b.test.ts"],
  "2C": ["test/2c.test.ts"],
  "2D": ["test/2d.test.ts"],
  "3A": ["test/3a.test.ts"],
  "3B": ["test/3b.test.ts"],
  "4A": ["test/4a.test.ts"],
  "4B": ["test/4b.test.ts"],
  "5A": ["test/5a.test.ts"],
  "5B": ["test/5b.test.ts"],
  "5C": ["test/5c.test.ts"],
  kvsrv: ["test/kvsrv.test.ts"],
  lock: ["test/lock.test.ts"],
  rsm: ["test/rsm.test.ts"],
  kv: ["test/kv.test.ts"],
  labrpc: ["test/labrpc/labrpc.test.ts", "test/labrpc/faults.test.ts"],
  checker: ["test/sim/checker.test.ts", "test/sim/checker-history.test.ts", "test/sim/checker-revisions.test.ts"],
  Paxos: ["2a", "2b", "2c", "2d", "3a", "3b", "rsm", "kv"].map((name) => `test/${name}.test.ts`),
};

/**
 * Returns the files to load for a command line such as `vitest run -t 2A`, or undefined for any other pattern or if the
 * command names files itself.
 */
export function filesOfLabel(args: readonly string[]): readonly string[] | undefined {
  const rest = args.filter((arg) => arg !== "run");
  const at = rest.findIndex((arg) => arg === "-t" || arg === "--testNamePattern");
  const label = at < 0 ? undefined : rest.splice(at, 2)[1];
  const namesFiles = rest.some((arg) => !arg.startsWith("-"));
  return label === undefined || namesFiles || !Object.hasOwn(LABELS, label) ? undefined : LABELS[label];
}
