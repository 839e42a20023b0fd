import { decode, encode, EncodeError, InvalidArgumentError, InvariantError } from "../../runtime/index.js";
import {
  EntryKind,
  type ApplyContext,
  type OldFormat,
  type SessionRow,
  type StateMachine,
} from "../../service/index.js";
import { CallbackError } from "./errors.js";

/**
 * Called on every node, in order, once for each committed item. What it returns is the answer that the client's promise
 * gets: null, booleans, numbers, strings, Uint8Array, arrays and plain objects of these, or undefined. Equal items in
 * equal order must give equal answers and states on every node: no clock, no chance.
 *
 * It must be synchronous: items are applied one after the other, and one that is not finished cannot have an answer. One
 * that throws, returns a promise or what cannot be carried stops its group on that node, and is not called again; the
 * node's other groups go on.
 *
 * A callback alone has no snapshots. Its group's log is never trimmed, and after a restart it is called for the whole
 * log again, from the beginning: that is how a state in memory is built up again. See `PaxosStateMachine`.
 */
export type PaxosCallback = (bytes: Uint8Array) => unknown;

/** A callback whose state can be put into a snapshot, so that the log is trimmed and a restart takes the same time always. */
export interface PaxosStateMachine {
  /** As a `PaxosCallback`. */
  apply(bytes: Uint8Array): unknown;
  /** The whole state. */
  snapshot(): Uint8Array;
  /** Replaces the whole state. After a restart `apply` is called for the items after the snapshot. */
  restore(snapshot: Uint8Array): void;
}

/** What a client submits: an item, or several that stand next to each other in the log. */
export type Command = Uint8Array | readonly Uint8Array[];

/** To several items: a list in which `null` stands for undefined and `[value]` for each other answer. */
export type Answers = readonly (readonly [unknown] | null)[];

const isBytes = (value: unknown): boolean => value instanceof Uint8Array;

export function isCommand(value: unknown): boolean {
  return isBytes(value) || (Array.isArray(value) && value.length > 0 && value.every(isBytes));
}

/** Drives the callback of one group of one node. */
export class CallbackMachine implements StateMachine<Command, unknown> {
  /** Declaring this spares the user's `snapshot` the call that detects the shape of a state machine. */
  readonly hasStableSnapshots = false;
  readonly #group: number;
  readonly #apply: PaxosCallback;
  readonly #user: PaxosStateMachine | null;

  constructor(group: number, user: PaxosCallback | PaxosStateMachine) {
    this.#group = group;
    this.#user = typeof user === "function" ? null : user;
    this.#apply = typeof user === "function" ? user : (bytes) => user.apply(bytes);
  }

  /** Whether the log can be trimmed. */
  get hasSnapshots(): boolean {
    return this.#user !== null;
  }

  apply(command: Command, { index }: ApplyContext): unknown {
    if (command instanceof Uint8Array) return this.#call(command, `in entry ${index}`);
    return command.map((item, i) => {
      const answer = this.#call(item, `at item ${i + 1} of ${command.length} in entry ${index}`);
      return answer === undefined ? null : [answer];
    });
  }

  query(): never {
    throw new InvalidArgumentError(`group ${this.#group} has a callback, which answers no questions`);
  }

  snapshot(): Uint8Array[] {
    if (this.#user === null) {
      throw new InvalidArgumentError(
        `group ${this.#group} has a callback alone, without snapshots; give it { apply, snapshot, restore }`,
      );
    }
    const state: unknown = this.#guarded("in snapshot()", () => (this.#user as PaxosStateMachine).snapshot());
    if (state instanceof Uint8Array) return [state];
    throw this.#error(`returned ${state === null ? "null" : typeof state} in snapshot(); it must be a Uint8Array`);
  }

  restore([state]: Iterable<Uint8Array>): void {
    if (this.#user === null) {
      throw new InvalidArgumentError(
        `the state of group ${this.#group} is in a snapshot, which a callback alone cannot read; give it restore()`,
      );
    }
    this.#guarded("in restore()", () => (this.#user as PaxosStateMachine).restore(state as Uint8Array));
  }

  #call(item: Uint8Array, where: string): unknown {
    const answer = this.#guarded(where, () => this.#apply(item));
    try {
      if (typeof answer !== "number") encode(answer, "the answer");
    } catch (cause) {
      if (!(cause instanceof EncodeError)) throw cause;
      throw this.#error(`returned what cannot be carried ${where}: ${cause.message}`, cause);
    }
    return answer;
  }

  /** What the callback returns; neither an exception nor a promise. */
  #guarded(where: string, call: () => unknown): unknown {
    let answer: unknown;
    try {
      answer = call();
    } catch (cause) {
      throw this.#error(`threw ${where}: ${cause instanceof Error ? cause.message : String(cause)}`, cause);
    }
    if (typeof (answer as { then?: unknown } | null | undefined)?.then !== "function") return answer;
    // Nobody waits for it: if it fails, that must not end the process.
    void Promise.resolve(answer).catch(() => {});
    throw this.#error(`returned a promise ${where}; it must be synchronous, and return its answer`);
  }

  #error(what: string, cause?: unknown): CallbackError {
    return new CallbackError(`the callback of group ${this.#group} ${what}`, cause === undefined ? {} : { cause });
  }
}

/** What an entry did in the log of version 0.1. */
type OldEntry =
  | readonly [open: 0, token: number]
  | readonly [batch: 1, session: number, token: number, seq: number, items: readonly Uint8Array[]]
  | readonly [end: 2, session: number, token: number];
type OldRow = readonly [id: number, token: number, last: number, ...answers: Uint8Array[]];

const OLD_MAX_SESSIONS = 10_000;
/** Tokens were numbers, and short ones. No request can bring them any more; the log still compares them. */
const tokenOf = String as (token: number) => string;

/** A group's data as version 0.1 wrote them: it numbered batches of items, as we do with a command of several items. */
export const oldFormat: OldFormat<Command> = {
  entry: (written) => {
    const entry = written as OldEntry;
    switch (entry[0]) {
      case 0:
        return [EntryKind.open, tokenOf(entry[1]), OLD_MAX_SESSIONS];
      case 1:
        return [EntryKind.batch, entry[1], tokenOf(entry[2]), entry[3], [entry[4]]];
      case 2:
        return [EntryKind.end, entry[1], tokenOf(entry[2])];
      default:
        throw new InvariantError("the log holds an entry that version 0.1 did not write");
    }
  },
  snapshot: (snapshot) => {
    const [format, sessions, state] = decode(snapshot) as [number, readonly OldRow[], Uint8Array];
    if (format !== 1)
      throw new InvariantError(`the snapshot is damaged or of another version: format ${String(format)}`);
    return {
      sessions: sessions.map(([id, token, last, ...answers]): SessionRow => [id, tokenOf(token), last, 0, ...answers]),
      parts: [state],
    };
  },
};
