// The narration of the visualizer's animated view: sentences such as "S0 wins term 2 with 2 of 3 votes." It reads
// the run's events in order, and keeps track of each server's state in order to say what has changed.

import { EventKind, RoleCode, type StepData } from "../../../../sim/internal.js";
import { isClusterAction, type Plan, type ClusterAction } from "../../../sweep/index.js";
import type { StagePlan } from "../../sharded-plan.js";
import { isRead, type Operation, type Run } from "../run.js";
import { ServerState } from "../state.js";
import { shardSentence } from "./group.js";
import { termText } from "../format.js";

/** An event that the narrator describes, and at which stepping stops. */
export interface StoryEvent {
  readonly event: number;
  readonly ms: number;
  readonly text: string;
  /** Whether the event concerns leadership or a fault. Such events are narrated even at high speeds. */
  readonly isMajor: boolean;
}

const OPERATION_EVENTS: ReadonlySet<number> = new Set([EventKind.invoke, EventKind.return]);

/** Matches the two sentences of `#step` that are not major: "Entry 7 is committed" and "S1 votes for S0". */
const MINOR_SENTENCES = /^Entry|votes for/;
/** `firstElectionMs` finds the sentence about a new candidate by these words. */
const ASKS_FOR_VOTES = "asks for votes";

/** The recorder (../../recording.ts) begins its notes of member changes and of the user's interventions like this. */
const OPERATOR_NOTE = "operator: ";
const INTERVENTION_NOTE = "by hand";

/** Names a client. The last one sends the viewer's own requests, and the mover moves the shard in a sharded lesson. */
export function clientName(plan: StagePlan, client: number): string {
  if (client === plan.sharding?.mover) return "mover";
  return client === plan.clients.length - 1 ? "you" : `client ${client}`;
}

/** Returns the narration of a run, with one sentence for each notable event. */
export function storyOf(run: Run, plan: Plan): StoryEvent[] {
  return new Narrator(run, plan).tell();
}

/** Returns the time at which the narration first reports a candidate, or 0 if it never does. */
export function firstElectionMs(story: readonly StoryEvent[]): number {
  return story.find(({ text }) => text.includes(ASKS_FOR_VOTES))?.ms ?? 0;
}

class Narrator {
  readonly #run: Run;
  readonly #plan: StagePlan;
  /** The servers' state as of the last event that the narrator has processed. */
  readonly #servers: readonly ServerState[];
  readonly #story: StoryEvent[] = [];
  /** The user's interventions that are still to come, except those that drop, delay or duplicate a single message. */
  readonly #actions: ClusterAction[];
  #committed = 0;

  constructor(run: Run, plan: Plan) {
    this.#run = run;
    this.#plan = plan;
    const interventions = plan.interventions.filter(isClusterAction).sort((a, b) => a.seq - b.seq);
    this.#actions = interventions.map(({ action }) => action);
    this.#servers = Array.from({ length: plan.servers }, () => new ServerState());
  }

