// @module-tag slow

import { describe, expect, onTestFinished, test, vi } from "vitest";

import { KvStore, OpKind, Refused, type WriteOp, QueryKind } from "../../../kvraft/internal.js";
import { ServerStream, StreamWatch } from "../../../kvraft/server/server-stream.js";
import {
  appended,
  beforeAppend,
  fromStored,
  LongText,
  toStored,
  undecoded,
} from "../../../kvraft/store/items/stored-value.js";
import { EventKind } from "../../../kvraft/stream-protocol.js";
import { SeededRandom, utf8Length } from "../../../runtime/index.js";
import { resolveNode } from "../../../server/config/config.js";
import { partOfMemory, stateLimitsOf } from "../../../server/config/state-limits.js";
import { openStore } from "../../../server/index.js";
import { NO_LIMITS } from "../../../service/internal.js";
import { simulate } from "../../../sim/index.js";
import { SEED, seedsOf } from "../../harness/runner/depth.js";

const KB = 1000;
const GB = 1e9;
const GIB = 2 ** 30;

function storeWith(limits: object) {
  const store = new KvStore();
  const context = { rules: 3, limits: { ...NO_LIMITS, historyBytes: 1 << 20, ...limits } };
  return { store, apply: (...op: WriteOp) => store.apply(op, context) };
}

describe("long text", () => {
  test.each(seedsOf(4))("reads back after any appends, and so does each earlier text (seed %i)", (seed) => {
    const random = new SeededRandom(seed);
    const letters = ["\ufeff", "x", "é", "€", "😀"].slice(seed === 1 ? 1 : 0, seed + 1);
    const piece = (length: number) => Array.from({ length }, () => letters[random.int(0, letters.length - 1)]).join("");
    const texts = [piece(100)];
    let stored = toStored(texts[0], utf8Length(texts[0]));
    for (let i = 0; i < 40; i++) {
      const added = piece([0, 1, 300, 9000][random.int(0, 3)]);
      texts.push(texts.at(-1) + added);
      stored = appended(stored, added, utf8Length(texts.at(-1)));
    }
    const restored = toStored(texts.at(-1), stored.byteLength);
    expect([stored, restored]).toEqual([expect.any(LongText), expect.any(LongText)]);
    for (const whole of [stored, restored]) {
      expect(texts.filter((text) => fromStored(beforeAppend(whole, text.length)) !== text)).toEqual([]);
    }
  });

  test("is unchanged by an append to an earlier text, as after a rollback", () => {
    const start = appended("x".repeat(2 * KB), "é", 2 * KB + 2).append("-");
    const texts = [start.append("a"), start.append("b"), start.prefix(2 * KB).append("c"), start];
    expect(texts.map((text) => String(text).slice(2 * KB))).toEqual(["é-a", "é-b", "c", "é-"]);
  });

  test("is copied by no reader of its bytes, and by few appends", () => {
    let stored = toStored("é".repeat(50 * KB), 100 * KB);
    const buffers = new Set();
    for (let i = 0; i < 1000; i++) {
      stored = stored.append("0123456789");
      for (const each of [stored, beforeAppend(stored, stored.length - 1)]) buffers.add(undecoded(each).buffer);
    }
    expect(buffers.size).toBe(1);
  });

  test("is decoded for a watch stream only when it is sent, and once for all long polls", async () => {
    const { store, apply } = storeWith({});
    const text = "é".repeat(2 * KB);
    const host = { store, queuedBytes: 0, onReady() {}, onEnded() {} };
    const watch = () => {
      const stream = new ServerStream(host, "", "", 1);
      stream.lagging.add(new StreamWatch(stream, 1, "k", 1));
      stream.catchUp(Infinity);
      return stream;
    };
    const decode = vi.spyOn(LongText.prototype, "toString");
    onTestFinished(() => decode.mockRestore());
    const synced = watch();
    apply(OpKind.put, "key", text);
    const late = watch();
    expect(decode).not.toHaveBeenCalled();
    for (const stream of [synced, late]) {
      expect(stream.reply(Infinity, () => null).events).toContainEqual([
        1,
        EventKind.changes,
        [1, ["key", text, 1, 1, 1]],
      ]);
    }
    decode.mockClear();
    const polls = ["k", "ke", "ke"].map((prefix) => store.query([QueryKind.changes, prefix, 2]));
    apply(OpKind.append, "key", "!");
    for (const poll of polls) expect(await poll).toEqual([3, [[2, ["key", `${text}!`, 2, 1, 2]]]]);
    expect(decode).toHaveBeenCalledOnce();
  });

  test("is text in every result, in the history and after a snapshot", () => {
    const { store, apply } = storeWith({});
    const text = "é".repeat(2 * KB);
    apply(OpKind.put, "k", text);
    apply(OpKind.append, "k", "!");
    const copy = new KvStore();
    void copy.restore(Array.from(store.snapshot(), (chunk) => new Uint8Array(chunk)));
    for (const each of [store, copy]) {
      expect(each.query("k")).toEqual([`${text}!`, 2]);
      expect(each.query([QueryKind.entry, "k", 1])).toEqual([1, ["k", text, 1, 1, 1]]);
      expect([...each.entries()]).toMatchObject([{ value: `${text}!` }]);
      expect(each.heapBytes).toBe(store.heapBytes);
    }
  });
});

