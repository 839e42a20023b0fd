// Finds the events that one client operation caused, which the visualizer's timeline view highlights when the user
// selects that operation.

import { getOrMake } from "../../../runtime/index.js";
import { EventKind, MESSAGE_KINDS } from "../../../sim/internal.js";
import { isRead, type Message, type Operation, type Run } from "./run.js";
import { VERBS } from "./event-text.js";
import { actorName, nameOf } from "./format.js";
import { entriesOf, fieldOf, isLeaderRequest } from "./message-text.js";

export interface ChainLink {
  readonly event: number;
  readonly stage: "call" | "append" | "replicate" | "confirm" | "commit" | "apply" | "reply" | "item" | "end";
  readonly text: string;
}

/** The events and messages that one operation caused, from its call to its reply. */
export interface Chain {
  readonly links: readonly ChainLink[];
  readonly messages: ReadonlySet<Message>;
}

/** Maximum number of events for which an operation without a reply is traced. */
const MOST_EVENTS = 20_000;
/** The chain of a watch has only its last deliveries. The list of events has all. */
const MOST_DELIVERIES = 200;

/**
 * Traces an operation through call, append, replication, commit, apply and reply. It finds the operation's log entry by
 * its text, which contains the request's commands.
 */
export function chainOf(run: Run, operation: Operation): Chain {
  if (operation.type === "call") return new Tracer(run, operation).trace();
  const { invoked, deliveries, returned, client, type } = operation;
  const [begins, ends] = VERBS[type].map((verb) => `${nameOf(run, client)} ${verb} it`) as [string, string];
  const links: ChainLink[] = [{ event: invoked, stage: "call", text: begins }];
  for (const event of deliveries.slice(-MOST_DELIVERIES)) {
    links.push({ event, stage: "item", text: run.text(run.data[event] as number) });
  }
  if (returned !== null) links.push({ event: returned, stage: "end", text: ends });
  return { links, messages: new Set() };
}

/** The commands of one session, as `describeRequest` prints them. `firstSeq` numbers the first of them. */
interface Batch {
  readonly commands: string;
  readonly session: string;
  readonly firstSeq: number;
}

function batchesIn(text: string): Batch[] {
  const matches = text.matchAll(/(?<commands>.*?) · session (?<session>\d+) no\. (?<firstSeq>\d+)(?:; |$)/gsy);
  return Array.from(matches, ([, commands = "", session = "", firstSeq]) => ({
    commands,
    session,
    firstSeq: Number(firstSeq),
  }));
}

function contains(batch: Batch, request: Batch): boolean {
  const hasCommands = `; ${batch.commands}; `.includes(`; ${request.commands}; `);
  return hasCommands && batch.session === request.session && batch.firstSeq <= request.firstSeq;
}

class Tracer {
  readonly #run: Run;
  readonly #operation: Operation;
  readonly #links: ChainLink[] = [];
  readonly #messages = new Set<Message>();
  /** The texts of the requests that carry the operation. */
  readonly #texts = new Set<string>();
  readonly #entries = new Set<number>();
  /** By server, the log indexes at which it holds the operation. A request that is resent may be logged twice. */
  readonly #indexes = new Map<number, Set<number>>();
  #committed = false;

  constructor(run: Run, operation: Operation) {
    this.#run = run;
    this.#operation = operation;
  }

