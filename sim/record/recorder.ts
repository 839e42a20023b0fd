// Collects the events of a simulated run (messages, server states, client calls and faults) in the format of format.ts.
// The visualizer, an HTML page, shows the record. An actor is a server or a client, identified by a number.
//
// A server's state is stored as `StepData`, whose keys are single letters to keep the record small. The methods marked
// as internal serve only kvraft's own test harnesses.

import { checkOptions, concatBytes } from "../../runtime/index.js";
import { describeValue } from "../describe.js";
import { checkLinearizable } from "../checker/index.js";
import type { HistoryEvent, HistoryFunction, HistoryValue } from "../history.js";
import type { Entry, Snapshot } from "../../raft/internal.js";
import {
  EventKind,
  MESSAGE_KINDS,
  PROGRAM_EVENTS,
  RECORD_FORMAT,
  RECORD_VERSION,
  ROLES,
  type IllegalOperation,
  type RecordedOutcome,
  type RunRecord,
  type ShardFigures,
  type StepData,
} from "./format.js";
import { findIllegal } from "./illegal.js";
import { Interner } from "./interner.js";
import { StoreReplica } from "./store-replica.js";
import { messageContent, messageKind } from "./wire.js";
import { describeEntry, LONGEST_VALUE, type KvEntry } from "./describe.js";

/** The options for recording a simulated run, so that the visualizer can show it. */
export interface RecorderOptions {
  readonly title: string;
  readonly servers: number;
  readonly clients: number;
  readonly seed?: number;
  /** The command that replays the run. */
  readonly replay?: string;
  /** The run's plan, which lets the visualizer replay the run with changes. */
  readonly plan?: unknown;
  /** Formats a log command. By default commands are treated as the store's, and the store's content is shown too. */
  readonly describe?: (command: unknown) => string;
  /** Provides the time of each event. Without a clock, call `at` before recording an event. */
  readonly clock?: { now(): number };
}

/** The final details of a record, passed to `finish`. */
export interface RecordEnding {
  /** Default: whether `history` is linearizable. */
  readonly outcome?: RecordedOutcome;
  /** The first operation that cannot be explained. Default: found in `history`. */
  readonly illegal?: IllegalOperation | null;
  /** The clients' history. Each of its operations must also be in the record. */
  readonly history?: readonly HistoryEvent[];
  readonly hash?: string;
  /** Replaces the plan in the options, if the user has changed the run since it started. */
  readonly plan?: unknown;
}

/**
 * The part of a server's Raft state that the visualizer shows. The recorder stores only the changes since the previous
 * step.
 */
export interface ServerFigures {
  readonly role: (typeof ROLES)[number];
  readonly term: number;
  readonly votedFor: number | null;
  readonly leader: number | null;
  readonly commitIndex: number;
  readonly durableIndex: number;
  /** The servers that have granted this candidate their vote. */
  readonly votes: readonly number[];
}

/** The durable state that a server recovers when it starts. */
export interface StoredLog {
  readonly term: number;
  readonly votedFor: number | null;
  readonly snapshot: Snapshot | null;
  readonly entries: readonly Entry[];
}

const MAX_OUTPUT_LINE_LENGTH = 2000;

/** The stored state of a server without a replicated log. */
const NO_LOG: StoredLog = { term: 0, votedFor: null, snapshot: null, entries: [] };

/** A change to the log of a server. */
export interface LogChange {
  readonly snapshot: { readonly index: number; readonly term: number } | null;
  readonly discardLog: boolean;
  /** If not 0, `entries` replace the log from this index on. */
  readonly firstIndex: number;
  readonly entries: readonly Entry[];
}

/** Returns the actor number of a client. Clients have negative numbers, and servers keep their own. */
export function clientActor(client: number): number {
  return -1 - client;
}

/**
 * Records a run as a RunRecord without affecting it. Servers are numbered from 0; messages and operations have the
 * numbers that `send` and `invoke` return. Pass the recorder to `startCluster` and `HistoryRecorder` to record
 * messages, crashes and operations. Add other events with `note`.
 */
