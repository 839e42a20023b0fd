// Checks that the fake Postgres warns of a limit if a run meets it, and only then.
import { simulateStore } from "kvraft/testing";

import assert from "node:assert/strict";
import { test } from "node:test";

import { startPostgres } from "./node_modules/kvraft/examples/fakes/postgres.mjs";

function run(scenario) {
  return simulateStore({ seeds: 1, limitMs: 20_000 }, async (cluster) => {
    await startPostgres(cluster);
    assert.equal(await cluster.run("./limits-client.mjs", { env: { SCENARIO: scenario } }).exited(), 0);
  });
}

for (const [scenario, expected] of [
  ["withinLimits", /^$/],
  ["overlap", /^seed \d+: .*wait for another's transaction.*$/],
  ["advisoryLock", /^seed \d+: .*grants every advisory lock.*$/],
]) {
  await test(`the warnings of ${scenario}`, async (t) => {
    const { mock } = t.mock.method(process, "emitWarning", () => {});
    await run(scenario);
    assert.match(mock.calls.map((call) => call.arguments[0]).join("\n"), expected);
  });
}

await test("the report says why a pool's query hangs during a transaction", async () => {
  const { message } = await run("poolInTransaction").catch((error) => error);
  assert.match(message, /Possible cause: .*pool\.query, hangs/);
  assert.doesNotMatch(message, /raise limitMs/);
});
