// The text that `kvraft sweep` prints: plans, failures, verdicts and coverage. A plan describes one simulated run (its
// cluster, clients and faults), and is generated from a seed.

import { counted, shellWord } from "../../../runtime/index.js";
import {
  describeChange,
  describeClocks,
  describeDns,
  describeProxies,
  describeHeaps,
  describeScaleLoads,
  describeShards,
  describeViolation,
  type FaultKind,
  type Outcome,
  type Plan,
} from "../../sweep/index.js";
import type { PlanKind, Shrunk, Tally, Unreached } from "../../sweep/runner/index.js";

/**
 * A short sweep of fleets misses hundreds of pairs of features, so only this many unreached names are printed. The
 * summary file has all.
 */
const MAX_NAMES = 100;

/** Summarizes a plan in one line. */
export function describePlan(plan: Plan): string {
  // `core` says which servers are healed once the faults are over, and what becomes of the others.
  const { engine = "raft", servers, clients, faults, raft, kv, core, members } = plan;
  const operations = clients.reduce((sum, client) => sum + client.operations.length, 0);
  const flags = (["preVote", "checkQuorum", "leaseReads"] as const).filter((name) => raft[name]).join(" ");
  const snapshots = kv.maxRaftState < 0 ? "no snapshots" : `snapshots from ${kv.maxRaftState} bytes`;
  return [
    ...describeShards(plan),
    `${counted(servers, "server")}${engine === "raft" ? "" : ` of ${engine}`}`,
    counted(clients.length, "client"),
    counted(operations, "operation"),
    ...describeScaleLoads(plan),
    `heartbeat ${raft.heartbeatMs} ms, election ${raft.electionTimeoutMinMs}-${raft.electionTimeoutMaxMs} ms`,
    ...(flags === "" ? [] : [flags]),
    snapshots,
    ...describeHeaps(plan.heapsMib),
    ...describeClocks(plan.clocks),
    ...describeDns(plan.dns),
    ...describeProxies(plan.proxies),
    `faults: ${describeFaults(faults.map(({ kind }) => kind))}`,
    ...(members === undefined ? [] : [`${members.first} members at first`, ...members.changes.map(describeChange)]),
    `then ${core.servers.map((i) => `S${i}`).join(" ")} healed${core.others.map(({ server, fate }) => `, S${server} ${fate}`).join("")}`,
    ...(plan.slow ? [`syncs stay ${plan.slow.syncMs.join("/")} ms slower, and links ${plan.slow.delayMs} ms`] : []),
  ].join("; ");
}

function describeFaults(kinds: readonly FaultKind[]): string {
  const counts = new Map<FaultKind, number>();
  for (const kind of kinds) counts.set(kind, (counts.get(kind) ?? 0) + 1);
  return [...counts].map(([kind, count]) => (count > 1 ? `${count} ${kind}` : kind)).join(", ") || "none";
}

/** Formats a failure as one line, with everything needed to reproduce it. */
export function failureLine({ seed, violation }: Outcome, plan: string, planKind: PlanKind, code: string): string {
  const what = violation === null ? "" : describeViolation(violation);
  return `FAILED seed ${seed} of ${code} [${plan}] ${what} | replay: ${replayCommand({ ...planKind, seed })}`;
}

/** A sweep's options, or a plan. A field is set if the mode of that name is on. */
type Modes = { readonly [Mode in "nodes" | "shards" | "fleet"]?: unknown };

/** Returns the names of the options that select the kind of plan. */
export function modesOf(modes: Modes): string[] {
  return (["nodes", "shards", "fleet"] as const).filter((mode) => modes[mode]);
}

export function replayCommand(run: Modes & Pick<Plan, "engine" | "seed">): string {
  const { engine = "raft", seed } = run;
  const flags = [...(engine === "raft" ? [] : [`engine ${engine}`]), ...modesOf(run), `replay ${seed}`];
  return `npx kvraft sweep ${flags.map((flag) => `--${flag}`).join(" ")}`;
}

/** The folder of kvraft's repository whose plans are replayed on every commit. */
export const STORED_PLANS = "test/tools/sweep/regressions";

/**
 * Says where a failure's files are, and how to keep it as a regression test. A run without a `record` cannot be shrunk.
 */
