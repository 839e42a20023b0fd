// The recording that the visualizer's animated view plays: a plan that has been simulated in the browser ahead of
// playback.

import { checkLinearizable, type HistoryEvent } from "../../../../sim/internal.js";
import type { Intervention, Outcome } from "../../../sweep/index.js";
import { recordPlan, type RecordedRun } from "../../recording.js";
import type { StagePlan } from "../../sharded-plan.js";
import { load } from "../app.js";
import type { Loaded } from "../scene.js";
import { planOf, titleOf, type Source } from "./source.js";
import { storyOf, type StoryEvent } from "./story.js";
import { Conditions } from "./conditions.js";

/** The simulation yields to the page for rendering at this interval of virtual time. */
const YIELD_INTERVAL_MS = 1500;
/** The checker's search budget. The histories that the visualizer produces stay below it. */
const MOST_NODES = 200_000;

export interface Verdict {
  readonly isGood: boolean;
  readonly short: string;
  readonly long: string;
}

/** The moment that is shown. */
export interface Moment {
  readonly recording: Recording;
  readonly ms: number;
  /** The last event that has happened. */
  readonly event: number;
  /** The ratio of simulated time to real time. */
  readonly speed: number;
}

/** One recorded run of a plan, with the data that the visualizer derives from it. */
export class Recording {
  readonly plan: StagePlan;
  readonly loaded: Loaded;
  readonly conditions: Conditions;
  readonly outcome: Outcome;
  /** The narrated events, in order of time. */
  readonly story: readonly StoryEvent[];
  /** The longest time that a message was in flight. */
  readonly longestMs: number;
  readonly #history: readonly HistoryEvent[];
  #judged = { events: -1, verdict: null as Verdict | null };

  private constructor({ record, outcome }: RecordedRun, conditions: Conditions, history: readonly HistoryEvent[]) {
    this.plan = record.plan as StagePlan;
    this.loaded = load(record);
    this.conditions = conditions;
    this.outcome = outcome;
    this.#history = history;
    const { run } = this.loaded;
    this.story = storyOf(run, this.plan);
    const ends = run.messages.map(({ ends: [end], sent }) =>
      end === undefined ? 0 : run.timeAt(end) - run.timeAt(sent),
    );
    this.longestMs = ends.reduce((most, ms) => Math.max(most, ms), 100);
  }

  /** Simulates a source in the page. @throws InvalidArgumentError if it cannot be simulated */
  static async record(source: Source, forMs: number, interventions?: readonly Intervention[]): Promise<Recording> {
    const plan = planOf(source, forMs, interventions);
    const conditions = new Conditions(plan.servers);
    let history: readonly HistoryEvent[] = [];
    const recorded = await recordPlan(plan, {
      title: titleOf(source),
      observers: [conditions],
      onHistory: (events) => (history = events),
      pace: { everyMs: YIELD_INTERVAL_MS, pause: () => new Promise((resolve) => setTimeout(resolve, 0)) },
    });
    return new Recording(recorded, conditions, history);
  }

  /** Returns the checker's verdict on the history up to `ms`. */
  verdictAt(ms: number): Verdict {
    const { violation } = this.outcome;
    if (violation !== null && violation.atMs <= ms) {
      return { isGood: false, short: "A rule is broken", long: `${violation.rule}: ${violation.message}` };
    }
    // The history's times are in nanoseconds.
    const past = this.#history.filter(({ time }) => time <= ms * 1e6);
    if (past.length === this.#judged.events && this.#judged.verdict !== null) return this.#judged.verdict;
    const verdict = judge(past);
    this.#judged = { events: past.length, verdict };
    return verdict;
  }
}

function judge(past: readonly HistoryEvent[]): Verdict {
  const answered = past.filter(({ type }) => type === "ok").length;
  const { explanation, verdict } = checkLinearizable([...past], { maxNodes: MOST_NODES });
  const count = answered === 1 ? "1 call" : `${answered} calls`;
  if (verdict === "not-linearizable") return { isGood: false, short: "Not linearizable", long: explanation };
  const short =
    verdict === "unknown" ? `${count}, not judged` : answered === 0 ? "No call done yet" : `Linearizable: ${count}`;
  return { isGood: true, short, long: explanation };
}
