// Finds malformed values that the student's code returns to the lab tester, such as a term that is undefined.
//
// The lab does not check types, and such a value makes later checks blame the wrong rule. So the tester gets proxies of
// the student's objects, which compare each result with the contract. They only observe: every value reaches the tester
// unchanged and without delay, and a malformed one is named only if the test fails anyway.
import { inspect } from "node:util";

import { LabError } from "../lab-error.js";
import { messageOf } from "../report.js";

type Fields = Readonly<Record<PropertyKey, unknown>>;

/** The origin of a value. */
interface Source {
  /** Begins a sentence that the value completes, such as "getState() of S0 returned". */
  readonly phrase: string;
  /** Such as " of S0", or empty for a client. */
  readonly owner: string;
  readonly onMalformed: (message: string) => void;
}

/** Reports a value if it is malformed. Returns that value, or its proxy. */
type Watch = (value: unknown, source: Source) => unknown;

/** The student's object behind each proxy. */
const originals = new WeakMap<object, object>();

const isObject = (value: unknown): value is Fields => typeof value === "object" && value !== null;
const isOneOf = (value: unknown, ...allowed: string[]): boolean => allowed.includes(value as string);

function report(value: unknown, expected: string, { phrase, onMalformed }: Source): void {
  const options = { depth: 1, breakLength: Infinity, maxArrayLength: 5, maxStringLength: 40, customInspect: false };
  const shown = value instanceof Promise ? "a Promise" : inspect(value, { ...options, compact: true });
  onMalformed(`${phrase} ${shown}; expected ${expected}`);
}

function plain(expected: string, isValid: (value: unknown) => boolean): Watch {
  return (value, source) => {
    if (!isValid(value)) report(value, expected, source);
    return value;
  };
}

function record(expected: string, isValid: (fields: Fields) => boolean): Watch {
  return plain(expected, (value) => isObject(value) && isValid(value));
}

/** Watches a result that the tester awaits. The tester gets the same promise, so the order of events stays the same. */
function awaited(watch: Watch): Watch {
  return (value, source) => {
    // The tester handles a rejection.
    if (value instanceof Promise) {
      value.then((result) => watch(result, source)).catch(() => {});
    } else if (!isObject(value) || !("then" in value)) {
      watch(value, source);
    }
    return value;
  };
}

const anything: Watch = (value) => value;

/** Watches an object. A member is checked when the tester uses it, because an early lab needs only some of them. */
function object(methods: Readonly<Record<PropertyKey, Watch>>, fields: Readonly<Record<string, Watch>> = {}): Watch {
  const proxies = new WeakMap<object, object>();
  return (value, source) => {
    if (!isObject(value) || value instanceof Promise) {
      report(value, "an object", source);
      return value;
    }
    const get = (_: object, key: string | symbol): unknown => {
      const member = value[key];
      const name = String(key);
      if (Object.hasOwn(fields, key)) {
        return fields[name]!(member, { ...source, phrase: `${name}${source.owner} is` });
      }
      const watch = Object.hasOwn(methods, key) ? methods[key] : undefined;
      if (typeof member === "function") {
        const origin = { ...source, phrase: `${name}()${source.owner} returned` };
        return (...args: unknown[]) => (watch ?? anything)(Reflect.apply(member, value, args), origin);
      }
      if (watch !== undefined) source.onMalformed(`${source.phrase} an object without the method ${name}()`);
      return member;
    };
    // The tester's event log recognizes a restart by a new object, so each object keeps its proxy. The proxy's target
    // is a stand-in, because a proxy cannot replace the methods of a frozen target.
    const proxy = proxies.get(value) ?? new Proxy(Object.create(value) as object, { get });
    proxies.set(value, proxy);
    originals.set(proxy, value);
    return proxy;
  };
}

const STATE = record(
  "{ term: an integer, isLeader: a boolean }",
  ({ term, isLeader }) => Number.isInteger(term) && typeof isLeader === "boolean",
);

const STARTED = record(
  "{ index: an integer, term: an integer, isLeader: a boolean }",
  ({ index, term, isLeader }) =>
    isLeader === false || (isLeader === true && Number.isInteger(index) && Number.isInteger(term)),
);

const APPLIED = record(
  '{ type: "command", index, term, command } or { type: "snapshot", index, term, snapshot }, with integers as index and term',
  (msg) => isOneOf(msg["type"], "command", "snapshot") && [msg["index"], msg["term"]].every(Number.isInteger),
);

const NEXT_APPLIED: Watch = (step, source) => {
  if (isObject(step) && !step["done"]) {
    APPLIED(step["value"], { ...source, phrase: `applyCh${source.owner} delivered` });
  }
  return step;
};