export class RunRecorder {
  readonly #options: RecorderOptions;
  readonly #interner: Interner;
  readonly #stores: readonly StoreReplica[];
  readonly #lastStates: StepData[];
  readonly #lastShards = new Map<number, ShardFigures>();
  // The columns of the events: see `EventColumns`.
  readonly #kind: number[] = [];
  readonly #time: number[] = [];
  readonly #seq: number[] = [];
  readonly #a: number[] = [];
  readonly #b: number[] = [];
  readonly #data: unknown[] = [];
  /** The event index of each `invoke`, in order. `finish` uses it to find the history's operations in the record. */
  readonly #historyInvokes: number[] = [];
  // Times and sequence numbers are stored as differences, so the "written" fields keep those of the last event.
  #nowUs = 0;
  #writtenUs = 0;
  #nextSeq = 1;
  #writtenSeq = 0;

  constructor(options: RecorderOptions) {
    checkOptions("RunRecorder", options, [
      "title",
      "servers",
      "clients",
      "seed",
      "replay",
      "plan",
      "describe",
      "clock",
    ]);
    this.#options = options;
    this.#interner = new Interner(options.describe ?? ((command) => describeEntry(command as KvEntry)));
    this.#stores = Array.from({ length: options.servers }, () => new StoreReplica(this.#interner));
    this.#lastStates = Array.from({ length: options.servers }, () => ({}));
  }

  /** The number of recorded events. */
  get length(): number {
    return this.#kind.length;
  }

  /**
   * Sets the time of the following events. `seq` is the simulation's own number for the next event; without it, events
   * are counted.
   */
  at(timeMs: number, seq?: number): void {
    this.#nowUs = Math.max(this.#nowUs, Math.round(timeMs * 1000));
    if (seq !== undefined) this.#nextSeq = seq;
  }

  // ---- messages -----------------------------------------------------------------------------------------------------

  /** Records that `from` sends a request, or the reply to the message `replyTo`. Returns the message's number. */
  send(from: number, to: number, method: string, payload: unknown, replyTo = -1): number {
    const kind = messageKind(method, replyTo >= 0, payload);
    const content = messageContent(kind, method, payload, this.#interner);
    return this.#add(EventKind.send, from, to, [kind, replyTo, ...content]);
  }

  /**
   * @internal Records what a request is for. This affects only messages of an unknown protocol, whose purpose the
   * visualizer would otherwise guess from the method's name.
   */
  classify(message: number, purpose: "vote" | "replication"): void {
    const data = this.#data[message] as unknown[];
    if (MESSAGE_KINDS[data[0] as number] === "other") data.push(purpose);
  }

  deliver(message: number): void {
    this.#add(EventKind.deliver, message);
  }

  drop(message: number, why: string): void {
    this.#add(EventKind.drop, message, 0, this.#interner.text(why));
  }

  duplicate(message: number): void {
    this.#add(EventKind.duplicate, message);
  }

  // ---- servers ------------------------------------------------------------------------------------------------------

  /** Records that a server starts with the given durable state. */
  start(server: number, { term, votedFor, snapshot, entries }: StoredLog = NO_LOG): void {
    const store = this.#stores[server] as StoreReplica;
    store.clear();
    this.#lastShards.delete(server);

    const snapshotIndex = snapshot?.index ?? 0;
    const durableIndex = snapshotIndex + entries.length;
    const newFollower = { role: "follower", leader: null, votes: [] } as const;
    const state = encodeState({ ...newFollower, term, votedFor, commitIndex: snapshotIndex, durableIndex });
    this.#lastStates[server] = state;

    const log = this.#encodeLogChange({
      snapshot: { index: snapshotIndex, term: snapshot?.term ?? 0 },
      discardLog: true,
      firstIndex: snapshotIndex + 1,
      entries,
    });
    this.#add(EventKind.start, server, 0, { ...state, ...log } satisfies StepData);

