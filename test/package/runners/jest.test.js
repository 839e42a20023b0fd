// Jest in its default configuration: CommonJS, in a sandbox with globals of its own.
const { mkdtempSync, rmSync } = require("node:fs");
const { tmpdir } = require("node:os");
const { join } = require("node:path");
const v8 = require("node:v8");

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

describe("what structuredClone returns, which belongs to another realm,", () => {
  class Account {
    account = { total: 0, deposits: [] };
    apply(cents) {
      this.account.total += cents;
      this.account.deposits.push(cents);
      return structuredClone(this.account);
    }
    query() {
      return structuredClone(this.account.deposits);
    }
    snapshot() {
      return [v8.serialize(JSON.stringify(this.account))];
    }
    restore(chunks) {
      this.account = structuredClone(JSON.parse(v8.deserialize(Buffer.concat([...chunks]))));
    }
  }

  test("is plain data to checkStateMachine", async () => {
    expect(structuredClone({}).constructor).not.toBe(Object);
    const { checkStateMachine } = require("kvraft/testing");
    await checkStateMachine({
      machine: () => new Account(),
      command: (random) => random.int(1, 9),
      query: () => structuredClone({ of: ["deposits"] }),
      seeds: 2,
    });
  });

  test("is plain data to the encoder, to putJSON, and as options", async () => {
    const { decode, encode } = require("kvraft/labs");
    expect(decode(encode(structuredClone({ log: [{ term: 1 }] })))).toStrictEqual({ log: [{ term: 1 }] });
    const kv = await server.openStore(structuredClone({ timeoutMs: 60_000 }));
    await kv.putJSON("json", structuredClone({ list: [{}] }), structuredClone({ ttlMs: 60_000 }));
    expect(await kv.getJSON("json")).toStrictEqual({ list: [{}] });
    await kv.close();
  });

  test("stays refused by the encoder and by putJSON if it is a Map", async () => {
    const map = structuredClone(new Map([[1, 2]]));
    expect(() => require("kvraft/labs").encode(map)).toThrow("an instance of Map");
    const kv = await server.openStore();
    await expect(kv.putJSON("map", map).finally(() => kv.close())).rejects.toThrow("Object.fromEntries");
  });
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
