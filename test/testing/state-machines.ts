// State machines for the tests of `checkStateMachine`: a correct one, and variants with and without a mistake.

import { createCipheriv, createDecipheriv, randomBytes, randomUUID } from "node:crypto";
import { readFile } from "node:fs/promises";
import { promisify } from "node:util";
import { gunzip, gzip, gzipSync } from "node:zlib";

import type { Random } from "../../runtime/index.js";
import type { ApplyContext } from "../../service/index.js";
import type { CheckStateMachineOptions } from "../../testing/index.js";

interface Command {
  type: string;
  key: string;
  amount: number;
}
type Chunks = Iterable<Uint8Array>;
type Rows = [string, number][];

const chunkOf = (value: unknown): Uint8Array => Buffer.from(JSON.stringify(value));
const jsonOf = (chunks: Chunks): unknown => JSON.parse(Buffer.concat([...chunks]).toString());
const parse = (chunks: Chunks): Rows => jsonOf(chunks) as Rows;
const byKey = (rows: Iterable<[string, number]>): Rows => [...rows].sort(([a], [b]) => a.localeCompare(b));
const keyOf = (random: Random): string => `k${random.int(1, 3)}`;

/** A correct state machine with named totals, whose methods a variant replaces. */
class Totals {
  totals = new Map<string, number>();
  /** A variant's further state, which is not in the snapshot. */
  cache = new Map<string, number>();
  count = 0;

  change({ type, key, amount }: Command): number {
    if (type === "remove") {
      this.totals.delete(key);
    } else {
      this.totals.set(key, this.read(key) + amount);
    }
    return this.read(key);
  }
  read(key: string): number {
    return this.totals.get(key) ?? 0;
  }
  cached(key: string): number {
    if (!this.cache.has(key)) this.cache.set(key, this.read(key));
    return this.cache.get(key)!;
  }
  apply(command: Command, _context: ApplyContext): unknown {
    return this.change(command);
  }
  query(key: string): unknown {
    return this.read(key);
  }
  snapshot(): unknown {
    return [chunkOf([...this.totals])];
  }
  restore(chunks: Chunks): unknown {
    this.totals = new Map(parse(chunks));
    return undefined;
  }
}

type Methods = { [Name in keyof Totals]?: Totals[Name] | undefined } & Record<string, unknown> & ThisType<Totals>;

/** Returns the options that check `Totals` with some other methods. */
export function totalsWith(methods: Methods = {}, options: object = {}): CheckStateMachineOptions {
  return {
    machine: () => Object.assign(new Totals(), methods) as never,
    command: (random) => ({ type: random.int(0, 3) ? "add" : "remove", key: keyOf(random), amount: random.int(1, 9) }),
    query: keyOf,
    ...options,
  };
}

function withSharedMap(): CheckStateMachineOptions {
  const totals = new Map<string, number>();
  return totalsWith({ totals, apply: ({ key }) => void totals.set(key, 1) });
}

function withSharedCounter(): CheckStateMachineOptions {
  let lastId = 0;
  return totalsWith({ apply: () => ++lastId });
}

export function withEpoch(): CheckStateMachineOptions {
  class Stamped extends Totals {
    readonly #epoch = Date.now();
    override apply(): unknown {
      return this.#epoch;
    }
  }
  return totalsWith({}, { machine: () => new Stamped() });
}

async function compressedAnswer(this: Totals, key: string): Promise<Uint8Array> {
  return promisify(gzip)(String(this.read(key)));
}

function withOneObject(): CheckStateMachineOptions {
  const machine = new Totals();
  return totalsWith({}, { machine: () => machine });
}

