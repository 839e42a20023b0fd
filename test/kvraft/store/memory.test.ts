// @module-tag slow

// STORE_FULL comes before the heap ends only if the store counts what V8 takes, and if the default limits fit into the
// heap together.
import { execFileSync } from "node:child_process";
import { fileURLToPath } from "node:url";

import { expect, test } from "vitest";

import { DEFAULT_HISTORY_BYTES, OpKind, type WriteOp } from "../../../kvraft/internal.js";
import { oldGenerationBytes } from "../../../runtime/memory/heap.js";
import { encode, MAX_FREE_POOL_BYTES } from "../../../runtime/index.js";
import { logLimitsOf, stateLimitsOf, withRoomForUncounted } from "../../../server/config/state-limits.js";
import { byDepth } from "../../harness/runner/depth.js";
import { stamped } from "../../harness/stamped-store.js";

const MIB = 1 << 20;
/** The revisions of a restored store are too large for V8's small integers, so its items take the most heap. */
const FLOOR = 1.8e15;

const COUNT = 5000;

const METER = fileURLToPath(new URL("heap-meter.mjs", import.meta.url));
/**
 * V8 compiles and discards code whenever it likes, partly on other threads, and that moves the used heap by hundreds of
 * kilobytes between two readings. These flags turn all of it off, which needs a new process. They do not change the
 * layout of objects.
 */
const EXACT_HEAP = ["--expose-gc", "--single-threaded", "--no-opt", "--no-sparkplug", "--no-flush-bytecode"];
/**
 * The stores of the size classes lie mostly in buffers, and filling them without optimized code would take too long.
 */
const EXACT_BUFFERS = ["--expose-gc", "--single-threaded", "--no-flush-bytecode"];

const CLASS_METER = fileURLToPath(new URL("class-meter.mjs", import.meta.url));

type Kind = [kind: string, writes: (i: number) => WriteOp[], historyBytes?: number];

