// Jest in its default configuration: CommonJS, in a sandbox with globals of its own.
const { mkdtempSync, rmSync } = require("node:fs");
const { tmpdir } = require("node:os");
const { join } = require("node:path");

const register = require("./scenarios.cjs");
const registerSimulated = require("./simulated.cjs");

jest.useFakeTimers();
const server = require("kvraft/server");
jest.useRealTimers();

register(test, register.timersOf(jest), server);
function assertEqual(actual, expected) {
  expect(actual).toBe(expected);
}
registerSimulated(test, assertEqual, require("kvraft/testing"));

const subpaths = Object.keys(require("kvraft/package.json").exports).filter((path) => path !== "./package.json");
test.each(subpaths)("%s loads", (subpath) => {
  expect(Object.keys(require(`kvraft${subpath.slice(1)}`))).not.toEqual([]);
});

test("all import paths share their classes", () => {
  expect(require("kvraft").TimeoutError).toBe(server.TimeoutError);
});

test("a durable store keeps text, bytes and JSON, also under fake timers", async () => {
  const dataDir = mkdtempSync(join(tmpdir(), "kvraft-jest-"));
  jest.useFakeTimers();
  const first = await server.openStore({ dataDir });
  await first.put("bytes", Buffer.from([0, 255]));
  await first.putJSON("json", { list: [1] });
  await expect(server.openStore({ dataDir })).rejects.toThrow("already open in this process");
  await first.close();
  const second = await server.openStore({ dataDir });
  expect((await second.entry("bytes")).value).toEqual(Uint8Array.of(0, 255));
  expect(await second.getJSON("json")).toStrictEqual({ list: [1] });
  await second.close();
  jest.useRealTimers();
  rmSync(dataDir, { recursive: true });
});

test("the legacy fake timers hang nothing", async () => {
  jest.useFakeTimers({ legacyFakeTimers: true });
  const kv = await server.openStore();
  await kv.put("a", "1");
  expect(await kv.get("a")).toBe("1");
  await kv.close();
  jest.useRealTimers();
});

test("a simulation runs", async () => {
  const { simulate } = require("kvraft/sim");
  await simulate({ seed: 1 }, async ({ clock }) => {
    await clock.sleep(60_000);
    expect(clock.now()).toBe(60_000);
  });
});

test("Jest's own process.exit is not taken for a test's stub", async () => {
  const run = require("kvraft/sim").simulate({ seed: 1, globals: "virtual" }, async () => process.exit(1));
  await expect(run).rejects.toMatchObject({ code: "PROCESS_EXITED" });
});
