// The last screen of the demo's live view, in a terminal of 80 by 24.

import { expect, test } from "vitest";

import { lastScreen } from "../../tools/demo/ending.js";
import { parseOptions } from "../../tools/demo/options.js";
import { FakeOutside } from "../harness/process/fake-outside.js";
import { ESC, play } from "./demo-runs.js";

const optionsOf = (args: string) => parseOptions(args.split(" "), () => 0);

/** Runs the live view, and returns what remains above a prompt in the last row. */
async function screenAfter(args: string, outside = new FakeOutside(true)): Promise<string> {
  const { printed } = await play(optionsOf(args), outside);
  const left = printed.split(`${ESC}[?1049l`).at(-1)!.trimEnd();
  const rows = left.split("\n").flatMap((line) => line.match(/.{1,80}/g) ?? [""]);
  return rows.slice(-23).join("\n");
}

test.each(["--seed 1", "--seed 2 --faults all", "--seed 1 --seconds 8 --keys c5.00 --history h.jsonl"])(
  "%s ends on the Append that is applied once, above the summary",
  { tags: "slow" },
  async (args) => {
    const screen = await screenAfter(args);
    const story = [
      "^The Clerk's first Append",
      "leads term 1",
      'append x "b" \\.\\.\\.',
      "partition",
      "leads term 2",
      "not applied again",
      'append x "b" → ok',
      "tried",
      'get x → "ab"',
      "\nlinearizable +yes",
    ];
    expect(screen).toMatch(new RegExp(story.join("[^]*")));
    const [, command = ""] = /For all events:\s+npm(?:\.cmd)? start -- (.*)/.exec(screen) ?? [];
    const { printed } = await play(optionsOf(command));
    expect(printed.split("\n")).toEqual(expect.arrayContaining(screen.match(/^ +\d+\.\d\d .*/gm)!));
  },
);

test("a run that is interrupted before the Append ends on its last events", { tags: "slow" }, async () => {
  const outside = Object.assign(new FakeOutside(true), { interruptAt: 1500 });
  expect(await screenAfter("--seed 1", outside)).toMatch(/^The last events[^]*put x "a"[^]*interrupted[^]*Next, try/);
});

test("a failed run ends on its last events and its problem, without suggestions", () => {
  const events = Array.from({ length: 40 }, (_, call) => {
    return { atMs: call * 1000, kind: "call" as const, text: `Clerk: append x "${call}" → ok`, call };
  });
  const ending = { events, summary: ["", "PROBLEM"], command: "npm start", hasPassed: false };
  const lines = lastScreen(ending, new FakeOutside(true).output);
  expect(lines).toHaveLength(22);
  expect(lines[0]).toBe("The last events. For all events: npm start");
  expect(lines.slice(-3)).toEqual(['  39.00  Clerk: append x "39" → ok', "", "PROBLEM"]);
});
