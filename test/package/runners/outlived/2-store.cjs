const { simulateStore } = require("kvraft/testing");

const { endless } = require("./endless.cjs");

async function count(cluster) {
  const clerk = cluster.clerk();
  await new Promise((resolve) => setTimeout(resolve, 1000));
  await clerk.put("now", `${Date.now()} ${new Date().toISOString()}`);
}

test("a simulated store outlives its test", () => endless((options) => simulateStore(options, count)), 200);