  tell(): StoryEvent[] {
    const run = this.#run;
    for (let event = 0; event < run.length; event++) {
      const text = this.#sentence(event);
      if (text === null) continue;
      const isOperation = OPERATION_EVENTS.has(run.kind[event] as number);
      const isMajor = !isOperation && !MINOR_SENTENCES.test(text);
      const storyEvent = { event, ms: run.timeAt(event), text, isMajor };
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
    const server = run.a[event] as number;
    const data = run.data[event];
    switch (run.kind[event]) {
      case EventKind.start:
        return this.#start(server, run.step(event), run.timeAt(event));
      case EventKind.crash:
        return `S${server} crashes. Only what is on its disk remains.`;
      case EventKind.pause:
        return `S${server} falls asleep.`;
      case EventKind.resume:
        return `S${server} wakes up, and knows nothing of what it missed.`;
      case EventKind.step: {
        if (this.#plan.sharding === undefined) return this.#step(server, run.step(event));
        // The elections and commits of a shard group with one server would only distract from the shard.
        const { h: shard } = run.step(event);
        return shardSentence(server, shard);
      }
      case EventKind.snapshot:
        return `S${server} puts entries 1 to ${run.b[event]} into a snapshot, and drops them from its log.`;
      case EventKind.restore:
        // A restore at time 0 is only a part of the servers' first start.
        return run.timeAt(event) === 0 ? null : `S${server} takes over a snapshot of entries 1 to ${run.b[event]}.`;
      case EventKind.invoke:
      case EventKind.return:
        return this.#operation(event);
      case EventKind.faultBegin:
        return this.#fault(run.subjectOf(event), true);
      case EventKind.faultEnd:
        return this.#fault(run.text(data as number), false);
      case EventKind.note: {
        const text = run.text(data as number);
        if (text.startsWith(OPERATOR_NOTE)) return `The operator asks to ${text.slice(OPERATOR_NOTE.length)}.`;
        return text.startsWith(INTERVENTION_NOTE) ? this.#intervention() : null;
      }
      case EventKind.violation:
        return `A rule is broken: ${(data as number[]).map((id) => run.text(id)).join(", ")}.`;
      default:
        return null;
    }
  }

  /** Narrates a fault from its recorded text, such as "partition S0 S1 | S2". */
  #fault(text: string, begins: boolean): string | null {
    // A crash and its restart are narrated by their own events.
    if (text.startsWith("crash")) return null;
    if (!text.startsWith("partition ")) return otherFaultSentence(text, begins);
    if (!begins) return "The network is whole again.";
    const sides = text.slice("partition ".length).split(" | ");
    // "S0 S1" becomes "S0, S1".
    const withCommas = sides.map((side) => side.replace(/(S\d+) (?=S)/g, "$1, "));
    return `The network splits into ${withCommas.join(" and ")}.`;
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
        if (!isCut) return "The links work again.";
        return links.every((link) => link.includes(from))
          ? `S${from} is cut off from all others.`
          : "The network splits.";
      }
      case "slow":
        return `S${action.server} ${action.byMs > 0 ? "becomes slow: its messages take longer" : "has its usual speed again"}.`;
      default:
        // Crashes, restarts and operations are narrated by their own events.
        return null;
    }
  }

  #start(server: number, step: StepData, ms: number): string {
    const known = this.#servers[server] as ServerState;
    known.stop();
    known.change(step);

    const isFirstStart = ms < 1;
    if (isFirstStart && this.#plan.sharding !== undefined) return "The shard map and its groups start.";
    if (isFirstStart) return `${this.#servers.length} servers start. Nobody leads yet.`;
    return `S${server} starts again, with ${termText(this.#plan, known.term)} and the log from its disk.`;
  }

  /** Notes a change of a server's state, and narrates its most important part. A step has only what has changed. */
  #step(server: number, step: StepData): string | null {
    const known = this.#servers[server] as ServerState;
    const everybody = [...this.#servers.keys()];
    const { role: formerRole, lastIndex: formerLastIndex, learners } = known;
    const before = { voters: known.voters ?? everybody, learners };
    known.change(step);

    // A step that changes the member list is narrated as only that, and only on the leader.
    if (step.m !== undefined) {
      return formerRole === RoleCode.leader ? membersSentence(before, server, step.m, known.learners) : null;
    }

    const inTerm = termText(this.#plan, known.term);
    if (known.role !== formerRole) {
      const votes = `${known.votes.length} of ${before.voters.length} votes`;
      if (known.role === RoleCode.leader) return `S${server} wins ${inTerm} with ${votes}.`;
      if (known.role === RoleCode.candidate) {
        return `S${server} hears from no leader. It ${ASKS_FOR_VOTES} in ${inTerm}.`;
      }
      if (formerRole === RoleCode.leader) return `S${server} hears of ${inTerm}, and no longer leads.`;
    }

    const { v: votedFor, c: commitIndex, f: firstIndex = Infinity } = step;
    if (votedFor !== undefined && votedFor >= 0 && votedFor !== server) {
      return `S${server} votes for S${votedFor} in ${inTerm}.`;
    }
    if (firstIndex <= formerLastIndex) {
      return `S${server} replaces its entries from ${firstIndex} on with the leader's.`;
    }
    if (commitIndex === undefined || commitIndex <= this.#committed) return null;
    this.#committed = commitIndex;
    return `Entry ${commitIndex} is committed: a majority has it on disk.`;
  }

  #operation(event: number): string | null {
    const operation = this.#run.operationOf(event);
    if (operation === null) return null;
    // In a record, client c has the number -1 - c.
    const client = -1 - operation.client;
    // Skip the extra client that reads every key at the end of the run.
    if (client >= this.#plan.clients.length) return null;

    const name = clientName(this.#plan, client);
    const [who, has, asks] = name === "you" ? ["You", "have", "ask"] : [capitalize(name), "has", "asks"];
    if (this.#run.kind[event] === EventKind.invoke) return `${who} ${asks} ${requestText(operation)}.`;
    const { answer, key, outcome } = operation;
    if (outcome !== "ok") return `${who} ${has} no answer, and cannot know whether it happened.`;
    if (isRead(operation)) return `${who} ${has} the answer: ${key} is ${answer.replaceAll('"', "")}.`;
    return `${who} ${has} the answer: it is done.`;
  }
}

export function unquote(text: string): string {
  return text.replace(/^"(.*)"$/, "$1");
}

/** Returns the words that follow "asks". */
function requestText(operation: Operation): string {
  const { argument, name, key } = operation;
  if (isRead(operation)) return `for ${key}`;
  if (name === "delete") return `to delete ${key}`;
  if (name === "append") return `to append ${unquote(argument)} to ${key}`;
  return `to set ${key} to ${unquote(argument)}`;
}

/** Describes how a leader has changed its member list. */
function membersSentence(
  before: { readonly voters: readonly number[]; readonly learners: readonly number[] },
  server: number,
  voters: readonly number[],
  learners: readonly number[],
): string | null {
  const quorum = `A majority is ${Math.floor(voters.length / 2) + 1} of ${voters.length} voters.`;
  const promoted = voters.find((id) => !before.voters.includes(id));
  if (promoted !== undefined) return `S${server} makes S${promoted} a voter. ${quorum}`;
  const removed = [...before.voters, ...before.learners].find((id) => !voters.includes(id) && !learners.includes(id));
  if (removed !== undefined) return `S${server} removes S${removed}. ${quorum}`;
  const added = learners.filter((id) => !before.learners.includes(id)).map((id) => `S${id}`);
  return added.length === 0 ? null : `S${server} adds ${added.join(" and ")} without a vote, to catch up first.`;
}

/** Describes a fault other than a crash or a partition, such as "cut S0→S1 S1→S0". */
function otherFaultSentence(text: string, begins: boolean): string | null {
  const [, cut] = /^cut (.*)/.exec(text) ?? [];
  if (cut !== undefined) {
    const links = cut.split(" ").map((link) => link.replace("→", " to "));
    return begins
      ? `Messages from ${links.join(" and ")} are lost.`
      : `Messages from ${links.join(" and ")} arrive again.`;
  }
  // A snapshot is narrated by its own event.
  if (text.startsWith("snapshot")) return null;
  return begins ? `${capitalize(text)}.` : `${capitalize(text)} is over.`;
}

function capitalize(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}
