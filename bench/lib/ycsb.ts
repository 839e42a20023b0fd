// The core workloads of the Yahoo! Cloud Serving Benchmark (YCSB), and variants of A. etcd/ycsb.go makes the same
// calls.

import { newValues } from "./values.js";

export interface Workload {
  /** The fraction of the operations that write. */
  readonly writeShare: number;
  readonly write: "update" | "insert" | "read-modify-write";
  readonly read: "get" | "scan";
  readonly keys: "zipfian" | "latest" | "uniform" | "single";
}

const A: Workload = { writeShare: 0.5, write: "update", read: "get", keys: "zipfian" };

export const WORKLOADS = {
  A,
  B: { ...A, writeShare: 0.05 },
  C: { ...A, writeShare: 0 },
  D: { ...A, writeShare: 0.05, write: "insert", keys: "latest" },
  E: { ...A, writeShare: 0.05, write: "insert", read: "scan" },
  F: { ...A, write: "read-modify-write" },
  "A-uniform": { ...A, keys: "uniform" },
  "A-one-key": { ...A, keys: "single" },
  "A-write-only": { ...A, writeShare: 1 },
} satisfies Record<string, Workload>;

export type WorkloadName = keyof typeof WORKLOADS;

export function isWorkload(mix: string): mix is WorkloadName {
  return Object.hasOwn(WORKLOADS, mix);
}

/** Splits the value of --mixes. "ycsb" stands for the workloads that read. Those that enlarge the store come last. */
export function mixesOf(text: string): string[] {
  const all: WorkloadName[] = ["A", "A-uniform", "A-one-key", "B", "C", "F", "D", "E"];
  return text.split(",").flatMap((mix) => (mix === "ycsb" ? all : [mix]));
}

export const RECORD_PREFIX = "user/";
const RECORDS = 10_000;
const newRecord = newValues(1000);
const MAX_SCAN = 100;
const FILLED_AT_ONCE = 250;
/** The skew of the Zipfian distribution, as in YCSB. */
const THETA = 0.99;

/** Returns the sum of 1 / i^THETA for i from 1 to `count`. An integral stands in for the terms after `RECORDS`. */
function zeta(count: number): number {
  const exact = Math.min(count, RECORDS);
  let sum = ((count + 0.5) ** (1 - THETA) - (exact + 0.5) ** (1 - THETA)) / (1 - THETA);
  for (let i = 1; i <= exact; i++) sum += i ** -THETA;
  return sum;
}

/** Draws ranks below `count` as in Gray et al., "Quickly Generating Billion-Record Synthetic Databases". */
function zipfian(count: number): () => number {
  const total = zeta(count);
  const firstTwo = zeta(2) / total;
  const eta = (1 - (2 / count) ** (1 - THETA)) / (1 - firstTwo);
  return () => {
    const draw = Math.random();
    if (draw < firstTwo) return draw * total < 1 ? 0 : 1;
    return Math.floor(count * (1 - eta * (1 - draw)) ** (1 / (1 - THETA)));
  };
}

const popularRank = zipfian(1e10);
const recentRank = zipfian(RECORDS);

/** Multiplicative hashing, which has no collisions among 32-bit numbers. */
const hash = (number: number): number => Math.imul(number + 1, 0x9e3779b1) >>> 0;
const keyOf = (record: number): string => `${RECORD_PREFIX}${hash(record)}`;

export interface RecordStore {
  put(key: string, value: string): unknown;
  get(key: string): unknown;
  scan(after: string, limit: number): unknown;
}

/** The records of one store. */
export class Records {
  /** The numbers of inserts that have begun and ended. */
  #begun = 0;
  #inserted = 0;

  /** Inserts the initial records, unless they are there. */
  async fill(store: RecordStore): Promise<void> {
    while (this.#begun < RECORDS) await Promise.all(Array.from({ length: FILLED_AT_ONCE }, () => this.#insert(store)));
  }

  async operate(store: RecordStore, { writeShare, write, read, keys }: Workload): Promise<void> {
    const key = keyOf(this.#draw(keys));
    if (Math.random() >= writeShare) {
      await (read === "get" ? store.get(key) : store.scan(key, 1 + Math.floor(Math.random() * MAX_SCAN)));
    } else if (write === "insert") {
      await this.#insert(store);
    } else {
      if (write === "read-modify-write") await store.get(key);
      await store.put(key, newRecord());
    }
  }

  async #insert(store: RecordStore): Promise<void> {
    await store.put(keyOf(this.#begun++), newRecord());
    this.#inserted++;
  }

  #draw(keys: Workload["keys"]): number {
    switch (keys) {
      case "zipfian":
        return hash(popularRank()) % RECORDS;
      case "latest":
        return this.#inserted - 1 - recentRank();
      case "uniform":
        return Math.floor(Math.random() * RECORDS);
      case "single":
        return 0;
    }
  }
}
