import { expect, onTestFinished, test, vi } from "vitest";

import { coreOf } from "../../../kvraft/client/core.js";
import { withDefaultTimeout } from "../../../kvraft/internal.js";
import { countKeys, openStore } from "../../../server/index.js";
import { scratch } from "../../harness/process/nodes.js";

const KEYS = ["a", "a/1", "a/2", "a/3", "a/\uffff", "a/\u{10000}", "b"];

test.each([
  [undefined, 5],
  [{ from: null, after: null, before: null }, 5],
  [{ from: "a/2" }, 4],
  [{ after: "a/\uffff" }, 1],
  [{ after: "a/1", before: "a/\u{10000}" }, 3],
  [{ from: "a/3", before: "a/2" }, 0],
])("a store and a program's own Clerk count %j alike", async (bounds, count) => {
  await using kv = await openStore();
  for (const key of KEYS) await kv.put(key, "");
  for (const clerk of [kv, { ...kv }]) expect(await countKeys(clerk, "a/", bounds)).toBe(count);
});

test("a count keeps its bounds through a wrapper whose scan drops them", async () => {
  await using kv = await openStore();
  for (const key of KEYS) await kv.put(key, "");
  const scan: typeof kv.scan = (prefix) => kv.scan(prefix);
  expect(await countKeys({ ...kv, scan }, "a/", { from: "a/2" })).toBe(4);
});

test("a count fetches one key with one request, for the owner of a shared store and for a guest", async () => {
  const options = { dataDir: scratch(), shared: true };
  await using owner = await openStore(options);
  await using guest = await openStore(options);
  await Promise.all(KEYS.map((key) => owner.put(key, "")));
  for (const kv of [owner, guest]) {
    const query = vi.spyOn(coreOf(kv).client, "query");
    expect(await countKeys(kv, "")).toBe(KEYS.length);
    expect(query.mock.settledResults.map(({ value: [, rows] }) => rows.length)).toEqual([1]);
  }
});

test.each(["a proxy", "a replaced method"])("a count leaves no empty list in the cache of %s", async (kind) => {
  await using kv = await openStore();
  await kv.put("a", "");
  const original = { ...kv };
  let cached: ReturnType<typeof kv.list> | undefined;
  const list: typeof kv.list = (prefix, options) => (cached ??= original.list(prefix, options));
  const wrapper =
    kind === "a proxy"
      ? new Proxy(kv, { get: (_, name) => (name === "list" ? list : Reflect.get(kv, name)) })
      : Object.assign(kv, { list });
  expect(await countKeys(wrapper, "")).toBe(1);
  expect((await wrapper.list("")).entries).toHaveLength(1);
});

test("a count scans if the Clerk's scan is replaced", async () => {
  await using kv = await openStore();
  using _ = vi.spyOn(kv, "scan").mockImplementation(async function* () {
    yield { key: "stub" };
  });
  expect(await countKeys(kv, "")).toBe(1);
});

test("a count obeys the default timeout, its own timeout and its signal", async () => {
  await using kv = withDefaultTimeout(await openStore(), 0);
  await expect(countKeys(kv, "")).rejects.toThrow("countKeys did not finish within 0 ms");
  expect(await countKeys(kv, "", { timeoutMs: Infinity })).toBe(0);
  const aborted = { timeoutMs: Infinity, signal: AbortSignal.abort() };
  await expect(countKeys(kv, "", aborted)).rejects.toMatchObject({ code: "ABORTED" });
  await expect(countKeys(kv, "", { timeoutMs: -1 })).rejects.toThrow("timeoutMs must be");
});

test("a count omits the keys that have expired under fake timers", async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  await using kv = await openStore();
  for (const key of KEYS) await kv.put(key, "", key.startsWith("a/") ? { ttlMs: 60_000 } : {});
  vi.advanceTimersByTime(120_000);
  expect(await countKeys(kv, "")).toBe(2);
});