describe("the limit on the heap", () => {
  test.each([
    ["text", "x".repeat(4 * KB)],
    ["bytes", new Uint8Array(4 * KB)],
  ])("leaves out long %s, which the limit on the whole state bounds", (_, value) => {
    const { store, apply } = storeWith({ stateBytes: 100 * KB, heapBytes: 12 * KB });
    const results = Array.from({ length: 30 }, (_, i) => apply(OpKind.put, `k${i}`, value));
    expect(store.bytes).toBeGreaterThan(95 * KB);
    expect(results.at(-1)).toEqual([Refused.stateBytes, expect.any(Number), 100 * KB]);
  });

  test.each<[string, (i: number) => WriteOp]>([
    ["short values", (i) => [OpKind.put, `k${i}`, "x".repeat(KB)]],
    ["long keys", (i) => [OpKind.put, `${i}`.padEnd(4 * KB), new Uint8Array(KB)]],
    ["leases", (i) => [OpKind.grant, i + 1, 1000]],
  ])("bounds %s", (_, write) => {
    const { store, apply } = storeWith({ stateBytes: 100 * KB, heapBytes: 10 * KB });
    const results = Array.from({ length: 30 }, (_, i) => apply(...write(i)));
    expect(results.at(-1)).toEqual([Refused.stateBytes, expect.any(Number), 10 * KB]);
    expect(store.heapBytes).toBeLessThanOrEqual(10 * KB);
  });

  test("counts nothing once all keys are deleted", () => {
    const { store, apply } = storeWith({});
    for (const value of ["short", "€".repeat(KB), new Uint8Array(KB), "x".repeat(KB)]) apply(OpKind.put, "k", value);
    apply(OpKind.append, "k", "x".repeat(KB));
    apply(OpKind.delete, "k");
    apply(OpKind.put, "k", "");
    expect([store.bytes, store.heapBytes]).toEqual([161, 161]);
  });
});

describe("the default limits", () => {
  const machine = { memoryBytes: 24 * GB, heapBytes: 3.9 * GIB };
  const limitsOf = (settings: object, runtime = machine) =>
    stateLimitsOf(resolveNode({ nodes: "1=127.0.0.1:1", myid: 1, ...settings }), runtime);

  test.each([
    ["text", "x".repeat(4096)],
    ["bytes", new Uint8Array(4096)],
  ])("hold 8 GiB of %s in values of 4 KiB on a machine with 24 GB", (_, value) => {
    const { store, apply } = storeWith({});
    apply(OpKind.put, "k".repeat(28), value);
    const keys = (8 * GIB) / 4096;
    expect(keys * store.bytes).toBeLessThan(limitsOf({}).stateBytes);
    expect(keys * store.heapBytes).toBeLessThan(limitsOf({}).heapBytes);
  });

  test("follow a container that is smaller than the heap", () => {
    expect(limitsOf({}, { ...machine, memoryBytes: GB }).stateBytes).toBeLessThan(GB / 2);
  });

  test("leave most of the memory to an application, but not less for the store than its heap holds", () => {
    const embedded = (runtime) => limitsOf({ maxMemoryBytes: partOfMemory(runtime, 4) }, runtime);
    expect(embedded(machine).stateBytes).toBeLessThan(machine.memoryBytes / 8);
    const { stateBytes, heapBytes } = embedded({ memoryBytes: 4 * GB, heapBytes: 2 * GB });
    expect(stateBytes).toBeGreaterThanOrEqual(heapBytes);
  });

  test("leave room for the log and the snapshots of a node without a disk, even if the heap holds more", () => {
    const diskless = (runtime) => limitsOf({ enableDataPersistence: false }, runtime);
    expect(diskless(machine).stateBytes).toBeLessThan(machine.memoryBytes / 7);
    const { stateBytes, heapBytes } = diskless({ memoryBytes: 4 * GB, heapBytes: 2 * GB });
    expect(stateBytes).toBeLessThan(heapBytes);
    expect(stateBytes).toBeLessThan((4 * GB) / 8);
  });

  test("give way to a maxStateBytes that is set", () => {
    expect(limitsOf({ maxStateBytes: 20 * GB })).toMatchObject({ stateBytes: 20 * GB });
    expect(limitsOf({ maxStateBytes: 20 * GB }).heapBytes).toBeUndefined();
  });
});

test("a store with a small heap takes long text up to its share of the memory", () =>
  simulate({ seed: SEED }, async (simulated) => {
    const runtime = { ...simulated, heapBytes: 8000 * KB, memoryBytes: 26_880 * KB };
    await using kv = await openStore({ runtime });
    const value = "x".repeat(20 * KB);
    let stored = 0;
    const fill = async () => {
      for (; ; stored += value.length) await kv.put(`k${stored}`, value);
    };
    await expect(fill()).rejects.toMatchObject({ code: "STORE_FULL" });
    expect(stored).toBeGreaterThan(1500 * KB);
    expect(stored).toBeLessThan(1700 * KB);
    expect(await kv.get("k0")).toBe(value);
  }));

test("long bytes are stored without a copy, unless they would retain a larger buffer", () => {
  const whole = new Uint8Array(100 * KB).fill(7);
  expect(toStored(whole, whole.length)).toBe(whole);
  const part = undecoded(toStored(whole.subarray(1), whole.length - 1)) as Uint8Array;
  expect([part.buffer.byteLength, part[0]]).toEqual([whole.length - 1, 7]);
});
