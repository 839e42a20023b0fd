// Forks a run in the visualizer's timeline view. The simulator is deterministic, so running the same plan with one
// added intervention, such as a crash, gives the same events up to that intervention.

import { seconds } from "../../../../runtime/index.js";
import { recordPlan } from "../../recording.js";
import type { StagePlan } from "../../sharded-plan.js";
import type { RunRecord } from "../../../../sim/internal.js";
import { testOfPlan, type Action, type Intervention, type Link, type Outcome } from "../../../sweep/index.js";
import { load } from "../app.js";
import type { Message, Run } from "../run.js";
import type { Loaded } from "../scene.js";
import { actorName } from "../format.js";
import { messageName } from "../message-text.js";

/** One change to a run, with its description. */
export interface Change {
  readonly intervention: Intervention;
  readonly text: string;
}

/** A run that the page has simulated again, with or without changes. */
export interface Fork {
  readonly loaded: Loaded;
  readonly plan: StagePlan;
  readonly outcome: Outcome;
  readonly changes: readonly string[];
  /** The first event that differs from the original run, or null if none does. */
  readonly divergence: number | null;
}

/** Returns the record's plan, or null if it has none and so cannot be simulated again. */
export function planOf(record: RunRecord): StagePlan | null {
  return record.plan as StagePlan | null;
}

/**
 * Simulates the plan again from its start, with one more change. The page bundles the whole simulator, so the result is
 * the same as under Node.
 */
export async function runFork(original: Loaded, base: Fork | null, change: Change | null): Promise<Fork> {
  const before = base?.plan ?? planOf(original.run.record);
  if (before === null) throw new Error("this run has no plan");
  const plan = change ? { ...before, interventions: [...before.interventions, change.intervention] } : before;
  const changes = change ? [...(base?.changes ?? []), change.text] : (base?.changes ?? []);
  const title = changes.length === 0 ? `${original.run.record.title}, again` : `${original.run.record.title}, forked`;
  const { record, outcome } = await recordPlan(plan, { title });
  const loaded = load(record);
  return { loaded, plan, outcome, changes, divergence: divergenceOf(original.run, loaded.run) };
}

/** Returns the first event in which two runs differ, or null if they are equal. */
function divergenceOf(a: Run, b: Run): number | null {
  const length = Math.min(a.length, b.length);
  for (let i = 0; i < length; i++) {
    // `kind`, `time`, `seq`, `a`, `b` and `data` are the columns in which a run stores its events.
    const isSame =
      a.kind[i] === b.kind[i] &&
      a.time[i] === b.time[i] &&
      a.seq[i] === b.seq[i] &&
      a.a[i] === b.a[i] &&
      a.b[i] === b.b[i];
    if (!isSame || JSON.stringify(a.data[i]) !== JSON.stringify(b.data[i])) return i;
  }
  return a.length === b.length ? null : length;
}

export function changeMessage(
  run: Run,
  message: Message,
  action: Extract<Action, { type: "drop" | "delay" | "duplicate" }>,
): Change {
  const seq = run.seq[message.sent] as number;
  const what = `${messageName(run, message)} ${actorName(message.from)} → ${actorName(message.to)} (${seq})`;
  const by = action.type === "drop" ? "" : ` by ${action.byMs} ms`;
  return { intervention: { seq, action }, text: `${action.type} ${what}${by}` };
}

export function crash(run: Run, cursor: number, server: number, power: boolean, forMs: number): Change {
  const action = { type: "crash", server, power, forMs } as const;
  const how = power ? ", power lost," : "";
  return {
    intervention: after(run, cursor, action),
    text: `crash S${server}${how} for ${forMs} ms at ${at(run, cursor)}`,
  };
}

/** Cuts all links, both ways, between `side` and the other servers. */
export function partition(run: Run, cursor: number, side: readonly number[], forMs: number): Change {
  const all = Array.from({ length: run.record.servers }, (_, server) => server);
  const others = all.filter((server) => !side.includes(server));
  const links = side.flatMap((a) =>
    others.flatMap((b): Link[] => [
      [a, b],
      [b, a],
    ]),
  );
  const names = (servers: readonly number[]): string => servers.map((server) => `S${server}`).join(" ");
  const text = `partition ${names(side)} | ${names(others)} for ${forMs} ms at ${at(run, cursor)}`;
  return { intervention: after(run, cursor, { type: "cut", links, forMs }), text };
}

/** Schedules an action after the event at the cursor, and after its immediate consequences. */
function after(run: Run, cursor: number, action: Action): Intervention {
  return { seq: run.seq[cursor] ?? 0, action };
}

function at(run: Run, cursor: number): string {
  return `${seconds(run.timeAt(cursor))} s`;
}

/** Returns the source of a test that replays the fork, in the form that `kvraft sweep --shrink` writes. */
export function testText({ plan, changes, loaded, outcome }: Fork): string {
  return testOfPlan(plan, `${loaded.run.record.title}: ${changes.join("; ") || "unchanged"}`, outcome);
}
