import { readFileSync } from "node:fs";

import { describe, expect, test } from "vitest";

import { parseScript } from "../../tools/inspector/index.js";
import { FakeOutside } from "../harness/process/fake-outside.js";
import { ESC, optionsOf, parse, play, playText, STORY } from "./demo.shared.js";

describe("demo: a script", () => {
  test("the manual's script prints the manual's lines", async () => {
    const blocks = [...readFileSync("docs/learn/demo.md", "utf8").matchAll(/```text\r?\n([^]*?)```/g)];
    const [script = "", output = ""] = blocks.map(([, block]) => block);
    expect(parse(script)).toEqual(parseScript(readFileSync(STORY)));
    const lines = output.split(/\r?\n/).filter((line) => line.trim() !== "...");
    expect(lines.length).toBeGreaterThan(5);
    expect((await playText(script)).printed.split("\n")).toEqual(expect.arrayContaining(lines));
  });

  test("leaves its events on the terminal after the live view, and ignores the keys for faults", async () => {
    const outside = new FakeOutside(true);
    outside.keys = [[1000, "c"]];
    const { printed } = await play(optionsOf(STORY), outside);
    expect(printed.split(`${ESC}[?1049l`).at(-1)).toBe((await play(optionsOf(STORY, "--fast"))).printed);
  });

  test.each([
    ["c0 puts x hello\nc0 appends x world\nc0 appends x world", 'check: read x → "helloworldworld"'],
    ["c0 puts x a\nc0 appends x b\nc0 puts y a", 'check: read x → "ab"'],
    ["engine paxos\nc0 puts x 1\nS0 S1 crash\nc0 deletes x", "x is gone"],
    ["servers 5\nmembers 3\nc0 puts x 1\nS3 is added", "4 servers, the same on each: 1 key"],
    ["0 S0 S1 S2 crash\nc0 puts x 1, waiting 300 ms", "1 given up"],
    ["S0 crashes", "No operation succeeded"],
  ])("%j passes with %s", async (text, line) => {
    expect(await playText(text)).toMatchObject({ code: 0, printed: expect.stringContaining(line) });
  });
});
