// A passing and a failing test with a simulated cluster. Each runner's file registers them with its own `test` and
// assertion.
const assert = require("node:assert/strict");
const { readFileSync } = require("node:fs");

async function countForever(clerk, counted) {
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, 100 + Math.random() * 100));
    counted.push(await clerk.increment("count"));
  }
}

/** `testing` is the module "kvraft/testing". */
module.exports = function registerSimulated(test, expectEqual, testing) {
  const { SeedFailedError, simulateStore } = testing;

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
};
