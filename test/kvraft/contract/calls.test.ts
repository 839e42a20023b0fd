// @module-tag slow
// The rules for all calls. These tests walk the samples of the calls.

import { expect, onTestFinished, test, vi } from "vitest";

import { CALLS } from "../../../kvraft/client/call-table.js";
import { spyOnBody } from "../../harness/clerk-spy.js";
import { pinned } from "../../harness/runner/variants.js";
import { CALL_SAMPLES, sampleArguments, type CallSample } from "../../harness/samples.js";
import { withNodes } from "../../harness/sim/node-story.js";
import { onEveryClerk } from "./clerks.js";

const KEY = "t/k";
const OPERANDS = { key: KEY, value: "2", prefix: "t/", name: "t/lock" };

type Example = readonly [name: string, sample: CallSample];

/** The first two only read, and so take another path than their samples. */
const EXAMPLES: Example[] = [
  ["transaction", { ...CALL_SAMPLES.transaction, args: () => [({ get }) => get(KEY)], result: "1" }],
  ["compare", { ...CALL_SAMPLES.compare, args: () => [[], [["get", KEY]], []], result: { results: [{ value: "1" }] } }],
  ...Object.entries(CALL_SAMPLES),
];
const STAYING_OPEN = EXAMPLES.filter(([name]) => !CALLS[name].closes);

function argumentsOf(name: string, sample: CallSample, ...options: unknown[]): unknown[] {
  if (name === "lease" && options.length === 0) return [{ folder: "t" }];
  return sampleArguments(sample, OPERANDS, ...options);
}

/** Returns a call's result or its first item, and ends what the call has begun. */
async function resultOf(name: string, kv, call) {
  await kv.put(KEY, "1");
  const result = await call();
  if (CALLS[name].returns !== "iterable") {
    await (result?.release?.() ?? result?.close?.());
    return result;
  }
  const iterator = result[Symbol.asyncIterator]();
  const [{ value }] = await Promise.all([iterator.next(), name === "watch" && kv.put(KEY, "2")]);
  await iterator.return();
  return value;
}

onEveryClerk("missing keys, empty values and versions", async ({ kv }) => {
  expect([await kv.get(KEY), await kv.read(KEY), await kv.delete(KEY)]).toEqual(["", null, false]);
  expect(await kv.putIf(KEY, "no", 1)).toEqual({ ok: false, version: 0 });
  expect(await kv.putIf(KEY, "a", 0)).toEqual({ ok: true, version: 1 });
  expect(await kv.putIf(KEY, "b", 0)).toEqual({ ok: false, version: 1 });
  await kv.append(KEY, "b");
  await kv.put("t/empty", "");
  expect(await kv.read(KEY)).toEqual({ value: "ab", version: 2 });
  expect(await kv.read("t/empty")).toEqual({ value: "", version: 1 });
  expect([await kv.delete(KEY), await kv.get(KEY)]).toEqual([true, ""]);
});

onEveryClerk(
  "a method works wherever it is passed, with its default timeout",
  pinned("connect with a default timeout", "a store with a default timeout", "a shared store's owner"),
  async ({ kv, defaultTimeoutMs }) => {
    const ways = {
      destructured: (name, args) => kv[name].apply(undefined, args),
      spread: (name, args) => ({ ...kv })[name](...args),
      proxied: (name, args) => new Proxy(kv, {})[name](...args),
      inherited: (name, args) => Object.create(kv)[name](...args),
      "a callback": (name, args) => (args.length === 1 ? args.map(kv[name])[0] : kv[name](...args)),
    };
    for (const [name, sample] of STAYING_OPEN) {
      const { optionsAt, waits } = CALLS[name];
      expect(kv[name].name).toBe(name);
      for (const [way, call] of Object.entries(ways)) {
        const result = await resultOf(name, kv, () => {
          using spy = spyOnBody(name);
          const returned = call(name, argumentsOf(name, sample));
          expect(spy.mock.calls[0][optionsAt]?.timeoutMs, `${name}, ${way}`).toBe(waits ? undefined : defaultTimeoutMs);
          return returned;
        });
        expect({ result }, `${name}, ${way}`).toMatchObject({ result: sample.result });
      }
    }
    const { close, [Symbol.asyncDispose]: dispose } = { ...kv };
    await close("SIGTERM", 15);
    await dispose();
    await expect(kv.get(KEY)).rejects.toMatchObject({ code: "CLOSED" });
  },
);

onEveryClerk("a program reaches none of the package's own methods", async ({ kv }) => {
  expect(Reflect.ownKeys(Object.getPrototypeOf(kv))).toEqual(["constructor"]);
  expect(Reflect.ownKeys(kv).filter((name) => !(name in CALLS) && name !== "backup")).toEqual([]);
  expect(Reflect.ownKeys(kv.constructor).sort()).toEqual(["length", "name", "prototype"]);
  expect(kv.constructor.name).toBe("KVClerk");
});

