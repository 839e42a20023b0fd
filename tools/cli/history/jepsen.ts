// Translates the events of a Jepsen history for `kvraft check` into kvraft's, which have a key, a time and string
// values. A read becomes a get and a write a put. The time of a translated event is its position, because Jepsen orders
// by position.

import { HistoryError, type HistoryEvent } from "../../../sim/internal.js";
import { errorAt, show, type Entry, type HistoryFile } from "./entries.js";

/** The choices that a history leaves open. */
export interface JepsenOptions {
  /** The value of every key at the start, or undefined to infer it. */
  readonly initial: unknown;
  readonly ignoreNilReads: boolean;
}

/** A history that is ready to be checked. */
export interface Translation {
  readonly events: readonly HistoryEvent[];
  /** The line of each event. */
  readonly lines: readonly number[];
  readonly initialValue: string | null;
  /** The assumptions of the translation, in words. */
  readonly notes: readonly string[];
}

type Kind = "get" | "put" | "append" | "cas";

/** A client's event. Its key and value are still any data. */
interface ClientEvent {
  readonly line: number;
  readonly process: number;
  readonly type: HistoryEvent["type"];
  /** The operation, which Jepsen calls `f`. */
  readonly f: Kind;
  readonly time: unknown;
  key: unknown;
  value: unknown;
}

const KINDS = new Map<unknown, Kind>([
  ["read", "get"],
  ["write", "put"],
  ["cas", "cas"],
  ["get", "get"],
  ["put", "put"],
  ["append", "append"],
]);
const TYPES: readonly unknown[] = ["invoke", "ok", "fail", "info"];
const ONLY_KVRAFT: readonly unknown[] = ["delete", "putif", "putfor", "list", "deleterange", "txn", "others"];
/** The key of a history without keys. */
const REGISTER = "register";

const isPair = (value: unknown): value is [unknown, unknown] => Array.isArray(value) && value.length === 2;
const isText = (value: unknown): boolean => typeof value === "string" || value === null;
const isProcess = (value: unknown): value is number => Number.isSafeInteger(value) && (value as number) >= 0;
/** Some converters to JSON keep the colon of a keyword. */
const nameOf = (value: unknown): unknown => (typeof value === "string" ? value.replace(/^:/, "") : value);

/** Whether the event has a form that kvraft's own format forbids and Jepsen's allows. */
function needsJepsen({ event: { process, type, f, key, value, time } }: Entry): boolean {
  if (!isProcess(process) || typeof key !== "string" || typeof time !== "number") return true;
  if (f === "write" || nameOf(type) !== type) return true;
  if (type === "ok") return f === "get" ? !isText(value) : f === "read" && value !== null && !hasVersion(value);
  if (type !== "invoke") return false;
  return f === "cas" ? isPair(value) && !value.every(isText) : (f === "put" || f === "append") && !isText(value);
}

const hasVersion = (value: unknown): boolean => typeof value === "object" && value !== null && "version" in value;

/**
 * Whether to read the file as Jepsen's. A valid file in kvraft's format is never read so. Nor is a damaged one, if its
 * first event fits kvraft's format and it has revisions or operations that only kvraft has.
 */
export function isJepsen({ isJson, entries }: HistoryFile): boolean {
  if (!isJson) return true;
  const first = entries.findIndex(needsJepsen);
  if (first <= 0) return first === 0;
  return !entries.some(({ event }) => event["revision"] !== undefined || ONLY_KVRAFT.includes(event["f"]));
}