  trace(): Chain {
    const { invoked, returned } = this.#operation;
    const last = Math.min(returned ?? invoked + MOST_EVENTS, this.#run.length - 1);
    this.#add(invoked, "call", `${nameOf(this.#run, this.#operation.client)} calls`);
    for (let event = invoked + 1; event <= last; event++) this.#look(event);
    if (returned !== null) this.#add(returned, "reply", `${nameOf(this.#run, this.#operation.client)} has its answer`);
    return { links: this.#links, messages: this.#messages };
  }

  #look(event: number): void {
    const run = this.#run;
    const message = run.messageOf(event);
    switch (run.kind[event] as number) {
      case EventKind.send:
        if (message) this.#sent(event, message);
        break;
      case EventKind.deliver:
      case EventKind.drop:
        if (message && this.#messages.has(message)) this.#ended(event, message);
        break;
      case EventKind.step:
        this.#step(event);
        break;
      case EventKind.apply:
        // In an `apply` event, column `a` is the server and `b` the log index.
        if (this.#indexes.get(run.a[event] as number)?.has(run.b[event] as number)) {
          this.#add(event, "apply", `${actorName(run.a[event] as number)} applies it`);
        }
        break;
    }
  }

  #sent(event: number, message: Message): void {
    const run = this.#run;
    const { client } = this.#operation;
    const request = message.request === null ? null : (run.messages[message.request] as Message);
    if (request !== null && this.#messages.has(request)) {
      this.#messages.add(message);
      if (message.to === client) this.#add(event, "reply", `${actorName(message.from)} answers`);
    } else if (message.from === client && ["Request", "Ask"].includes(MESSAGE_KINDS[message.kind] ?? "")) {
      const text = run.text(fieldOf(message, "operations") as number);
      if (!this.#carries(text)) return;
      this.#texts.add(text);
      this.#messages.add(message);
      this.#add(event, "call", `request to ${actorName(message.to)}`);
    } else if (message.from >= 0 && entriesOf(message).some((entry) => this.#entries.has(entry))) {
      this.#messages.add(message);
      this.#add(event, "replicate", `${actorName(message.from)} sends it to ${actorName(message.to)}`);
    } else if (this.#isConfirmation(message)) {
      this.#messages.add(message);
      this.#add(event, "confirm", `${actorName(message.from)} asks ${actorName(message.to)} whether it still leads`);
    }
  }

  /** Whether the message belongs to the heartbeat round with which a leader confirms this read (ReadIndex). */
  #isConfirmation(message: Message): boolean {
    if (this.#entries.size > 0 || message.from < 0) return false;
    if (!isLeaderRequest(message) || !isRead(this.#operation)) return false;
    let asked = false;
    for (const other of this.#messages) {
      if (other.from === message.from && other.to === message.to) return false;
      if (other.from === this.#operation.client && other.to === message.from) asked = this.#isOpen(other, message);
    }
    return asked;
  }

  /** Whether `request` has been received and not answered when `message` leaves. */
  #isOpen(request: Message, message: Message): boolean {
    const [received] = request.ends;
    if (received === undefined || received > message.sent || request.isLost) return false;
    return request.reply === null || (this.#run.messages[request.reply] as Message).sent > message.sent;
  }

  #ended(event: number, message: Message): void {
    const isLost = this.#run.kind[event] === EventKind.drop;
    const stage = message.from === this.#operation.client ? "call" : message.to < 0 ? "reply" : "replicate";
    const what = message.request === null ? "the message" : "the answer";
    if (isLost) {
      const path = `${nameOf(this.#run, message.from)} to ${nameOf(this.#run, message.to)}`;
      this.#add(event, stage, `${what} of ${path} is lost`);
    } else if (message.from === this.#operation.client) {
      this.#add(event, "call", `${actorName(message.to)} has the request`);
    }
  }

  #step(event: number): void {
    const run = this.#run;
    const server = run.a[event] as number;
    const who = actorName(server);
    const indexes = getOrMake(this.#indexes, server, () => new Set());
    // In this step the server stored the entries `e` from index `f` on, and its commit index became `c`.
    const { f = 0, e = [], c } = run.step(event);
    for (const [offset, entry] of e.entries()) {
      const index = f + offset;
      const isKnown = this.#entries.has(entry);
      if (!isKnown && !this.#holdsRequest(run.entryText(entry))) {
        indexes.delete(index);
        continue;
      }
      this.#entries.add(entry);
      indexes.add(index);
      const place = `${index}·t${run.entryTerm(entry)}`;
      this.#add(
        event,
        isKnown ? "replicate" : "append",
        `${who} ${isKnown ? "stores" : "appends"} it as entry ${place}`,
      );
    }
    if (c !== undefined && c >= Math.min(...indexes) && !this.#committed) {
      this.#committed = true;
      this.#add(event, "commit", `${who} commits it`);
    }
  }

  /** An entry can hold the batches of several sessions, and a batch can join several pipelined requests. */
  #holdsRequest(entryText: string): boolean {
    const batches = batchesIn(entryText);
    return [...this.#texts].flatMap(batchesIn).some((request) => batches.some((batch) => contains(batch, request)));
  }

  /** Whether a request's text includes this operation. One request can carry a batch of them. */
  #carries(text: string): boolean {
    const { name, key, argument } = this.#operation;
    const verb = { get: "read", read: "read", cas: "put", putif: "put" }[name] ?? name;
    const value = argument.startsWith('"') ? argument.slice(0, argument.lastIndexOf('"') + 1) : "";
    const call = `${verb} ${key}${value === "" ? "" : ` ${value}`}`;
    // The simulator's workload may pad the value "7;" to "7~7~7;", and its history shows the value without that
    // padding.
    return text.includes(call) || (value !== "" && text.includes(`${call.slice(0, -2)}~`));
  }

  #add(event: number, stage: ChainLink["stage"], text: string): void {
    this.#links.push({ event, stage, text });
  }
}
