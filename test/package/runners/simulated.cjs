// Passing and failing tests with a simulated cluster, and of a state machine. Each runner's file registers them with
// its own `test` and assertion.
const assert = require("node:assert/strict");
const { readFileSync } = require("node:fs");

async function countForever(clerk, counted) {
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, 100 + Math.random() * 100));
    counted.push(await clerk.increment("count"));
  }
}

class List {
  items = [];
  apply(command) {
    return { length: this.items.push(command) };
  }
  async query() {
    return this.items;
  }
  snapshot() {
    return [Buffer.from(JSON.stringify(this.items))];
  }
  async restore(chunks) {
    this.items = JSON.parse(Buffer.concat([...chunks]));
  }
}

/** `testing` is the module "kvraft/testing". */
module.exports = function registerSimulated(test, expectEqual, testing) {
  const { checkStateMachine, SeedFailedError, simulateStore } = testing;

  test("a simulated cluster runs ordinary code in virtual time", () =>
    simulateStore({ seeds: 2 }, async (cluster) => {
      const counted = [];
      const startMs = Date.now();
      cluster.spawn((clerk) => countForever(clerk, counted));
      await cluster.chaos(5000);
      await new Promise((resolve) => setTimeout(resolve, 5000));
      expectEqual(Math.round((Date.now() - startMs) / 1000), 10);
      expectEqual(counted.length > 10, true);
      expectEqual(new Set(counted).size, counted.length);
    }));

  test("a failure in a simulated cluster is shrunk and drawn", async () => {
    const error = await simulateStore({ seeds: 20 }, async (cluster) => {
      let starts = 0;
      cluster.spawn((clerk) => {
        expectEqual(++starts, 1);
        return countForever(clerk, []);
      });
      await cluster.chaos(5000);
    }).catch((thrown) => thrown);
    assert.ok(error instanceof SeedFailedError);
    assert.match(error.message, /\(1 of \d+ random ones\):\n.*program 0 crashes/);
    assert.ok(error.message.includes(`KVRAFT_SEED=${error.seed}`));
    assert.match(readFileSync(error.page, "utf8"), /program 0 crashes/);
  });

  const checkList = (methods) =>
    checkStateMachine({
      machine: () => Object.assign(new List(), methods),
      command: (random) => ({ item: random.int(1, 9) }),
      query: () => "all",
      seeds: 2,
    });

  test("a correct state machine passes", () => checkList({}));

  test("a state machine's mistake is blamed on its method", async () => {
    const mistakes = [
      [{ apply: () => Date.now() }, "apply() is not deterministic"],
      [{ apply: async () => 1 }, "apply() returned a promise"],
      [{ query: () => new Map() }, "query() must return plain data"],
      [{ restore() {} }, "snapshot() or restore() loses state"],
    ];
    for (const [methods, blame] of mistakes) {
      const error = await checkList(methods).catch((thrown) => thrown);
      assert.ok(error instanceof SeedFailedError);
      assert.ok(error.message.includes(blame), error.message);
    }
  });
};
