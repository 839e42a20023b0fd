// The narration of the visualizer's animated view: sentences such as "S0 wins term 2 with 2 of 3 votes." It reads
// the run's events in order, and keeps track of each server's state in order to say what has changed.

import { EventKind, RoleCode, type StepData } from "../../../../sim/internal.js";
import { isClusterAction, type Plan, type ClusterAction } from "../../../sweep/index.js";
import type { StagePlan } from "../../sharded-plan.js";
import type { Run } from "../run.js";
import { shardSentence } from "./group.js";
import { termText } from "./terms.js";

/** An event that the narrator describes, and at which stepping stops. */
export interface StoryEvent {
  readonly event: number;
  readonly ms: number;
  readonly text: string;
  /** Whether the event concerns leadership or a fault. Such events are narrated even at high speeds. */
  readonly isBig: boolean;
}

const OPERATION_EVENTS: ReadonlySet<number> = new Set([EventKind.invoke, EventKind.return]);

/** A server's state as of the last event that the narrator has processed. */
interface Known {
  role: number;
  term: number;
  votes: number;
  lastIndex: number;
  isUp: boolean;
  voters: readonly number[];
  learners: readonly number[];
}

/** Names a client. The last one sends the viewer's own requests, and the mover moves the shard in a sharded lesson. */
export function clientName(plan: StagePlan, client: number): string {
  if (client === plan.sharding?.mover) return "mover";
  return client === plan.clients.length - 1 ? "you" : `client ${client}`;
}

/** Returns the narration of a run, with one sentence for each notable event. */
export function storyOf(run: Run, plan: Plan): StoryEvent[] {
  return new Narrator(run, plan).tell();
}

class Narrator {
  readonly #run: Run;
  readonly #plan: StagePlan;
  readonly #servers: readonly Known[];
  readonly #story: StoryEvent[] = [];
  readonly #actions: ClusterAction[];
  #committed = 0;

