import { expect, test } from "vitest";

import { checkLinearizable, toJsonLines, type HistoryEvent } from "../../sim/internal.js";
import { readEntries } from "../../tools/cli/history/entries.js";
import { judge } from "../../tools/cli/history/judge.js";

type Call = [f: HistoryEvent["f"], input?: HistoryEvent["value"], output?: HistoryEvent["value"], revision?: number];

const inSequence = (...calls: Call[]): HistoryEvent[] =>
  calls.flatMap(([f, input, output, revision], i): HistoryEvent[] => [
    { process: 0, type: "invoke", f, key: "x", value: input, time: 2 * i },
    { process: 0, type: "ok", f, key: "x", value: output ?? input, revision, time: 2 * i + 1 },
  ]);

const get = (value: string, revision?: number): Call => ["get", undefined, value, revision];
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
)("an empty get of a missing key %s needs missingAsEmpty, and the explanation says so", (_, history) => {
  expect(checkLinearizable(history)).toMatchObject({
    verdict: "not-linearizable",
    explanation: expect.stringContaining("pass { missingAsEmpty: true }, or record null"),
  });
  expect(checkLinearizable(history, { missingAsEmpty: true })).toMatchObject({ verdict: "linearizable", keys: 1 });
});

test.each(
  Object.entries({
    "a lost put": inSequence(put("a"), get("")),
    "a lost append to an empty value": inSequence(put(""), append("a"), get("")),
    "a delete that misses an empty value": inSequence(put(""), get(""), remove(false)),
    "a lost put with revisions": inSequence(put("a", 1), get("", 1)),
  }),
)("missingAsEmpty does not excuse %s, and is not suggested", (_, history) => {
  expect(checkLinearizable(history, { missingAsEmpty: true }).verdict).toBe("not-linearizable");
  expect(checkLinearizable(history).explanation).not.toContain("missingAsEmpty");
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
  expect(checkLinearizable(history, { missingAsEmpty: true }).verdict).toBe("not-linearizable");
  expect(checkLinearizable(history).explanation).not.toContain("missingAsEmpty");
});

test("missingAsEmpty combines with an empty initial value", () => {
  const history = inSequence(get(""), remove(true), get(""));
  expect(checkLinearizable(history, { initialValue: "", missingAsEmpty: true }).verdict).toBe("linearizable");
});

test.each(["kvraft", "jepsen"] as const)("kvraft check suggests and takes the flag for %s", async (format) => {
  const file = await readEntries(Buffer.from(toJsonLines(inSequence(get(""), put("a"), get("a")))), () => {});
  const options = { format, initial: "nil", ignoreNilReads: false, limits: () => ({}) };
  expect(judge(file, options).explanation).toContain("pass --missing-as-empty");
  expect(judge(file, { ...options, missingAsEmpty: true }).verdict).toBe("linearizable");
});
