import { describeScaleLoads, describeViolation, type FaultKind, type Outcome, type Plan } from "../sweep/index.js";
import type { Shrunk, Tally, Unreached } from "../sweep/runner/index.js";

/** What a plan is made of, in a line. */
export function describePlan(plan: Plan): string {
  const { engine = "raft", servers, clients, faults, raft, kv, core } = plan;
  const operations = clients.reduce((sum, client) => sum + client.operations.length, 0);
  const flags = (["preVote", "checkQuorum", "leaseReads"] as const).filter((name) => raft[name]).join(" ");
  const snapshots = kv.maxRaftState < 0 ? "no snapshots" : `snapshots from ${kv.maxRaftState} bytes`;
  return [
    `${servers} servers${engine === "raft" ? "" : ` of ${engine}`}`,
    `${clients.length} clients`,
    `${operations} operations`,
    ...describeScaleLoads(plan),
    `heartbeat ${raft.heartbeatMs} ms, election ${raft.electionTimeoutMinMs}-${raft.electionTimeoutMaxMs} ms`,
    ...(flags === "" ? [] : [flags]),
    snapshots,
    `faults: ${describeFaults(faults.map(({ kind }) => kind))}`,
    `then ${core.servers.map((i) => `S${i}`).join(" ")} healed${core.others.map(({ server, fate }) => `, S${server} ${fate}`).join("")}`,
  ].join("; ");
}

function describeFaults(kinds: readonly FaultKind[]): string {
  const counts = new Map<FaultKind, number>();
  for (const kind of kinds) counts.set(kind, (counts.get(kind) ?? 0) + 1);
  return [...counts].map(([kind, count]) => (count > 1 ? `${count} ${kind}` : kind)).join(", ") || "none";
}

/** A failure in one line: everything that it takes to see it again. */
export function failureLine({ seed, violation }: Outcome, plan: Plan, code: string): string {
  const what = violation === null ? "" : describeViolation(violation);
  return `FAILED seed ${seed} of ${code} [${describePlan(plan)}] ${what} | replay: ${replayCommand(plan)}`;
}

export function replayCommand({ engine = "raft", nodes, seed }: Pick<Plan, "engine" | "nodes" | "seed">): string {
  return `npx kvraft sweep ${engine === "raft" ? "" : `--engine ${engine} `}${nodes ? "--nodes " : ""}--replay ${seed}`;
}

/** A line where shrinking ended before all was tried, else nothing; `before` is the plan that it began with. */
export function describeStop({ plan, runs, isDone }: Shrunk, before: Plan, planFile: string): string {
  if (isDone) return "";
  const stopped = `stopped after ${runs.toLocaleString("en-US")} runs`;
  // The same runs again would come to the same end.
  if (plan === before) return `${stopped}, in which nothing smaller broke the same rule\n`;
  return `${stopped}, before all was tried; to go on from here: npx kvraft sweep --shrink ${planFile}\n`;
}

/** What a sweep came to. */
export function describeSweep(tally: Tally, seconds: number, warmRate: number): string {
  const { neverReached, failures, seeds, simulatedMs, operations } = tally;
  const warm = warmRate > 0 ? ` (${Math.round(warmRate)} in the second half)` : "";
  return (
    `${seeds} seeds in ${seconds.toFixed(1)} s, ${Math.round(seeds / seconds)} a second${warm}; ` +
    `${(simulatedMs / 3_600_000).toFixed(1)} simulated hours, ${operations} operations\n` +
    `never reached: ${neverReached.length === 0 ? "nothing" : neverReached.join(", ")}\n` +
    (failures.length === 0 ? "no rule was broken" : `${failures.length} FAILED`)
  );
}

/** A line for each kind of fault and each rare state: by how many seeds it was reached, and how often. */
export function coverageLines(tally: Tally): string[] {
  const line = (name: string, label: string, words = ""): string => {
    const { seeds, times } = tally.reached(name);
    return `  ${label.padEnd(28)} ${String(seeds).padStart(8)} ${String(times).padStart(10)}${words}`;
  };
  return [
    "faults                            seeds      times",
    ...tally.faults.map((name) => line(name, name.replace("fault.", "").replace("hook.", "crash at "))),
    "",
    "rare states",
    ...Object.entries(tally.marks).map(([name, words]) => line(name, name, `  ${words}`)),
  ];
}

/** A line for each function or branch of the product that no seed has entered. */
export function codeLines(unreached: readonly Unreached[] | null): string[] {
  if (unreached === null) return ["", "two workers or more also tell which code no seed has reached"];
  return [
    "",
    `code that no seed has reached (${unreached.length})`,
    ...unreached.map(({ file, line, text }) => `  ${`${file}:${line}`.padEnd(36)} ${text}`),
  ];
}
