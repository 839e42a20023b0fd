import { readFileSync } from "node:fs";
import { PassThrough } from "node:stream";

import { describe, expect, test } from "vitest";

import { stepOf, type Step } from "../../sim/checker/model.js";
import { pairOperations } from "../../sim/checker/operations.js";
import { Shrinker } from "../../sim/checker/shrink.js";
import { checkLinearizable, type CheckOptions, type HistoryEvent } from "../../sim/index.js";
import { readEntries } from "../../tools/cli/history/entries.js";
import { main } from "../../tools/cli/main.js";
import { kvraft, type Outcome } from "../harness/process/command-line.js";

const check = (history: string | Buffer, ...flags: string[]): Promise<Outcome> =>
  kvraft(["check", "-", ...flags], {}, { input: new Uint8Array(Buffer.from(history)) });

/** Expands events such as "0 invoke write 1" to EDN. */
const edn = (...events: string[]): string =>
  events
    .map((event) => {
      const [process, type, f, ...value] = event.split(" ");
      return `{:process ${process}, :type :${type}, :f :${f}, :value ${value.join(" ") || "nil"}}\n`;
    })
    .join("");
/** One operation that ends before the next one starts. */
const op = (f: string, value: string, type = "ok", process = 0): string =>
  edn(`${process} invoke ${f} ${f === "read" || f === "get" ? "nil" : value}`, `${process} ${type} ${f} ${value}`);
const jsonLines = (events: readonly object[]): string => events.map((event) => `${JSON.stringify(event)}\n`).join("");