    // A snapshot that is only in its file is recorded when the service restores it.
    if (snapshot?.data.isInMemory) this.restore(server, snapshotIndex, concatBytes(snapshot.data.parts));
  }

  crash(server: number, why: string): void {
    this.#add(EventKind.crash, server, 0, this.#interner.text(why));
  }

  pause(server: number): void {
    this.#add(EventKind.pause, server);
  }

  resume(server: number): void {
    this.#add(EventKind.resume, server);
  }

  /** Records a human-readable note about a server, or about the whole run if `server` is null. */
  note(server: number | null, text: string): void {
    this.#add(EventKind.note, server ?? -1, 0, this.#interner.text(text));
  }

  /** Records the changes of a server's state since its previous step, if there are any. */
  step(server: number, figures: ServerFigures, changes: readonly LogChange[] = [], cause = ""): void {
    const now = encodeState(figures);
    const last = this.#lastStates[server] as Record<string, unknown>;
    this.#lastStates[server] = now;
    // The fields are compared as strings, so that the array of votes is compared by its content.
    const changed = Object.entries(now).filter(([name, value]) => String(value) !== String(last[name]));

    // An event holds at most one change of the log, so a step may need several. The changed fields go into the first.
    const [firstChange, ...laterChanges] = changes.map((change) => this.#encodeLogChange(change));
    const firstPart: StepData = { ...Object.fromEntries(changed), ...firstChange };
    for (const part of [firstPart, ...laterChanges]) {
      if (Object.keys(part).length === 0) continue;
      this.#add(EventKind.step, server, 0, cause === "" ? part : { ...part, w: cause });
    }
  }

  /** @internal Records the member list that a server now uses. */
  members(server: number, voters: readonly number[], learners: readonly number[]): void {
    this.#add(EventKind.step, server, 0, { m: voters, n: learners } satisfies StepData);
  }

  /** @internal Records the state of a shard on a server, if it has changed. Call it after `apply` and `restore`. */
  shard(server: number, shard: number): void {
    const now = (this.#stores[server] as StoreReplica).shard(shard);
    const last = this.#lastShards.get(server);
    if (now === null || (now.state === last?.state && now.epoch === last.epoch)) return;
    this.#lastShards.set(server, now);
    this.#add(EventKind.step, server, 0, { h: now } satisfies StepData);
  }

  apply(server: number, index: number, term: number, command: unknown): void {
    // A service other than the store passes its own `describe`.
    const isOfStore = this.#options.describe === undefined;
    const changes = isOfStore ? (this.#stores[server] as StoreReplica).apply(command as KvEntry, index, term) : [];
    this.#add(EventKind.apply, server, index, [term, this.#interner.command(command), ...changes]);
  }

  snapshot(server: number, index: number): void {
    this.#add(EventKind.snapshot, server, index);
  }

  restore(server: number, index: number, bytes: Uint8Array): void {
    this.#add(EventKind.restore, server, index, (this.#stores[server] as StoreReplica).restore(bytes));
  }

  // ---- clients ------------------------------------------------------------------------------------------------------

  /**
   * Records the start of an operation of the history, and returns its number. `client` is an actor: see `clientActor`.
   */
  invoke(client: number, process: number, f: HistoryFunction, key: string, value?: HistoryValue): number {
    const words = [f, key, describeValue(value, LONGEST_VALUE)].map((word) => this.#interner.text(word));
    const operation = this.#add(EventKind.invoke, client, process, words);
    this.#historyInvokes.push(operation);
    return operation;
  }

  /** Records the completion of an operation. "info" means that its outcome is unknown. */
  return(operation: number, type: "ok" | "fail" | "info", value?: HistoryValue): void {
    this.callEnds(operation, type, type === "ok" ? describeValue(value, LONGEST_VALUE) : "");
  }

  /** @internal Records the start of any call of a client, even one that is no operation of a history. */
  call(actor: number, method: string, key: string, argument: string): number {
    const words = [method, key, argument].map((word) => this.#interner.text(word));
    return this.#add(EventKind.invoke, actor, placeholderProcess(actor), words);
  }

  /** @internal Records the end of a call, with a description of its result. */
  callEnds(operation: number, type: "ok" | "fail" | "info", text: string): void {
    this.#add(EventKind.return, operation, ["ok", "fail", "info"].indexOf(type), this.#interner.text(text));
  }

  /** @internal Records what a watch has delivered. `call` is the number of the call that opened it. */
  callYields(call: number, text: string): void {
    this.#add(EventKind.yield, call, 0, this.#interner.text(text));
  }

  // ---- programs -----------------------------------------------------------------------------------------------------

  /** @internal Records the start of an HTTP request, such as "POST /orders". Returns its number for `callEnds`. */
  request(actor: number, side: "sent" | "served", text: string): number {
    const words = [text, "", "", side].map((word) => this.#interner.text(word));
    return this.#add(EventKind.invoke, actor, placeholderProcess(actor), words);
  }

  /** @internal Records a write to a TCP connection between two programs. Returns the message's number. */
  tcpMessage(from: number, to: number, text: string): number {
    const content = [text, "TCP"].map((word) => this.#interner.text(word));
    return this.#add(EventKind.send, from, to, [MESSAGE_KINDS.indexOf("other"), -1, ...content]);
  }

  /** @internal Records a line that a program has written to stdout or stderr. */
  output(actor: number, line: string): void {
    const shown = line.length > MAX_OUTPUT_LINE_LENGTH ? `${line.slice(0, MAX_OUTPUT_LINE_LENGTH)}…` : line;
    this.#add(EventKind.output, actor, 0, this.#interner.text(shown));
  }

  /** @internal Records that a program starts, gets a signal or exits. It is down from an exit until its next start. */
  programEvent(actor: number, kind: (typeof PROGRAM_EVENTS)[number], text: string): void {
    this.#add(EventKind.program, actor, PROGRAM_EVENTS.indexOf(kind), this.#interner.text(text));
  }

  // ---- the simulation -----------------------------------------------------------------------------------------------

  faultBegins(number: number, kind: string, text: string, servers: readonly number[] = []): void {
    this.#add(EventKind.faultBegin, number, 0, [this.#interner.text(kind), this.#interner.text(text), ...servers]);
  }

  faultEnds(number: number, text: string): void {
    this.#add(EventKind.faultEnd, number, 0, this.#interner.text(text));
  }

  phase(text: string): void {
    this.#add(EventKind.phase, 0, 0, this.#interner.text(text));
  }

  violation(rule: string, text: string): void {
    this.#add(EventKind.violation, 0, 0, [this.#interner.text(rule), this.#interner.text(text)]);
  }

  /** Returns the record of all events so far. */
  finish(ending: RecordEnding = {}): RunRecord {
    checkOptions("finish", ending, ["outcome", "illegal", "history", "hash", "plan"]);
    const { history = [] } = ending;
    const { outcome = judge(history), illegal = findIllegal(history, this.#historyInvokes) } = ending;
    const { title, servers, clients, seed = null, replay = null } = this.#options;
    const plan = ending.plan ?? this.#options.plan ?? null;
    const { texts, entries } = this.#interner;
    return {
      format: RECORD_FORMAT,
      version: RECORD_VERSION,
      title,
      servers,
      clients,
      seed,
      replay,
      plan,
      hash: ending.hash ?? null,
      outcome,
      illegal,
      texts,
      entries,
      events: { kind: this.#kind, time: this.#time, seq: this.#seq, a: this.#a, b: this.#b, data: this.#data },
    };
  }

  #encodeLogChange({ snapshot, discardLog, firstIndex, entries }: LogChange): StepData {
    const data: StepData = {};
    if (snapshot) {
      data.s = snapshot.index;
      data.st = snapshot.term;
      if (discardLog) data.x = 1;
    }
    if (firstIndex > 0) {
      data.f = firstIndex;
      data.e = entries.map((entry) => this.#interner.entry(entry));
    }
    return data;
  }

  /** Appends an event and returns its index. `EventColumns` says what `a`, `b` and `data` mean for each kind. */
  #add(kind: EventKind, a = 0, b = 0, data: unknown = null): number {
    if (this.#options.clock) this.at(this.#options.clock.now());
    this.#time.push(this.#nowUs - this.#writtenUs);
    this.#writtenUs = this.#nowUs;
    this.#seq.push(this.#nextSeq - this.#writtenSeq);
    this.#writtenSeq = this.#nextSeq;
    this.#nextSeq++;
    this.#a.push(a);
    this.#b.push(b);
    this.#data.push(data);
    return this.#kind.push(kind) - 1;
  }
}

/** A call that is not part of the history has no process, so it is recorded with the index of its client instead. */
const placeholderProcess = (actor: number): number => -1 - actor;

function judge(history: readonly HistoryEvent[]): RecordedOutcome {
  if (history.length === 0) return { ok: true, text: "not judged" };
  const { verdict, operations } = checkLinearizable(history);
  return { ok: verdict === "linearizable", text: `${verdict}: ${operations} operations` };
}

function encodeState({ role, term, votedFor, leader, commitIndex, durableIndex, votes }: ServerFigures): StepData {
  return {
    r: ROLES.indexOf(role),
    t: term,
    v: votedFor ?? -1,
    l: leader ?? -1,
    c: commitIndex,
    g: votes.slice(),
    d: durableIndex,
  };
}
