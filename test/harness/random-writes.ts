import { OpKind, QueryKind, type Query, type SimpleOp, type WriteOp } from "../../kvraft/internal.js";
import type { Random } from "../../runtime/index.js";
import { pick, randomText, randomValue } from "./contents.js";

const PREFIXES = ["", "a/", "b/", "locks/x/", "locks/x/y/"];
const keyOf = (random: Random): string => `${pick(random, PREFIXES)}${random.int(0, 6)}`;
const leaseOf = (random: Random): number => random.int(1, 12);

function simpleOp(random: Random, maxBytes: number): SimpleOp {
  const key = keyOf(random);
  return pick<SimpleOp>(random, [
    [OpKind.put, key, randomText(random, maxBytes)],
    [OpKind.put, key, randomValue(random, maxBytes)],
    [OpKind.put, key, "leased", leaseOf(random)],
    [OpKind.append, key, randomText(random, maxBytes)],
    [OpKind.append, key, "yz"],
    [OpKind.putIf, key, "if", 0],
    [OpKind.delete, key],
    random.next() < 0.3
      ? [OpKind.deleteRange, pick(random, PREFIXES), pick(random, ["", "a/1"]), pick(random, ["", "b/5"])]
      : [OpKind.delete, key],
  ]);
}

/** One random write on a few keys and leases, or now and then enough keys for a lazy deleteRange. */
export function randomWrites(random: Random, maxBytes = 300): WriteOp[] {
  if (random.next() < 0.02) {
    const prefix = pick(random, PREFIXES);
    return Array.from({ length: 600 }, (_, i): WriteOp => {
      const key = `${prefix}${(i * 7919) % 600}`;
      return i % 50 === 0 ? [OpKind.putFor, key, "", 100 + i, 1000] : [OpKind.put, key, "bulk"];
    });
  }
  const steps = Array.from({ length: random.int(1, 4) }, () => simpleOp(random, maxBytes));
  return [
    pick<WriteOp>(random, [
      simpleOp(random, maxBytes),
      simpleOp(random, maxBytes),
      [OpKind.transaction, [], steps, []],
      [OpKind.transaction, [], steps, []],
      [OpKind.grant, leaseOf(random), 1000],
      [OpKind.revoke, pick(random, [leaseOf(random), 150])],
      [OpKind.putFor, keyOf(random), "ttl", leaseOf(random), 1000, pick(random, PREFIXES)],
    ]),
  ];
}

/** A read of the present or the past. `hasChanges`: also a watch from a past revision. */
export function randomQuery(random: Random, revision: number, hasChanges: boolean): Query {
  const at = Math.max(0, revision - pick(random, [0, 3, 50, 700]));
  return pick<Query>(random, [
    [QueryKind.entry, keyOf(random), at],
    [QueryKind.list, pick(random, PREFIXES), "", "", pick(random, [3, 40]), false, at],
    hasChanges ? [QueryKind.changes, pick(random, PREFIXES), Math.max(1, at)] : [QueryKind.renewLease, leaseOf(random)],
  ]);
}
