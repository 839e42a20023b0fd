// Forks a run in the visualizer's timeline view. The simulator is deterministic, so running the same plan with one
// added intervention, such as a crash, gives the same events up to that intervention.

import { seconds } from "../../../../runtime/index.js";
import { recordPlan } from "../../recording.js";
import type { StagePlan } from "../../sharded-plan.js";
import {
  describeAction,
  isClusterAction,
  testOfPlan,
  type Action,
  type Intervention,
  type Link,
  type Outcome,
} from "../../../sweep/index.js";
import { load } from "../app.js";
import type { Message, Run } from "../run.js";
import type { Loaded } from "../scene.js";
import { actorName } from "../format.js";
import { messageName } from "../message-text.js";

/** One change to a run, with its description. */
export interface Change {
  readonly intervention: Intervention;
  readonly text: string;
  /**
   * All interventions of the changed run, if the animated view has made it. That view drops the user's later actions,
   * so its run does not follow from the changes alone.
   */
  readonly interventions?: readonly Intervention[];
}

/** A run that the page has simulated again, with or without changes. */
export interface Fork {
  readonly loaded: Loaded;
  readonly plan: StagePlan;
  readonly outcome: Outcome;
  readonly changes: readonly Change[];
  /** Whether a drop, delay or duplication is left out, because it came after a change. See `withChange`. */
  readonly omitsMessageChanges: boolean;
  /** The first event that differs from the original run, or null if none does. */
  readonly divergence: number | null;
}

/**
 * Simulates the plan again from its start, with one more change. The page bundles the whole simulator, so the result is
 * the same as under Node.
 */
export async function runFork(original: Loaded, base: Fork | null, change: Change | null): Promise<Fork> {
  const { run } = base?.loaded ?? original;
  const before = run.plan;
  if (before === null) throw new Error("this run has no plan");
  const interventions = change && (change.interventions ?? withChange(run, before.interventions, change));
  const plan = interventions ? { ...before, interventions } : before;
  const changes = [...(base?.changes ?? []), ...(change ? [change] : [])];
  const expected = [...(original.run.plan?.interventions ?? []), ...changes.map(({ intervention }) => intervention)];
  const omitsMessageChanges = countOnMessages(plan.interventions) < countOnMessages(expected);
  const title = changes.length === 0 ? `${original.run.record.title}, again` : `${original.run.record.title}, forked`;
  const { record, outcome } = await recordPlan(plan, { title });
  const loaded = load(record);
  return { loaded, plan, outcome, changes, omitsMessageChanges, divergence: divergenceOf(original.run, loaded.run) };
}

/**
 * Adds a change to the interventions of a run. The events after the change get other numbers, so the later actions on
 * the cluster are tied to their times instead. Those on single messages are left out, since their messages are gone.
 */
function withChange(run: Run, interventions: readonly Intervention[], { intervention }: Change): Intervention[] {
  const { seq } = intervention;
  const isLater = (each: Intervention): boolean => run.isAfter(each, run.eventOfSeq(seq));
  const later = interventions
    .filter((each) => isLater(each) && isClusterAction(each))
    .map((each) => ({ seq, action: each.action, atMs: run.timeOf(each) }))
    .toSorted((a, b) => a.atMs - b.atMs);
  return [...interventions.filter((each) => !isLater(each)), intervention, ...later];
}

function countOnMessages(interventions: readonly Intervention[]): number {
  return interventions.filter((each) => !isClusterAction(each)).length;
}

/**
 * Returns the changes that make `run` of the original, after the user has acted in the animated view of the original or
 * its fork. The list is empty if `run` only lacks some of the original's interventions.
 */
export function changesOf(run: Run, original: Run, fork: Fork): Change[] {
  // Events have other numbers in each run, so an intervention is recognized by its action and its time.
  const keyIn = (own: Run, each: Intervention): string => JSON.stringify([each.action, own.timeOf(each)]);
  const inherited = new Set(original.plan?.interventions.map((each) => keyIn(original, each)));
  const texts = new Map(fork.changes.map(({ intervention, text }) => [keyIn(fork.loaded.run, intervention), text]));

  const interventions = run.plan?.interventions ?? [];
  const added = interventions.filter((each) => !inherited.has(keyIn(run, each)));
  return added.map((intervention, i) => {
    const text = texts.get(keyIn(run, intervention)) ?? textOf(run, intervention);
    return i < added.length - 1 ? { intervention, text } : { intervention, text, interventions };
  });
}

function textOf(run: Run, intervention: Intervention): string {
  const at = `at ${seconds(run.timeOf(intervention))} s`;
  if (isClusterAction(intervention)) return `${describeAction(intervention.action)} ${at}`;

  const { seq, action } = intervention;
  const message = run.messages.find(({ sent }) => run.seq[sent] === seq);
  const what = message && `${messageName(run, message)} ${actorName(message.from)} → ${actorName(message.to)}`;
  const by = "byMs" in action ? ` by ${action.byMs} ms` : "";
  return `${action.type} ${what ?? "a message"}${by} ${at}`;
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
  const intervention = { seq: run.seq[message.sent] as number, action };
  return { intervention, text: textOf(run, intervention) };
}

export function crash(run: Run, cursor: number, server: number, power: boolean, forMs: number): Change {
  const text = `crash S${server}${power ? ", power lost," : ""} for ${forMs} ms`;
  return changeAt(run, cursor, { type: "crash", server, power, forMs }, text);
}

/** Returns the links between two sets of servers, in both directions. */
export function linksBetween(side: readonly number[], others: readonly number[]): Link[] {
  const outgoing = side.flatMap((from) => others.map((to): Link => [from, to]));
  return outgoing.flatMap(([from, to]): Link[] => [
    [from, to],
    [to, from],
  ]);
}

/** Cuts all links, both ways, between `side` and the other servers. */
export function partition(run: Run, cursor: number, side: readonly number[], forMs: number): Change {
  const all = Array.from({ length: run.record.servers }, (_, server) => server);
  const others = all.filter((server) => !side.includes(server));
  const names = (servers: readonly number[]): string => servers.map((server) => `S${server}`).join(" ");
  const text = `partition ${names(side)} | ${names(others)} for ${forMs} ms`;
  return changeAt(run, cursor, { type: "cut", links: linksBetween(side, others), forMs }, text);
}

/** Schedules an action after the event at the cursor, and after its immediate consequences. */
function changeAt(run: Run, cursor: number, action: Action, text: string): Change {
  return { intervention: { seq: run.seq[cursor] ?? 0, action }, text: `${text} at ${seconds(run.timeAt(cursor))} s` };
}

/** Returns the source of a test that replays the fork, in the form that `kvraft sweep --shrink` writes. */
export function testText({ plan, changes, loaded, outcome }: Fork): string {
  const texts = changes.map(({ text }) => text);
  return testOfPlan(plan, `${loaded.run.record.title}: ${texts.join("; ") || "unchanged"}`, outcome);
}