/** Translates a history. @throws HistoryError that names the line of an event that cannot be translated. */
export function fromJepsen({ isJson, entries }: HistoryFile, { initial, ignoreNilReads }: JepsenOptions): Translation {
  const events = entries.flatMap((entry) => clientEvent(entry) ?? []);
  if (isJson && entries[0]?.event["index"] === undefined && events.every(({ time }) => typeof time === "number")) {
    events.sort((a, b) => (a.time as number) - (b.time as number));
  }
  const notes = [findKeys(events)];
  if (events.length < entries.length) notes.push(`${entries.length - events.length} nemesis events skipped`);
  inheritKeys(events);

  const reads = events.filter(({ f, type }) => f === "get" && type === "ok").map(({ value }) => value);
  const start = initial !== undefined ? initial : reads.includes("") && !reads.includes(null) ? "" : null;
  if (start !== null) notes.push(`keys start as ${show(start)}`);
  const encode = encoderOf(events, reads, start);
  const hasStringKeys = events.every(({ key }) => typeof key === "string");
  const translated = events.map((event, time) => {
    const { process, type, f, line } = event;
    const key = hasStringKeys ? (event.key as string) : canonical(event.key, line);
    const isIgnored = ignoreNilReads && f === "get" && type === "ok" && event.value === null;
    // The error tells the checker that a failed cas did not see another value.
    if (type === "fail" || isIgnored) return { process, type: "fail" as const, f, key, time, error: true };
    return { process, type, f, key, time, value: hasValue(event) ? encode(event) : undefined };
  });
  const initialValue = start === null ? null : (encode({ f: "get", value: start, line: 0 }) as string | null);
  return { events: translated, lines: events.map(({ line }) => line), initialValue, notes };
}

/** Returns a warning if the invocation of a write has no value. It counts as nil, which can hide a lost write. */
export function missingValueWarning({ entries }: HistoryFile): string | undefined {
  const bare = entries.filter((entry) => {
    if (entry.event["value"] !== undefined) return false;
    const event = clientEvent(entry);
    return event?.type === "invoke" && event.f !== "get";
  });
  const [first] = bare;
  if (first === undefined) return undefined;
  const others = bare.length > 1 ? ` (and ${bare.length - 1} more)` : "";
  return (
    `Warning: line ${first.line}${others}: a write's invocation has no value, so it counts as a write of nil, and the ` +
    "verdict may be wrong. Record the value in the invocation, not only in the result."
  );
}

/** Validates an event. Returns undefined if it is not a client's. */
function clientEvent({ line, event }: Entry): ClientEvent | undefined {
  const { process, key, value = null, time } = event;
  const type = nameOf(event["type"]);
  const f = KINDS.get(nameOf(event["f"]));
  if (!isProcess(process)) {
    if (nameOf(process) === "nemesis" || process === -1) return undefined;
    if (typeof process === "string" && type === "info" && f === undefined) return undefined;
    throw errorAt(line, `process is ${show(process)}; give each client a number, and call the nemesis "nemesis"`);
  }
  if (!TYPES.includes(type)) throw errorAt(line, `type is ${show(type)}; use one of ${TYPES.join(", ")}`);
  if (f === undefined) {
    const known = [...KINDS.keys()].join(", ");
    throw errorAt(line, `f is ${show(event["f"])}; only Jepsen histories of ${known} can be checked`);
  }
  return { line, process, type: type as ClientEvent["type"], f, time, key: key ?? undefined, value };
}

/** Whether the event's value counts. Jepsen ignores the others, which often hold an error or a copy. */
const hasValue = ({ f, type }: ClientEvent): boolean => type === (f === "get" ? "ok" : "invoke");