/** Measures all kinds in one process, because its start costs more than most of them. Returns the figures by kind. */
function measure(kinds: readonly Kind[]): Map<string, { counted: number; freed: number }> {
  const loads = kinds.map(([, writes, historyBytes = 0]) => {
    const all = Array.from({ length: COUNT }, (_, i) => writes(i + 1)).flat();
    return new Uint8Array(encode([historyBytes, all.map((write) => new Uint8Array(encode(stamped(write, 1))))]));
  });
  const input = encode([FLOOR, loads]);
  const figures = JSON.parse(execFileSync(process.execPath, [...EXACT_HEAP, METER], { input, encoding: "utf8" }));
  return new Map(kinds.map(([kind], i) => [kind, figures[i]]));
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

const KINDS: Kind[] = [
  ["small keys", (i) => [put(i, "value")]],
  ["TTL keys", (i) => [[OpKind.putFor, keyOf(i), "value", idOf(i), 1e10]]],
  ["byte values", (i) => [put(i, new Uint8Array(64))]],
  ["two-byte text", (i) => [put(i, `${"x".repeat(200)}€`)]],
  ["long text", (i) => [put(i, "x".repeat(4096))]],
  ["text that appends make long", (i) => [put(i, "€".repeat(300)), [OpKind.append, keyOf(i), "y".repeat(2000)]]],
  ["long byte values", (i) => [put(i, new Uint8Array(4096))]],
  ["appended text", (i) => [put(i, "x".repeat(20)), [OpKind.append, keyOf(i), "y".repeat(20)]]],
  ["keys of one lease", (i) => [grant(0), put(i, "value", idOf(0))]],
  ["leases with two keys", (i) => [grant(i), put(i, "value", idOf(i)), put(-i, "value", idOf(i))]],
  [
    "TTL keys that share their lease",
    (i) => [[OpKind.putFor, keyOf(i), "value", idOf(i), 1e10], put(-i, "value", idOf(i))],
  ],
  ["locks", (i) => [[OpKind.putFor, `locks/${keyOf(i)}/a`, "", idOf(i), 1000, `locks/${keyOf(i)}/`]]],
  ["plain keys among the locks", (i) => [[OpKind.put, `locks/${keyOf(i)}/owner`, "value"]]],
  ["wait queues of two keys", (i) => ["a", "b"].map((name) => [OpKind.put, `locks/${keyOf(i)}/${name}`, ""])],
  ["long keys among the jobs", (i) => [[OpKind.put, `every/${keyOf(i).padEnd(500)}`, "value"]]],
  ["the history of deleted keys", (i) => [put(i, "value"), [OpKind.delete, keyOf(i)]], Infinity],
  ["the history of byte values", (i) => [put(i % 10, new Uint8Array(64))], Infinity],
];

let measured: ReturnType<typeof measure> | undefined;

test.each(KINDS)("the store counts the heap of %s", (kind, _, historyBytes = 0) => {
  measured ??= measure(KINDS);
  const { counted, freed } = measured.get(kind)!;
  // The history counts as the objects that a reader may decode from it, but it holds none, and neither does its index.
  if (historyBytes > 0) return expect(freed / counted).toBeLessThan(0.2);
  // The limits leave room for twice the count.
  expect(freed / counted).toBeGreaterThan(0.3);
  expect(freed / counted).toBeLessThan(kind.includes("share") ? 1.7 : 1.4);
});

/** The sizes of a key and a value: on both sides of each limit at which the store changes their form. */
const SIZE_CLASSES = byDepth(
  [
    [30, 100],
    [30, 1023],
    [160, 0],
    [512, 0],
    [512, 1023],
    [513, 0],
    [30, 1024],
  ],
  [16, 128, 160, 161, 512, 513].flatMap((key) => [0, 100, 500, 1023, 1024, 4096].map((value) => [key, value])),
);

test("each class of keys takes about what the store counts, after random deletes and after a refill", () => {
  const classes = SIZE_CLASSES.flatMap((sizes) => ["plain", "ttl", "lease"].map((kind) => [...sizes, kind]));
  const input = JSON.stringify([byDepth(600, 5000), classes]);
  const ratios = JSON.parse(
    execFileSync(process.execPath, [...EXACT_BUFFERS, CLASS_METER, input], { encoding: "utf8" }),
  );
  // A store is not full right after the deletes, so its pages may have more free space then.
  const fits = ([thinned, refilled]) => thinned < 1.35 && refilled < 1.15 && refilled > 0.3;
  const outliers = classes.flatMap((name, i) => (fits(ratios[i]) ? [] : `${name.join(" ")}: ${ratios[i].join(", ")}`));
  expect(outliers).toEqual([]);
});

test("only a default limit falls by the memory that the count leaves out, and only in a store that is filling", () => {
  const limits = { valueBytes: MIB, keys: Infinity, stateBytes: 3200, heapBytes: 1000 };
  const limitFor = (bytes, uncountedBytes, given = limits) =>
    withRoomForUncounted(given, { bytes, uncountedBytes }).stateBytes;
  expect([limitFor(3000, 0), limitFor(3000, 30), limitFor(1500, 500), limitFor(300, 100)]).toEqual([
    3200, 3200, 2400, 3200,
  ]);
  expect(limitFor(1500, 500, { ...limits, heapBytes: undefined })).toBe(3200);
});

test.each([
  ["Node 20", 176, "--max-old-space-size=128", 128],
  ["Node 26", 224, "--max-old-space-size=4096 --max_old_space_size=128", 128],
  ["a large young generation", 320, "--max-old-space-size=128 --max-semi-space-size=64", 128],
  ["a semi-space alone", 4864, "--max-semi-space-size=256", 4096],
  ["a semi-space that V8 rounds up", 640, "--max-semi-space-size=1 --max_semi_space_size=100", 256],
  ["a semi-space that is not in force", 4288, "--max-semi-space-size=2048", 4096],
  ["a semi-space and a percentage", 896, "--max-old-space-size-percentage=10 --max-semi-space-size=256", 128],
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

test.each([256, 1024, 24_576])(
  "a full node of %i MiB has room for its two buffer pools during a snapshot",
  (memory) => {
    const config = { groups: ["kv"], maxValueBytes: MIB, maxHistoryBytes: DEFAULT_HISTORY_BYTES };
    const { stateBytes } = stateLimitsOf(config, { heapBytes: 4096 * MIB, memoryBytes: memory * MIB });
    // The manual gives this formula, so the pools must not lower the limit.
    expect(stateBytes).toBe(Math.floor(0.4 * ((memory - 128) * MIB)));
    const processBytes = 96 * MIB;
    expect(2 * stateBytes + 2 * MAX_FREE_POOL_BYTES + processBytes).toBeLessThan(memory * MIB);
  },
);