describe("kvraft check: the syntax of Jepsen's files", () => {
  const events = (read: number): object[] => [
    { process: 0, type: "invoke", f: "write", value: 1 },
    { process: 0, type: "ok", f: "write", value: 1 },
    { process: "nemesis", type: "info", f: "start", value: ['a "}" ; b'] },
    { process: 1, type: "invoke", f: "read" },
    { process: 1, type: "ok", f: "read", value: read },
  ];
  const lines = (read: number): string =>
    op("write", "1") + edn(':nemesis info start {"n1" #{"n2"}, :why "a \\"}\\" ; b"}') + op("read", String(read));
  const columns = (read: number, prefix: string): string =>
    ["0 :invoke :write 1", "0 :ok :write 1", ":nemesis :info :start nil", "1 :invoke :read nil", `1 :ok :read ${read}`]
      .map((line) => `${prefix}${line.replaceAll(" ", "\t")}\n`)
      .join("");
  const forms: Record<string, (read: number) => string | Buffer> = {
    "EDN lines": lines,
    "an EDN vector with comments": (read) => `; {"a"}\n[${lines(read).replaceAll("\n", " ; ]\n")}]`,
    "an EDN list with a discarded event": (read) => `(${lines(read)} #_{:process 9})`,
    "tagged records over several lines": (read) =>
      lines(read).replaceAll("{:process", "#jepsen.history.Op{:process").replaceAll(", ", ",\n "),
    "Java objects": (read) => lines(read) + edn(':nemesis info stop [#object[Foo 0x1f "x"] #"\\d"]'),
    "Clojure's infinities and regular expressions in a client's event": (read) =>
      lines(read).replaceAll(":f :read", ':rate ##NaN :min ##-Inf :error [##Inf #"\\d\\"" "##Inf;"] :f :read'),
    "a comment that touches a value": (read) => lines(read).replaceAll(", :f", ";why\n:f"),
    "JSON lines": (read) => jsonLines(events(read)),
    "a JSON array": (read) => JSON.stringify(events(read)),
    "an indented JSON array": (read) => JSON.stringify(events(read), null, 2),
    "JSON that is not in time order": (read) =>
      jsonLines(
        events(read)
          .map((event, time) => ({ ...event, time }))
          .reverse(),
      ),
    "JSON whose index overrides its times": (read) =>
      jsonLines(events(read).map((event, index) => ({ ...event, index, time: -index }))),
    "history.txt": (read) => columns(read, ""),
    "jepsen.log": (read) => `INFO  jepsen.core - Running test\n${columns(read, "INFO  jepsen.util - ")}`,
    "a byte order mark and CRLF": (read) => `\ufeff${lines(read).replaceAll("\n", "\r\n")}`,
    "UTF-16LE": (read) => Buffer.from(`\ufeff${lines(read)}`, "utf16le"),
    "UTF-16BE": (read) => Buffer.from(`\ufeff${jsonLines(events(read))}`, "utf16le").swap16(),
    "CR alone, after a comment": (read) => `; {"a"\r${lines(read).replaceAll("\n", "\r")}`,
    "jepsen.log without a dash": (read) => columns(read, "INFO [worker 0] jepsen.print: "),
  };
  test.each(Object.entries(forms))("%s", async (_, form) => {
    expect(await check(form(1))).toMatchObject({ code: 0, out: expect.stringContaining(": 2 operations on 1 key,") });
    expect(await check(form(2))).toMatchObject({ code: 1, err: "" });
  });

  test("the documented example", async () => {
    const [, example = ""] = /```edn\r?\n(.*?)```/s.exec(readFileSync("docs/use/histories.md", "utf8")) ?? [];
    expect((await check(example)).out).toMatch(/^linearizable: 3 .*\nRead as a Jepsen history: one register/);
  });

  const good = op("write", "1");
  const refused: Record<string, readonly [text: string | Buffer, message: string]> = {
    "an empty file": ["", "the history is empty"],
    "an empty list": ["[ ]\n", "the history is empty"],
    "only a nemesis": [edn(":nemesis info start"), "only nemesis events"],
    "an event that was cut off": [`${good}{:process 0, :type :inv`, "line 3: not EDN"],
    "a list that was cut off": [`\n[${good}`, "line 2: the list is never closed"],
    "a wrong bracket": [good + edn("0 invoke cas [1 2)"), "line 3: not EDN"],
    "a key without a value": [`${good}{:process 0 :type :invoke :f :write :value}`, "line 3: not EDN"],
    "a compressed file": [Buffer.from([0x1f, 0x8b, 8]), "unpack it first"],
    "UTF-16 without a byte order mark": [Buffer.from(good, "utf16le"), "UTF-16 without a byte order mark"],
    "Latin-1": [Buffer.from(op("write", '"é"'), "latin1"), "it is not UTF-8 text"],
    "a mistake after CR and CRLF": ["{:process :nemesis\r}\r\n;\r{:a", "line 4: not EDN"],
    "a log that was cut off": ["0\t:invoke\t:cas\t[1 2", "line 1: not EDN"],
    "columns after other words": ["0\t:invoke\t:read\nworker 0\t:ok\t:read\t1", "line 2: not EDN"],
    "another workload": [good + op("add", "1"), 'line 3: f is "add"; only Jepsen histories of read, write'],
    "a client with a name": [good + edn(":a invoke read"), 'line 3: process is "a"; give each client a number'],
    "an unknown type": [good + edn("0 done read"), 'line 3: type is "done"'],
    "a cas of one value": [good + op("cas", "1"), "line 3: value of cas is 1; write it as [expected new]"],
    "a completion alone": [edn(":nemesis info start", "0 ok read 1"), "line 2: process 0 has type"],
    "a missing tuple": [good + op("cas", "[:k [1 2]]"), "line 1: value is 1, but line 3 has a [key value] tuple"],
    "a missing key": [op("write", "1 :key 1") + good, "line 3: key is missing, but line 1 has one"],
    "a number that would be rounded": [op("write", "9007199254740993"), "line 1: a number near"],
  };
  test.each(Object.entries(refused))("refuses %s", async (_, [text, message]) => {
    expect(await check(text)).toEqual({ code: 2, out: "", err: expect.stringContaining(message) });
  });
});

