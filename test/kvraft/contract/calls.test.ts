// @module-tag slow
// The rules for all calls. These tests walk the table of calls, so a new call needs its example here.

import { expect, onTestFinished, test, vi } from "vitest";

import { CALLS } from "../../../kvraft/client/call-table.js";
import { KVClerk } from "../../../kvraft/client/facade.js";
import { withNodes } from "../../harness/sim/node-story.js";
import { onEveryClerk } from "./clerks.js";

const KEY = "t/k";
const LOCK = { token: expect.any(Number) };

/** The arguments of each call up to its options, and its result if KEY has the value "1". */
const EXAMPLES = {
  get: [[KEY], "1"],
  getJSON: [[KEY], 1],
  read: [[KEY], { value: "1" }],
  entry: [[KEY], { key: KEY, value: "1" }],
  delete: [[KEY], true],
  list: [["t/"], { entries: [{ key: KEY }], more: false }],
  scan: [["t/"], { key: KEY }],
  put: [[KEY, "2"], undefined],
  putJSON: [[KEY, [2]], undefined],
  putIf: [[KEY, "2", 0], { ok: false }],
  append: [[KEY, "2"], undefined],
  increment: [[KEY, 2], 3],
  touch: [[KEY, 600_000], true],
  deleteRange: [["t/"], 1],
  transaction: [[({ get }) => get(KEY)], "1"],
  compare: [[[], [["get", KEY]], []], { results: [{ value: "1" }] }],
  lease: [[], { signal: expect.anything() }],
  tryLock: [["t/lock"], LOCK],
  lock: [["t/lock"], LOCK],
  semaphore: [["t/permits", 2], LOCK],
  elect: [["t/lock", "me"], LOCK],
  withLock: [["t/lock"], "done"],
  watch: [["t/"], { changes: [{ key: KEY }] }],
  follow: [["t/"], { values: expect.any(Map) }],
  observe: [["t/lock"], null],
  every: [["t/job", 600_000, () => {}], { close: expect.any(Function) }],
  close: [[], undefined],
};
const NAMES = Object.keys(CALLS);
const STAYING_OPEN = NAMES.filter((name) => !CALLS[name].closes);

