// The kinds of call on one key, for each method of the Clerk, and the reasons why some of them may slow a busy key.

import { countKeys, incrementOnCommit, type Clerk } from "../../../../kvraft/index.js";
import { CALL_SAMPLES, onKey, sampleArguments } from "../../../harness/samples.js";

/** Each of these has a row with its remedy in docs/reference/clerk.md, under the same name. */
export const SLOW_CALLS = {
  "`entry`": "it returns the key's TTL, which a logged get lacks",
  "A transaction that reads": "it may still write or run again, so later writes wait for it",
  "A range delete": "it is ordered against all calls under its prefix",
  "A value over 4 KiB": "a logged get would keep the value in the client's session",
};
export type SlowCall = keyof typeof SLOW_CALLS;

export interface Kind {
  /** `seen` belongs to one caller, and has the key's version as that caller last saw it. */
  readonly call: (kv: Clerk, key: string, seen: { version: number }) => Promise<unknown>;
  readonly slow?: SlowCall;
  /** Set if the kind takes a sync for each call even when it is alone, so that it must be called less often. */
  readonly isSerial?: true;
}

const TTL = { ttlMs: 60_000 };
/** This is JSON, but no integer. */
const LARGE = JSON.stringify("x".repeat(5000));

const OWN_KEYS = "it makes keys of its own, through the other methods";
const STREAM = "it is one long call that has no place in a key's order";
const CLOSES = "it has no key";

function sampleKind(name: string): Kind {
  return { call: (kv, key) => kv[name](...sampleArguments(CALL_SAMPLES[name], onKey(key))) };
}

/** The kinds of each method, or why the method is no call on one key. By default its sample is its only kind. */
export const KINDS_BY_METHOD: Readonly<Record<string | symbol, Readonly<Record<string, Kind>> | string>> = {
  ...Object.fromEntries(Object.keys(CALL_SAMPLES).map((name) => [name, { [name]: sampleKind(name) }])),
  entry: { entry: { ...sampleKind("entry"), slow: "`entry`" } },
  list: {
    list: sampleKind("list"),
    countKeys: { call: (kv, key) => countKeys(kv, key) },
  },
  scan: {
    scan: {
      async call(kv, key) {
        for await (const _ of kv.scan(key));
      },
    },
  },
  put: {
    put: sampleKind("put"),
    "put with keepTtl": { call: (kv, key) => kv.put(key, "1", { keepTtl: true }) },
    "put with a TTL": { call: (kv, key) => kv.put(key, "1", TTL) },
    "put of a large value": { call: (kv, key) => kv.put(key, LARGE), slow: "A value over 4 KiB" },
  },
  putIf: {
    putIf: { call: async (kv, key, seen) => (seen.version = (await kv.putIf(key, "1", seen.version)).version) },
  },
  append: { append: { call: (kv, key) => kv.append(key, "") } },
  increment: {
    increment: sampleKind("increment"),
    "increment with a TTL": { call: (kv, key) => kv.increment(key, 1, TTL) },
  },
  deleteRange: { deleteRange: { ...sampleKind("deleteRange"), slow: "A range delete" } },
  transaction: {
    "transaction that puts": sampleKind("transaction"),
    "transaction that puts with a TTL": { call: (kv, key) => kv.transaction((tx) => tx.put(key, "1", TTL)) },
    incrementOnCommit: { call: (kv, key) => kv.transaction((tx) => incrementOnCommit(tx, key)) },
    "incrementOnCommit with a TTL": { call: (kv, key) => kv.transaction((tx) => incrementOnCommit(tx, key, 1, TTL)) },
    "transaction that gets": {
      call: (kv, key) => kv.transaction((tx) => tx.get(key)),
      slow: "A transaction that reads",
    },
    "transaction that gets and puts": {
      call: (kv, key) => kv.transaction(async (tx) => tx.put(key, (await tx.get(key)) === "1" ? "2" : "1")),
      slow: "A transaction that reads",
      isSerial: true,
    },
  },
  compare: {
    "compare that puts": { call: (kv, key) => kv.compare([[key, "value", "!=", "closed"]], [["put", key, "1"]]) },
    "compare that gets": { call: (kv, key) => kv.compare([], [["get", key]]) },
    "compare that puts with a TTL": { call: (kv, key) => kv.compare([], [["put", key, "1", TTL]]) },
    "compare that deletes a range": {
      call: (kv, key) => kv.compare([], [["deleteRange", key]]),
      slow: "A range delete",
    },
  },
  lease: OWN_KEYS,
  tryLock: OWN_KEYS,
  lock: OWN_KEYS,
  semaphore: OWN_KEYS,
  elect: OWN_KEYS,
  withLock: OWN_KEYS,
  every: OWN_KEYS,
  watch: STREAM,
  follow: STREAM,
  observe: STREAM,
  close: CLOSES,
  [Symbol.asyncDispose]: CLOSES,
};