function withWaitingQuery(answerOf: (total: number) => unknown): CheckStateMachineOptions {
  class Waiting extends Totals {
    #waiters: (() => void)[] = [];
    override apply(command: Command): unknown {
      const total = this.change(command);
      for (const wake of this.#waiters.splice(0)) wake();
      return total;
    }
    override query(key: string): unknown {
      if (this.totals.has(key)) return this.read(key);
      return new Promise((resolve) => {
        this.#waiters.push(() => resolve(answerOf(this.read(key))));
        setTimeout(() => resolve(null), 60_000);
      });
    }
  }
  return totalsWith({}, { machine: () => new Waiting() });
}

function refuseRemove(this: Totals, command: Command): number {
  if (command.type === "remove") throw new Error("unknown command");
  return this.change(command);
}

function removeFromVersion2(this: Totals, command: Command, { rules }: ApplyContext): number {
  return rules >= 2 ? this.change(command) : refuseRemove.call(this, command);
}

/** Stores the time of each command, which no result or answer shows. */
function stampSilently(this: Totals, { key }: Command): void {
  this.totals.set(key, Date.now());
}

/** A snapshot whose first chunk is a header. */
function withHeader(header: () => unknown): Methods {
  return {
    snapshot() {
      return [chunkOf(header()), chunkOf([...this.totals])];
    },
    restore([, ...rest]) {
      this.totals = new Map(parse(rest));
    },
  };
}

/** A lazy snapshot that encrypts each record with an initialization vector of its own. */
function withEncryptedRecords(nextVector: () => Uint8Array): Methods {
  const key = Buffer.alloc(32, 7);
  function* encrypt(rows: Rows): Chunks {
    for (const row of rows) {
      const vector = nextVector();
      yield Buffer.concat([vector, createCipheriv("aes-256-ctr", key, vector).update(chunkOf(row))]);
    }
  }
  const decrypt = (chunk: Uint8Array): unknown =>
    jsonOf([createDecipheriv("aes-256-ctr", key, chunk.subarray(0, 16)).update(chunk.subarray(16))]);
  return {
    hasStableSnapshots: true,
    snapshot() {
      return encrypt([...this.totals]);
    },
    restore(chunks) {
      this.totals = new Map([...chunks].map(decrypt) as Rows);
    },
  };
}

let vectors = 0;
const countedVector = (): Uint8Array => Buffer.from(String(vectors++).padStart(16));

/** The options, the start of the accusation, and the number of commands that remain once none can be left out. */
type Mistake = [options: CheckStateMachineOptions, blame: string, commands: number];

export const MISTAKES: Record<string, Mistake> = {
  "Date.now in apply": [totalsWith({ apply: () => Date.now() }), "apply() is not deterministic", 1],
  "a deadline that apply compares with the clock": [
    totalsWith({ apply: () => new Date() > new Date("2027-01-01") }),
    "apply() is not deterministic",
    1,
  ],
  "a clock in the constructor": [withEpoch(), "apply() is not deterministic", 1],
  "a clock in apply that only a dated snapshot shows": [
    totalsWith(
      { ...withHeader(() => [new Date(), performance.now(), randomUUID()]), apply: stampSilently },
      { query: undefined },
    ),
    "apply() is not deterministic",
    1,
  ],
  "a clock in apply that only encrypted records show": [
    totalsWith({ ...withEncryptedRecords(() => randomBytes(16)), apply: stampSilently }, { query: undefined }),
    "apply() is not deterministic",
    1,
  ],
  "a date in the canonical snapshot": [
    totalsWith({ canonicalSnapshot: () => [chunkOf(Date.now())] }),
    "apply() is not deterministic",
    0,
  ],
  "Math.random in apply": [totalsWith({ apply: () => Math.random() }), "apply() is not deterministic", 1],
  "a UUID in apply": [totalsWith({ apply: () => randomUUID() }), "apply() is not deterministic", 1],
  "a key that a timer expires": [
    totalsWith({
      apply(command) {
        this.change(command);
        setTimeout(() => this.totals.delete(command.key), 3_600_000);
      },
    }),
    "apply() changes the state after it has returned",
    1,
  ],
  "a deferred write": [
    totalsWith({
      apply(command) {
        void Promise.resolve().then(() => this.change(command));
      },
    }),
    "apply() changes the state after it has returned",
    1,
  ],
  "I/O in apply": [
    totalsWith({ apply: () => void readFile(import.meta.filename) }),
    "apply() or another method has started real I/O on a file",
    1,
  ],
  "a counter in the module": [withSharedCounter(), "apply() is not deterministic", 1],
  "a Map in the module": [withSharedMap(), "apply() is not deterministic", 1],
  "one object for all replicas": [withOneObject(), "machine() returned one object twice", 0],
  "a class in place of a function": [totalsWith({}, { machine: Totals }), "machine() threw TypeError", 0],
  "a throw on a command": [totalsWith({ apply: refuseRemove }), "apply() threw Error: unknown command", 1],
  "a new command without minRules": [totalsWith({ apply: removeFromVersion2 }, { rules: 2 }), "apply() threw", 1],
  "an Error as a result": [totalsWith({ apply: () => new Error("no") }), "apply() must return plain data", 1],
  "undefined in a result": [
    totalsWith({ apply: () => ({ owner: undefined }) }),
    "apply() must return plain data, but the result.owner is undefined",
    1,
  ],
  "a Set as an answer": [totalsWith({ query: () => new Set() }), "query() must return plain data", 0],
  "a Date as a late answer": [withWaitingQuery((total) => new Date(total)), "query() must return plain data", 1],
  "an async apply": [totalsWith({ apply: () => Promise.reject(new Error("no")) }), "apply() returned a promise", 1],
  "an async snapshot": [totalsWith({ snapshot: async () => [] }), "snapshot() returned a promise", 0],
  "an async minRules": [totalsWith({ minRules: async () => 1 }), "minRules() returned a promise", 0],
  "an async isCommand": [totalsWith({}, { isCommand: async () => true }), "isCommand() returned a promise", 0],
  "no apply": [totalsWith({ apply: undefined }), "apply() is missing", 0],
  "no query": [totalsWith({ query: undefined }), "query() is missing", 0],
  "no snapshot": [totalsWith({ snapshot: undefined }), "snapshot() is missing", 0],
  "no restore": [totalsWith({ restore: undefined }), "restore() is missing", 0],
  "a stub as snapshot": [totalsWith({ snapshot: () => {} }), "snapshot() must return a list", 0],
  "text as a chunk": [totalsWith({ snapshot: () => ["[]"] }), "snapshot() must return a list", 0],
  "one Buffer as the canonical snapshot": [
    totalsWith({ canonicalSnapshot: () => chunkOf([]) }),
    "canonicalSnapshot() must return a list",
    0,
  ],
  "a restore that takes the chunks for an array": [
    totalsWith({ restore: (chunks) => parse([(chunks as Uint8Array[])[0]!]) }),
    "restore() threw TypeError",
    0,
  ],
  "a stub as restore": [totalsWith({ restore: () => {} }), "snapshot() or restore() loses state", 1],
  "a stub as restore, without results or queries": [
    totalsWith(
      {
        apply(command) {
          this.change(command);
        },
        restore: () => {},
      },
      { query: undefined },
    ),
    "restore() keeps some of the older state",
    2,
  ],
  "a counter outside the snapshot": [
    totalsWith({
      apply() {
        return ++this.count;
      },
    }),
    "snapshot() or restore() loses state",
    2,
  ],
  "a Map in JSON": [
    totalsWith({
      snapshot() {
        return [chunkOf(this.totals)];
      },
      restore(chunks) {
        this.totals = new Map(Object.entries(jsonOf(chunks) as Record<string, number>));
      },
    }),
    "snapshot() or restore() loses state",
    1,
  ],
  "a restore that leaves an array in place of a Map": [
    totalsWith(
      {
        restore(chunks) {
          this.totals = jsonOf(chunks) as never;
        },
      },
      { query: undefined },
    ),
    "snapshot() or restore() loses state",
    1,
  ],
  "a restore that leaves a state without a snapshot": [
    totalsWith({
      restore() {
        this.totals = {} as never;
      },
      apply: () => {},
    }),
    "snapshot() or restore() loses state",
    0,
  ],
  "a restore that merges": [
    totalsWith({
      restore(chunks) {
        for (const [key, total] of parse(chunks)) this.totals.set(key, total);
      },
    }),
    "restore() keeps some of the older state",
    2,
  ],
  "a cache that outlives a restore": [
    totalsWith({
      apply(command) {
        this.cache.clear();
        return this.change(command);
      },
      query(key) {
        return this.cached(key);
      },
    }),
    "restore() keeps some of the older state",
    2,
  ],
  "a cache that apply leaves stale": [
    totalsWith({
      query(key) {
        return this.cached(key);
      },
    }),
    "query() changes the state, or answers from a stale cache",
    1,
  ],
  "a query that creates its key": [
    totalsWith({
      query(key) {
        return this.change({ type: "add", key, amount: 0 });
      },
    }),
    "query() changes the state",
    0,
  ],
  "lost state that only a compressed answer shows": [
    totalsWith({
      apply(command) {
        this.change(command);
      },
      query: compressedAnswer,
      restore: () => {},
    }),
    "snapshot() or restore() loses state",
    1,
  ],
  "one Buffer as the snapshot, restored as chunks": [
    totalsWith({ snapshot: () => chunkOf([]) }),
    "snapshot() must return a list of Uint8Arrays",
    0,
  ],
  "a canonical snapshot in insertion order": [
    totalsWith({
      snapshot() {
        return [chunkOf(byKey(this.totals))];
      },
      canonicalSnapshot() {
        return [chunkOf([...this.totals])];
      },
    }),
    "canonicalSnapshot() depends on the order",
    2,
  ],
  "a snapshot that drains the state": [
    totalsWith({
      snapshot() {
        const chunk = chunkOf([...this.totals]);
        this.totals.clear();
        return [chunk];
      },
    }),
    "snapshot() changes the state",
    1,
  ],
  "a lazy snapshot that claims to be stable": [
    totalsWith({
      hasStableSnapshots: true,
      *snapshot() {
        yield chunkOf([...this.totals]);
      },
    }),
    "snapshot() shows later commands",
    1,
  ],
};

class Private {
  #total = 0;
  apply({ amount }: Command): number {
    return (this.#total += amount);
  }
  snapshot(): Chunks {
    return [chunkOf(this.#total)];
  }
  restore(chunks: Chunks): void {
    this.#total = jsonOf(chunks) as number;
  }
}

export const CORRECT: Record<string, CheckStateMachineOptions> = {
  "public fields": totalsWith(),
  "private fields, and no query": totalsWith({}, { machine: () => new Private(), query: undefined }),
  "a query without an argument": totalsWith({ query: (key = "home") => key.length }, { query: () => undefined }),
  "a waiting query with a timeout": withWaitingQuery((total) => total),
  "an async query": totalsWith({
    async query(key) {
      return this.read(key);
    },
  }),
  "a query that awaits the thread pool": totalsWith({ query: compressedAnswer }),
  "a query that picks a random key": totalsWith({
    query() {
      return [...this.totals.keys()][Math.floor(Math.random() * this.totals.size)];
    },
  }),
  "a query that reads the clock": totalsWith({ query: () => Date.now() > Date.UTC(2027, 0) }),
  "a statistic, a log line and an event in apply": totalsWith({
    apply(command) {
      this.count += performance.now();
      this.cache.set(new Date().toISOString(), Math.random());
      setImmediate(() => this.count++);
      return this.change(command);
    },
  }),
  "a snapshot with the day on which it was saved": totalsWith(withHeader(() => new Date().toDateString())),
  "records that are encrypted with random vectors": totalsWith(withEncryptedRecords(() => randomBytes(16))),
  "records that are encrypted with a counter": totalsWith(withEncryptedRecords(countedVector)),
  "a snapshot with an id that the constructor has drawn": totalsWith(
    {},
    {
      machine: () => {
        const id = randomUUID();
        return totalsWith(withHeader(() => id)).machine();
      },
    },
  ),
  "a salt that the first snapshot draws, and a restore keeps": totalsWith({
    snapshot() {
      this.count ||= Math.random();
      return [chunkOf(this.count), chunkOf([...this.totals])];
    },
    restore([salt, ...rest]) {
      this.count = jsonOf([salt!]) as number;
      this.totals = new Map(parse(rest));
    },
  }),
  "a query that throws": totalsWith({
    query(key) {
      if (!this.totals.has(key)) throw new Error("no such key");
      return this.read(key);
    },
  }),
  "a cache outside the snapshot": totalsWith({
    apply(command) {
      this.cache.delete(command.key);
      return this.change(command);
    },
    query(key) {
      return this.cached(key);
    },
    restore(chunks) {
      this.totals = new Map(parse(chunks));
      this.cache.clear();
    },
  }),
  "a stored index": totalsWith({
    apply({ key }, { index, term }) {
      this.totals.set(key, index);
      return { index, term };
    },
  }),
  "a result that is part of the state, and a command that is changed": totalsWith({
    apply(command) {
      command.amount++;
      this.change(command);
      return command;
    },
  }),
  "a snapshot whose order depends on restores and queries": totalsWith({
    query(key) {
      this.totals = new Map([...this.totals].reverse());
      return this.read(key);
    },
    restore(chunks) {
      this.totals = new Map(parse(chunks).reverse());
    },
  }),
  "a canonical snapshot": totalsWith({
    canonicalSnapshot() {
      return [chunkOf(byKey(this.totals))];
    },
    restore(chunks) {
      this.totals = new Map(parse(chunks).reverse());
    },
  }),
  "a snapshot with a time and a nonce": totalsWith({
    snapshot() {
      return [chunkOf(Date.now()), randomBytes(16), chunkOf([...this.totals])];
    },
    restore([, , ...rest]) {
      this.totals = new Map(parse(rest));
    },
  }),
  "a compressed snapshot, restored in the thread pool": totalsWith({
    snapshot() {
      return [gzipSync(chunkOf([...this.totals]))];
    },
    async restore([chunk]) {
      this.totals = new Map(parse([await promisify(gunzip)(chunk!)]).reverse());
    },
  }),
  "stable chunks in one reused buffer, restored with for await": totalsWith({
    hasStableSnapshots: true,
    snapshot() {
      const buffer = Buffer.alloc(32);
      const rows = [...this.totals];
      return (function* () {
        for (const row of rows) yield buffer.fill(JSON.stringify(row).padEnd(32));
      })();
    },
    async restore(chunks) {
      this.totals.clear();
      for await (const chunk of chunks as unknown as AsyncIterable<Uint8Array>) {
        this.totals.set(...(jsonOf([chunk]) as [string, number]));
      }
    },
  }),
  "a command that isCommand refuses": totalsWith(
    { apply: refuseRemove },
    { isCommand: ({ type }: Command) => type === "add" },
  ),
  "a command on which isCommand throws": totalsWith(
    { apply: refuseRemove },
    { isCommand: (command: Command) => refuseRemove.call(new Totals(), command) > 0 },
  ),
  "a new command with minRules, and a query that follows onRules": totalsWith(
    {
      apply: removeFromVersion2,
      minRules: ({ type }: Command) => (type === "remove" ? 2 : 1),
      onRules(rules: number) {
        this.count = rules;
      },
      query(key) {
        return this.read(key) * this.count;
      },
    },
    { rules: 3 },
  ),
};
