// The messages and events of one case of a rule test (rule.ts), or of its calm run. The lab tester prints them if the
// test fails there.

import type { ApplyMsg } from "../../../consensus/index.js";
import type { Clock } from "../../../runtime/index.js";
import { describeData } from "../../../sim/describe.js";
import { nameOf } from "../journal/facts.js";
import type { Fields, Request, Terms } from "./messages.js";

const MAX_LINES = 10;
const LONGEST_REPLY = 70;
const LONGEST_ARGS = 110;
/** A longer log is shown by its length and its last term. */
const MAX_TERMS = 12;

interface Line {
  readonly atMs: number;
  /** Most transcripts are never printed, so the text is made on demand. */
  readonly text: () => string;
  /** Set if the line shows a message. */
  readonly message?: Message;
}

interface Message {
  readonly from: number;
  readonly to: number;
  readonly request: Request | Unread;
}

/** A request as the solution has written it, before the tester has learned its format. */
interface Unread {
  readonly method: string;
  readonly args: Fields;
}

/** What has happened to the server under test, for the report of a failure. */
export class Transcript {
  readonly #clock: Clock;
  readonly #startMs: number;
  #lines: Line[] = [];
  /** The range of log indexes that the last line reports as applied. The next index extends that line. */
  #run: { readonly first: number; last: number } | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#startMs = clock.now();
  }

  note(text: string): void {
    this.#add({ text: () => text });
  }

  /** Records a request with its reply, or with the reason why it has none. Returns a function that replaces `end`. */
  message(
    from: number,
    to: number,
    request: Request | Unread,
    end: Fields | string,
    atMs?: number,
  ): (end: Fields | string) => void {
    const text = (): string => {
      const reply = typeof end === "string" ? end : describeData(end, LONGEST_REPLY);
      return `S${from} → S${to}  ${describeRequest(request)}  ⇒ ${reply}`;
    };
    this.#add({ text, message: { from, to, request } }, atMs);
    return (later) => (end = later);
  }

  applied(server: number, { type, index }: ApplyMsg): void {
    if (type === "snapshot") return this.note(`S${server} applies a snapshot at index ${index}`);
    if (this.#run?.last === index - 1) {
      this.#run.last = index;
      return;
    }
    const run = { first: index, last: index };
    this.#add({ text: () => `S${server} applies ${describeRange(run.first, run.last)}` });
    this.#run = run;
  }

  /** Drops the messages to all other servers, because the failure concerns this one. */
  keepOnly(receiver: number): void {
    this.#lines = this.#lines.filter(({ message }) => message === undefined || message.to === receiver);
  }

  /** Replaces the votes that `server` has received with one line, because its election is only part of the setup. */
  elected(server: number, term: number): void {
    const isVote = ({ message }: Line): boolean =>
      message?.from === server && "rpc" in message.request && message.request.rpc === "RequestVote";
    const at = this.#lines.findLastIndex(isVote);
    const line = { atMs: this.#lines[at]?.atMs ?? this.#clock.now(), text: () => `S${server} leads term ${term}` };
    this.#lines = this.#lines.toSpliced(at + 1, 0, line).filter((each) => !isVote(each));
  }

  /** Returns the last lines. Equal messages share a line, unless something else has happened between them. */
  print(): string[] {
    const printed: { text: string; count: number }[] = [];
    const recent = new Map<string, { count: number }>();
    for (const line of this.#lines.toSorted((a, b) => a.atMs - b.atMs)) {
      const text = line.text();
      if (line.message === undefined) recent.clear();
      const same = recent.get(text);
      if (same) {
        same.count++;
        continue;
      }
      const seconds = ((line.atMs - this.#startMs) / 1000).toFixed(3);
      printed.push({ text: `${seconds.padStart(7)} s  ${text}`, count: 1 });
      recent.set(text, printed.at(-1)!);
    }
    const lines = printed.slice(-MAX_LINES).map(({ text, count }) => (count > 1 ? `${text}  (${count} times)` : text));
    return printed.length > MAX_LINES ? ["    …", ...lines] : lines;
  }

  #add(line: Omit<Line, "atMs">, atMs = this.#clock.now()): void {
    this.#lines.push({ ...line, atMs });
    this.#run = null;
  }
}

/** Waits for a handler, and passes its outcome to `record`, which `Transcript.message` has returned. */
export async function recorded(handled: Promise<Fields>, record: (end: Fields | string) => void): Promise<Fields> {
  try {
    const reply = await handled;
    record(reply);
    return reply;
  } catch (error) {
    record("an exception");
    throw error;
  }
}

export function describeRange(first: number, last: number): string {
  return first === last ? `index ${first}` : `indexes ${first} to ${last}`;
}

export function describeLog(log: Terms): string {
  if (log.length === 0) return "[]";
  return log.length > MAX_TERMS
    ? `[${log.length} entries, the last of term ${log.at(-1)}]`
    : `[terms ${log.join(" ")}]`;
}

/** Leaves out the sender's id, which the line shows already. */
function describeRequest(request: Request | Unread): string {
  if (!("rpc" in request)) return `${nameOf(request)} ${describeData(request.args, LONGEST_ARGS)}`;
  const fields = Object.entries(request)
    .filter(([name]) => !["rpc", "term", "candidateId", "leaderId"].includes(name))
    .map(([name, value]) => {
      const isLog = request.rpc === "AppendEntries" && name === "entries";
      return `${name}: ${isLog ? describeLog(request.entries.map(({ term }) => term)) : describeData(value, LONGEST_REPLY)}`;
    });
  return `${request.rpc} {term: ${request.term}, ${fields.join(", ")}}`;
}
