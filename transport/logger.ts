// The `Logger` interface that nodes and clients log through, and a rate-limited logger for the lines that remote
// callers can trigger.

import { getOrMake, type Clock, type TimerHandle } from "../runtime/index.js";
import { clip, MAX_QUOTED_LENGTH } from "./text.js";

/** @inline */
type LogMethod = (details: object, message: string) => void;

/**
 * A structured logger. A pino logger satisfies this interface. If a node's logger also has pino's `child` and `levels`,
 * the node writes its audit log through a child with the level "info", so that a stricter level does not hide it.
 */
export interface Logger {
  debug: LogMethod;
  info: LogMethod;
  warn: LogMethod;
  error: LogMethod;
}

/** Whether a line belongs to the audit log, which no log level hides. */
export function isAuditLine(details: object): boolean {
  return "audit" in details && details.audit === true;
}

const nothing: LogMethod = () => {};

/** The default logger, which discards everything. */
export const silentLogger: Logger = { debug: nothing, info: nothing, warn: nothing, error: nothing };

/** Maximum log lines per `Kind` and minute. The rest are counted. */
const MAX_LINES = 10;
const MINUTE_MS = 60_000;
/**
 * Maximum kinds per user. Further lines share one overflow kind per level, so that a user cannot evade the rate limit
 * by causing lines with ever new texts.
 */
const MAX_KINDS = 32;
/** Maximum length of a logged message or error, which has its own text around the strings that it quotes. */
const MAX_MESSAGE_LENGTH = 400;

/**
 * A rate-limit bucket of similar lines, such as "a connection was refused" for the reason "auth". They have the same
 * level, user (`details.user`), error code and error reason. Their messages are the same up to the first quotation
 * mark, after which a message may quote what a caller has sent.
 */
interface Kind {
  readonly log: LogMethod;
  readonly text: string;
  /** The details of the summary line, which says how many lines were suppressed. */
  readonly details: object;
  /** The start of this kind's current minute. */
  sinceMs: number;
  /** The number of lines in that minute, the suppressed ones included. */
  lines: number;
}

/**
 * Rate-limits the log lines that remote callers can trigger, so that they cannot fill the disk. It writes ten lines per
 * kind and minute, then one line with the count of the rest. Long strings are truncated.
 */
export class RateLimitedLogger implements Logger {
  readonly #inner: Logger;
  readonly #clock: Clock;
  /** The kinds of each user. The lines of callers that have not authenticated belong to the user "". */
  readonly #kinds = new Map<string, Map<string, Kind>>();
  /** Set only once a limit is exceeded, so that the summary lines are written even if no further line arrives. */
  #timer: TimerHandle | undefined;
  /** When `#forgetExpired` last ran. */
  #forgotAtMs = -Infinity;

  constructor(inner: Logger, clock: Clock) {
    this.#inner = inner;
    this.#clock = clock;
  }

  readonly debug: LogMethod = (details, message) => this.#add("debug", details, message);
  readonly info: LogMethod = (details, message) => this.#add("info", details, message);
  readonly warn: LogMethod = (details, message) => this.#add("warn", details, message);
  readonly error: LogMethod = (details, message) => this.#add("error", details, message);