export function describeSavedFailure(seed: number, record: string | null, planFile: string, { fleet }: Modes): string {
  const target = `${STORED_PLANS}/NAME.json`;
  if (record === null) return `seed ${seed}: to keep it, add a field "about" to ${planFile} and move it to ${target}\n`;
  const shrink = shrinkCommand(planFile, { fleet });
  return (
    `seed ${seed}: open ${record}${fleet ? "" : " in a browser"} to see what happened\n` +
    `seed ${seed}: to keep it, run this before the fix: ${shrink} --to ${target} --about "what it exercises"\n`
  );
}

function shrinkCommand(planFile: string, { fleet }: Modes): string {
  return `npx kvraft sweep ${fleet ? "--fleet " : ""}--shrink ${shellWord(planFile)}`;
}

/** Formats the outcome of one run. */
export function verdictLine({ seed, violation, hash, events, simulatedMs, operations, unanswered }: Outcome): string {
  const figures = `${events} events in ${(simulatedMs / 1000).toFixed(1)} simulated s, hash ${hash}`;
  if (violation === null) {
    return `seed ${seed}: all invariants held; ${operations} operations, ${unanswered} unanswered; ${figures}`;
  }
  return `seed ${seed} violated "${violation.rule}" at ${(violation.atMs / 1000).toFixed(3)} s (#${violation.seq}): ${violation.message}\n${figures}`;
}

/** Returns a line that says that shrinking stopped early, or "" if it finished. `before` is the original plan. */
export function describeStop<P>(
  { plan, runs, isDone }: Shrunk<P>,
  before: P,
  planFile: string,
  { fleet }: Modes = {},
): string {
  if (isDone) return "";
  const stopped = `stopped after ${runs.toLocaleString("en-US")} runs`;
  // Do not suggest continuing if nothing shrank, because the same runs would give the same result.
  if (plan === before) return `${stopped}, in which nothing smaller violated the same invariant\n`;
  return `${stopped}, before all was tried; to go on from here: ${shrinkCommand(planFile, { fleet })}\n`;
}

/** Summarizes the results of a sweep. */
export function describeSweep(tally: Tally, seconds: number, warmSeedsPerSecond: number): string {
  const { neverReached, failures, seeds, simulatedMs, operations } = tally;
  // `warmSeedsPerSecond` is the number of seeds per second in the second half of the sweep.
  const warm = warmSeedsPerSecond > 0 ? ` (${Math.round(warmSeedsPerSecond)} in the second half)` : "";
  const more = neverReached.length - MAX_NAMES;
  const names = `${neverReached.slice(0, MAX_NAMES).join(", ")}${more > 0 ? `, and ${more} more` : ""}`;
  // A run stops at its violation, and a sweep at --max-failures. What they have not reached by then means nothing.
  const verdict =
    failures.length === 0 ? `never reached: ${names || "nothing"}\nall invariants held` : `${failures.length} FAILED`;
  return (
    `${counted(seeds, "seed")} in ${seconds.toFixed(1)} s, ${Math.round(seeds / seconds)} a second${warm}; ` +
    `${(simulatedMs / 3_600_000).toFixed(1)} simulated hours, ${counted(operations, "operation")}\n${verdict}`
  );
}

function countLine(tally: Tally, name: string, label: string): string {
  const { seeds, times } = tally.reached(name);
  return `  ${label.padEnd(28)} ${String(seeds).padStart(8)} ${String(times).padStart(10)}`;
}

/** Returns a line for each kind of fault, with how many seeds reached it and how often. */
export function faultLines(tally: Tally): string[] {
  return [
    "faults                            seeds      times",
    ...tally.faults.map((name) => countLine(tally, name, name.replace("fault.", "").replace("hook.", "crash at "))),
  ];
}

/** Returns the lines of the faults, and one for each rare state. */
export function coverageLines(tally: Tally): string[] {
  const marks = Object.entries(tally.marks).map(([name, words]) => `${countLine(tally, name, name)}  ${words}`);
  return [...faultLines(tally), "", "rare states", ...marks];
}

/** Returns a line for each function or branch of the product that no seed has reached. */
export function codeLines(unreached: readonly Unreached[] | null): string[] {
  if (unreached === null) return ["", "use at least two workers to list the code that no seed has reached"];
  return [
    "",
    `code that no seed has reached (${unreached.length})`,
    ...unreached.map(({ file, chunk, line, text }) => {
      const place = chunk === undefined ? `${file}:${line}` : `${file}: ${chunk}:${line}`;
      return `  ${place.padEnd(36)} ${text}`;
    }),
  ];
}
