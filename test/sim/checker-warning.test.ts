import { expect, test } from "vitest";

import { checkLinearizable, toJsonLines, type HistoryEvent } from "../../sim/internal.js";
import { readEntries } from "../../tools/cli/history/entries.js";
import { judge } from "../../tools/cli/history/judge.js";

const WARNING = "No operation succeeded, so the verdict proves little.";

const invocation: HistoryEvent = { process: 0, type: "invoke", f: "put", key: "x", value: "1", time: 0 };
const endingIn = (type: HistoryEvent["type"]): HistoryEvent[] => [invocation, { ...invocation, type, time: 1 }];

test("a history without a successful operation is linearizable, with a warning", () => {
  for (const history of [[], [invocation], endingIn("info"), endingIn("fail")]) {
    expect(checkLinearizable(history)).toMatchObject({
      verdict: "linearizable",
      warning: WARNING,
      explanation: expect.stringContaining(WARNING),
    });
  }
  expect(checkLinearizable(endingIn("ok"))).not.toHaveProperty("warning");
});

test.each(["kvraft", "jepsen"] as const)("kvraft check notes that warning for the format %s", async (format) => {
  const file = await readEntries(Buffer.from(toJsonLines(endingIn("info"))), () => {});
  const { notes } = judge(file, { format, initial: undefined, ignoreNilReads: false, limits: () => ({}) });
  expect(notes).toContain(WARNING);
});
