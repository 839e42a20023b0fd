import { AsyncLocalStorage } from "node:async_hooks";
import { tracingChannel } from "node:diagnostics_channel";

import { describe, expect, onTestFinished, test } from "vitest";

import { KeyvKvraft } from "../../../adapters/keyv.js";
import { CALLS } from "../../../kvraft/client/call-table.js";
import { countKeys, openStore } from "../../../server/index.js";

const channel = tracingChannel("kvraft:call");

/** Opens a store, and returns it with the calls that have begun and those that have ended. */
async function traced() {
  const kv = await openStore();
  const begun = [];
  const ended = [];
  const listeners = { start: (call) => begun.push(call.method), asyncEnd: (call) => ended.push(call) };
  channel.subscribe(listeners as never);
  onTestFinished(async () => {
    channel.unsubscribe(listeners as never);
    await kv.close();
  });
  return { kv, begun, ended };
}

describe("the tracing channel kvraft:call", () => {
  test("has a call's method, key, and result or error, but not the value that it writes", async () => {
    const { kv, ended } = await traced();
    await kv.put("a", "secret");
    await expect(kv.increment("a")).rejects.toThrow("integer");
    expect(await kv.delete("a")).toBe(true);
    expect(ended).toEqual([
      { method: "put", key: "a", result: undefined },
      { method: "increment", key: "a", error: expect.objectContaining({ code: "NOT_INTEGER" }) },
      { method: "delete", key: "a", result: true },
    ]);
  });

  test("has a count as a list, and an adapter's read as an entry, with results of those shapes", async () => {
    const { kv, ended } = await traced();
    await kv.put("cache/a", "text");
    expect(await countKeys(kv, "cache/")).toBe(1);
    expect(await new KeyvKvraft(kv, { prefix: "cache/" }).get("a")).toBe("text");
    expect(ended.slice(1, 3)).toEqual([
      { method: "list", key: "cache/", result: { entries: [], revision: 0, more: false } },
      { method: "entry", key: "cache/a", result: await kv.entry("cache/a") },
    ]);
  });

  test("has a count as a list also once the Clerk is closed", async () => {
    const { kv, begun } = await traced();
    await kv.close();
    await expect(countKeys(kv, "")).rejects.toMatchObject({ code: "CLOSED" });
    expect(begun).toEqual(["close", "list"]);
  });

  test("has a loop as one call, which ends when the loop does", async () => {
    const { kv, ended } = await traced();
    await kv.put("a/1", "");
    for await (const _ of kv.scan("a/")) expect(ended).toHaveLength(1);
    for await (const _ of kv.watch("a/", { from: 1 })) break;
    await expect(kv.watch("a/", { signal: AbortSignal.abort() })[Symbol.asyncIterator]().next()).rejects.toThrow(
      "abort",
    );
    await expect
      .poll(() => ended.map(({ method, error }) => [method, error?.code]))
      .toEqual([
        ["put", undefined],
        ["scan", undefined],
        ["watch", undefined],
        ["watch", "ABORTED"],
      ]);
  });

  test("leaves the result of observe and follow a generator, which a program may step by hand", async () => {
    const { kv, ended } = await traced();
    const holders = kv.observe("a") as AsyncGenerator;
    expect(await holders.next()).toEqual({ done: false, value: null });
    await holders.return(undefined);
    await expect((kv.follow("a") as AsyncGenerator).throw(new Error("enough"))).rejects.toThrow("enough");
    await expect.poll(() => ended.map(({ method }) => method)).toEqual(["list", "watch", "observe", "follow"]);
  });

  test("has every method of the Clerk but every()", async () => {
    const { kv, begun } = await traced();
    const methods = Object.keys(CALLS).filter((name) => !/^(every|close)$/.test(name));
    for (const method of methods) {
      const result = kv[method]("k", { signal: AbortSignal.abort() });
      await (result[Symbol.asyncIterator]?.().next() ?? result).catch(() => {});
    }
    await kv.close();
    expect(begun).toEqual(expect.arrayContaining([...methods, "close"]));
  });

  test("starts each call in its caller's context, although calls share a batch", async () => {
    const { kv } = await traced();
    const requests = new AsyncLocalStorage();
    const seen = [];
    const note = ({ key }) => seen.push([key, requests.getStore()]);
    const listeners = { start: note, asyncEnd: note };
    channel.subscribe(listeners as never);
    await Promise.all(["a", "b"].map((key) => requests.run(key, () => kv.put(key, ""))));
    channel.unsubscribe(listeners as never);
    expect(seen.map((pair) => pair.join(""))).toEqual(["aa", "bb", "aa", "bb"]);
  });
});
