// @module-tag slow
// Tests the default timeout, and the messages that an application gets when hot reloading runs its module again.
import { runInNewContext } from "node:vm";

import { expect, onTestFinished, test, vi } from "vitest";

import { CALLS } from "../../../kvraft/client/call-table.js";
import { DirectoryLockedError } from "../../../runtime/index.js";
import { connect, openStore } from "../../../server/index.js";
import { anchorsOf, readText } from "../../harness/documents.js";
import { scratch, TestNodes } from "../../harness/process/nodes.js";
import { withNodes } from "../../harness/sim/node-story.js";

test("the default timeout ends calls that have none of their own, but no wait for a lock or a change, and no job", () =>
  withNodes(
    async (cluster) => {
      const { clock } = cluster.runtime;
      await cluster.start(1);
      const client = cluster.connect({ timeoutMs: 2000 });
      const kv = client.clerk;
      await kv.put("a", "1");
      const errors: unknown[] = [];
      kv.every("job", 1000, () => {}, { onError: (error) => errors.push(error) });
      cluster.crash(1);

      const lock = kv.lock("lock");
      const followed = kv.follow("a")[Symbol.asyncIterator]().next();
      const patient = kv.get("a", { timeoutMs: Infinity });
      const began = clock.now();
      const calls = [
        kv.get("b", { signal: new AbortController().signal }),
        kv.put("c", "1"),
        kv.increment("d"),
        kv.putIf("e", "1", 0),
        kv.compare([], []),
        kv.transaction((tx) => tx.get("f")),
        kv.scan("g")[Symbol.asyncIterator]().next(),
        kv.tryLock("other"),
        kv.lease(),
        client.makeClerk().list(""),
      ];
      await Promise.all(calls.map((call) => expect(call).rejects.toMatchObject({ code: "TIMEOUT" })));
      expect(clock.now() - began).toBeCloseTo(2000);

      await clock.sleep(5000);
      await cluster.start(1);
      expect(await patient).toBe("1");
      expect((await followed).done).toBe(false);
      await (await lock).release();
      expect(errors).toEqual([]);
      await client.close();
    },
    { nodes: 1 },
  ));

test("a store has every call of a clerk, and takes a default timeout", async () => {
  await using kv = await openStore({ timeoutMs: 20 });
  const calls = Object.keys(CALLS);
  expect(Object.keys(kv).sort()).toEqual([...calls, "backup"].sort());
  const stuck = kv.transaction(() => new Promise((resolve) => setTimeout(resolve, 200)));
  await expect(stuck).rejects.toThrow("did not finish within 20 ms");
});

test("the default timeout keeps the options that an object inherits", async () => {
  await using kv = await openStore({ timeoutMs: 5000 });
  class Options {
    readonly #ttlMs = 60_000;
    get ttlMs(): number {
      return this.#ttlMs;
    }
  }
  for (const options of [new Options(), Object.create({ ttlMs: 60_000 })]) {
    await kv.put("a", "1", options);
    expect(await kv.entry("a")).toMatchObject({ ttlMs: 60_000 });
  }
  await expect(kv.put("a", "1", Object.create({ ttl: 60 }))).rejects.toThrow("use ttlMs");
});

test.each([0, -1, Number.NaN, "5s", null])("the default timeout %j is refused", async (timeoutMs) => {
  const refusal = "timeoutMs must be a positive number";
  await expect(openStore({ timeoutMs })).rejects.toThrow(refusal);
  expect(() => connect("127.0.0.1:1", { timeoutMs })).toThrow(refusal);
});

test("opening a directory twice says that this process has it open", async () => {
  const dataDir = scratch();
  const first = await openStore({ dataDir });
  await expect(openStore({ dataDir })).rejects.toMatchObject({
    code: "DIRECTORY_LOCKED",
    message: expect.stringContaining("already open in this process"),
  });
  await first.close();
  await (await openStore({ dataDir })).close();
});

test.each([true, false])("DIRECTORY_LOCKED points to the recipe that the Next.js example uses (own: %s)", (isOwn) => {
  const [, page, anchor] = /see kvraft\/(\S+)#([\w-]+)/.exec(new DirectoryLockedError("data", 1, isOwn).message)!;
  expect(anchorsOf(readText(page))).toContain(anchor);
  expect(readText(page)).toContain(readText("examples/next/lib/store.js"));
});

test("the recipe's getStore tries again after a failed opening, and keeps a store that has opened", async () => {
  const dataDir = scratch();
  const recipe = readText("examples/next/lib/store.js").replaceAll(/^import .*|^export /gm, "");
  const getStore = runInNewContext(`${recipe}; getStore`, {
    process,
    openStore: (options: object) => openStore({ ...options, dataDir }),
  });
  const exclusive = await openStore({ dataDir });
  await expect(getStore()).rejects.toMatchObject({ code: "DIRECTORY_LOCKED" });
  await exclusive.close();

  await using store = await getStore();
  expect(await store.increment("visits")).toBe(1);
  expect(await getStore()).toBe(store);
});

test("starting a job twice in one store warns, also through a second client", async () => {
  const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  onTestFinished(() => warn.mockRestore());
  const node = await (await TestNodes.prepare(1)).start(1);
  const [one, other] = [1, 2].map(() => connect(`127.0.0.1:${node.address.port}`, { connectTimeoutMs: Infinity }));
  await using store = await openStore();
  const start = (kv) => kv.every("report", 60_000, () => {});

  await start(one.clerk).close();
  const jobs = [start(one.clerk), start(store)];
  expect(warn).not.toHaveBeenCalled();
  jobs.push(start(other.clerk), start(store));
  const warning = [expect.stringContaining('job "report" is already started in this process'), "KvraftWarning"];
  expect(warn.mock.calls).toEqual([warning, warning]);
  await Promise.all(jobs.map((job) => job.close()));
  await Promise.all([one.close(), other.close()]);
});
