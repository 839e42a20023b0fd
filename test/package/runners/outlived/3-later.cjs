// The simulations of the earlier files run beside these tests.
const { openStore } = require("kvraft/server");
const { simulateStore } = require("kvraft/testing");

const { abortAll } = require("./endless.cjs");

test("a real store works", async () => {
  const kv = await openStore();
  await kv.put("a", "1");
  expect(await kv.get("a")).toBe("1");
  await kv.close();
});

test("a simulated service gets simulated sockets", () =>
  simulateStore({ seeds: 2 }, async (cluster) => {
    // This takes several batches of events, between which the earlier runs start further seeds.
    for (let i = 0; i < 10; i++) {
      await new Promise((resolve) => setTimeout(resolve, 10_000));
      const service = cluster.run(require.resolve("./service.cjs"), { name: `service-${i}` });
      expect(await service.exited()).toBe(0);
    }
  }));

test("the earlier simulations have run without an error", async () => {
  expect(await abortAll()).toEqual(["ABORTED", "ABORTED"]);
});
