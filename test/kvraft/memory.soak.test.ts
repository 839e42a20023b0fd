// STORE_FULL comes before the heap ends only if the store counts what V8 takes, and if the default limits fit into the heap
// together.
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { expect, test } from "vitest";

import { DEFAULT_HISTORY_BYTES, KvStore, OpKind, type WriteOp } from "../../kvraft/index.js";
import { rebasedSnapshot } from "../../kvraft/store/rebase.js";
import { oldGenerationBytes } from "../../runtime/heap.js";
import { decode, encode } from "../../runtime/index.js";
import { logLimitsOf, stateLimitsOf } from "../../server/config/state-limits.js";
import { NO_LIMITS } from "../../service/index.js";

setFlagsFromString("--expose-gc");
const collectGarbage = runInNewContext("gc") as () => void;
const MIB = 1 << 20;
/**
 * The revisions of a restored store are too large for V8's small integers. Once one store has them, V8 boxes these fields in all
 * stores of the process. So each case uses a restored store, whatever has run before it, and subtracts the boxes.
 */
const FLOOR = 1.8e15;
const BOXED_NUMBER_BYTES = 16;

function usedHeap(): number {
  collectGarbage();
  return process.memoryUsage().heapUsed;
}

const keyOf = (i: number): string => `key/${(Math.imul(i, 2654435761) >>> 0).toString(16)}`;
/** Lease ids are as large as the random ones of real clients, which V8 boxes. */
const idOf = (i: number): number => 2 ** 50 + i;
const put = (i: number, value: string | Uint8Array, ...lease: [] | [number]): WriteOp => [
  OpKind.put,
  keyOf(i),
  value,
  ...lease,
];
const grant = (i: number): WriteOp => [OpKind.grant, idOf(i), 1e10, "a-user-with-a-long-name"];

test.each<[kind: string, writes: (i: number) => WriteOp[], historyBytes?: number]>([
  ["small keys", (i) => [put(i, "value")]],
  ["TTL keys", (i) => [[OpKind.putFor, keyOf(i), "value", idOf(i), 1e10]]],
  ["byte values", (i) => [put(i, new Uint8Array(64))]],
  ["two-byte text", (i) => [put(i, `${"x".repeat(200)}€`)]],
  ["appended text", (i) => [put(i, "x".repeat(20)), [OpKind.append, keyOf(i), "y".repeat(20)]]],
  ["keys of one lease", (i) => [grant(0), put(i, "value", idOf(0))]],
  ["leases with two keys", (i) => [grant(i), put(i, "value", idOf(i)), put(-i, "value", idOf(i))]],
  [
    "TTL keys that share their lease",
    (i) => [[OpKind.putFor, keyOf(i), "value", idOf(i), 1e10], put(-i, "value", idOf(i))],
  ],
  ["locks", (i) => [[OpKind.putFor, `locks/${keyOf(i)}/a`, "", idOf(i), 1000, `locks/${keyOf(i)}/`]]],
  ["the history of deleted keys", (i) => [put(i, "value"), [OpKind.delete, keyOf(i)]], Infinity],
  ["the history of byte values", (i) => [put(i % 10, new Uint8Array(64))], Infinity],
])("the store counts the heap of %s", (kind, writes, historyBytes = 0) => {
  const by = { rules: 2, limits: { ...NO_LIMITS, historyBytes } };
  const filled = (count: number): KvStore => {
    const store = new KvStore();
    void store.restore([...rebasedSnapshot(new KvStore(), FLOOR, new Set())]);
    // Writes come from the log, so that no two share a value.
    for (let i = 1; i <= count; i++) for (const op of writes(i)) store.apply(decode(encode(op)) as WriteOp, by);
    return store;
  };
  // Compiled code takes heap too, so the measurement is of what freeing the store gives back.
  const measure = () => {
    const stores = [filled(5000)];
    const counted = stores.map((store) => (store.history.index(), store.bytes + store.historyBytes))[0]!;
    // An item has three revisions or versions, and a change in the history has one more.
    const numbers = stores.map(({ size, revision }) => (historyBytes > 0 ? 3 * 5000 + revision - FLOOR : 3 * size))[0]!;
    const before = usedHeap();
    stores.pop();
    const freed = before - usedHeap();
    return { restored: freed / counted, ordinary: (freed - numbers * BOXED_NUMBER_BYTES) / counted };
  };
  // The limits leave room for twice the count. The count omits the list of a lease's keys and the index of the history.
  const most = kind.includes("share") || historyBytes > 0 ? 1.7 : 1.4;
  const isPlausible = ({ ordinary, restored }: ReturnType<typeof measure>): boolean =>
    ordinary > 0.3 && ordinary < most && restored < 2;
  // V8 may free or compile code between the two readings, which spoils that measurement.
  let ratio = measure();
  for (let tries = 1; tries < 4 && !isPlausible(ratio); tries++) ratio = measure();
  expect(ratio).toSatisfy(isPlausible);
});

test.each([
  ["Node 20", 176, "--max-old-space-size=128", 128],
  ["Node 26", 224, "--max-old-space-size=4096 --max_old_space_size=128", 128],
  ["a large young generation", 320, "--max-old-space-size=128 --max-semi-space-size=64", 128],
  ["a percentage", 320, "--max-old-space-size-percentage=10", 128],
  ["no flag", 4288, "", 4096],
])("the young generation is no room for the store: %s", (_, limit, flags, old) => {
  expect(oldGenerationBytes(limit * MIB, flags)).toBe(old * MIB);
});

test.each([
  [128, 1, DEFAULT_HISTORY_BYTES],
  [256, 16, DEFAULT_HISTORY_BYTES],
  [4096, 100, DEFAULT_HISTORY_BYTES],
  [4096, 1, 1024 * MIB],
])("a heap of %i MiB holds %i full groups while they take snapshots", (heap, count, maxHistoryBytes) => {
  const groups = Array.from({ length: count }, (_, i) => `g${i}`);
  const config = { groups, maxValueBytes: MIB, maxStateBytes: undefined, maxKeys: undefined, maxHistoryBytes };
  const { stateBytes, historyBytes = 0 } = stateLimitsOf(config, { heapBytes: heap * MIB });
  const { maxLogEntries, keptLogBytes } = logLimitsOf(config, { heapBytes: heap * MIB });
  const logBytes = 256 * (maxLogEntries + keptLogBytes / 32);
  expect(count * (2 * (stateBytes + historyBytes) + logBytes)).toBeLessThan((heap - 32) * MIB);
});
