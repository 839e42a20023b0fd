// Random commands of every kind that a client can put into a store's log, including ones that the store must refuse.
import { isCommandFor } from "../../kvraft/command-table.js";
import { Field, INCREMENT_STEP, KEEP_LEASE, OpKind, RANGE } from "../../kvraft/commands.js";
import type {
  Condition,
  IncrementStep,
  RangeCondition,
  SimpleOp,
  Span,
  TransactionOp,
  TransactionStep,
  Value,
  WriteOp,
} from "../../kvraft/commands.js";
import { CompareTarget, PutFlag, StepKind } from "../../kvraft/etcd-commands.js";
import type { Branches, EtcdCompare, EtcdStep, Int64 } from "../../kvraft/etcd-commands.js";
import type { Random } from "../../runtime/index.js";
import { randomKey, randomText, randomValue } from "../harness/contents.js";
import { firstVersionOf, MAX_SMALL_TRANSACTION_OPS } from "./first-versions.js";

/** All keys are in one folder, so that a shard takes every command. */
export const FOLDER = "log/";
/** Compactions spare the later revisions, so that their history can be compared. */
export const MAX_COMPACTED = 5;
/** No such TTL ends during a test. */
export const TTL_MS = 3_600_000;

export class RandomCommands {
  /** They are few, so that each command depends on the earlier ones. */
  readonly keys: readonly string[];
  readonly #random: Random;
  #lastLease = 100;

  constructor(random: Random) {
    this.#random = random;
    this.keys = Array.from({ length: 24 }, (_, i) => `${FOLDER}${i % 6}/${randomKey(random)}`);
  }

  /** Returns a command that a store or a shard accepts at this cluster version. */
  next(clusterVersion: number, place: "alone" | "shard"): WriteOp {
    for (;;) {
      const op = this.#command();
      if (isCommandFor(place, op) && firstVersionOf(op) <= clusterVersion) return op;
    }
  }

