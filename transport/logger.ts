import type { Clock, TimerHandle } from "../runtime/index.js";
import { clip } from "./text.js";

type LogMethod = (details: object, message: string) => void;

/** Of pino's shape: a pino logger fits as it is. */
export interface Logger {
  debug: LogMethod;
  info: LogMethod;
  warn: LogMethod;
  error: LogMethod;
}

const nothing: LogMethod = () => {};

/** What is used where no logger is given. */
export const silentLogger: Logger = { debug: nothing, info: nothing, warn: nothing, error: nothing };

/** Of one kind, in one minute; further lines are only counted. */
const MAX_LINES = 10;
const MINUTE_MS = 60_000;
/** So much of what outsiders say is quoted: a name, an address, a reason. */
export const MAX_QUOTED_LENGTH = 100;
/** An error has words of its own around what it quotes. */
const MAX_ERROR_LENGTH = 400;

/** Lines with the same level and text up to what it quotes, about the same user, with the same code and reason of their error. */
interface Kind {
  readonly log: LogMethod;
  readonly text: string;
  sinceMs: number;
  lines: number;
}

/**
 * A logger for everything that outsiders can cause, so that nobody can fill a disk through it. Ten lines of one kind in a
 * minute are written. Of further ones there is a single line with their count. Long texts are cut off.
 */
export class RateLimitedLogger implements Logger {
  readonly #inner: Logger;
  readonly #clock: Clock;
  readonly #kinds = new Map<string, Kind>();
  #timer: TimerHandle | undefined;

  constructor(inner: Logger, clock: Clock) {
    this.#inner = inner;
    this.#clock = clock;
  }

  readonly debug: LogMethod = (details, message) => this.#add("debug", details, message);
  readonly info: LogMethod = (details, message) => this.#add("info", details, message);
  readonly warn: LogMethod = (details, message) => this.#add("warn", details, message);
  readonly error: LogMethod = (details, message) => this.#add("error", details, message);

  /** Writes the counts that are open, and leaves no timer behind. */
  close(): void {
    if (this.#timer !== undefined) this.#clock.clearTimeout(this.#timer);
    this.#sumUp();
  }

  #add(level: keyof Logger, details: object, message: string): void {
    const kind = this.#kindOf(level, details, message);
    const nowMs = this.#clock.now();
    if (nowMs - kind.sinceMs >= MINUTE_MS) {
      tellCount(kind);
      kind.sinceMs = nowMs;
      kind.lines = 0;
    }
    if (++kind.lines <= MAX_LINES) kind.log(shortened(details), message);
    else this.#timer ??= this.#clock.setTimeout(this.#sumUp, MINUTE_MS);
  }

  #kindOf(level: keyof Logger, details: object, message: string): Kind {
    const { err = {}, user } = details as { err?: { code?: unknown; reason?: unknown }; user?: unknown };
    const [text] = message.split('"');
    const key = [level, text, err.code, err.reason, user].join("|");
    let kind = this.#kinds.get(key);
    if (kind === undefined) {
      const log: LogMethod = (...line) => this.#inner[level](...line);
      kind = { log, text: (text as string).trimEnd(), sinceMs: this.#clock.now(), lines: 0 };
      this.#kinds.set(key, kind);
    }
    return kind;
  }

  readonly #sumUp = (): void => {
    this.#timer = undefined;
    for (const kind of this.#kinds.values()) tellCount(kind);
    this.#kinds.clear();
  };
}

function tellCount({ log, text, lines }: Kind): void {
  const count = lines - MAX_LINES;
  if (count > 0) log({ count }, `${text}: ${count} more times within a minute`);
}

/** The same with texts of bounded length. */
function shortened(details: object): object {
  return Object.fromEntries(
    Object.entries(details).map(([name, value]: [string, unknown]) => [
      name,
      typeof value === "string" ? clip(value, MAX_QUOTED_LENGTH) : value instanceof Error ? brief(value) : value,
    ]),
  );
}

/** The error itself where it is short: a logger may want to show more of it than its message. */
function brief(error: Error): Error {
  if (error.message.length <= MAX_ERROR_LENGTH && error.cause === undefined) return error;
  const { code, reason } = error as { code?: unknown; reason?: unknown };
  const short = new Error(clip(error.message, MAX_ERROR_LENGTH));
  short.name = error.name;
  return Object.assign(short, code !== undefined && { code }, reason !== undefined && { reason });
}
