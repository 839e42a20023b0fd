// The visualizer's model of a recorded run, which both of its views read. A `RunRecord` stores its events in columns.
// Each event has a kind, two numbers `a` and `b`, and further `data`, in which strings are ids for `text`. For example:
//
//   kind      a                  b          data
//   send      sender             receiver   kind of message, the send that it replies to, content
//   deliver   its send event
//   invoke    client             process    name, key, argument
//   return    its invoke event   outcome    answer
//
// `EventColumns` has the whole table.

import { bisect, lowerBound } from "../../../runtime/index.js";
import { checkRecord, EventKind, RoleCode, type RunRecord, type StepData } from "../../../sim/internal.js";
import type { Intervention } from "../../sweep/index.js";
import type { StagePlan } from "../sharded-plan.js";

/** A message and its outcome. */
export interface Message {
  /** The message's index in `Run.messages`. */
  readonly number: number;
  /** The event that sent the message. */
  readonly sent: number;
  /** A server (0, 1, ...) or a client (-1, -2, ...), as is `to`. */
  readonly from: number;
  readonly to: number;
  /** An index into `MESSAGE_KINDS`. */
  readonly kind: number;
  /** For a reply, the index of its request in `Run.messages`. It is null for a request. */
  readonly request: number | null;
  readonly content: readonly unknown[];
  /**
   * The events that delivered or dropped the message. It is empty if the message was still in flight when the run
   * ended.
   */
  readonly ends: number[];
  /** For a request that has a reply, the index of that reply in `Run.messages`. */
  reply: number | null;
  /** How many duplicates the network has made. */
  copies: number;
  /** Whether the network dropped the message: the first of `ends` is a drop, and no other is. */
  isLost: boolean;
}

/** A client's call, from its start to its result. */
export interface Operation {
  readonly number: number;
  /** The event that began the operation. `returned` is the one that completed it. */
  readonly invoked: number;
  readonly client: number;
  /** The caller's id in the history that is checked for linearizability. */
  readonly process: number;
  /** The operation's name, such as "get". */
  readonly name: string;
  readonly key: string;
  readonly argument: string;
  /**
   * Besides calls and watches of the store, a run records the HTTP requests that a test's programs have "sent" or
   * "served". For those, `name` is the text of the request.
   */
  readonly type: "call" | "watch" | "sent" | "served";
  /** The events at which a watch has delivered an item. */
  readonly deliveries: number[];
  returned: number | null;
  /** "unknown" means that the operation may or may not have taken effect, and "open" that it never returned. */
  outcome: "ok" | "fail" | "unknown" | "open";
  answer: string;
}

export function isRead({ name }: Operation): boolean {
  return name === "get" || name === "read";
}

export interface FaultSpan {
  readonly number: number;
  readonly kind: string;
  readonly text: string;
  readonly servers: readonly number[];
  readonly began: number;
  ended: number | null;
}

export type MarkKind = "election" | "commit" | "fault" | "violation";

/**
 * A record that is decoded for fast access. Its columns are typed arrays, and related events are linked into messages,
 * operations and faults. An event is identified by its index in the columns.
 */
export class Run {
  readonly record: RunRecord;
  readonly length: number;
  readonly kind: Uint8Array;
  /** The time of each event, in milliseconds. */
  readonly time: Float64Array;
  /** The simulator's own number of each event, which differs from its index here. Interventions refer to it. */
  readonly seq: Float64Array;
  readonly a: Int32Array;
  readonly b: Int32Array;
  readonly data: readonly unknown[];
  readonly messages: Message[] = [];
  readonly operations: Operation[] = [];
  readonly faults: FaultSpan[] = [];
  readonly marks: Readonly<Record<MarkKind, number[]>> = { election: [], commit: [], fault: [], violation: [] };
  /** For each event, the index of the message or operation that it belongs to, or -1. */
  readonly #messageOf: Int32Array;
  readonly #operationOf: Int32Array;