function argumentsOf(name: string, ...options: unknown[]): unknown[] {
  const [args] = EXAMPLES[name];
  if (name === "withLock") return [...args, ...options, () => "done"];
  if (name === "lease" && options.length === 0) return [{ folder: "t" }];
  return [...args, ...options];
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

test("each call has an example", () => {
  expect(Object.keys(EXAMPLES)).toEqual(NAMES);
});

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

onEveryClerk("a method works wherever it is passed, with its default timeout", async ({ kv, defaultTimeoutMs }) => {
  const ways = {
    destructured: (name, args) => kv[name].apply(undefined, args),
    spread: (name, args) => ({ ...kv })[name](...args),
    proxied: (name, args) => new Proxy(kv, {})[name](...args),
    inherited: (name, args) => Object.create(kv)[name](...args),
    "a callback": (name, args) => (args.length === 1 ? args.map(kv[name])[0] : kv[name](...args)),
  };
  for (const name of STAYING_OPEN) {
    const { optionsAt, waits } = CALLS[name];
    expect(kv[name].name).toBe(name);
    for (const [way, call] of Object.entries(ways)) {
      const result = await resultOf(name, kv, () => {
        using spy = vi.spyOn(KVClerk.prototype, name);
        const returned = call(name, argumentsOf(name));
        expect(spy.mock.calls[0][optionsAt]?.timeoutMs, `${name}, ${way}`).toBe(waits ? undefined : defaultTimeoutMs);
        return returned;
      });
      expect({ result }, `${name}, ${way}`).toMatchObject({ result: EXAMPLES[name][1] });
    }
  }
  const { close, [Symbol.asyncDispose]: dispose } = { ...kv };
  await close("SIGTERM", 15);
  await dispose();
  await expect(kv.get(KEY)).rejects.toMatchObject({ code: "CLOSED" });
});

onEveryClerk("a program reaches none of the package's own methods", async ({ kv }) => {
  const prototype = Object.getPrototypeOf(kv);
  expect(new Set(Reflect.ownKeys(prototype))).toEqual(new Set(["constructor", ...Reflect.ownKeys(CALLS)]));
  expect(Reflect.ownKeys(kv).filter((name) => !(name in CALLS) && name !== "backup")).toEqual([]);
  expect(Reflect.ownKeys(kv.constructor).sort()).toEqual(["length", "name", "prototype"]);
  expect([kv.constructor.name, prototype.put.name, prototype.put.length]).toEqual(["KVClerk", "put", 3]);
});

onEveryClerk("a spy sees the program's calls, and none that the Clerk makes itself", async ({ kv }) => {
  const seen = [];
  for (const name of STAYING_OPEN) {
    const method = kv[name];
    vi.spyOn(kv, name).mockImplementation((...args) => (seen.push(name), method(...args)));
  }
  await Promise.all([kv.withLock("t/lock", () => {}), kv.withLock("t/lock", () => kv.get(KEY))]);
  for await (const _ of kv.follow("t/")) break;
  expect(seen).toEqual(["withLock", "withLock", "get", "follow"]);
});

onEveryClerk("no argument is dropped", async ({ kv }) => {
  for (const name of NAMES) {
    const misspelt = { [`${CALLS[name].known[0]}s`]: 5 };
    for (const tail of [[misspelt], [50], [() => {}], [{}, "surplus"]]) {
      const call = async () => kv[name](...argumentsOf(name, ...tail));
      await expect(call(), name).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
    }
  }
  expect((await kv.list("t/", null)).entries).toEqual([]);
});

async function checkout(name: string, call): Promise<void> {
  if (CALLS[name].returns === "iterable") for await (const _ of call());
  else await call();
}

const leadsToCaller = (code: string) => ({ code, stack: expect.stringMatching(/at (async )?checkout /) });

onEveryClerk("the stack of a call that fails before it starts has the caller", async ({ kv }) => {
  await kv.put(KEY, "1");
  // The test runner raises Node's limit of ten frames.
  const { stackTraceLimit } = Error;
  onTestFinished(() => void (Error.stackTraceLimit = stackTraceLimit));
  Error.stackTraceLimit = 10;
  const limits = { ABORTED: { signal: AbortSignal.abort() }, TIMEOUT: { timeoutMs: 0 } };
  for (const name of STAYING_OPEN.filter((each) => CALLS[each].known.includes("timeoutMs"))) {
    for (const [code, limit] of Object.entries(limits)) {
      const ended = checkout(name, () => kv[name](...argumentsOf(name, limit)));
      await expect(ended, name).rejects.toMatchObject(leadsToCaller(code));
    }
  }
});

onEveryClerk("the stack of ABORTED and TIMEOUT has the caller", async ({ kv }) => {
  await kv.lock("t/lock");
  for (const name of STAYING_OPEN.filter((each) => CALLS[each].known.includes("signal"))) {
    // A read waits for this write, even in a store that could answer at once.
    const earlier = kv.deleteRange("t/");
    const controller = new AbortController();
    const ended = checkout(name, () => kv[name](...argumentsOf(name, { signal: controller.signal })));
    controller.abort();
    await expect(ended, name).rejects.toMatchObject(leadsToCaller("ABORTED"));
    await earlier;
  }
  const limit = { timeoutMs: 20 };
  for (const name of ["lock", "elect", "withLock"]) {
    const ended = checkout(name, () => kv[name](...argumentsOf(name, limit)));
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
      for (const name of NAMES.filter((each) => !CALLS[each].waits)) {
        const ended = checkout(name, () => kv[name](...argumentsOf(name)));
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