/** Sets the key of each invocation and each result of a read, and says where the keys came from. */
function findKeys(events: readonly ClientEvent[]): string {
  const invocations = events.filter(({ type }) => type === "invoke");
  const keyed = invocations.find(({ key }) => key !== undefined);
  if (keyed) {
    const bare = invocations.find(({ key }) => key === undefined);
    if (bare) {
      const problem = `key is missing, but line ${keyed.line} has one`;
      throw errorAt(bare.line, `${problem}; give every operation a key, as in :key "x", and leave it out of the value`);
    }
    return "independent keys";
  }
  // A write of [k v] may also be the write of a pair, so only a read or a cas reveals tuples.
  const tuple = invocations.find(({ f, value }) => {
    if (!isPair(value)) return false;
    const [key, inner] = value;
    return f === "cas" ? isPair(inner) && key !== null && !isPair(key) : f === "get" && inner === null;
  });
  if (!tuple) {
    for (const event of events) event.key = REGISTER;
    return "one register";
  }
  for (const event of events) {
    if (event.type !== "invoke" && !hasValue(event)) continue;
    if (!isPair(event.value)) {
      const problem = `value is ${show(event.value)}, but line ${tuple.line} has a [key value] tuple`;
      const form = event.f === "cas" ? "[key [expected new]]" : "[key value]";
      throw errorAt(event.line, `${problem}; give every operation a key, as in ${form}`);
    }
    [event.key, event.value] = event.value;
  }
  return "[key value] tuples";
}

/** Gives each completion the key of its invocation if it has none. The checker reports events that do not pair up. */
function inheritKeys(events: readonly ClientEvent[]): void {
  const keys = new Map<number, unknown>();
  for (const event of events) {
    if (event.type === "invoke") {
      keys.set(event.process, event.key);
    } else {
      event.key ??= keys.get(event.process) ?? REGISTER;
    }
  }
}

type Encoder = (event: Pick<ClientEvent, "f" | "value" | "line">) => HistoryEvent["value"];

/** Returns a function that maps values to strings, such that equal values, and only those, get equal strings. */
function encoderOf(events: readonly ClientEvent[], reads: readonly unknown[], initial: unknown): Encoder {
  const used = events.filter(hasValue);
  // The first event with a value that is neither text nor nil.
  const odd = used.find(({ f, value }) => (f === "cas" && isPair(value) ? !value.every(isText) : !isText(value)));
  let encode = (value: unknown, line: number): string | null => (value === null ? null : canonical(value, line));
  const hasAppends = used.some(({ f }) => f === "append");
  if (odd === undefined && isText(initial)) {
    encode = (value) => value as string | null;
  } else if (hasAppends && reads.every((value) => value === null || Array.isArray(value))) {
    encode = encodeList;
  } else if (hasAppends) {
    if (!odd) throw new HistoryError(`the history appends to strings, so --initial cannot be ${show(initial)}`);
    throw errorAt(odd.line, `value is ${show(odd.value)}; with append, use strings everywhere, or lists in all reads`);
  }
  return ({ f, value, line }) => {
    if (f !== "cas") return encode(f === "append" && encode === encodeList ? [value] : value, line);
    if (!isPair(value)) {
      const forms = "[expected new], or as [key [expected new]] if all values have keys";
      throw errorAt(line, `value of cas is ${show(value)}; write it as ${forms}`);
    }
    const [expected, next] = value;
    return [encode(expected, line), encode(next, line)];
  };
}

/** Encodes a list so that appending an element appends a string. An empty list equals an absent key. */
function encodeList(value: unknown, line: number): string | null {
  if (value === null) return null;
  if (!Array.isArray(value)) throw errorAt(line, `value is ${show(value)}; write a list, as the reads return`);
  return value.map((item) => `${canonical(item, line)},`).join("") || null;
}

/** Returns JSON with sorted keys. */
function canonical(value: unknown, line: number): string {
  if (typeof value === "number" && Math.abs(value) > Number.MAX_SAFE_INTEGER) {
    throw errorAt(line, `a number near ${value} is too large to compare exactly; write such values as strings`);
  }
  if (typeof value !== "object" || value === null) return JSON.stringify(value);
  if (Array.isArray(value)) return `[${value.map((item) => canonical(item, line)).join(",")}]`;
  const fields = Object.entries(value).map(([name, item]) => `${JSON.stringify(name)}:${canonical(item, line)}`);
  return `{${fields.sort().join(",")}}`;
}