describe("kvraft check: the meaning of Jepsen's events", () => {
  const one = op("write", "1");

  test.each([
    ["#{1 #{2 3}}", "#{#{3 2} 1}", 0],
    ["{[1] 2, [3] 4}", "{[3] 4, [1] 2}", 0],
    ["{[1] 2}", "{[1] 3}", 1],
    ["{1 2}", "{3 2}", 1],
    ["#{1}", "[1]", 1],
    ["#{1}", "{:set [1]}", 1],
  ])("a write of %s and a read of %s give the exit code %i", async (written, read, code) => {
    expect((await check(op("write", written) + op("read", read))).code).toBe(code);
  });
  const tuples = op("write", "[:a 1]") + op("write", "[:b 2]") + op("cas", "[:a [1 3]]");
  const readOf = (key: string, value: number): string =>
    edn(`0 invoke read [${key} nil]`, `0 ok read [${key} ${value}]`);
  const appends = op("get", '"" :key "k"').replace("nil", 'nil :key "k"') + op("append", '"a" :key "k"');
  const cases: Record<string, readonly [text: string, code: number, ...flags: string[]]> = {
    "a failed cas says nothing about the value": [one + op("cas", "[1 2]", "fail") + op("read", "1"), 0],
    "a failed write did not happen": [one + op("write", "2", "fail") + op("read", "2"), 1],
    "an info may take effect late": [op("write", "2", "info", 1) + one + op("read", "1") + op("read", "2"), 0],
    "an info takes effect at most once": [op("write", "2", "info", 1) + op("read", "2") + one + op("read", "2"), 1],
    "the value of an info is ignored": [edn("1 invoke cas [nil 2]", "1 info cas :timed-out") + op("read", "2"), 0],
    "a cas needs its expected value": [one + op("cas", "[2 3]"), 1],
    "nil means absent": [one + op("read", "nil"), 1],
    "nil may mean unknown": [one + op("read", "nil"), 0, "--ignore-nil-reads"],
    "a number is not a string": [one + op("read", '"1"'), 1],
    "maps and sets have no order": [op("write", "{:a #{1 2} :b 1N}") + op("read", "{:b 1 :a #{2 1}}"), 0],
    "pairs can be values": [op("write", "[1 2]") + op("write", "[3 4]") + op("read", "[1 2]"), 1],
    "tuples are independent keys": [tuples + readOf(":b", 2) + readOf(":a", 3), 0],
    "a stale read of a tuple": [tuples + readOf(":a", 1), 1],
    "keys start empty if reads say so": [appends, 0],
    "lists grow by appends": [op("read", "[]") + op("append", "1") + op("append", "2") + op("read", "[1 2]"), 0],
    "lists keep their order": [op("append", "1") + op("append", "2") + op("read", "[2 1]"), 1],
    "a register starts as nil": [op("read", "0"), 1],
    "a register may start as 0": [op("read", "0") + op("cas", "[0 1]"), 0, "--initial", "0"],
    "the initial value does not return": [one + op("read", "0"), 1, "--initial", "0"],
  };
  test.each(Object.entries(cases))("%s", async (_, [text, code, ...flags]) => {
    expect(await check(text, ...flags)).toMatchObject({ code, err: "" });
  });

  test("a counterexample names its lines", async () => {
    const history = edn(":nemesis info start") + one + op("read", "nil");
    expect((await check(history)).out).toMatch(/\(line 2 to line 5\).*--ignore-nil-reads/s);
    expect(JSON.parse((await check(history, "--json")).out)).toMatchObject({ window: { from: 2, to: 5 } });
  });

  test.each([
    [readOf(":a", 1) + op("cas", "[:a 1 2]"), "give every operation a key, as in [key [expected new]]"],
    [readOf(":a", 1) + op("write", "2"), "give every operation a key, as in [key value]"],
    [op("cas", "[:a 1 2]"), "or as [key [expected new]]"],
    [op("write", "1 :key :a") + op("cas", "[:a 1 2]"), 'give every operation a key, as in :key "x"'],
  ])("an operation with a misplaced key is shown the right form (%#)", async (history, form) => {
    expect((await check(history)).err).toContain(form);
  });

  const failedCas = (extra: object): HistoryEvent[] => [
    { process: 0, type: "invoke", f: "put", key: "a", value: "1", time: 1 },
    { process: 0, type: "ok", f: "put", key: "a", time: 2 },
    { process: 0, type: "invoke", f: "cas", key: "a", value: ["1", "2"], time: 3 },
    { process: 0, type: "fail", f: "cas", key: "a", time: 4, ...extra },
  ];

  test("in kvraft's format a failed cas saw another value, unless it has an error", async () => {
    const history = jsonLines(failedCas({}));
    expect(await check(history)).toMatchObject({ code: 1, out: expect.stringContaining("--format jepsen") });
    expect((await check(JSON.stringify(failedCas({})))).code).toBe(1);
    expect((await check(history, "--format", "jepsen")).code).toBe(0);
    const refused = failedCas({ error: "connection-refused" });
    expect(checkLinearizable(refused).verdict).toBe("linearizable");
    const withRevisions = refused.map((event) => (event.type === "ok" ? { ...event, revision: 1 } : event));
    expect(checkLinearizable(withRevisions).verdict).toBe("linearizable");
    expect(() => checkLinearizable(withRevisions, { initialValue: "0" })).toThrow("cannot have an initial value");
  });

  test("a misspelt option of checkLinearizable is refused", () => {
    expect(() => checkLinearizable([], { timeout: 5 } as CheckOptions)).toThrow("did you mean timeoutMs");
    expect(() => checkLinearizable([], 5 as CheckOptions)).toThrow("must be an object");
  });
});

