// @module-tag quick

import { expect, test } from "vitest";

import { ApplyChannel } from "../../consensus/apply-channel.js";
import { makeEntry, EntryType } from "../../consensus/core/index.js";
import { encode, realRuntime } from "../../runtime/index.js";

test("a long log is delivered in time slices, and the event loop runs between them", async () => {
  const turns: (() => void)[] = [];
  const commitIndex = 1000;
  const data = encode("command");
  const log = { commitIndex, log: { lastIncludedIndex: 0, entryAt: () => makeEntry(1, EntryType.command, data) } };
  // Each clock reading advances time by a millisecond.
  let now = 0;
  const clock = { ...realRuntime().clock, now: () => now++ };
  const channel = new ApplyChannel(log, 0, { clock, atTickEnd: (fn) => void turns.push(fn) });
  const seen: number[] = [];
  const consumed = (async () => {
    for await (const { index } of channel) seen.push(index);
  })();
  const perTurn: number[] = [];
  for (let before = 0; seen.length < commitIndex; before = seen.length) {
    // Drain the microtask queue.
    await new Promise(setImmediate);
    perTurn.push(seen.length - before);
    // More entries are committed, which does not end the pause.
    const soFar = seen.length;
    channel.wake();
    await new Promise(setImmediate);
    expect(seen).toHaveLength(soFar);
    turns.shift()?.();
  }
  expect(seen).toEqual(Array.from({ length: commitIndex }, (_, i) => i + 1));
  expect(Math.max(...perTurn)).toBeLessThanOrEqual(6);
  expect(channel.appliedIndex).toBe(commitIndex);
  channel.close();
  await consumed;
});

test("large commands are decoded one at a time, so that a replay does not fill the heap", () => {
  const entry = makeEntry(1, EntryType.command, encode("x".repeat(1 << 20)));
  let decoded = 0;
  const log = { commitIndex: 100, log: { lastIncludedIndex: 0, entryAt: () => (decoded++, entry) } };
  const channel = new ApplyChannel(log, 0, { clock: realRuntime().clock });
  expect([channel.poll()?.index, channel.poll()?.index, decoded]).toEqual([1, 2, 2]);
});
