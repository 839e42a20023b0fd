import { describe, expect, test } from "vitest";

import { makeClerk, startKVServer } from "../../kvraft/index.js";
import { Network, Server } from "../../labrpc/index.js";
import { Persister } from "../../raft/index.js";
import { checkLinearizable, HistoryRecorder, simulate, toJsonLines, type HistoryEvent } from "../../sim/internal.js";
import { readEntries } from "../../tools/cli/history/entries.js";
import { judge } from "../../tools/cli/history/judge.js";
import { kvraft, type Outcome } from "../harness/process/command-line.js";
import { SEED } from "../harness/runner/depth.js";

type Call = [f: HistoryEvent["f"], input?: HistoryEvent["value"], output?: HistoryEvent["value"], revision?: number];

const inSequence = (...calls: Call[]): HistoryEvent[] =>
  calls.flatMap(([f, input, output, revision], i): HistoryEvent[] => [
    { process: 0, type: "invoke", f, key: "x", value: input, time: 2 * i },
    { process: 0, type: "ok", f, key: "x", value: output === undefined ? input : output, revision, time: 2 * i + 1 },
  ]);

const get = (value: string | null, revision?: number): Call => ["get", undefined, value, revision];
const put = (value: string, revision?: number): Call => ["put", value, undefined, revision];
const append = (value: string): Call => ["append", value];
const remove = (existed: boolean): Call => ["delete", undefined, existed];

test.each(
  Object.entries({
    "before the first write": inSequence(get(""), append("a"), get("a")),
    "after a delete": inSequence(put("a"), remove(true), get("")),
    "beside empty values": inSequence(put(""), get(""), remove(true), get(""), append(""), get("")),
    "with revisions": inSequence(get("", 0), put("", 1), get("", 1)),
  }),
)("an empty get of a missing key %s is right, unless missingAsEmpty is false", (_, history) => {
  expect(checkLinearizable(history)).toMatchObject({ verdict: "linearizable", keys: 1 });
  expect(checkLinearizable(history, { missingAsEmpty: false }).verdict).toBe("not-linearizable");
});

test.each(
  Object.entries({
    "an empty get of a missing key": inSequence(get(null), get("")),
    "an empty value that returns after its delete": inSequence(get(null), put(""), remove(true), get("")),
    "an empty get before the first revision": inSequence(get(null, 0), get("", 0), put("", 1)),
  }),
)("a history in which a get returns null fails for %s, and the explanation names the option", (_, history) => {
  expect(checkLinearizable(history)).toMatchObject({
    verdict: "not-linearizable",
    explanation: expect.stringContaining("pass { missingAsEmpty: true }, or record null"),
  });
  expect(checkLinearizable(history, { missingAsEmpty: true }).verdict).toBe("linearizable");
});

test("a get of null never matches an empty value", () => {
  expect(checkLinearizable(inSequence(put(""), get(null))).verdict).toBe("not-linearizable");
});

test('the Clerk\'s read returns null and its get "" for the same missing key', () => {
  expect(checkLinearizable(inSequence(["read", undefined, null], get(""))).verdict).toBe("linearizable");
});

test.each(
  Object.entries({
    "a lost put": inSequence(put("a"), get("")),
    "a lost append to an empty value": inSequence(put(""), append("a"), get("")),
    "a delete that misses an empty value": inSequence(put(""), get(""), remove(false)),
    "a lost put with revisions": inSequence(put("a", 1), get("", 1)),
  }),
)("missingAsEmpty does not excuse %s, and is not suggested", (_, history) => {
  expect(checkLinearizable(history).verdict).toBe("not-linearizable");
  expect(checkLinearizable(history, { missingAsEmpty: false }).explanation).not.toContain("missingAsEmpty");
});