const GET_RESULT = record(
  '{ err: "OK" or "ErrNoKey", value: a string, version: an integer }',
  ({ err, value, version }) => isOneOf(err, "OK", "ErrNoKey") && typeof value === "string" && Number.isInteger(version),
);

const PUT_RESULT = plain('"OK", "ErrNoKey", "ErrVersion" or "ErrMaybe"', (result) =>
  isOneOf(result, "OK", "ErrNoKey", "ErrVersion", "ErrMaybe"),
);

const SUBMITTED = record('{ err: "OK", result } or { err: "ErrWrongLeader" }', ({ err }) =>
  isOneOf(err, "OK", "ErrWrongLeader"),
);

const CONFIG = record(
  "{ number: an integer, shards: an array, groups: an array }",
  ({ number, shards, groups }) => Number.isInteger(number) && Array.isArray(shards) && Array.isArray(groups),
);

const TEXT = plain("a string", (value) => typeof value === "string");
const BYTES = plain("a Uint8Array", (value) => value instanceof Uint8Array);
const SERVICE = record("the result of makeService()", ({ handlers }) => isObject(handlers));

const RAFT_METHODS = { getState: STATE, start: STARTED, snapshot: anything, kill: anything };
const APPLY_CH = object({ [Symbol.asyncIterator]: object({ next: awaited(NEXT_APPLIED) }) });
/** A service consumes the applyCh of its Raft, so the tester sees none of those messages. */
const INNER_RAFT = object(RAFT_METHODS, { service: SERVICE });
const SERVER = object({ kill: anything }, { raft: INNER_RAFT, service: SERVICE });
const CLERK = object({ get: awaited(TEXT), put: anything, append: anything });
const VERSIONED_CLERK = object({ get: awaited(GET_RESULT), put: awaited(PUT_RESULT) });

/** The result of each function that a student's file can export. */
const RESULTS: Readonly<Record<string, Watch>> = {
  makeRaft: object(RAFT_METHODS, { service: SERVICE, applyCh: APPLY_CH }),
  startKVServer: SERVER,
  makeClerk: CLERK,
  startConfigServer: SERVER,
  makeConfigClerk: object({ query: awaited(CONFIG), join: anything, leave: anything, move: anything }),
  startShardServer: SERVER,
  makeShardClerk: CLERK,
  startKVSrv: object({ snapshot: BYTES }, { service: SERVICE }),
  makeKVSrvClerk: VERSIONED_CLERK,
  makeLock: object({ acquire: anything, release: anything }),
  makeRsm: object({ submit: awaited(SUBMITTED), kill: anything }, { raft: INNER_RAFT }),
  startKVRsm: SERVER,
  makeKVRsmClerk: VERSIONED_CLERK,
  startShardGroup: SERVER,
  makeShardCtrler: object({
    query: awaited(CONFIG),
    initConfig: anything,
    changeConfigTo: anything,
    initController: anything,
  }),
  makeShardKVClerk: VERSIONED_CLERK,
};

/** Returns the exports of a student's file, with functions that describe each malformed result to `onMalformed`. */
export function watchingResults(exports: Fields, onMalformed: (message: string) => void): Record<string, unknown> {
  const watched: Record<string, unknown> = { ...exports };
  for (const [name, watch] of Object.entries(RESULTS)) {
    const make = exports[name];
    if (typeof make !== "function") continue;
    watched[name] = (...args: unknown[]): unknown => {
      const [options] = args;
      const owner = isObject(options) && typeof options["me"] === "number" ? ` of S${options["me"]}` : "";
      // The tester passes some of the student's objects back, such as the controller of a clerk.
      const result: unknown = make(...args.map((each) => originals.get(each as object) ?? each));
      return watch(result, { phrase: `${name}()${owner} returned`, owner, onMalformed });
    };
  }
  return watched;
}

/** Returns the error of a run that failed with `error`, and in which `message` has described a malformed value. */
export function malformedError(message: string, error: unknown): LabError {
  // A TypeError is what the tester itself throws when it uses such a value.
  const cause = error instanceof TypeError ? undefined : error;
  const isThrown = cause instanceof LabError ? cause.cause !== undefined : cause !== undefined;
  const malformed = new LabError(message, undefined, isThrown ? { cause } : {});
  malformed.details.push(
    "Fix this value first, because the tests rely on it. Common causes are a missing await, a needless async,",
    "and a misspelled field, such as reply.Term. The lab does not check types, but `npm run check` does.",
  );
  if (cause !== undefined) malformed.details.push("", `The test failed with: ${messageOf(cause)}`);
  return malformed;
}