onEveryClerk("a spy sees the program's calls, and none that the Clerk makes itself", async ({ kv }) => {
  const seen = [];
  for (const name of Object.keys(CALLS).filter((each) => !CALLS[each].closes)) {
    const method = kv[name];
    vi.spyOn(kv, name).mockImplementation((...args) => (seen.push(name), method(...args)));
  }
  await Promise.all([kv.withLock("t/lock", () => {}), kv.withLock("t/lock", () => kv.get(KEY))]);
  for await (const _ of kv.follow("t/")) break;
  expect(seen).toEqual(["withLock", "withLock", "get", "follow"]);
});

onEveryClerk("no argument is dropped", async ({ kv }) => {
  for (const [name, sample] of STAYING_OPEN) {
    const misspelt = { [`${CALLS[name].known[0]}s`]: 5 };
    for (const tail of [[misspelt], [50], [() => {}], [{}, "surplus"]]) {
      const call = async () => kv[name](...argumentsOf(name, sample, ...tail));
      await expect(call(), name).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
    }
  }
  expect((await kv.list("t/", null)).entries).toEqual([]);
});

async function checkout(name: string, call): Promise<void> {
  if (CALLS[name].returns === "iterable") {
    for await (const _ of call());
  } else {
    await call();
  }
}

const leadsToCaller = (code: string) => ({ code, stack: expect.stringMatching(/at (async )?checkout /) });

onEveryClerk("the stack of a call that fails before it starts has the caller", async ({ kv }) => {
  await kv.put(KEY, "1");
  // The test runner raises Node's limit of ten frames.
  const { stackTraceLimit } = Error;
  onTestFinished(() => void (Error.stackTraceLimit = stackTraceLimit));
  Error.stackTraceLimit = 10;
  const limits = { ABORTED: { signal: AbortSignal.abort() }, TIMEOUT: { timeoutMs: 0 } };
  for (const [name, sample] of STAYING_OPEN.filter(([each]) => CALLS[each].known.includes("timeoutMs"))) {
    for (const [code, limit] of Object.entries(limits)) {
      const ended = checkout(name, () => kv[name](...argumentsOf(name, sample, limit)));
      await expect(ended, name).rejects.toMatchObject(leadsToCaller(code));
    }
  }
});

onEveryClerk("the stack of ABORTED and TIMEOUT has the caller", pinned("the simulator"), async ({ kv }) => {
  await kv.lock("t/lock");
  for (const [name, sample] of STAYING_OPEN.filter(([each]) => CALLS[each].known.includes("signal"))) {
    // A read waits for this write, even in a store that could answer at once.
    const earlier = kv.deleteRange("t/");
    const controller = new AbortController();
    const ended = checkout(name, () => kv[name](...argumentsOf(name, sample, { signal: controller.signal })));
    controller.abort();
    await expect(ended, name).rejects.toMatchObject(leadsToCaller("ABORTED"));
    await earlier;
  }
  const limit = { timeoutMs: 20 };
  for (const name of ["lock", "elect", "withLock"]) {
    const ended = checkout(name, () => kv[name](...argumentsOf(name, CALL_SAMPLES[name], limit)));
    await expect(ended, name).rejects.toMatchObject(leadsToCaller("TIMEOUT"));
  }
  const stuck = checkout("transaction", () => kv.transaction(() => new Promise(() => {}), limit));
  await expect(stuck).rejects.toMatchObject(leadsToCaller("TIMEOUT"));
});

test("while the store is down, the default timeout ends each call that does not wait, and leads to its caller", () =>
  withNodes(
    async (cluster) => {
      await cluster.start(1);
      const kv = cluster.connect({ timeoutMs: 2000 }).clerk;
      await kv.put(KEY, "1");
      cluster.crash(1);
      for (const [name, sample] of EXAMPLES.filter(([each]) => !CALLS[each].waits)) {
        const ended = checkout(name, () => kv[name](...argumentsOf(name, sample)));
        await expect(ended, name).rejects.toMatchObject(leadsToCaller("TIMEOUT"));
      }
    },
    { nodes: 1 },
  ));

onEveryClerk("a read sees the earlier pending writes of its key, and no later one", async ({ kv }) => {
  const writes = [() => kv.put(KEY, "1"), () => kv.append(KEY, "0"), () => kv.increment(KEY), () => kv.delete(KEY)];
  const rounds = await Promise.all(writes.map((write) => Promise.all([write(), kv.get(KEY), kv.read(KEY)])));
  expect(rounds.map(([, value]) => value)).toEqual(["1", "10", "11", ""]);
  expect(rounds.map(([, , read]) => read?.value)).toEqual(["1", "10", "11", undefined]);
});
