// @module-tag slow
// The options `crashes` and `restart` of `cluster.run`.
import { expect, onTestFinished, test, vi } from "vitest";

import { simulateStore as simulateFromSeedOne } from "../../testing/index.js";
import { simulateStore } from "../harness/sim/simulate-store.js";
import { failureOf, sleep, writeProgram } from "./helpers.js";

const SERVER = `import http from "node:http"; import { connect } from "kvraft/server";
  const { clerk } = connect();
  console.log("up");
  setInterval(() => clerk.withLock("job", () => clerk.get("key")).catch(() => {}), 500);
  http.createServer((request, response) => response.end()).listen(80);`;
const EXITS = `console.log("up"); setTimeout(() => process.exit(Number(process.argv[2])), 1000);`;

test("chaos crashes only the machines that allow it", async () => {
  const file = writeProgram(SERVER);
  await simulateStore({ seeds: 5 }, async (cluster) => {
    const fake = cluster.run(file, { crashes: false });
    const web = cluster.run(file);
    await cluster.chaos(15_000, { faults: ["crashApp"] });
    await web.listening();
    expect(fake.output).toBe("up\n");
    expect(web.output).toContain("up\nup\n");
  });
});

test("a machine that never crashes is still cut off", async () => {
  const file = writeProgram(SERVER);
  const { message } = await failureOf({ shrink: false }, async (cluster) => {
    cluster.run(file, { name: "fake", crashes: false });
    await cluster.chaos(10_000, { faults: ["isolateApp"] });
    await cluster.chaos(1000, { faults: ["crashApp"] });
  });
  expect(message).toContain("fake is cut off");
  expect(message).toContain("chaos had nothing to hit with crashApp");
});

test("restart follows a fatal signal, but not the test's crash", async () => {
  const file = writeProgram(SERVER);
  await simulateStore({}, async (cluster) => {
    const web = cluster.run(file, { restart: true });
    for (const signal of ["SIGTERM", "SIGKILL", "SIGTERM"]) {
      await web.listening();
      web.kill(signal);
      await web.exited();
    }
    web.crash();
    await sleep(5000);
    expect([web.isOn, web.output]).toEqual([false, "up\n".repeat(3)]);
  });
});

test.each([
  { code: "3", restart: true, boots: 3, warnings: [] },
  { code: "0", restart: true, boots: 3, warnings: [] },
  { code: "0", restart: false, boots: 1, warnings: [] },
  { code: "3", restart: false, boots: 1, warnings: ["seed 1: job has exited with code 3"] },
])("an exit with $code and restart: $restart", async ({ code, restart, boots, warnings }) => {
  const emitWarning = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  onTestFinished(() => emitWarning.mockRestore());
  const file = writeProgram(EXITS);
  // One call warns once for all its seeds.
  await simulateFromSeedOne({ seeds: 2 }, async (cluster) => {
    const job = cluster.run(file, { name: "job", args: [code], restart });
    await sleep(2500);
    expect(job.output).toBe("up\n".repeat(boots));
  });
  const messages = emitWarning.mock.calls.map(([message]) => String(message));
  expect(messages).toEqual(warnings.map((text) => expect.stringContaining(text)));
});