test("missingAsEmpty does not excuse a stale empty get after a cas has seen the next value", () => {
  const events: Omit<HistoryEvent, "key" | "time">[] = [
    ...inSequence(put("")),
    { process: 1, type: "invoke", f: "put", value: "a" },
    { process: 0, type: "invoke", f: "cas", value: ["", "b"] },
    { process: 0, type: "fail", f: "cas", value: ["", "b"] },
    ...inSequence(get("")),
    { process: 1, type: "ok", f: "put", value: "a" },
  ];
  const history = events.map((event, time) => ({ ...event, key: "x", time }));
  expect(checkLinearizable(history).verdict).toBe("not-linearizable");
  expect(checkLinearizable(history, { missingAsEmpty: false }).explanation).not.toContain("missingAsEmpty");
});

test("missingAsEmpty combines with an empty initial value", () => {
  const history = inSequence(get(""), remove(true), get(""));
  expect(checkLinearizable(history, { initialValue: "", missingAsEmpty: true }).verdict).toBe("linearizable");
});

test.each(["kvraft", "jepsen"] as const)("kvraft check suggests and takes the flag for %s", async (format) => {
  const file = await readEntries(Buffer.from(toJsonLines(inSequence(get(null), get(""), put("a")))), () => {});
  const options = { format, initial: "nil", ignoreNilReads: false, limits: () => ({}) };
  expect(judge(file, options).explanation).toContain("pass --missing-as-empty");
  expect(judge(file, { ...options, missingAsEmpty: true }).verdict).toBe("linearizable");
});

describe("kvraft check", () => {
  const ofClerk = inSequence(get(""), put("a"), get("a"));
  const withNull = inSequence(get(null), get(""));
  const check = (history: HistoryEvent[], ...flags: string[]): Promise<Outcome> =>
    kvraft(["check", "-", ...flags], {}, { input: new TextEncoder().encode(toJsonLines(history)) });

  test.each([
    { name: "the Clerk's gets", history: ofClerk, flags: [], code: 0 },
    { name: "the Clerk's gets", history: ofClerk, flags: ["--no-missing-as-empty"], code: 1 },
    { name: "the Clerk's gets", history: ofClerk, flags: ["--ignore-nil-reads"], code: 0 },
    { name: "a get of null", history: withNull, flags: [], code: 1 },
    { name: "a get of null", history: withNull, flags: ["--missing-as-empty"], code: 0 },
    { name: "a get of null", history: withNull, flags: ["--ignore-nil-reads"], code: 1 },
    { name: "a get of null", history: withNull, flags: ["--ignore-nil-reads", "--missing-as-empty"], code: 0 },
  ])("exits with $code for $name and the flags $flags", async ({ history, flags, code }) => {
    expect(await check(history, ...flags)).toMatchObject({ code, err: "" });
  });

  test("refuses --missing-as-empty together with its negation", async () => {
    const outcome = await check(ofClerk, "--missing-as-empty", "--no-missing-as-empty");
    expect(outcome).toMatchObject({ code: 2, err: expect.stringContaining("pass only one") });
  });
});

test("a harness may record the Clerk's gets as they are", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const network = new Network(runtime);
    const servers = [network.makeEnd("S0 to S0", "S0")];
    const kv = startKVServer({ servers, me: 0, persister: new Persister(), maxRaftState: -1, runtime });
    network.addServer("S0", new Server(kv.raft.service, kv.service));
    const clerk = makeClerk([network.makeEnd("c0 to S0", "S0")], { runtime });
    const history = new HistoryRecorder(runtime.clock);

    history.ok(history.invoke(0, "get", "x"), await clerk.get("x"));
    history.ok(history.invoke(0, "read", "x"), await clerk.read("x"));
    const appending = history.invoke(0, "append", "x", "a");
    await clerk.append("x", "a");
    history.ok(appending);
    history.ok(history.invoke(0, "delete", "x"), await clerk.delete("x"));
    history.ok(history.invoke(0, "get", "x"), await clerk.get("x"));

    expect(checkLinearizable(history.events)).toMatchObject({ verdict: "linearizable", operations: 5 });
  }));
