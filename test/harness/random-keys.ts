// Random commands and queries whose keys sort differently as UTF-16 and as bytes.
import { OpKind, QueryKind, type Query, type WriteOp } from "../../kvraft/internal.js";
import type { Random } from "../../runtime/index.js";

/** The last two are escapes, which stand for bytes that are not UTF-8 from cluster version 2 on. */
const CHARACTERS = ["a", "é", "\ud7ff", "\ue000", "，", "\uffff", "😀", "\u{10ffff}", "\u{10fe80}", "\u{10feff}"];

export function randomKey(random: Random, maxLength = 2): string {
  return Array.from({ length: random.int(0, maxLength) }, () => CHARACTERS[random.int(0, CHARACTERS.length - 1)]).join(
    "",
  );
}

function randomSpan(random: Random): [prefix: string, from: string, to: string] {
  const prefix = randomKey(random, 1);
  return [prefix, prefix + randomKey(random, 1), random.next() < 0.5 ? "" : prefix + randomKey(random)];
}

/** Returns one random write, or now and then enough puts for a lazy deleteRange. Leases 1 to 3 are shared. */
export function randomKeyWrites(random: Random): WriteOp[] {
  const key = randomKey(random);
  if (random.next() < 0.01) return Array.from({ length: 520 }, (_, i) => [OpKind.put, `${key}${i}`, ""]);
  const lease = random.int(1, 3);
  const writes: WriteOp[] = [
    [OpKind.put, key, "plain"],
    [OpKind.put, key, "leased", lease],
    [OpKind.append, key, "+"],
    [OpKind.putFor, key, "own", random.int(10, 2 ** 30), 1000],
    [OpKind.delete, key],
    [OpKind.transaction, [[key, 0, ">", 0]], [[OpKind.get, key]], [[OpKind.put, key, "new"]]],
    random.next() < 0.7 ? [OpKind.grant, lease, 1000] : [OpKind.revoke, lease],
    random.next() < 0.7 ? [OpKind.put, key, "again"] : [OpKind.deleteRange, ...randomSpan(random)],
  ];
  return [writes[random.int(0, writes.length - 1)]!];
}

/** Returns a list at the latest revision or an earlier one. */
export function randomKeyQuery(random: Random, revision: number): Query & { 0: typeof QueryKind.list } {
  const at = Math.max(0, revision - [0, 5, 200][random.int(0, 2)]!);
  return [QueryKind.list, ...randomSpan(random), 20, false, at];
}
