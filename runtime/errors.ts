/** Base of every error this package throws on purpose: `code` is stable, the message says what to do. */
export class KvraftError extends Error {
  readonly code: string;
  /** Of a write: whether it may have happened, or may still happen. `false`: it certainly does not. */
  maybeApplied = false;

  constructor(code: string, message: string, options?: { cause?: unknown }) {
    super(message, options);
    this.name = new.target.name;
    this.code = code;
  }
}

export interface PlainError {
  new (message: string, options?: { cause?: unknown }): KvraftError;
}

/** The base of an error that has one code, and nothing to add to its message. */
export function errorOf(code: string): PlainError {
  return class extends KvraftError {
    constructor(message: string, options?: { cause?: unknown }) {
      super(code, message, options);
    }
  };
}

/** What one server said last, in words, or why it said nothing. */
export interface LastReply {
  readonly server: string;
  readonly said: string;
}

export function describeLastReplies(lastReplies: readonly LastReply[]): string {
  return lastReplies.map(({ server, said }) => `${server}: ${said}`).join("; ");
}

/** A call's `timeoutMs` passed. Code `TIMEOUT`. The message says what is known of the reason. */
export class TimeoutError extends KvraftError {
  /** The servers that were asked, and what each said last; empty where none was. */
  readonly lastReplies: readonly LastReply[];
  /** @deprecated Use `lastReplies`. */
  readonly heard: readonly LastReply[];

  constructor(message: string, maybeApplied: boolean, lastReplies: readonly LastReply[] = []) {
    super("TIMEOUT", lastReplies.length === 0 ? message : `${message}. ${describeLastReplies(lastReplies)}`);
    this.maybeApplied = maybeApplied;
    this.lastReplies = this.heard = lastReplies;
  }
}

/** A call's `signal` was aborted. Code `ABORTED`; `cause` is the signal's reason. */
export class AbortError extends KvraftError {
  constructor(message: string, maybeApplied: boolean, cause: unknown) {
    super("ABORTED", message, { cause });
    this.maybeApplied = maybeApplied;
  }
}

/** An argument or a setting is wrong; the message names it. Code `INVALID_ARGUMENT`. */
export class InvalidArgumentError extends KvraftError {
  /** Its name, where the error is about a single field. */
  readonly field: string | undefined;
  /** What it must be, where the message shows what it is instead. */
  readonly expected: string | undefined;

  constructor(message: string, field?: string, expected?: string) {
    super("INVALID_ARGUMENT", message);
    this.field = field;
    this.expected = expected;
  }
}

/** An invariant of the protocol does not hold: a bug, or damaged storage. Code `INVARIANT`. Never caught and ignored. */
export class InvariantError extends errorOf("INVARIANT") {}

/**
 * Assertions stay on in production: a wrong state must stop a server before it spreads. Give a message that holds figures
 * as a function: it is put together only for a failure.
 */
export function assert(condition: boolean, message: string | (() => string)): asserts condition {
  if (!condition) throw new InvariantError(typeof message === "string" ? message : message());
}
