// @module-tag slow

import { execFile, execFileSync } from "node:child_process";
import { once } from "node:events";
import { readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { Worker } from "node:worker_threads";

import { describe, expect, onTestFinished, test, vi } from "vitest";

import { realRuntime } from "../../runtime/index.js";
import { openStore } from "../../server/index.js";
import { SOCKET_CLUSTER_ID } from "../../server/embedded/shared/link.js";
import { localSockets } from "../../server/embedded/shared/sockets.js";
import { nodeDisk, socketAddressesIn } from "../../storage/index.js";
import { connectTo } from "../../transport/index.js";
import { needs } from "../harness/platform.js";
import { scratch } from "../harness/process/nodes.js";
import { BUILT_SERVER } from "../harness/process/processes.js";
import { share, sharer } from "../harness/process/sharers.js";

const namesIn = (dir) => readdirSync(join(dir, "node-1"));
const announcementIn = (dir) =>
  join(
    dir,
    "node-1",
    namesIn(dir).find((name) => name.endsWith(".rpc.json"))!,
  );
const ownerOf = (dir) => JSON.parse(readFileSync(announcementIn(dir), "utf8"));

function warnings() {
  const spy = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  onTestFinished(() => spy.mockRestore());
  return () => spy.mock.calls.map(([message]) => String(message));
}

describe("opening", () => {
  test("processes, threads and calls that begin at once on a new directory get one store", async () => {
    const dataDir = join(scratch(), "a path that is too long for the address of a socket".repeat(2));
    const inThread = `import(${JSON.stringify(BUILT_SERVER)}).then(async ({ openStore }) =>
      (await openStore(${JSON.stringify({ dataDir, shared: true })})).increment("n"))`;
    await Promise.all([
      ...[1, 2, 3, 4].map(() => sharer(dataDir, 'await kv.increment("n")')),
      ...[1, 2].map(() => once(new Worker(inThread, { eval: true, execArgv: [] }), "exit")),
      ...[1, 2, 3].map(async () => (await share(dataDir)).increment("n")),
    ]);
    expect(await (await share(dataDir)).get("n")).toBe("9");
  });

  test("a timeout blames another thread if the owner is an idle thread of a pool", async () => {
    const dataDir = scratch();
    const task = `import(${JSON.stringify(BUILT_SERVER)}).then(async ({ openStore }) => {
      const { parentPort, workerData } = require("node:worker_threads");
      const kv = await openStore(${JSON.stringify({ dataDir, shared: true })});
      parentPort.postMessage(await kv.increment("n"));
      Atomics.wait(workerData, 0, 0);
      await kv.close() })`;
    const wakeUp = new Int32Array(new SharedArrayBuffer(4));
    const worker = new Worker(task, { eval: true, execArgv: [], workerData: wakeUp });
    onTestFinished(async () => void (await worker.terminate()));
    await once(worker, "message");
    const kv = await share(dataDir);
    await expect(kv.get("n", { timeoutMs: 300 })).rejects.toThrow(/another thread.*main thread.*atomics: "async"/);
    Atomics.store(wakeUp, 0, 1);
    Atomics.notify(wakeUp, 0);
    expect(await kv.get("n")).toBe("1");
  });

  test("hundreds of handles from two copies of the package use one connection", async () => {
    needs("linux");
    const dataDir = scratch();
    await sharer(dataDir);
    const other = await import(BUILT_SERVER);
    await share(dataDir);
    const before = readdirSync("/proc/self/fd").length;
    const open = (_, i) => (i % 2 === 0 ? openStore : other.openStore)({ dataDir, shared: true });
    const handles = await Promise.all(Array.from({ length: 300 }, open));
    expect(new Set(await Promise.all(handles.map((kv) => kv.increment("n")))).size).toBe(300);
    expect(readdirSync("/proc/self/fd").length).toBeLessThan(before + 3);
    await Promise.all(handles.map((kv) => kv.close()));
  });

  test("an owner that does not share excludes one that does, and the other way round", async () => {
    const dataDir = scratch();
    const locked = { code: "DIRECTORY_LOCKED", message: expect.stringContaining("shared: true") };
    const alone = await sharer(dataDir, "", { store: { shared: false } });
    await expect(share(dataDir)).rejects.toMatchObject({ ...locked, pid: alone.pid });
    await alone.kill();
    const { pid } = await sharer(dataDir);
    await expect(openStore({ dataDir })).rejects.toMatchObject({ ...locked, pid });
  });

  test.each([
    ["dataDir", { dataDir: undefined }],
    ["dataDir", { dataDir: new URL("data:,") }],
    ["runtime", { runtime: realRuntime() }],
    ["disk", { disk: nodeDisk }],
    ["shared", { shared: "yes" }],
    ["maxKeys", { maxKeys: -1 }],
  ])("a wrong %s is refused, even if the store is open already", async (field, options) => {
    const dataDir = scratch();
    await share(dataDir);
    await expect(share(dataDir, options)).rejects.toMatchObject({ code: "CONFIG", field });
  });

  test.each([true, false, null])("dataDir may be a file URL (shared: %s)", async (shared) => {
    const dataDir = join(scratch(), "100% data");
    const kv = await openStore({ dataDir: pathToFileURL(dataDir), shared: shared as boolean });
    await kv.put("k", "v");
    expect(namesIn(dataDir).some((name) => name.endsWith(".rpc.json"))).toBe(shared === true);
    await kv.close();
    expect(await (await share(dataDir)).get("k")).toBe("v");
  });

  test("the owner's limits count, and a difference causes one warning", async () => {
    const dataDir = scratch();
    const warned = warnings();
    await sharer(dataDir, "stay()", { store: { maxValueBytes: "1KiB", engine: "paxos" } });
    await share(dataDir, { maxValueBytes: 1024 });
    expect(warned()).toEqual([]);
    await share(dataDir, { maxValueBytes: 4096 });
    const kv = await share(dataDir, { maxValueBytes: 4096 });
    await expect(kv.put("k", "v".repeat(2000))).rejects.toMatchObject({ code: "VALUE_TOO_LARGE" });
    expect(warned()).toEqual([expect.stringContaining("maxValueBytes is 1024, not 4096")]);
    await expect(share(dataDir, { engine: "raft" })).rejects.toMatchObject({ code: "WRONG_DIRECTORY" });
  });

  test("each owner has a new secret, which a guest needs, and which neither git nor another user sees", async () => {
    needs("modes");
    const dataDir = scratch();
    execFileSync("git", ["init", "--quiet", dataDir]);
    const first = await sharer(dataDir);
    const { secret } = ownerOf(dataDir);
    await first.kill();
    await (await share(dataDir)).lock("a");
    expect(statSync(announcementIn(dataDir)).mode & 0o077).toBe(0);
    expect(execFileSync("git", ["status", "--porcelain"], { cwd: dataDir, encoding: "utf8" })).toBe("");
    const { prefix, close } = await socketAddressesIn(join(dataDir, "node-1"));
    onTestFinished(close);
    const sockets = localSockets(prefix + ownerOf(dataDir).socket);
    const address = { host: "127.0.0.1", port: 1, sockets, clusterId: SOCKET_CLUSTER_ID };
    await using end = connectTo({ ...address, runtime: realRuntime(), as: "client", secret });
    await expect(end.ready()).rejects.toMatchObject({ code: "REFUSED", reason: "auth" });
  });

  test("fake timers do not hold up a takeover", async () => {
    const dataDir = scratch();
    const owner = await sharer(dataDir);
    vi.useFakeTimers();
    onTestFinished(() => void vi.useRealTimers());
    const kv = await share(dataDir);
    await kv.increment("n");
    await owner.kill();
    expect(await kv.increment("n")).toBe(2);
  });
});

test("a guest's bursts of gets keep their order among its puts", async () => {
  const dataDir = scratch();
  await sharer(dataDir);
  const kv = await share(dataDir);
  const keys = Array.from({ length: 250 }, (_, i) => `k${i}`);
  const round = async (value: string) => {
    const puts = keys.map((key) => kv.put(key, key + value));
    const [values] = await Promise.all([Promise.all(keys.map((key) => kv.get(key))), ...puts]);
    expect(values).toEqual(keys.map((key) => key + value));
  };
  await round("first");
  await Promise.all(["a", "b", "c"].map(round));
});

describe("the life of a process", () => {
  const USE = `await kv.put("k", "v", { ttlMs: 3_600_000 }); await kv.lock(String(process.pid), { ttlMs: 3000 });
    for await (const _ of kv.follow("k")) break; await kv.every("job", 1000, () => {}).close()`;

  test("an idle owner ends and leaves no socket, and so does an idle guest", async () => {
    const dataDir = scratch();
    expect(await (await sharer(dataDir, USE)).ended).toBe(0);
    expect(readdirSync(dataDir, { recursive: true, withFileTypes: true }).filter((each) => each.isSocket())).toEqual(
      [],
    );
    await share(dataDir);
    expect(await (await sharer(dataDir, USE)).ended).toBe(0);
  });

  test.each(["increment", "get"])("an owner does not stay for guests that keep it busy with %s", async (call) => {
    const dataDir = scratch();
    const owner = await sharer(dataDir);
    const callers = call === "get" ? 1 : 8;
    const busy = `for (let i = 0; i < ${callers}; i++) (async () => { for (;;) await kv.${call}("n"); })()`;
    await Promise.all([1, 2, 3].map(() => sharer(dataDir, busy)));
    owner.tell();
    expect(await owner.ended).toBe(0);
  });

  test.each([
    ["a watch", '(async () => { for await (const _ of kv.watch("go", { from: 1 })) break; })()'],
    ["a wait for a lock", 'kv.lock("held")'],
    [
      "a job",
      'new Promise((end) => { const job = kv.every("j", 50, async () => { if (await kv.get("go")) end(job.close()); }); })',
    ],
  ])("it stays for %s, also through a takeover", async (_, work) => {
    const dataDir = scratch();
    const owner = await sharer(dataDir);
    const kv = await share(dataDir);
    const lock = await kv.lock("held", { ttlMs: 600_000 });
    const waiter = await sharer(dataDir, `${work}.then(() => console.log("done"))`);
    await owner.kill();
    await sleep(500);
    await kv.put("go", "now");
    await lock.release();
    expect([await waiter.nextLine(), await waiter.ended]).toEqual(["done", 0]);
  });

  test("listeners of beforeExit may use and close the store", async () => {
    const dataDir = scratch();
    const code = `process.once("beforeExit", async () => {
      console.log(await kv.increment("n"));
      process.on("beforeExit", () => kv.close());
    })`;
    const { nextLine, ended } = await sharer(dataDir, code);
    expect([await nextLine(), await ended]).toEqual(["1", 0]);
  });

  test("closing a handle releases its locks, and the others go on", async () => {
    const dataDir = scratch();
    const first = await share(dataDir);
    const second = await share(dataDir);
    await first.lock("a", { ttlMs: 600_000 });
    await first.close();
    await expect(first.get("k")).rejects.toMatchObject({ code: "CLOSED" });
    expect(await second.tryLock("a")).not.toBeNull();
    await second.close();
    expect(namesIn(dataDir).filter((name) => name.startsWith("lock"))).toEqual([]);
  });
});

describe("locks", () => {
  test.each([true, false])("a paused holder keeps its lock under the next owner (shared: %s)", async (shared) => {
    needs("signals");
    const dataDir = scratch();
    const owner = await sharer(dataDir);
    const holder = await sharer(dataDir, 'await kv.lock("a", { ttlMs: 600_000 }); stay()');
    holder.child.kill("SIGSTOP");
    await owner.kill();
    expect(await (await share(dataDir, { shared })).tryLock("a")).toBeNull();
  });

  test("a holder keeps a lock that is older than its TTL through a takeover", async () => {
    const dataDir = scratch();
    const owner = await sharer(dataDir);
    const kv = await share(dataDir);
    const lock = await kv.lock("a", { ttlMs: 9000 });
    await sleep(9500);
    await owner.kill();
    expect([await kv.tryLock("a"), lock.signal.aborted]).toEqual([null, false]);
  });

  test.each([0, 5])(
    "a dead holder loses its lock and lease after their TTL, with %s owners between",
    async (owners) => {
      const dataDir = scratch();
      const hold = `await kv.lock("a", { ttlMs: 3000 }); await kv.put("k", "v", { lease: await kv.lease({ ttlMs: 3000 }) })`;
      await (await sharer(dataDir, `${hold}; stay()`)).kill();
      const expiry = sleep(3050);
      for (let i = 0; i < owners; i++) await (await share(dataDir)).close();
      await expiry;
      const kv = await share(dataDir);
      expect(await kv.read("k")).toBeNull();
      expect(await kv.tryLock("a")).not.toBeNull();
    },
  );

  test.each([
    { engine: "raft", shared: true },
    { engine: "paxos", shared: true },
    { engine: "raft", shared: false },
    { engine: "paxos", shared: false },
  ])("a lock without a noted renewal, as after a restore, ages only while all owners share: %o", async (between) => {
    const dataDir = scratch();
    const store = { engine: between.engine };
    await (
      await sharer(dataDir, 'await kv.lock("a", { ttlMs: 3000 })', { store })
    ).ended;
    rmSync(join(dataDir, "node-1/lock-0-leases.sock.log"));
    for (const options of [store, between]) {
      const kv = await share(dataDir, options);
      await kv.increment("n");
      await kv.close();
    }
    await sleep(3050);
    const isFree = (await (await share(dataDir)).tryLock("a")) !== null;
    expect(isFree).toBe(between.shared);
  });

  test("the locks of a store that was not shared end at once", async () => {
    const dataDir = scratch();
    await (await sharer(dataDir, 'await kv.lock("a", { ttlMs: 600_000 })', { store: { shared: false } })).kill();
    expect(await (await share(dataDir)).tryLock("a")).not.toBeNull();
  });
});

describe("trouble", () => {
  test("a stopped owner keeps the directory, and the warning and TIMEOUT name it", async () => {
    needs("signals");
    const dataDir = scratch();
    const warned = warnings();
    const owner = await sharer(dataDir);
    owner.child.kill("SIGSTOP");
    const kv = await share(dataDir);
    const named = expect.stringContaining(`process ${owner.pid}`);
    const waiting = kv.increment("n");
    await expect(kv.get("k", { timeoutMs: 100 })).rejects.toMatchObject({ code: "TIMEOUT", message: named });
    await expect.poll(warned).toEqual([named]);
    const closing = await share(dataDir);
    closing.get("k").catch(() => {});
    await expect(closing.close({ timeoutMs: 100 })).rejects.toMatchObject({ code: "TIMEOUT", message: named });
    owner.child.kill("SIGCONT");
    expect([await waiting, ownerOf(dataDir).pid]).toEqual([1, owner.pid]);
  });

  test("the TIMEOUT of a lock or a transaction names the owner only if that has stalled", async () => {
    needs("signals");
    const dataDir = scratch();
    warnings();
    const owner = await sharer(dataDir, 'await kv.lock("held", { ttlMs: 600_000 }); stay()');
    const kv = await share(dataDir);
    const limits = { timeoutMs: 300 };
    await expect.poll(() => kv.lock("held", limits).catch((error) => error.lastReplies)).toEqual([]);
    owner.child.kill("SIGSTOP");
    const calls: Promise<unknown>[] = [
      kv.lock("a", limits),
      kv.tryLock("b", limits),
      kv.withLock("c", limits, () => {}),
      kv.semaphore("d", 2, limits),
      kv.elect("e", "me", limits),
      kv.lease({ ttlMs: 5000, ...limits }),
      kv.transaction((tx) => tx.get("k"), limits),
    ];
    const named = { code: "TIMEOUT", message: expect.stringContaining(`process ${owner.pid}`) };
    await Promise.all(calls.map((call) => expect(call).rejects.toMatchObject(named)));
    owner.child.kill("SIGCONT");
  });

  describe("a takeover that fails", () => {
    /** Returns a guest whose owner has died, and whose `operation` fails until `spy` is restored. */
    async function stranded(operation: "read" | "lock") {
      const dataDir = scratch();
      const owner = await sharer(dataDir);
      const kv = await share(dataDir);
      await kv.put("n", "1");
      const spy = vi
        .spyOn(nodeDisk, operation)
        .mockRejectedValue(Object.assign(new Error("EMFILE"), { code: "EMFILE" }));
      onTestFinished(() => spy.mockRestore());
      await owner.kill();
      return { kv, spy };
    }

    test("is retried while calls, watches and jobs wait, and the warning and TIMEOUT name the cause", async () => {
      const warned = warnings();
      const { kv, spy } = await stranded("lock");
      const waiting = Promise.all([
        kv.increment("n"),
        kv.watch("n", { from: 1 })[Symbol.asyncIterator]().next(),
        kv.follow("n")[Symbol.asyncIterator]().next(),
        new Promise((resolve, onError) => kv.every("job", 50, () => resolve("ran"), { onError })),
      ]);
      const message = expect.stringContaining("EMFILE");
      await expect.poll(warned).toContainEqual(message);
      for (const call of [kv.get, kv.lock]) {
        await expect(call("k", { timeoutMs: 20 })).rejects.toMatchObject({ code: "TIMEOUT", message });
      }
      spy.mockRestore();
      expect(await waiting).toMatchObject([2, { done: false }, { done: false }, "ran"]);
    });

    test("does not hold up close", async () => {
      const { kv } = await stranded("read");
      await expect(kv.close()).resolves.toBeUndefined();
    });

    test("fails the calls if the log is damaged", async () => {
      needs("openFiles");
      const dataDir = scratch();
      const owner = await sharer(dataDir, 'await kv.put("k", "v"); stay()');
      const kv = await share(dataDir);
      const folder = join(dataDir, "node-1/kv");
      for (const name of readdirSync(folder).filter((each) => each.startsWith("wal-"))) {
        writeFileSync(join(folder, name), "damage", { flag: "r+" });
      }
      await owner.kill();
      await expect(kv.get("k")).rejects.toMatchObject({ code: "CORRUPT_LOG" });
    });
  });

  test("a process that is closing does not take over", async () => {
    needs("signals");
    const dataDir = scratch();
    const owner = await sharer(dataDir);
    const kv = await share(dataDir);
    await kv.put("k", "v");
    owner.child.kill("SIGSTOP");
    await Promise.all([kv.close(), owner.kill()]);
    expect(ownerOf(dataDir).pid).toBe(owner.pid);
  });

  test("a process whose heap is too small leaves the takeover to another, and fails if there is none", async () => {
    const dataDir = scratch();
    // Keys of more than 512 bytes are held on the heap.
    const fill = `for (let i = 0; i < 70; i++) await Promise.all(Array.from({ length: 1000 }, (_, j) =>
      kv.put(\`\${i}/\${j}\`.padEnd(600, "k"), "v".repeat(20)))); stay()`;
    const owner = await sharer(dataDir, fill);
    const report =
      'process.stdin.on("data", () => kv.increment("n").then(console.log, ({ code }) => console.log(code)))';
    const small = await sharer(dataDir, report, { flags: ["--max-old-space-size=25"] });
    const ask = () => (small.child.stdin.write("\n"), small.nextLine());
    await owner.kill();
    expect(await ask()).toBe("HEAP_TOO_SMALL");
    await sharer(dataDir);
    await expect.poll(ask).toBe("1");
  });

  test.each(["lives", "has died"])("a handle does not go on with a new directory, if its owner %s", async (fate) => {
    needs("openFiles");
    const dataDir = scratch();
    const owner = await sharer(dataDir);
    const old = await share(dataDir);
    await old.put("k", "old");
    rmSync(dataDir, { recursive: true });
    const fresh = await share(dataDir);
    if (fate === "has died") await owner.kill();
    const outcome = () => old.put("k", "late").catch((error) => [error.code, error.cause.code]);
    await expect.poll(outcome).toEqual(["STOPPED", "FILES_GONE"]);
    expect(await fresh.read("k")).toBeNull();
  });

  test("simulated code gets an error", async () => {
    const program = `import { openStore } from ${JSON.stringify(BUILT_SERVER)};
      import { simulateStore } from ${JSON.stringify(new URL("testing.js", BUILT_SERVER))};
      await simulateStore({ seeds: 1 }, () => openStore({ dataDir: "data", shared: true }));`;
    const run = promisify(execFile)(process.execPath, ["--input-type=module", "--eval", program], { cwd: scratch() });
    await expect(run).rejects.toMatchObject({ stderr: expect.stringContaining("NOT_DETERMINISTIC") });
  });
});
