// What an application's tests do with fake timers. Each runner's file registers these scenarios with its own `test` and
// `timers`.
const assert = require("node:assert/strict");

/** Node's own function, which Jest is going to replace. */
const { nextTick } = process;

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;

/**
 * `timers` has on, off, advance, setTime, runAll and spy, and if the runner offers them, advanceAsync and runAllAsync.
 * `server` is the module "kvraft/server".
 */
module.exports = function register(test, timers, server) {
  const { connect, openStore, startNode } = server;

  function scenario(name, body, { opensFirst = false, options } = {}) {
    test(name, async () => {
      if (!opensFirst) timers.on();
      const kv = await openStore(options);
      try {
        await body(kv);
      } finally {
        await kv.close().finally(timers.off);
      }
    });
  }

  scenario("a key expires at its very TTL", async (kv) => {
    await kv.put("a", "1", { ttlMs: 1000 });
    await kv.put("b", "2", { ttlMs: 1001 });
    timers.advance(999);
    assert.equal(await kv.get("a"), "1");
    timers.advance(1);
    assert.deepEqual([await kv.get("a"), await kv.get("b")], ["", "2"]);
    timers.advance(1);
    for await (const { key } of kv.scan("")) assert.fail(`${key} has not expired`);
  });

  for (const opensFirst of [false, true]) {
    const body = async (kv) => {
      await kv.put("a", "1", { ttlMs: HOUR });
      if (opensFirst) timers.on();
      timers.advance(HOUR);
      assert.equal(await kv.get("a"), "");
    };
    const name = `the only key expires, with timers turned on ${opensFirst ? "after" : "before"} the put`;
    scenario(name, body, { opensFirst });
    scenario(`${name}, if TTLs ignore downtime`, body, { opensFirst, options: { ttlIgnoresDowntime: true } });
  }

  scenario("5,000 keys expire at once", async (kv) => {
    await Promise.all(Array.from({ length: 5000 }, (_, i) => kv.put(`key/${i}`, "", { ttlMs: HOUR })));
    timers.advance(HOUR);
    assert.equal((await kv.list("key/")).entries.length, 0);
  });

  scenario(
    "timers may be turned on after the store has opened",
    async (kv) => {
      await kv.put("short", "1", { ttlMs: HOUR });
      await kv.put("long", "2", { ttlMs: 2 * HOUR });
      const lock = await kv.lock("lock");
      timers.on();
      timers.advance(HOUR);
      assert.deepEqual([await kv.get("short"), await kv.get("long")], ["", "2"]);
      assert.equal(await kv.tryLock("lock"), null);
      assert.equal(lock.signal.aborted, false);
    },
    { opensFirst: true },
  );

  scenario("with the timers off again, the store goes on in real time", async (kv) => {
    await kv.put("a", "1", { ttlMs: HOUR + 20 });
    timers.advance(HOUR);
    const changes = kv.watch("a", { from: (await kv.entry("a")).modified + 1 });
    const pending = kv.put("b", "2");
    timers.off();
    await pending;
    for await (const batch of changes) return assert.equal(batch.changes[0].type, "delete");
  });

  scenario("30 days lose no lock and no lease", async (kv) => {
    const locks = await Promise.all(Array.from({ length: 200 }, (_, i) => kv.lock(`lock-${i}`)));
    const lease = await kv.lease({ ttlMs: MINUTE });
    await kv.put("leased", "1", { lease });
    const next = kv.lock("lock-0");
    for (const ms of [30 * DAY, 1, HOUR]) {
      timers.advance(ms);
      assert.equal((await kv.list("locks/")).entries.length, 201);
    }
    assert.equal(await kv.get("leased"), "1");
    assert.ok([lease, ...locks].every(({ signal }) => !signal.aborted));
    await locks[0].release();
    assert.ok((await next).token > locks[0].token);
  });

  scenario("a job runs once for each period that passes", async (kv) => {
    const errors = [];
    kv.every("count", DAY, () => kv.increment("runs"), { onError: (error) => errors.push(error) });
    timers.advance(3 * DAY);
    assert.equal(await kv.get("runs"), "3");
    timers.advance(30 * DAY);
    assert.equal(await kv.get("runs"), "33");
    assert.deepEqual(errors, []);
  });

  scenario("a job runs once for each match of its calendar", async (kv) => {
    const nightly = { cron: "0 3 * * *", timeZone: "Asia/Tokyo" };
    kv.every("hours", nightly, ({ dueMs }) => kv.append("hours", `${new Date(dueMs).getUTCHours()} `));
    timers.advance(3 * DAY);
    assert.equal(await kv.get("hours"), "18 18 18 ");
  });

  scenario("writes that are made while the store catches up keep their order", async (kv) => {
    await kv.put("log", "");
    timers.advance(HOUR);
    const first = kv.append("log", "1");
    for (let i = 0; i < 2; i++) await new Promise((resolve) => nextTick(resolve));
    await Promise.all([first, kv.append("log", "2")]);
    assert.equal(await kv.get("log"), "12");
  });

  scenario("a later date expires keys, and an earlier one changes nothing", async (kv) => {
    timers.setTime(Date.UTC(2100, 0, 1));
    await kv.put("a", "1", { ttlMs: HOUR });
    timers.setTime(Date.UTC(2090, 0, 1));
    assert.equal(await kv.get("a"), "1");
    timers.setTime(Date.UTC(2090, 0, 2));
    assert.equal(await kv.get("a"), "");
  });

  scenario("a call's timeout passes with the timers", async (kv) => {
    await kv.lock("lock");
    const refused = assert.rejects(kv.lock("lock", { timeoutMs: HOUR }), { code: "TIMEOUT" });
    timers.advance(HOUR);
    await refused;
  });

  scenario("contending transactions finish while the time stands still", async (kv) => {
    const add = (tx) => tx.get("sum").then((sum) => tx.put("sum", String(Number(sum) + 1)));
    await Promise.all(Array.from({ length: 20 }, () => kv.transaction(add)));
    assert.equal(await kv.get("sum"), "20");
  });

  for (const name of ["runAll", "runAllAsync"].filter((each) => each in timers)) {
    scenario(`${name} ends, although a lock is held and a watch waits`, async (kv) => {
      const lock = await kv.lock("lock");
      const watching = kv.watch("other")[Symbol.asyncIterator]();
      const next = watching.next();
      await kv.put("a", "1", { ttlMs: DAY });
      await timers[name]();
      await kv.put("other", "1");
      assert.equal((await next).value.changes.length, 1);
      assert.equal(lock.signal.aborted, false);
    });
  }

  if ("advanceAsync" in timers) {
    scenario("asynchronous advancing runs jobs and reports expiry, each at its time", async (kv) => {
      const lateness = [];
      const seen = [];
      kv.every("daily", DAY, ({ dueMs }) => void lateness.push(Date.now() - dueMs));
      const began = Date.now();
      await kv.put("a", "1", { ttlMs: HOUR });
      void (async () => {
        for await (const { changes } of kv.watch("a")) return seen.push(changes[0].type, Date.now() - began);
      })();
      await timers.advanceAsync(30 * DAY);
      assert.deepEqual(lateness, Array(30).fill(0));
      assert.deepEqual(seen, ["delete", HOUR]);
    });

    scenario("the job of a store that an earlier test left open does not stop the timers", async (kv) => {
      kv.every("left", MINUTE, () => kv.increment("runs"));
      await kv.get("runs");
      timers.off();
      const waitForHeartbeat = new Promise((resolve) => setTimeout(resolve, 200));
      timers.on();
      await waitForHeartbeat;
      const began = Date.now();
      await timers.runAllAsync();
      assert.equal(Date.now(), began);
    });
  }

  test("a test that drops its timers in the middle of a call does not hang the next", async () => {
    timers.on();
    const first = await openStore();
    const pending = first.put("a", "1");
    timers.off();
    const second = await openStore();
    await second.put("a", "2");
    await pending;
    await Promise.all([first.close(), second.close()]);
  });

  for (const reading of [5, 1e15, undefined]) {
    test(`a spy that makes performance.now return ${reading} harms no store, node or client`, async () => {
      const nodes = [{ id: 1, host: "127.0.0.1", port: 0 }];
      const node = await startNode({ nodes, myid: 1, enableDataPersistence: false });
      const client = connect({ nodes: [{ id: 1, ...node.address }], connectTimeoutMs: Infinity });
      const store = await openStore();
      try {
        for (const kv of [store, client.clerk]) {
          const lock = await kv.lock("lock", { ttlMs: HOUR });
          await kv.put("a", "before", { ttlMs: HOUR });
          const restore = timers.spy(performance, "now", () => reading);
          await kv.put("b", "during", { timeoutMs: 20_000 }).finally(restore);
          assert.deepEqual([await kv.get("a"), await kv.get("b"), lock.signal.aborted], ["before", "during", false]);
        }
      } finally {
        await Promise.all([store.close(), client.close()]);
        await node.close();
      }
    });
  }

  test("a node and its client keep to real time", async () => {
    timers.on();
    const nodes = [{ id: 1, host: "127.0.0.1", port: 0 }];
    const node = await startNode({ nodes, myid: 1, enableDataPersistence: false });
    const client = connect({ nodes: [{ id: 1, ...node.address }], connectTimeoutMs: Infinity });
    try {
      const kv = client.clerk;
      const lock = await kv.lock("lock");
      await kv.put("a", "1", { ttlMs: HOUR });
      timers.advance(30 * DAY);
      assert.equal(await kv.get("a"), "1");
      await assert.rejects(kv.lock("lock", { timeoutMs: 20 }), { code: "TIMEOUT" });
      assert.equal(lock.signal.aborted, false);
    } finally {
      await client.close();
      await node.close().finally(timers.off);
    }
  });
};

/** Returns the `timers` of `vi` or `jest`, which have the same methods. */
module.exports.timersOf = (runner) => ({
  on: () => runner.useFakeTimers(),
  off: () => runner.useRealTimers(),
  advance: (ms) => runner.advanceTimersByTime(ms),
  advanceAsync: (ms) => runner.advanceTimersByTimeAsync(ms),
  setTime: (ms) => runner.setSystemTime(ms),
  runAll: () => runner.runAllTimers(),
  runAllAsync: () => runner.runAllTimersAsync(),
  spy: (object, name, replacement) => {
    const spy = runner.spyOn(object, name).mockImplementation(replacement);
    return () => spy.mockRestore();
  },
});
