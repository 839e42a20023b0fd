// Generates random arguments for the etcd calls of a simulated run. Revisions, leases and operands come from the
// present state of the reference model, so that comparisons go both ways, and most calls succeed although every kind of
// failure occurs.

import type { Random } from "../../../../runtime/index.js";
import { branchesOf, CompareTarget, OpKind, PutFlag, RangeFlag, StepKind } from "../../../../kvraft/internal.js";
import type { Branches, ByteString, EtcdCompare, EtcdOp, EtcdStep, Int64 } from "../../../../kvraft/internal.js";
import type { PutStep, RangeStep, Value } from "../../../../kvraft/internal.js";
import { isInRange } from "../../invariants/model-etcd.js";
import { bytesOf } from "../../invariants/model-keys.js";
import type { ModelStore } from "../../invariants/model-store.js";
import { chance, pick } from "../../plan/random.js";
import { ETCD_KEYS, SHARED_KEYS } from "../../plan/scale.js";

/**
 * The keys that the workload also writes through kvraft's own client, the Clerk. The last two sort differently in UTF-8
 * and in UTF-16.
 */
export const TEXT_KEYS = ["a", "a/1", "b", "z", "é", "\uff5e", "😀"].map((name) => SHARED_KEYS + name);
const KEYS = [...TEXT_KEYS.map(bytesOf), ...["\xc3", "\xff", "\xff\0"].map((bytes) => ETCD_KEYS + bytes)];
const LEASES: readonly Int64[] = [1, -1, 2 ** 53 - 1, 2n ** 53n, 2n ** 53n + 1n, 2n ** 63n - 1n, -(2n ** 63n)];
const KEEP_FLAGS = [PutFlag.ignoreValue, PutFlag.ignoreLease, PutFlag.ignoreValue | PutFlag.ignoreLease];
const MAX_DEPTH = 3;

export type Range = readonly [key: ByteString, rangeEnd: ByteString];

export class Draw {
  readonly #random: Random;
  readonly #store: ModelStore;

  constructor(random: Random, store: ModelStore) {
    this.#random = random;
    this.#store = store;
  }