describe("kvraft check: limits", () => {
  const long = Array.from({ length: 2000 }, (_, i) => op("write", String(i)) + op("read", String(i))).join("");

  test("--timeout takes units and covers parsing", { tags: "slow" }, async () => {
    expect((await check(long, "--timeout", "10m")).out).toMatch(/^linearizable: 4000 operations/);
    expect(await check(long, "--timeout", "1e-9")).toMatchObject({
      code: 2,
      err: expect.stringContaining("--timeout"),
    });
  });

  test.each([
    ["blank lines", `[${"\n".repeat(100)}]`],
    ["events on one line", "{}".repeat(100)],
    ["comments", `${";\n".repeat(50)}{:process 0}`],
    ["other messages of a log", `${"INFO started\n".repeat(50)}0\t:invoke\t:read`],
  ])("the deadline is checked among %s", async (_, text) => {
    let checks = 0;
    await readEntries(Buffer.from(text), () => void checks++);
    expect(checks).toBeGreaterThanOrEqual(100);
  });

  test("an undecided history names the flag to raise", async () => {
    expect(await check(long, "--max-nodes", "1")).toMatchObject({
      code: 2,
      out: expect.stringContaining("--max-nodes"),
    });
  });

  test("--timeout ends the wait for standard input", async () => {
    let text = "";
    const write = (more: string): void => void (text += more);
    const streams = { out: write, err: write, input: () => new PassThrough(), isTerminal: false };
    await main(["check", "-", "--timeout", "1ms"], { ...streams, environment: {}, setExitCode: () => {} });
    expect(text).toContain("not read within 1 ms");
  });

  test("shrinking a counterexample stops when the time is up", () => {
    const events = Array.from({ length: 1000 }, (_, i) => {
      const event = { process: 0, f: i < 999 ? "append" : "get", key: "k", value: "x", time: i } as const;
      return [{ ...event, type: "invoke" } as const, { ...event, type: "ok" } as const];
    }).flat();
    const steps = pairOperations(events, String).map((operation) => stepOf(operation) as Step);
    let clockReads = 0;
    const shrinker = new Shrinker({ value: null, version: 0, hasDeletes: false }, () => ++clockReads > 0);
    expect(shrinker.shrink(steps, events.length - 1).culprit).toBe(steps.at(-1));
    expect(clockReads).toBeGreaterThan(0);
    expect(clockReads).toBeLessThan(10);
  });
});

describe("kvraft check: a write whose invocation has no value", () => {
  const lostWrite = (f: string, invocation: object = {}): object[] => [
    { process: 1, type: "invoke", f: "get", key: "city", time: 1 },
    { process: 0, type: "invoke", f, key: "city", time: 2, ...invocation },
    { process: 0, type: "ok", f, key: "city", value: f === "cas" ? [null, "Oslo"] : "Oslo", time: 3 },
    { process: 1, type: "ok", f: "get", key: "city", value: null, time: 4 },
  ];

  test.each(["put", "write"])("a %s causes a warning with its line, also in JSON", async (f) => {
    const history = jsonLines(lostWrite(f));
    const warning = expect.stringContaining("Warning: line 2: a write's invocation has no value");
    expect(await check(history)).toMatchObject({ code: 0, out: warning });
    expect(JSON.parse((await check(history, "--json")).out).notes).toContainEqual(warning);
  });

  test.each([
    ["append", []],
    ["cas", []],
    ["cas", ["--format", "jepsen"]],
    ["put", ["--format", "kvraft"]],
  ])("%s %j is refused with its line", async (f, flags) => {
    expect(await check(jsonLines(lostWrite(f)), ...flags)).toMatchObject({
      code: 2,
      err: expect.stringMatching(/line 2\b.*value/),
    });
  });

  test("many such writes share one warning, also in EDN", async () => {
    const write = "{:process 0, :type :invoke, :f :write}\n" + edn("0 ok write 1");
    expect((await check(write.repeat(3))).out.match(/Warning.*?: a/g)).toEqual(["Warning: line 1 (and 2 more): a"]);
  });

  test("an explicit nil causes no warning", async () => {
    expect((await check(jsonLines(lostWrite("write", { value: null })))).out).not.toContain("Warning");
  });
});