  constructor(record: unknown) {
    checkRecord(record);
    this.record = record;
    const { kind, time, seq, a, b, data } = record.events;
    const length = kind.length;
    this.length = length;
    this.kind = Uint8Array.from(kind);
    this.a = Int32Array.from(a);
    this.b = Int32Array.from(b);
    this.data = data;
    this.time = new Float64Array(length);
    this.seq = new Float64Array(length);
    this.#messageOf = new Int32Array(length).fill(-1);
    this.#operationOf = new Int32Array(length).fill(-1);

    // The record stores each time (in microseconds) and sequence number as the difference from the previous event's.
    let microseconds = 0;
    let sequenceNumber = 0;
    for (let i = 0; i < length; i++) {
      microseconds += time[i] as number;
      sequenceNumber += seq[i] as number;
      this.time[i] = microseconds / 1000;
      this.seq[i] = sequenceNumber;
    }
    this.#linkEvents();
  }

  get endMs(): number {
    return this.length === 0 ? 0 : (this.time[this.length - 1] as number);
  }

  /** The plan that simulates the run again, or null if the run was only written down. */
  get plan(): StagePlan | null {
    return this.record.plan as StagePlan | null;
  }

  /** Whether the clients are the programs of a test, which matter more to the reader than the servers. */
  get hasPrograms(): boolean {
    return (this.record.clientNames?.length ?? 0) > 0;
  }

  /** Whether the message is a write to a TCP connection between two programs. */
  isTcp(message: Message | null): boolean {
    return this.hasPrograms && message !== null && message.from < 0 && message.to < 0;
  }

  timeAt(event: number): number {
    return this.time[event] as number;
  }

  text(id: number): string {
    return this.record.texts[id] ?? "";
  }

  /** Returns the term of a log entry. The record has two numbers for each entry: its term, and its command's text. */
  entryTerm(entry: number): number {
    return this.record.entries[entry * 2] as number;
  }

  entryText(entry: number): string {
    return this.text(this.record.entries[entry * 2 + 1] as number);
  }

  /** Returns the command of an `apply` event, or the description of a `faultBegin` event. */
  subjectOf(event: number): string {
    const [_termOrKind, text] = this.data[event] as number[];
    return this.text(text as number);
  }

