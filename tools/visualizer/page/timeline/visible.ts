// The indexes with which the visualizer's timeline view finds what lies in the visible time range. A program is a
// process of a user's test, which has a lane in place of a client. "Folded" servers are hidden.

import { lowerBound } from "../../../../runtime/index.js";
import { EventKind, PROGRAM_EVENTS } from "../../../../sim/internal.js";
import type { FaultSpan, Message, Operation, Run } from "../run.js";
import type { Viewport } from "./viewport.js";
import { classOf, MESSAGE_CLASSES } from "../message-text.js";

const BLOCK = 64;

/**
 * An index that finds the items which overlap a time range, without scanning all. Items must be sorted by their start.
 */
class IntervalIndex<T> {
  readonly #items: readonly T[];
  readonly #from: Float64Array;
  readonly #to: Float64Array;
  /** The latest end within each block of items. */
  readonly #latest: Float64Array;

  constructor(items: readonly T[], from: (item: T) => number, to: (item: T) => number) {
    this.#items = items;
    this.#from = Float64Array.from(items, from);
    this.#to = Float64Array.from(items, to);
    this.#latest = new Float64Array(Math.ceil(items.length / BLOCK)).fill(-Infinity);
    for (const [i, end] of this.#to.entries()) {
      const block = Math.floor(i / BLOCK);
      if (end > (this.#latest[block] as number)) this.#latest[block] = end;
    }
  }

  /** Returns the items that overlap the range, or null if there are more than `most`. */
  within(fromMs: number, toMs: number, most = Infinity): T[] | null {
    const found: T[] = [];
    for (let block = 0; block < this.#latest.length; block++) {
      const start = block * BLOCK;
      if ((this.#from[start] as number) > toMs) break;
      if ((this.#latest[block] as number) < fromMs) continue;
      const end = Math.min(start + BLOCK, this.#items.length);
      for (let i = start; i < end; i++) {
        if ((this.#from[i] as number) > toMs) break;
        if ((this.#to[i] as number) >= fromMs) found.push(this.#items[i] as T);
      }
      if (found.length > most) return null;
    }
    return found;
  }
}

/** A fault's time range, and the row of its label. */
export interface FaultRow {
  readonly fault: FaultSpan;
  readonly row: number;
  readonly fromMs: number;
  readonly toMs: number;
  /** Whether the label is drawn. It is not if the fault has to share its row with an overlapping one. */
  readonly isLabelled: boolean;
}

/** What a program's lane shows besides its operations. */
export interface ProgramLane {
  /** The events of its starts, signals and exits. */
  readonly life: readonly number[];
  readonly output: readonly number[];
  /** The events of its writes to plain TCP. It is null if the program neither sends nor receives any. */
  readonly writes: readonly number[] | null;
  /** The ranges of time in which it is down. */
  readonly down: readonly (readonly [fromMs: number, toMs: number])[];
}

/** The kinds of events that stay in the list while the servers are folded. */
const OF_PROGRAMS: ReadonlySet<number | undefined> = new Set(
  (["invoke", "return", "yield", "output", "program", "faultBegin", "faultEnd", "violation"] as const).map(
    (name) => EventKind[name],
  ),
);

/** Indexes the messages, operations and faults of a run by time. */
export class Visible {
  readonly messages: IntervalIndex<Message>;
  /** The messages between programs, which stay in view while the servers are folded. */
  readonly tcpMessages: IntervalIndex<Message>;
  /** It is false for a run of programs in which none has used the store. */
  readonly showsStore: boolean;
  /**
   * The operations of each client, in rows. Calls that overlap, such as those inside `withLock`, have separate rows.
   */
  readonly operations: readonly (readonly IntervalIndex<Operation>[])[];
  /** The lane of each client, or none if the clients are not programs. */
  readonly programs: readonly ProgramLane[];
  readonly allEvents: Int32Array;
  /** The events that are not the servers' own. */
  readonly programEvents: Int32Array;
  readonly faults: readonly FaultRow[];
  readonly faultRows: number;
  /** The sorted send times, by server and message class. An extra last class has the lost messages. */
  readonly #sent: readonly (readonly Float64Array[])[];

  constructor(run: Run) {
    const { servers, clients } = run.record;
    this.messages = indexMessages(run, run.messages);
    const tcpMessages = run.messages.filter((message) => run.isTcp(message));
    this.tcpMessages = indexMessages(run, tcpMessages);
    this.showsStore =
      !run.hasPrograms ||
      run.operations.some(({ type }) => type === "call" || type === "watch") ||
      run.messages.some(({ from, to }) => from < 0 && to >= 0);
    const lanes = Array.from({ length: clients }, (): Operation[] => []);
    for (const operation of run.operations) lanes[-1 - operation.client]?.push(operation);
    this.operations = lanes.map((lane) => placeOperations(run, lane));
    this.allEvents = new Int32Array(run.length).map((_, event) => event);
    this.programEvents = this.allEvents.filter(
      (event) => OF_PROGRAMS.has(run.kind[event]) || run.isTcp(run.messageOf(event)),
    );
    this.programs = (run.record.clientNames ?? []).map((_, client) =>
      programLane(run, this.programEvents, -1 - client),
    );
    const sent = Array.from({ length: servers }, () => [...MESSAGE_CLASSES, "lost"].map((): number[] => []));
    for (const message of run.messages) {
      const own = sent[message.from];
      const at = message.isLost ? MESSAGE_CLASSES.length : MESSAGE_CLASSES.indexOf(classOf(run, message));
      own?.[at]?.push(run.timeAt(message.sent));
    }
    this.#sent = sent.map((classes) => classes.map((times) => Float64Array.from(times)));
    this.faults = placeFaults(run);
    this.faultRows = Math.max(0, ...this.faults.map(({ row }) => row + 1));
  }

  faultsWithin({ fromMs, toMs }: Viewport): readonly FaultRow[] {
    return this.faults.filter((fault) => fault.toMs >= fromMs && fault.fromMs <= toMs);
  }

  /**
   * Counts the messages that `server` sent from `fromMs` to before `toMs`. Returns a count per class, then that of lost
   * ones.
   */
  countSent(server: number, fromMs: number, toMs: number): number[] {
    return (this.#sent[server] ?? []).map((times) => lowerBound(times, toMs) - lowerBound(times, fromMs));
  }
}

function indexMessages(run: Run, messages: readonly Message[]): IntervalIndex<Message> {
  return new IntervalIndex(
    messages,
    (message) => run.timeAt(message.sent),
    (message) => run.endAt(message.ends[0]),
  );
}

function programLane(run: Run, events: Int32Array, actor: number): ProgramLane {
  const own = (kind: EventKind): number[] => [
    ...events.filter((event) => run.kind[event] === kind && run.a[event] === actor),
  ];
  const life = own(EventKind.program);
  const [starts = [], exits = []] = ["start", "exit"].map((kind) =>
    life.filter((event) => PROGRAM_EVENTS[run.b[event] as number] === kind),
  );
  const crashes = run.faults.filter(({ kind, servers }) => kind.startsWith("crash") && servers.includes(actor));
  const down = [
    ...exits.map((exit) => [run.timeAt(exit), run.endAt(starts[lowerBound(starts, exit)])] as const),
    ...crashes.map(({ began, ended }) => [run.timeAt(began), run.endAt(ended)] as const),
  ];
  const usesTcp = run.messages.some((message) => run.isTcp(message) && [message.from, message.to].includes(actor));
  return { life, output: own(EventKind.output), writes: usesTcp ? own(EventKind.send) : null, down };
}

/** Further overlapping operations share the last row, because the height of a canvas is limited. */
const MAX_OPERATION_ROWS = 64;

function placeOperations(run: Run, operations: readonly Operation[]): IntervalIndex<Operation>[] {
  const startOf = (operation: Operation): number => run.timeAt(operation.invoked);
  const endOf = (operation: Operation): number => run.endAt(operation.returned);
  // A run without programs can have too many clients to give each several rows.
  const maxRows = run.hasPrograms ? MAX_OPERATION_ROWS : 1;
  const rows: Operation[][] = [];
  for (const operation of operations) {
    const free = rows.find((row) => (row.at(-1)?.returned ?? Infinity) < operation.invoked) ?? rows[maxRows - 1];
    if (free === undefined) {
      rows.push([operation]);
    } else {
      free.push(operation);
    }
  }
  return rows.map((row) => new IntervalIndex(row, startOf, endOf));
}

/** Overlapping faults get separate rows for their labels, up to this many. Further faults share the last row. */
const MOST_ROWS = 4;

function placeFaults(run: Run): FaultRow[] {
  const busyUntil: number[] = [];
  return run.faults.map((fault) => {
    const fromMs = run.timeAt(fault.began);
    const toMs = run.endAt(fault.ended);
    let row = busyUntil.findIndex((until) => until <= fromMs);
    const isLabelled = row >= 0 || busyUntil.length < MOST_ROWS;
    if (row < 0) row = Math.min(busyUntil.length, MOST_ROWS - 1);
    busyUntil[row] = Math.max(busyUntil[row] ?? 0, toMs);
    return { fault, row, fromMs, toMs, isLabelled };
  });
}
