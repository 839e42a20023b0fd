import { describe, expect, test } from "vitest";

import { PaxosNode } from "../../../server/index.js";
import { CallbackMachine, type Command } from "../../../server/mypaxos/callback.js";
import { oldFormat } from "../../../server/mypaxos/old/format-1.js";
import { SnapshotBlob, encode } from "../../../runtime/index.js";
import { NO_LIMITS, SnapshotChunks, Sessions, type Entry } from "../../../service/internal.js";
import { bytesOf, Journal, textOf } from "./virtual-group.js";

const CONTEXT = { index: 2, term: 1, rules: 1, limits: NO_LIMITS };
const TOKEN = 77;

function failureOf(callback: (bytes: Uint8Array) => unknown): unknown {
  try {
    new CallbackMachine(4, callback).apply(["a", "b"].map(bytesOf), CONTEXT);
  } catch (error) {
    return error;
  }
  return null;
}

describe("a group that version 0.1 wrote", () => {
  test("a repeated batch is applied once and gets its first results; the snapshot restores sessions and state", () => {
    const journal = new Journal();
    const sessions = new Sessions(new CallbackMachine(4, journal), { old: oldFormat });
    const apply = (index: number, ...entry: unknown[]): unknown =>
      sessions.apply(entry as unknown as Entry<Command>, { index, term: 1 });
    expect(apply(1, 0, TOKEN)).toEqual([1]);
    const answers = [new Uint8Array(encode([["1:a"], ["2:b"]]))];
    expect(apply(2, 1, 1, TOKEN, 1, ["a", "b"].map(bytesOf))).toEqual(answers);
    expect(apply(3, 1, 1, TOKEN, 1, ["a", "b"].map(bytesOf))).toEqual(answers);
    expect(apply(4, 1, 1, TOKEN + 1, 2, [bytesOf("c")])).toBeNull();
    expect(journal.items).toEqual(["a", "b"]);
    const snapshot = encode([1, [[5, TOKEN, 3, answers[0]]], bytesOf('["x"]')]);
    void sessions.restore(new SnapshotChunks(new SnapshotBlob([snapshot])));
    expect(journal.items).toEqual(["x"]);
    expect(apply(6, 1, 5, TOKEN, 3, [bytesOf("d")])).toEqual(answers);
    apply(7, 2, 5, TOKEN);
    expect(sessions.size).toBe(0);
    expect(() => apply(8, 9)).toThrow(/version 0.1 did not write/);
  });
});

describe("results", () => {
  test("undefined, bytes, and any plain data", () => {
    const given = [undefined, null, 0, "text", Uint8Array.of(1, 2), { a: [1] }, []];
    const machine = new CallbackMachine(4, (bytes) => given[bytes[0] as number]);
    const items = given.map((_, i) => Uint8Array.of(i));
    expect(items.map((item) => machine.apply(item, CONTEXT))).toEqual(given);
    const answers = given.map((answer) => (answer === undefined ? null : [answer]));
    expect(machine.apply(items, CONTEXT)).toEqual(answers);
  });

  test("if a callback throws, the error names the position and has the cause", () => {
    const cause = new Error("out of paper");
    const error = failureOf((bytes) => {
      if (textOf(bytes) === "b") throw cause;
    });
    expect(error).toMatchObject({
      code: "CALLBACK_FAILED",
      cause,
      message: "the callback of group 4 threw at item 2 of 2 in entry 2: out of paper",
    });
  });

  test("a promise is not a valid result, however it settles", () => {
    const failing = failureOf(() => Promise.reject(new Error("later")));
    expect(failing).toMatchObject({
      message: expect.stringMatching(/returned a promise at item 1.*must be synchronous/),
    });
  });

  test("a value that cannot be encoded is not a valid result", () => {
    expect(failureOf(() => new Map())).toMatchObject({
      code: "CALLBACK_FAILED",
      message: expect.stringMatching(/group 4 returned a value that cannot be encoded.*Map/) as string,
    });
  });
});

describe("a group's callback is checked when it is given", () => {
  const config = { nodes: [{ id: 1, host: "127.0.0.1", port: 1 }], myid: 1 };
  const nothing = (): void => {};

  test.each<[what: string, callback: unknown, message: RegExp]>([
    ["an async function", async () => {}, /group 7 must be synchronous/],
    ["async apply", { apply: async () => {}, snapshot: nothing, restore: nothing }, /must be synchronous/],
    ["async snapshot", { apply: nothing, snapshot: async () => {}, restore: nothing }, /must be synchronous/],
    ["half a state machine", { apply: nothing, snapshot: nothing }, /a function .* or \{ apply, snapshot, restore \}/],
    ["nothing", undefined, /group 7 needs a function/],
  ])("%s", (_, callback, message) => {
    expect(() => new PaxosNode(config).setGroupId(7, callback as () => void)).toThrow(message);
  });

  test("ids are unique integers", async () => {
    const node = new PaxosNode(config, { groups: { 1: nothing } });
    expect(() => node.setGroupId(1, nothing)).toThrow(/group 1 has a callback already/);
    expect(() => node.setGroupId(-1, nothing)).toThrow(/a non-negative integer, not -1/);
    expect(() => new PaxosNode(config, { groups: { one: nothing } as Record<number, () => void> })).toThrow(/not NaN/);
    await expect(new PaxosNode(config).start()).rejects.toMatchObject({ code: "CONFIG", field: "groups" });
    expect(() => node.status()).toThrow(/has not started/);
  });
});
