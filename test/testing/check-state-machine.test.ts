// @module-tag slow

import { appendFile } from "node:fs/promises";
import { devNull } from "node:os";
import { runInThisContext } from "node:vm";

import { afterEach, describe, expect, test, vi } from "vitest";

import { KvStore, OpKind } from "../../kvraft/internal.js";
import type { Random } from "../../runtime/index.js";
import { CLUSTER_VERSION, type ApplyContext } from "../../service/internal.js";
import { checkStateMachine, SeedFailedError, type CheckStateMachineOptions } from "../../testing/index.js";
import { readText } from "../harness/documents.js";
import { byDepth, SEED, seedsOf } from "../harness/runner/depth.js";
import { Sum } from "../harness/sim/sum.js";
import { CORRECT, MISTAKES, totalsWith, withEpoch } from "./state-machines.js";

afterEach(() => {
  vi.unstubAllEnvs();
  vi.restoreAllMocks();
});

async function failureOf(options: CheckStateMachineOptions): Promise<SeedFailedError> {
  const error: unknown = await checkStateMachine(options).catch((thrown: unknown) => thrown);
  expect(error).toBeInstanceOf(SeedFailedError);
  return error as SeedFailedError;
}

describe("a state machine with a mistake", () => {
  test.each(Object.entries(MISTAKES))("%s", async (_name, [options, blame, commands]) => {
    const warn = vi.spyOn(process, "emitWarning");
    const { message, seed, code } = await failureOf(options);
    expect(warn).not.toHaveBeenCalled();
    expect(message).toContain(`seed ${seed} failed: ${blame}`);
    expect(message.match(/^ +\d+\. apply\(/gm) ?? [], message).toHaveLength(commands);
    expect(code).toBe("SEED_FAILED");
  });

  test.each<[string, CheckStateMachineOptions]>([
    ["apply() uses Math.random", totalsWith({ apply: () => Math.random() })],
    ["the constructor uses Date.now", withEpoch()],
    ["neither an array nor Buffers", totalsWith({ restore: ([chunk]) => JSON.parse(String(chunk)) as unknown })],
    ["if that is logging, turn it off", totalsWith({ apply: () => void appendFile(devNull, "applied") })],
    ["on a restored replica, but", totalsWith({ restore: () => {} })],
  ])("gets the hint: %s", async (hint, options) => {
    expect((await failureOf(options)).message).toContain(hint);
  });

  test("gets no hint at a clock in apply if another method is at fault", async () => {
    const options = totalsWith({
      apply(command) {
        this.count += performance.now();
        return this.change(command);
      },
      restore: () => {},
    });
    const { message } = await failureOf(options);
    expect(message).toContain("restore() loses state");
    expect(message).not.toContain("performance.now");
  });

  describe("that only its snapshots show", () => {
    /** Returns the line of the report that compares the snapshot of the first replica with that of the second. */
    async function comparisonOf(first: string | number[], second: string | number[], method = "snapshot") {
      const machine = () => {
        let state: string | number[] = "";
        return {
          apply: () => void (state = Date.now() < Date.UTC(2000, 0) ? first : second),
          snapshot: () => [],
          restore: () => {},
          [method]: () => [Buffer.from(state)],
        };
      };
      return (await failureOf({ machine, command: () => 1 })).message.split("\n")[1];
    }
    const both = (second: string, first: string): string =>
      `${second} on a replica that has started later, but ${first} on the first replica.`;

    test.each(["snapshot", "canonicalSnapshot"])(
      "gets the first place where the JSON of %s differs",
      async (method) => {
        const jsonWith = (at: number): string =>
          JSON.stringify({ a: "😀".repeat(500), at, z: "z".repeat(500), end: at });
        const excerptWith = (at: number): string => `'…${"😀".repeat(23)}","at":${at},"z":"${"z".repeat(23)}…'`;
        expect(await comparisonOf(jsonWith(1), jsonWith(2), method)).toContain(
          `of the final state first differs at character 514: ${both(excerptWith(2), excerptWith(1))}`,
        );
      },
    );

    test.each([
      ["ab", "abc", `character 3: ${both("'abc'", "'ab'")}`],
      ["abc", "ab", `character 3: ${both("'ab'", "'abc'")}`],
      ["a", "\n\u001b[2J\u202e", `character 1: ${both(String.raw`'\n\x1B[2J\u202e'`, "'a'")}`],
    ])("gets the place where %j differs from %j, as plain text", async (first, second, expected) => {
      expect(await comparisonOf(first, second)).toContain(expected);
    });

    test.each([[[0, 1]], [[255, 1]]])("gets checksums for the bytes %j", async (bytes) => {
      expect(await comparisonOf("a", bytes)).toMatch(/is '2 bytes with checksum \w+' on .* '1 bytes with checksum/);
      expect(await comparisonOf(bytes, "a")).toMatch(/is '1 bytes with checksum \w+' on .* '2 bytes with checksum/);
    });
  });

  test("fails if its query throws every time", async () => {
    const options = totalsWith({ query: () => Promise.reject(new Error("a typo")) }, { seeds: 2 });
    await expect(checkStateMachine(options)).rejects.toThrow(/has thrown for every query.*a typo/);
  });

  test("fails in the same way if the advice for a replay is followed", async () => {
    let machines = 0;
    const rare = totalsWith(
      { apply: ({ amount }) => (amount === 0 ? new Map() : amount) },
      { command: () => ({ amount: Math.floor(Math.random() * 500) }) },
    );
    const counted = { ...rare, machine: () => (machines++, rare.machine()) };
    const first = await failureOf(counted);
    const machinesOfAllSeeds = machines;
    expect(first.seed).toBeGreaterThan(1);
    const [, name, value] = /^Replay: run this test with (\w+)=(\d+)$/m.exec(first.message)!;
    vi.stubEnv(name!, value);
    machines = 0;
    expect((await failureOf(counted)).message).toBe(first.message);
    expect(machines).toBeLessThan(machinesOfAllSeeds);
  });

  test("has the method's own error as its cause", async () => {
    const error = new RangeError("too much");
    const apply = (): never => {
      throw error;
    };
    expect((await failureOf(totalsWith({ apply }))).cause).toBe(error);
  });
});

describe("a correct state machine passes", () => {
  const seeds = seedsOf(byDepth(3, 50));

  test.each(Object.entries(CORRECT))("%s", async (_name, options) => {
    for (const seed of seeds) await expect(checkStateMachine({ ...options, seed })).resolves.toBeUndefined();
  });

  test("the sum that other tests replicate", async () => {
    const checked = checkStateMachine({ machine: () => new Sum(), command: (random) => random.int(1, 9), seed: SEED });
    await expect(checked).resolves.toBeUndefined();
  });

  test("the seats of examples/state-machine.mjs", async () => {
    const [source] = /^class Seats [^]*?^}$/m.exec(readText("examples/state-machine.mjs"))!;
    const seat = (random: Random): string => `A${random.int(1, 9)}`;
    const checked = checkStateMachine({
      machine: runInThisContext(`() => new (${source})()`) as CheckStateMachineOptions["machine"],
      command: (random) => ({ seat: seat(random), guest: `guest ${random.int(1, 9)}` }),
      query: seat,
      seed: SEED,
    });
    await expect(checked).resolves.toBeUndefined();
  });

  test("the key/value store", async () => {
    for (const seed of seeds) {
      const checked = checkStateMachine({
        machine: () => new KvStore(),
        command: (random) => [random.int(0, 1) ? OpKind.put : OpKind.append, `k${random.int(1, 3)}`, "value"],
        query: (random) => `k${random.int(1, 3)}`,
        rules: CLUSTER_VERSION,
        seed,
      });
      await expect(checked).resolves.toBeUndefined();
    }
  });
});

test("commands share indexes, while the index, the term and the version only rise", async () => {
  const contexts = new Map<number, ApplyContext>();
  let amount = 0;
  await checkStateMachine(
    totalsWith(
      { apply: (command, context) => void contexts.set(command.amount, context) },
      { command: () => ({ amount: amount++ }), rules: 2, seed: SEED },
    ),
  );
  const all = [...contexts.values()];
  expect(new Set(all.map(({ index }) => index)).size).toBeLessThan(all.length);
  for (const field of ["index", "term", "rules"] as const) {
    const values = all.map((context) => context[field]);
    expect(values).toEqual(values.toSorted((a, b) => a - b));
  }
  expect(all[0]?.limits).toEqual({ valueBytes: Infinity, stateBytes: Infinity, keys: Infinity });
});

test.each<[object, RegExp]>([
  [{ machine: undefined }, /machine is missing; it must be a function that returns a new state machine/],
  [{ machine: new Sum() }, /machine must be a function that returns a new state machine/],
  [{ machine: () => {} }, /the result of machine\(\) is missing/],
  [{ command: undefined }, /command is missing/],
  [{ command: () => {} }, /the result of command\(\) is missing/],
  [{ command: () => ({ at: new Date(0) }) }, /the command\.at is an instance of Date/],
  [{ query: "k1" }, /query must be a function/],
  [{ queries: () => "k1" }, /queries.*query/],
  [{ rules: 0 }, /rules must be an integer, 1 or more/],
  [{ seeds: 0 }, /seeds must be an integer, 1 or more/],
  [{ seeds: 2, seed: SEED }, /checkStateMachine takes either seed or seeds/],
  [{ isCommand: () => false, seeds: 2 }, /has refused every command/],
  [{ signal: AbortSignal.abort() }, /aborted/],
])("the options %o are refused", async (options, message) => {
  await expect(checkStateMachine(totalsWith({}, options))).rejects.toThrow(message);
});
