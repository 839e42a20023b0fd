// The states in which a command has much work, for bounded-work.test.ts.

import { factsOf } from "../../../kvraft/command-table.js";
import { KEEP_LEASE, RANGE } from "../../../kvraft/commands.js";
import { OpKind, type TransactionOp, type WriteOp, StepKind } from "../../../kvraft/internal.js";
import type { StateLimits } from "../../../service/index.js";
import { COMMAND_SAMPLES, sampleCommand } from "../../harness/samples.js";

export const KEYS = 2500;

export const times = <T>(count: number, make: (i: number) => T): T[] =>
  Array.from({ length: count }, (_, i) => make(i));
const keyOf = (i: number, prefix = "k/"): string => `${prefix}${10_000 + i}`;
const transaction = (...ops: TransactionOp[]): WriteOp => [OpKind.transaction, [], ops, []];
export const puts = (prefix = "k/", count = KEYS): WriteOp[] => times(count, (i) => [OpKind.put, keyOf(i, prefix), ""]);
export const leased = (leases: number): WriteOp[] => [
  ...times(leases, (i): WriteOp => [OpKind.grant, 1 + i, 1000]),
  ...times(KEYS, (i): WriteOp => [OpKind.put, keyOf(i), "", 1 + (i % leases)]),
];
export const ALL: TransactionOp = [OpKind.deleteRange, "", "", ""];

interface Case {
  readonly before: readonly WriteOp[];
  readonly op: unknown;
  readonly rules?: number;
  readonly limits?: Partial<StateLimits>;
}

const afterGarbage = (op: unknown): Case => ({ before: [...puts(), ALL], op, limits: { stateBytes: 1 } });

/** A quick command has much work only if it adds data, and must first collect garbage to make room. */
function casesOfQuick(kind: string): Record<string, Case> {
  const op = sampleCommand(kind, "a");
  return factsOf(op).addsData(op) ? { "in a store that is full of garbage": afterGarbage(op) } : {};
}

const QUICK_KINDS = Object.keys(COMMAND_SAMPLES).filter((kind) => COMMAND_SAMPLES[kind].isQuick);

/** The costly cases of each kind of command. A kind without one does a constant amount of work. */
export const COSTLY_CASES: Record<string, Record<string, Case>> = {
  ...Object.fromEntries(QUICK_KINDS.map((kind) => [kind, casesOfQuick(kind)])),
  put: {
    "into a store that is full of garbage": afterGarbage([OpKind.put, "a", ""]),
    "that keeps the TTL, into such a store": afterGarbage([OpKind.put, "a", "", KEEP_LEASE]),
  },
  putIf: { "into a store that is full of garbage": afterGarbage([OpKind.putIf, "a", "", 0]) },
  increment: {
    "in a store that is full of garbage": afterGarbage([OpKind.increment, "a", 1]),
    "with a TTL, in such a store": afterGarbage([OpKind.increment, "a", 1, 9, 1000]),
  },
  grant: { "in a store that is full of garbage": afterGarbage([OpKind.grant, 1, 1000]) },
  etcdGrant: { "in a store that is full of garbage": afterGarbage([OpKind.etcdGrant, 1, 1000, ""]) },
  compact: {},
  checkpoint: {
    "that renews many leases": { before: leased(1000), op: [OpKind.checkpoint, 1, 0, times(1000, (i) => 1 + i)] },
  },
  putFor: {
    "that counts a long queue": { before: puts(), op: [OpKind.putFor, "k/me", "", 9, 1000, "k/"] },
    "into a store that is full of garbage": afterGarbage([OpKind.putFor, "a", "", 9, 1000]),
  },
  deleteRange: {
    "of a few hundred keys": { before: puts("k/", 500), op: ALL },
    "of many waiters": { before: puts("locks/x/"), op: ALL },
    "of leased keys in cluster version 1": { before: leased(1), op: ALL, rules: 1 },
  },
  revoke: {
    "of a small lease": { before: leased(2), op: [OpKind.revoke, 1] },
    "of a large lease in cluster version 1": { before: leased(1), op: [OpKind.revoke, 1], rules: 1 },
  },
  etcdRevoke: { "of a small lease": { before: leased(2), op: [OpKind.etcdRevoke, 1] } },
  expire: { "of many leases": { before: leased(500), op: [OpKind.expire, 0, times(500, (i) => 1 + i)] } },
  transaction: {
    "of many small deletes": {
      before: puts(),
      op: transaction(...times(25, (i): TransactionOp => [OpKind.deleteRange, `k/${100 + i}`, "", ""])),
    },
    "that deletes a large range and finds the store still full": {
      before: puts(),
      op: transaction(ALL, [OpKind.put, "a", "x".repeat(1000)], [OpKind.put, "b", ""]),
      limits: { stateBytes: 1200 },
    },
    "with many range conditions": {
      before: puts(),
      op: [OpKind.transaction, times(400, () => ["k/", RANGE, KEYS, KEYS, "", ""]), [], []],
    },
  },
  etcdTxn: {
    "that puts into a store that is full of garbage": afterGarbage([
      OpKind.etcdTxn,
      [],
      [[StepKind.put, "a", "", 0, 0]],
      [],
    ]),
    "whose range crosses a lease that is being purged": {
      before: [...leased(1), ...times(50, (i): WriteOp => [OpKind.put, `${keyOf(50 * i)}+`, ""]), [OpKind.revoke, 1]],
      op: [OpKind.etcdTxn, [], [[StepKind.range, "k/", "k0", 0, 0, 0, 0, 0, 0, 0, 0, 0]], []],
    },
    "that deletes a large range and finds the store still full": {
      before: puts(),
      op: [
        OpKind.etcdTxn,
        [],
        [
          [StepKind.delete, "k/", "k0", false],
          [StepKind.put, "a", "", 0, 0],
        ],
        [],
      ],
      limits: { stateBytes: 1 },
    },
  },
};