  constructor(run: Run, plan: Plan) {
    this.#run = run;
    this.#plan = plan;
    const byHand = plan.interventions.filter(isClusterAction).sort((a, b) => a.seq - b.seq);
    this.#actions = byHand.map(({ action }) => action);
    const all = Array.from({ length: plan.servers }, (_, server) => server);
    this.#servers = all.map(() => {
      return { role: RoleCode.follower, term: 0, votes: 0, lastIndex: 0, isUp: false, voters: all, learners: [] };
    });
  }

  tell(): StoryEvent[] {
    const run = this.#run;
    for (let event = 0; event < run.length; event++) {
      const text = this.#sentence(event);
      if (text === null) continue;
      const isBig = !OPERATION_EVENTS.has(run.kind[event] as number) && !/^Entry|votes for/.test(text);
      const storyEvent = { event, ms: run.timeAt(event), text, isBig };
      // Merge equal sentences at the same time, as when all servers start together.
      const last = this.#story.at(-1);
      if (last?.text === text && last.ms === storyEvent.ms) this.#story.pop();
      this.#story.push(storyEvent);
    }
    return this.#story;
  }

  #sentence(event: number): string | null {
    const run = this.#run;
    // For a server's event, column `a` is the server, and `b` is a log index if the event has one.
    const number = run.a[event] as number;
    const data = run.data[event];
    switch (run.kind[event]) {
      case EventKind.start:
        return this.#start(number, run.step(event), run.timeAt(event));
      case EventKind.crash:
        (this.#servers[number] as Known).isUp = false;
        return `S${number} crashes. Only what is on its disk remains.`;
      case EventKind.pause:
        return `S${number} falls asleep.`;
      case EventKind.resume:
        return `S${number} wakes up, and knows nothing of what it missed.`;
      case EventKind.step:
        // The elections and commits of a shard group with one server would only distract from the shard.
        if (this.#plan.sharding !== undefined) return shardSentence(number, run.step(event).h);
        return this.#step(number, run.step(event));
      case EventKind.snapshot:
        return `S${number} puts entries 1 to ${run.b[event]} into a snapshot, and drops them from its log.`;
      case EventKind.restore:
        return run.timeAt(event) === 0 ? null : `S${number} takes over a snapshot of entries 1 to ${run.b[event]}.`;
      case EventKind.invoke:
      case EventKind.return:
        return this.#operation(event);
      case EventKind.faultBegin:
        return this.#fault(run.subjectOf(event), true);
      case EventKind.faultEnd:
        return this.#fault(run.text(data as number), false);
      case EventKind.note: {
        const text = run.text(data as number);
        if (text.startsWith("operator: ")) return `The operator asks to ${text.slice("operator: ".length)}.`;
        return text.startsWith("by hand") ? this.#intervention() : null;
      }
      case EventKind.violation:
        return `A rule is broken: ${(data as number[]).map((id) => run.text(id)).join(", ")}.`;
      default:
        return null;
    }
  }

  /** Narrates a fault from its recorded text, such as "partition S0 S1 | S2". */
  #fault(text: string, begins: boolean): string | null {
    const sides = /^partition (?<sides>.*)/.exec(text)?.groups?.sides?.replaceAll(" | ", " and ");
    // A crash and its restart are narrated by their own events.
    if (text.startsWith("crash")) return null;
    if (sides === undefined) return plainFault(text, begins);
    return begins
      ? `The network splits into ${sides.replace(/(S\d+) (?=S)/g, "$1, ")}.`
      : "The network is whole again.";
  }

  /** Describes the next intervention. The record's notes are in the same order as the interventions. */
  #intervention(): string | null {
    const action = this.#actions.shift();
    switch (action?.type) {
      case "cut":
      case "heal": {
        const { links, type } = action;
        const [from, to] = links[0] ?? [0, 0];
        const isCut = type === "cut";
        // Links are directed, so two of them are the connection between a pair of servers.
        if (links.length === 1) return `S${from} ${isCut ? "can no longer" : "can again"} reach S${to}.`;
        if (links.length === 2) return `The link between S${from} and S${to} ${isCut ? "breaks" : "works again"}.`;
        return isCut ? `S${from} is cut off from all others.` : "The links work again.";
      }
      case "slow":
        return `S${action.server} ${action.byMs > 0 ? "becomes slow: its messages take longer" : "has its usual speed again"}.`;
      default:
        // Crashes, restarts and operations are narrated by their own events.
        return null;
    }
  }

  #start(number: number, step: StepData, ms: number): string {
    const known = this.#servers[number] as Known;
    Object.assign(known, {
      isUp: true,
      role: RoleCode.follower,
      term: step.t ?? 0,
      votes: 0,
      lastIndex: (step.s ?? 0) + (step.e?.length ?? 0),
    });
    if (ms < 1 && this.#plan.sharding !== undefined) return "The shard map and its groups start.";
    if (ms < 1) return `${this.#servers.length} servers start. Nobody leads yet.`;
    return `S${number} starts again, with ${termText(this.#plan, known.term)} and the log from its disk.`;
  }

  /**
   * A step has only what changed: role `r`, term `t`, vote `v`, received votes `g`, commit index `c`, voters `m`,
   * learners `n`, snapshot index `s`, and the entries `e` from index `f` on.
   */
  #step(number: number, step: StepData): string | null {
    const known = this.#servers[number] as Known;
    const { role: was } = known;
    if (step.m !== undefined) return membersSentence(known, number, step.m, step.n ?? []);
    if (step.t !== undefined) known.term = step.t;
    if (step.g !== undefined) known.votes = step.g.length;
    if (step.r !== undefined) known.role = step.r;
    const inTerm = termText(this.#plan, known.term);
    const cut = this.#trackLog(known, number, step);
    if (known.role !== was) {
      const { length } = known.voters;
      if (known.role === RoleCode.leader) return `S${number} wins ${inTerm} with ${known.votes} of ${length} votes.`;
      if (known.role === RoleCode.candidate) return `S${number} hears from no leader. It asks for votes in ${inTerm}.`;
      if (was === RoleCode.leader) return `S${number} hears of ${inTerm}, and no longer leads.`;
    }
    if (step.v !== undefined && step.v >= 0 && step.v !== number) {
      return `S${number} votes for S${step.v} in ${inTerm}.`;
    }
    if (cut !== null) return cut;
    if (step.c === undefined || step.c <= this.#committed) return null;
    this.#committed = step.c;
    return `Entry ${step.c} is committed: a majority has it on disk.`;
  }

  /** Tracks the end of a server's log. Returns a sentence if the step overwrites entries, and otherwise null. */
  #trackLog(known: Known, number: number, { e = [], f, s }: StepData): string | null {
    if (s !== undefined) known.lastIndex = Math.max(known.lastIndex, s);
    if (f === undefined) return null;
    const { lastIndex } = known;
    known.lastIndex = f + e.length - 1;
    return f <= lastIndex ? `S${number} replaces its entries from ${f} on with the leader's.` : null;
  }

  #operation(event: number): string | null {
    const operation = this.#run.operationOf(event);
    if (operation === null) return null;
    const { answer, argument, client, f, key, outcome } = operation;
    const number = -1 - client;
    // Skip the extra client that reads every key at the end of the run.
    if (number >= this.#plan.clients.length) return null;
    const name = clientName(this.#plan, number);
    const [who, has, asks] = name === "you" ? ["You", "have", "ask"] : [sentence(name, ""), "has", "asks"];
    const isRead = f === "get" || f === "read";
    const value = argument.replace(/^"(.*)"$/, "$1");
    const write = f === "append" ? `to append ${value} to ${key}` : `to set ${key} to ${value}`;
    const what = isRead ? `for ${key}` : f === "delete" ? `to delete ${key}` : write;
    if (this.#run.kind[event] === EventKind.invoke) return `${who} ${asks} ${what}.`;
    if (outcome !== "ok") return `${who} ${has} no answer, and cannot know whether it happened.`;
    return isRead
      ? `${who} ${has} the answer: ${key} is ${answer.replaceAll('"', "")}.`
      : `${who} ${has} the answer: it is done.`;
  }
}

/** Notes a server's new member list, and describes the change if that server leads. */
function membersSentence(
  known: Known,
  number: number,
  voters: readonly number[],
  learners: readonly number[],
): string | null {
  const before = { ...known };
  Object.assign(known, { voters, learners });
  if (known.role !== RoleCode.leader) return null;
  const quorum = `A majority is ${(voters.length >> 1) + 1} of ${voters.length} voters.`;
  const promoted = voters.find((id) => !before.voters.includes(id));
  if (promoted !== undefined) return `S${number} makes S${promoted} a voter. ${quorum}`;
  const removed = [...before.voters, ...before.learners].find((id) => !voters.includes(id) && !learners.includes(id));
  if (removed !== undefined) return `S${number} removes S${removed}. ${quorum}`;
  const added = learners.filter((id) => !before.learners.includes(id)).map((id) => `S${id}`);
  return added.length === 0 ? null : `S${number} adds ${added.join(" and ")} without a vote, to catch up first.`;
}

/** Describes a fault other than a crash or a partition, such as "cut S0→S1 S1→S0". */
function plainFault(text: string, begins: boolean): string | null {
  const [, cut] = /^cut (.*)/.exec(text) ?? [];
  if (cut !== undefined) {
    const links = cut.split(" ").map((link) => link.replace("→", " to "));
    return begins
      ? `Messages from ${links.join(" and ")} are lost.`
      : `Messages from ${links.join(" and ")} arrive again.`;
  }
  // A snapshot is narrated by its own event.
  if (text.startsWith("snapshot")) return null;
  return sentence(begins ? text : `${text} is over`);
}

function sentence(text: string, end = "."): string {
  return text.charAt(0).toUpperCase() + text.slice(1) + end;
}