  #command(): WriteOp {
    const key = this.#pick(this.keys);
    const by = this.#pick([1, -7, Number.MAX_SAFE_INTEGER]);
    const branch = () =>
      this.#some<TransactionOp>(3, () => (this.#random.next() < 0.2 ? [OpKind.get, key] : this.#write()));
    const branchWithIncrements = () =>
      this.#some<TransactionStep>(3, () => (this.#random.next() < 0.7 ? this.#increment(by) : this.#write()));
    if (this.#random.next() < 0.35) return this.#write();
    return this.#oneOf<WriteOp>(
      () => [OpKind.transaction, [], branch(), []],
      () => [OpKind.transaction, this.#some(2, () => this.#condition()), branch(), branch()],
      () => [OpKind.transaction, [this.#condition()], branch(), branch()],
      () => [OpKind.transaction, [], branchWithIncrements(), []] as WriteOp,
      () => [OpKind.transaction, [this.#condition()], branchWithIncrements(), branch()] as WriteOp,
      () => this.#largeTransaction(),
      () => [OpKind.grant, this.#lease(), TTL_MS],
      () => [OpKind.revoke, this.#lease()],
      () => [OpKind.putFor, key, this.#value(), ...this.#ttl()],
      () => [OpKind.putFor, key, this.#value(), ...this.#ttl(), this.#prefix()],
      () => [OpKind.increment, key, by],
      () => [OpKind.increment, key, by, ...this.#ttl()],
      () => [OpKind.touch, key, ...this.#ttl()],
      () => [OpKind.etcdTxn, [], [this.#etcdStep(0)], []],
      () => [OpKind.etcdTxn, ...this.#etcdBranches(1)],
      () => [OpKind.etcdGrant, this.#etcdLease(), TTL_MS, ""],
      () => [OpKind.etcdRevoke, this.#etcdLease()],
      () => [OpKind.compact, this.#pick([this.#random.int(1, MAX_COMPACTED), 1e9])],
    );
  }

  /** From cluster version 6 on, each of a transaction's three lists may have over 1,024 elements. */
  #largeTransaction(): WriteOp {
    // Among so many different elements, one would nearly always fail the transaction. So a few are repeated.
    const repeated = <T>(few: readonly T[]): T[] =>
      Array.from({ length: MAX_SMALL_TRANSACTION_OPS + 1 }, (_, i) => few[i % few.length]);
    const key = this.#pick(this.keys);
    const steps = this.#some(3, () =>
      this.#oneOf<TransactionStep>(
        () => [OpKind.put, this.#pick(this.keys), String(this.#random.int(0, 2))],
        () => [OpKind.append, key, "1"],
        () => [OpKind.deleteRange, ...this.#span()],
        () => [INCREMENT_STEP, key, 1, null, this.#pick([null, MAX_SMALL_TRANSACTION_OPS])],
      ),
    );
    const conditions: Condition[] = [[key, Field.version, this.#pick(["=", ">"] as const), 0]];
    return this.#oneOf(
      () => [OpKind.transaction, repeated(conditions), steps, []],
      () => [OpKind.transaction, conditions, repeated(steps), steps],
      () => [OpKind.transaction, conditions, steps, repeated(steps)],
    ) as WriteOp;
  }

  #write(): SimpleOp {
    const key = this.#pick(this.keys);
    const lease = this.#pick<[lease?: number, ttlMs?: number]>([[], [this.#lease()], [KEEP_LEASE], this.#ttl()]);
    return this.#oneOf<SimpleOp>(
      () => [OpKind.put, key, this.#value()],
      () => [OpKind.put, key, this.#value(), ...lease],
      () => [OpKind.putIf, key, this.#value(), this.#pick([0, this.#number()]), ...lease],
      () => [OpKind.append, key, randomText(this.#random)],
      () => (this.#random.next() < 0.5 ? [OpKind.delete, key] : [OpKind.deleteRange, ...this.#span()]),
    );
  }

  #increment(by: number): IncrementStep {
    const ttl = this.#pick<[lease?: number, ttlMs?: number]>([[], this.#ttl()]);
    return [INCREMENT_STEP, this.#pick(this.keys), by, this.#pick([null, -7, 0]), this.#pick([null, 1, 2]), ...ttl];
  }

  #condition(): Condition | RangeCondition {
    const key = this.#pick(this.keys);
    const relation = this.#pick(["=", "!=", "<", ">"] as const);
    const [prefix, from, to] = this.#span();
    return this.#oneOf<Condition | RangeCondition>(
      () => [key, this.#pick([Field.version, Field.created, Field.modified]), relation, this.#number()],
      () => [key, Field.value, relation, this.#pick([null, this.#value()])],
      () => [prefix, RANGE, this.#random.int(0, 3), this.#number(), from, to],
    );
  }

  #etcdBranches(depth: number): Branches {
    const branch = () => this.#some(2, () => this.#etcdStep(depth));
    return [this.#some(2, () => this.#etcdCompare()), branch(), branch()];
  }

  #etcdCompare(): EtcdCompare {
    const target = this.#pick(Object.values(CompareTarget));
    const operand = target === CompareTarget.value ? this.#value() : this.#number();
    return [...this.#etcdRange(), target, this.#random.int(0, 3), operand];
  }

  #etcdStep(depth: number): EtcdStep {
    if (depth > 0 && this.#random.next() < 0.2) return [StepKind.txn, ...this.#etcdBranches(depth - 1)];
    return this.#oneOf<EtcdStep>(
      () => [StepKind.put, this.#etcdKey(), this.#value(), this.#pick([0, this.#etcdLease()]), PutFlag.prevKv],
      () => [StepKind.put, this.#etcdKey(), this.#value(), 0, this.#pick([0, PutFlag.ignoreLease])],
      () => [StepKind.put, this.#etcdKey(), "", 0, PutFlag.ignoreValue],
      () => [StepKind.delete, ...this.#etcdRange(), this.#pick([true, false])],
      () => [StepKind.range, ...this.#etcdRange(), 2, this.#number(), 0, 0, 0, 0, 0, 0, 0],
    );
  }

  #etcdKey(): string {
    return this.#random.next() < 0.1 ? `${this.#prefix()}\xfe` : Buffer.from(this.#pick(this.keys)).toString("latin1");
  }

  #etcdRange(): [key: string, rangeEnd: string] {
    const prefix = this.#prefix();
    return this.#random.next() < 0.7 ? [this.#etcdKey(), ""] : [prefix, `${prefix}\xff`];
  }

  #etcdLease(): Int64 {
    return this.#pick([this.#lease(), 2n ** 62n]);
  }

  #lease(): number {
    return this.#random.int(1, 4);
  }

  /** Now and then the id of the dedicated lease is in use. */
  #ttl(): [lease: number, ttlMs: number] {
    return [this.#random.next() < 0.1 ? this.#lease() : ++this.#lastLease, TTL_MS];
  }

  #prefix(): string {
    return `${FOLDER}${this.#random.int(0, 5)}/`;
  }

  #span(): Span {
    const bound = () => this.#pick(["", this.#pick(this.keys)]);
    return [this.#prefix(), bound(), bound()];
  }

  /** Small integers let increments and comparisons succeed. */
  #value(): Value {
    return this.#random.next() < 0.3 ? String(this.#random.int(0, 2)) : randomValue(this.#random);
  }

  /** Returns a version or a revision. */
  #number(): number {
    return this.#random.int(0, this.#pick([0, 3, 500]));
  }

  #some<T>(max: number, make: () => T): T[] {
    return Array.from({ length: this.#random.int(1, max) }, make);
  }

  #oneOf<T>(...makers: (() => T)[]): T {
    return this.#pick(makers)();
  }

  #pick<T>(list: readonly T[]): T {
    return list[this.#random.int(0, list.length - 1)]!;
  }
}
