import assert from "node:assert/strict";
import { once } from "node:events";
import { createWriteStream } from "node:fs";
import { devNull } from "node:os";
import { mock, test } from "node:test";

import register from "./scenarios.cjs";
import registerSimulated from "./simulated.cjs";

const timers = {
  on: () => mock.timers.enable(),
  off: () => mock.timers.reset(),
  advance: (ms) => mock.timers.tick(ms),
  setTime: (ms) => mock.timers.setTime(ms),
  runAll: () => mock.timers.runAll(),
  spy: (object, name, replacement) => {
    const spy = mock.method(object, name, replacement);
    return () => spy.mock.restore();
  },
};

timers.on();
const server = await import("kvraft/server");
timers.off();

const testing = await import("kvraft/testing");

register(test, timers, server);
registerSimulated(test, assert.equal, testing);

void test("it is enough to fake setTimeout", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const kv = await server.openStore();
  t.after(() => kv.close());
  await kv.put("a", "1", { ttlMs: 60_000 });
  t.mock.timers.tick(59_999);
  assert.equal(await kv.get("a"), "1");
  t.mock.timers.tick(1);
  assert.equal(await kv.get("a"), "");
});

void test("a hook that a simulated body registers may do real I/O", (t) =>
  testing.simulateStore({}, () =>
    t.after(() => once(createWriteStream(devNull).end("x"), "close"), { timeout: 30_000 }),
  ));