  /** Logs the pending counts of suppressed lines and cancels the timer. */
  close(): void {
    if (this.#timer !== undefined) this.#clock.clearTimeout(this.#timer);
    this.#flushAndReset();
  }

  #add(level: keyof Logger, details: object, wholeMessage: string): void {
    const nowMs = this.#clock.now();
    // Free the memory of unused kinds, at most once a minute.
    if (nowMs - this.#forgotAtMs >= MINUTE_MS) this.#forgetExpired(nowMs);

    const message = clip(wholeMessage, MAX_MESSAGE_LENGTH);
    const kind = this.#kindOf(level, details, message);
    // Each kind has its own minute, which may have ended since then.
    if (nowMs - kind.sinceMs >= MINUTE_MS) {
      logSuppressed(kind);
      kind.sinceMs = nowMs;
      kind.lines = 0;
    }

    kind.lines++;
    if (kind.lines <= MAX_LINES) {
      kind.log(shortened(details), message);
    } else {
      this.#timer ??= this.#clock.setTimeout(this.#flushAndReset, MINUTE_MS);
    }
  }

  /** Drops the kinds whose minute is over, after writing their summary lines. Drops the users without a kind too. */
  #forgetExpired(nowMs: number): void {
    this.#forgotAtMs = nowMs;
    for (const [user, kinds] of this.#kinds) {
      for (const [key, kind] of kinds) {
        if (nowMs - kind.sinceMs < MINUTE_MS) continue;
        kinds.delete(key);
        logSuppressed(kind);
      }
      if (kinds.size === 0) this.#kinds.delete(user);
    }
  }

  /** Returns the kind to which a line belongs, and creates it if it is new. */
  #kindOf(level: keyof Logger, details: object, message: string): Kind {
    const { err = {}, user = "" } = details as { err?: { code?: unknown; reason?: unknown }; user?: string };
    const kinds = getOrMake(this.#kinds, clip(user, MAX_QUOTED_LENGTH), () => new Map<string, Kind>());
    const [text = ""] = message.split('"', 1);
    const key = clip([level, err.code, err.reason, text].join("|"), MAX_MESSAGE_LENGTH);

    // If the user has too many kinds, the line goes to the overflow kind, whose key is the level alone. The timer will
    // forget all kinds, which makes room for new ones.
    const isOverflow = !kinds.has(key) && kinds.size >= MAX_KINDS;
    if (isOverflow) this.#timer ??= this.#clock.setTimeout(this.#flushAndReset, MINUTE_MS);

    return getOrMake(kinds, isOverflow ? level : key, () => ({
      log: (...line) => this.#inner[level](...line),
      text: isOverflow ? "lines of other kinds" : text.trimEnd(),
      details: summaryDetailsOf(details),
      sinceMs: this.#clock.now(),
      lines: 0,
    }));
  }

  /** Writes all pending summary lines and forgets every kind, even one whose minute is not over. */
  readonly #flushAndReset = (): void => {
    this.#timer = undefined;
    for (const kinds of this.#kinds.values()) kinds.forEach(logSuppressed);
    this.#kinds.clear();
  };
}

/** The summary of suppressed audit lines is an audit line too, about the same user. Other summaries have no details. */
function summaryDetailsOf(details: { user?: string }): object {
  return isAuditLine(details) ? shortened({ audit: true, user: details.user }) : {};
}

function logSuppressed({ log, text, details, lines }: Kind): void {
  const count = lines - MAX_LINES;
  if (count > 0) log({ ...details, count }, `${text}: ${count} more times within a minute`);
}

/**
 * Returns a copy of `details` with long strings and errors truncated. A `remedy` stays whole, because a truncated
 * command would do something else. The code that writes it bounds its length.
 */
function shortened(details: object): object {
  const entries = Object.entries(details);
  return Object.fromEntries(entries.map(([name, value]) => [name, name === "remedy" ? value : shortenedValue(value)]));
}

function shortenedValue(value: unknown): unknown {
  if (typeof value === "string") return clip(value, MAX_QUOTED_LENGTH);
  return value instanceof Error ? shortenedError(value) : value;
}

/**
 * Truncates an error. A short one without a cause is returned as it is, since a logger may show more than its message.
 */
function shortenedError(error: Error): Error {
  if (error.message.length <= MAX_MESSAGE_LENGTH && error.cause === undefined) return error;
  const { code, reason } = error as { code?: unknown; reason?: unknown };
  const short = new Error(clip(error.message, MAX_MESSAGE_LENGTH));
  short.name = error.name;
  // Copy `code` and `reason` only if the error has them. `Object.assign` skips a source that is false.
  return Object.assign(short, code !== undefined && { code }, reason !== undefined && { reason });
}
