// @module-tag slow
// Bytes belong to their holder: a caller may change, or give away, both those that it passes and those that it gets.

import { runInNewContext } from "node:vm";

import { expect, onTestFinished, test, vi } from "vitest";

import type { Clerk } from "../../../kvraft/index.js";
import { openStore } from "../../../server/index.js";
import { TestNodes } from "../../harness/process/nodes.js";
import { pinned } from "../../harness/runner/variants.js";
import { onEveryClerk } from "./clerks.js";

const foreignBytes = (length: number): Uint8Array => runInNewContext(`new Uint8Array(${length}).fill(1)`);

/** Detaches the buffer of some bytes, as a web stream does, and returns all that it held. */
function takeOver({ buffer }: Uint8Array): Buffer {
  return Buffer.from(structuredClone(buffer, { transfer: [buffer] }));
}

async function expectCopiedAtCall(kv: Clerk, bytes: Uint8Array, beforeCalls = () => {}): Promise<void> {
  await kv.deleteRange("t/");
  await kv.transaction(async (tx) => {
    tx.put("t/d", bytes.fill(1));
    bytes.fill(2);
  });
  bytes.fill(1);
  beforeCalls();
  const calls = [
    kv.put("t/a", bytes),
    kv.put("t/b", bytes, { ttlMs: 600_000 }),
    kv.putIf("t/c", bytes, 0),
    kv.compare([["t/d", "value", "=", bytes]], [["put", "t/e", bytes]]),
  ];
  bytes.fill(2);
  await Promise.all(calls);
  const { entries } = await kv.list("t/");
  expect(entries.map(({ value }) => value[0])).toEqual([1, 1, 1, 1, 1]);
}

onEveryClerk("bytes of any realm are copied at the call", async ({ kv }) => {
  for (const bytes of [Buffer.from([1]), foreignBytes(1)]) await expectCopiedAtCall(kv, bytes);
});

test("bytes are copied at a call that waits for fake time", async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  await using kv = await openStore();
  await kv.put("expiring", "", { ttlMs: 30_000 });
  await expectCopiedAtCall(kv, Uint8Array.of(1), () => vi.advanceTimersByTime(60_000));
});

onEveryClerk("each value that a caller gets has a buffer of its own", pinned("on disk"), async ({ kv }) => {
  for (const length of [3, 2000]) {
    const bytes = Buffer.alloc(length, 1);
    const consume = ({ value }) => expect(takeOver(value).toString("hex")).toBe(bytes.toString("hex"));
    const key = `t/${length}`;
    const { revision } = await kv.list(key);
    const streams = [kv.watch(key, { from: revision + 1 }), kv.watch(key, { from: revision + 1 }), kv.follow(key)];
    const readers = streams.map(async (stream) => {
      for await (const { changes, values } of stream) {
        if (changes.length === 0) continue;
        consume(changes[0].entry);
        if (values !== undefined) consume({ value: values.get(key) });
        return;
      }
    });
    await kv.transaction(async (tx) => {
      tx.put(key, bytes);
      consume(await tx.entry(key));
      consume((await tx.list(key)).entries[0]);
    });
    await Promise.all(readers);
    await kv.transaction(async (tx) => {
      (await Promise.all([tx.entry(key), tx.entry(key)])).forEach(consume);
      consume((await tx.list(key)).entries[0]);
    });
    const get = ["get", key];
    (await kv.compare([], [get, get])).results.forEach(consume);
    const { entries, revision: at } = await kv.list(key);
    consume(entries[0]);
    await kv.put("t/other", "");
    consume((await kv.list(key, { at })).entries[0]);
    for await (const entry of kv.scan(key)) consume(entry);
    (await Promise.all([kv.entry(key), kv.entry(key)])).forEach(consume);
  }
});

test("a state machine owns its arguments, its client the results, and a backup's reader the chunks", async () => {
  const measure = (parts) => parts.map((part) => foreignBytes(takeOver(part).length));
  const machine = { apply: measure, query: measure, snapshot: () => [foreignBytes(1)], restore: () => {} };
  const nodes = await TestNodes.prepare(2);
  await Promise.all([1, 2].map((id) => nodes.start(id, { stateMachines: { machine: { ...machine } } })));
  for (const node of [nodes.node(1), nodes.node(2)]) {
    for (const call of ["submit", "query"]) {
      const results = await node.rsm("machine")[call]([foreignBytes(2), Buffer.from("abc")]);
      expect(results.map((result) => takeOver(result).length)).toEqual([2, 3]);
    }
    await node.clerk.put("a", "1");
    for (const options of [{}, { format: "etcd" }]) {
      for await (const chunk of node.backup(options)) expect(chunk.length).toBe(takeOver(chunk).length);
    }
  }
});