  /** Draws a transaction whose first step writes. */
  write(): EtcdOp {
    const [compares, success, failure] = this.#branches(1, () => this.#step());
    // To test rollback, some transactions end with a delete and a put that keeps its key's value or lease. Only such a
    // put can fail after earlier steps have run.
    const last: EtcdStep[] = chance(this.#random, 0.06)
      ? [[StepKind.delete, ...this.range(), false], this.#put(1)]
      : [];
    return [OpKind.etcdTxn, compares, [this.#put(), ...success, ...last], failure];
  }

  read(): Branches {
    const [compares, success, failure] = this.#branches(1, () => this.#rangeStep(0.4));
    return [compares, [this.#rangeStep(0.4), ...success], failure];
  }

  compact(): EtcdOp {
    return [OpKind.compact, this.revision()];
  }

  /** An id always has the same TTL, because the reference model times a lease from the first grant of its id. */
  grant(): EtcdOp {
    const id = pick(this.#random, LEASES);
    return [OpKind.etcdGrant, id, id < 0 ? 2000 : 3000, ""];
  }

  revoke(): EtcdOp {
    return [OpKind.etcdRevoke, this.#lease()];
  }

  /** Draws a revision near the present, and sometimes one in the future or next to the last compaction. */
  revision(): number {
    const { compacted, revision } = this.#store;
    const near = chance(this.#random, 0.2) ? compacted + 1 : revision + 1;
    return Math.max(1, near - this.#random.int(0, pick(this.#random, [2, 8, 20])));
  }

  /** Draws a range, which may be empty. It holds no key of another workload. */
  range(): Range {
    const key = pick(this.#random, KEYS);
    if (chance(this.#random, 0.2)) return [ETCD_KEYS, "\0"];
    return [key, pick(this.#random, ["", "", "\0", pick(this.#random, KEYS), pick(this.#random, KEYS)])];
  }

  value(): Value {
    const number = this.#random.int(0, 20);
    if (chance(this.#random, 0.1)) return Uint8Array.of(0xff, number);
    return pick(this.#random, ["", "\uff5e", "😀", `${number}`, `${number}`, `${number}`]);
  }

  #lease(): Int64 {
    const granted = [...this.#store.leases.keys()];
    return pick(this.#random, granted.length > 0 && chance(this.#random, 0.9) ? granted : LEASES);
  }

  #some<T>(max: number, make: () => T): T[] {
    return Array.from({ length: this.#random.int(0, max) }, make);
  }

  #branches(depth: number, simple: () => EtcdStep): Branches {
    const step = (): EtcdStep =>
      depth < MAX_DEPTH && chance(this.#random, 0.2) ? [StepKind.txn, ...this.#branches(depth + 1, simple)] : simple();
    return [
      this.#some(chance(this.#random, 0.3) ? 2 : 1, () => this.#compare()),
      this.#some(3, step),
      this.#some(2, step),
    ];
  }

  #compare(): EtcdCompare {
    const range = this.range();
    const target = this.#random.int(0, CompareTarget.lease);
    const rows = this.#store.rowsAt(this.#store.revision).filter(([key]) => isInRange(key, ...range));
    const [, value = "", created = 0, modified = 0, version = 0, lease = 0] =
      rows.length > 0 ? pick(this.#random, rows) : [];
    const operands = chance(this.#random, 0.7)
      ? [version, created, modified, value, lease]
      : [this.#random.int(-1, 3), this.revision(), this.revision(), this.value(), this.#lease()];
    return [...range, target, this.#random.int(0, 3), operands[target] as Value | Int64];
  }

  #step(): EtcdStep {
    if (chance(this.#random, 0.45)) return this.#put();
    if (chance(this.#random, 0.65)) return this.#rangeStep(0.15);
    return [StepKind.delete, ...this.range(), chance(this.#random, 0.5)];
  }

  #put(keepRate = 0.15): PutStep {
    const random = this.#random;
    const keeps = chance(random, keepRate) ? pick(random, KEEP_FLAGS) : 0;
    const value = keeps & PutFlag.ignoreValue ? "" : this.value();
    const present = this.#store.rowsAt(this.#store.revision).flatMap(([key]) => (KEYS.includes(key) ? [key] : []));
    const keys = keeps !== 0 && present.length > 0 && chance(random, 0.8) ? present : KEYS;
    const isLeased = !(keeps & PutFlag.ignoreLease) && chance(random, this.#store.leases.size > 0 ? 0.3 : 0.03);
    return [
      StepKind.put,
      pick(random, keys),
      value,
      isLeased ? this.#lease() : 0,
      keeps | random.int(0, PutFlag.prevKv),
    ];
  }

  #rangeStep(pastRate: number): RangeStep {
    const random = this.#random;
    const revision = (rate: number): number => (chance(random, rate) ? this.revision() : 0);
    const range: Range = chance(random, 0.15) ? ["\0", "\0"] : this.range();
    const [order, target] = chance(random, 0.5) ? [random.int(0, 2), random.int(0, 4)] : [0, 0];
    const flags = pick(random, [0, 0, 0, 0, RangeFlag.keysOnly, RangeFlag.countOnly]);
    const filters = [revision(0.1), revision(0.1), revision(0.1), revision(0.1)] as const;
    return [StepKind.range, ...range, pick(random, [0, 0, 1, 3]), revision(pastRate), order, target, flags, ...filters];
  }
}

/** Lists the steps of both branches of a transaction, and of all that are nested in it. */
export function stepsOf([, success, failure]: Branches): EtcdStep[] {
  return [...success, ...failure].flatMap((step) => (step[0] === StepKind.txn ? stepsOf(branchesOf(step)) : [step]));
}