  messageOf(event: number): Message | null {
    return this.messages[this.#messageOf[event] ?? -1] ?? null;
  }

  operationOf(event: number): Operation | null {
    return this.operations[this.#operationOf[event] ?? -1] ?? null;
  }

  step(event: number): StepData {
    return this.data[event] as StepData;
  }

  /**
   * Returns the last event at or before `ms`, or the first event if all are later. Of several events at `ms`, it
   * returns `preferred` if that is one of them.
   */
  eventAt(ms: number, preferred = -1): number {
    if (this.time[preferred] === ms) return preferred;
    return Math.max(0, bisect(0, this.length, (event) => this.timeAt(event) > ms) - 1);
  }

  /** Returns the first event whose sequence number in the simulation is at least `seq`. */
  eventOfSeq(seq: number): number {
    return Math.max(0, Math.min(lowerBound(this.seq, seq), this.length - 1));
  }

  /** Whether an intervention of this run takes effect after a moment, whose last event is `event`. */
  isAfter({ seq, atMs = 0 }: Intervention, event: number, ms = this.timeAt(event)): boolean {
    return seq > (this.seq[event] as number) || atMs > ms;
  }

  /** Returns the time at which an intervention of this run takes effect. */
  timeOf({ seq, atMs }: Intervention): number {
    return atMs ?? this.timeAt(this.eventOfSeq(seq));
  }

  /** Returns the time of an ending event, or the end of the run if there is no such event. */
  endAt(event: number | null | undefined): number {
    return event === null || event === undefined ? this.endMs : this.timeAt(event);
  }

  /** Links related events into messages, operations, faults and marks, in one pass. */
  #linkEvents(): void {
    const openFaults = new Map<number, FaultSpan>();
    let committed = 0;
    for (let i = 0; i < this.length; i++) {
      switch (this.kind[i] as number) {
        case EventKind.send:
          this.#addMessage(i);
          break;
        case EventKind.deliver:
        case EventKind.drop:
        case EventKind.duplicate:
          this.#addMessageOutcome(i);
          break;
        case EventKind.invoke:
          this.#addOperation(i);
          break;
        case EventKind.return:
          this.#completeOperation(i);
          break;
        case EventKind.yield: {
          const invoked = this.a[i] as number;
          this.#operationOf[i] = this.#operationOf[invoked] as number;
          this.operationOf(i)?.deliveries.push(i);
          break;
        }
        case EventKind.step: {
          // A step has only the fields that it has changed.
          const { r: role, c: commit } = this.step(i);
          if (role === RoleCode.leader) this.marks.election.push(i);
          if (commit !== undefined && commit > committed) {
            committed = commit;
            this.marks.commit.push(i);
          }
          break;
        }
        case EventKind.crash:
          this.marks.fault.push(i);
          break;
        case EventKind.faultBegin:
          this.#addFault(i, openFaults);
          break;
        case EventKind.faultEnd: {
          const number = this.a[i] as number;
          const fault = openFaults.get(number);
          if (fault) fault.ended = i;
          openFaults.delete(number);
          break;
        }
        case EventKind.violation:
          this.marks.violation.push(i);
          break;
      }
    }

    // `illegal` names the operation that cannot be linearized, by the event that invoked it.
    const illegal = this.record.illegal;
    const operation = illegal && this.operationOf(illegal.operation);
    if (operation) this.marks.violation.push(operation.returned ?? operation.invoked);
    this.marks.violation.sort((x, y) => x - y);
  }

  #addMessage(event: number): void {
    const [kind, replyTo, ...content] = this.data[event] as [number, number, ...unknown[]];
    const number = this.messages.length;
    const request = replyTo < 0 ? null : (this.#messageOf[replyTo] as number);
    if (request !== null && this.messages[request]) this.messages[request].reply = number;
    this.#messageOf[event] = number;
    const from = this.a[event] as number;
    const to = this.b[event] as number;
    this.messages.push({
      number,
      sent: event,
      from,
      to,
      kind,
      request,
      content,
      ends: [],
      reply: null,
      copies: 0,
      isLost: false,
    });
  }

  /** Notes that a message was delivered, dropped or duplicated. */
  #addMessageOutcome(event: number): void {
    const sent = this.a[event] as number;
    const number = this.#messageOf[sent] as number;
    const message = this.messages[number];
    if (!message) return;
    this.#messageOf[event] = number;
    if (this.kind[event] === EventKind.duplicate) {
      message.copies++;
      return;
    }
    const isFirstEnd = message.ends.length === 0;
    if (this.kind[event] === EventKind.drop) message.isLost = isFirstEnd;
    message.ends.push(event);
  }

  #addOperation(event: number): void {
    // Only an HTTP request has the fourth text.
    const [name = "", key = "", argument = "", httpType] = (this.data[event] as number[]).map((id) => this.text(id));
    const isHttp = httpType === "sent" || httpType === "served";
    // The client's `follow` is a watch that begins with the present keys.
    const isWatch = this.hasPrograms && (name === "watch" || name === "follow");
    const storeType = isWatch ? "watch" : "call";
    const number = this.operations.length;
    this.#operationOf[event] = number;
    const client = this.a[event] as number;
    const process = this.b[event] as number;
    this.operations.push({
      number,
      invoked: event,
      client,
      process,
      name,
      key,
      argument,
      type: isHttp ? httpType : storeType,
      deliveries: [],
      returned: null,
      outcome: "open",
      answer: "",
    });
  }

  #completeOperation(event: number): void {
    const invoked = this.a[event] as number;
    const number = this.#operationOf[invoked] as number;
    const operation = this.operations[number];
    if (!operation) return;
    this.#operationOf[event] = number;
    operation.returned = event;
    operation.outcome = (["ok", "fail", "unknown"] as const)[this.b[event] as number] ?? "unknown";
    operation.answer = this.text(this.data[event] as number);
  }

  #addFault(event: number, open: Map<number, FaultSpan>): void {
    const [kind, text, ...servers] = this.data[event] as number[];
    const number = this.a[event] as number;
    const words = { kind: this.text(kind as number), text: this.text(text as number) };
    const fault: FaultSpan = { number, ...words, servers, began: event, ended: null };
    this.faults.push(fault);
    this.marks.fault.push(event);
    open.set(number, fault);
  }
}
