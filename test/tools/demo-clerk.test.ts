// @module-tag slow

// One test compares the README's lines with a real run. `npm run docs` regenerates
// them.

import { readFileSync } from "node:fs";

import { expect, test } from "vitest";

import { EntryKind } from "../../service/internal.js";
import { FollowedClerk } from "../../tools/demo/followed-clerk.js";
import { parseOptions } from "../../tools/demo/options.js";
import { FakeOutside } from "../harness/process/fake-outside.js";
import { byDepth, seedsOf } from "../harness/runner/depth.js";
import { ESC, play } from "./demo-runs.js";

const run = (args: string, outside?: FakeOutside) =>
  play(
    parseOptions(args.split(" "), () => 0),
    outside,
  );
const sum = (numbers: number[]) => numbers.reduce((a, b) => a + b, 0);

test("the README shows the first lines of a real run", async () => {
  const readme = readFileSync("README.md", "utf8").replaceAll("\r\n", "\n");
  const [block, args, shown] = /`npm start -- (--seed \d+ --fast)`.*\n\n```text\n([^]*?)```/.exec(readme);
  const lines = `${(await run(args)).printed.split("\n").slice(2, 12).join("\n")}\n`;
  expect(lines).toMatch(/append x "b" \.\.\.\n.*partition[^]*not applied again[^]*get x → "ab"/);
  const regenerated = `${block.slice(0, -`${shown}\`\`\``.length)}${lines}\`\`\``;
  await expect(readme.replace(block, () => regenerated)).toMatchFileSnapshot("../../README.md");
});

test("a default run tells the Clerk's calls, and its summary agrees with them", async () => {
  const seeds = [...seedsOf(byDepth(2, 10))];
  let acrossLeaders = 0;
  for (const seed of seeds) {
    const { printed, code } = await run(`--fast --seed ${seed}`);
    const lines = printed.trimEnd().split("\n");
    expect(code).toBe(0);
    expect(lines[0]).toBe(`kvraft: 5 servers, seed ${seed}, following one Clerk beside 5 other clients`);
    expect(lines.length).toBeLessThanOrEqual(90);
    const times = [...printed.matchAll(/^ +(\d+\.\d\d) /gm)].map(([, time]) => Number(time));
    expect(times).toEqual(times.toSorted((a, b) => a - b));

    const calls = [...printed.matchAll(/Clerk: (\w+) x (?:"(\w)" )?→ (?:ok|"(\w*)")(?:.* (\d+) retr)?/g)];
    expect(calls.length).toBeGreaterThanOrEqual(12);
    let value = "";
    for (const [, kind, written, read] of calls) {
      if (kind === "get") {
        expect(read).toBe(value);
      } else {
        value = kind === "put" ? written : value + written;
      }
    }
    const retries = calls.flatMap(([, , , , n]) => (n === undefined ? [] : Number(n)));
    expect(printed.match(/ tried S\d/g)).toHaveLength(retries.length);
    const [, ...counts] = /^the Clerk +(\d+) calls, (\d+) retr\w+, (\d+|no) duplicate/m.exec(printed);
    const duplicates = printed.split("as a duplicate").length - 1;
    expect(counts).toEqual([calls.length, sum(retries), duplicates || "no"].map(String));
    const story = /(S\d) leads[^]*partition[^]*(S\d) recognizes append x "b".*\n.*\n.*tried \1.*: no reply;.* \2: ok/;
    if (story.test(printed)) acrossLeaders++;
  }
  expect(acrossLeaders).toBeGreaterThanOrEqual(seeds.length / 2);
});

test("without faults, it tells of no duplicate", async () => {
  expect((await run("--fast --seed 1 --seconds 4 --faults none")).printed).toMatch(/^the Clerk .*, no duplicate$/m);
});

test.each([
  [7, ['S1 recognizes append x "b" as a duplicate: not applied again']],
  [8, []],
])("a second entry of a write at revision 7 is a duplicate only if it changes nothing: revision %i", (again, told) => {
  const lines = [];
  const clerk = new FollowedClerk(0, (_, text) => lines.push(text));
  clerk.invoked({ atMs: 0, client: 0, operation: { kind: "append", key: "x", value: "b" } });
  const request = { id: 1, leg: "request", from: "c0", to: "s0", method: "KVServer.Request" };
  clerk.sent({ atMs: 0, message: { ...request, body: () => [4, "token", 2, []] } });
  const entry = [EntryKind.batch, 4, null, 2, []];
  for (const server of [0, 1]) clerk.applied({ atMs: 1, server, index: 10, entry, answers: [7] });
  clerk.applied({ atMs: 2, server: 1, index: 11, entry, answers: [again] });
  expect(lines.filter((line) => !line.startsWith("Clerk"))).toEqual(told);
});

test("the live view shows the latest call, and a server that falls behind and catches up", async () => {
  const { printed } = await run("--seed 1 --seconds 7", new FakeOutside(true));
  const frames = printed
    .split(`${ESC}[H`)
    .map((frame) => frame.replaceAll(new RegExp(`${ESC}\\[[0-9;]*[mK]`, "g"), ""));
  const values = frames.map((frame) => [...frame.matchAll(/^S\d .* "(\w+)" /gm)].map(([, value]) => value).sort());
  expect(values.map((each) => each.join()).join("\n")).toMatch(/^a,a,ab,ab,ab$[^]*^ab,ab,ab,ab,ab$/m);
  expect(frames.join("")).toMatch(/^Clerk +append x "b" \.\.\. attempt 1, sent to S\d[^]*^Clerk +get x → "ab"/m);
  expect(frames.join("")).not.toMatch(/^Clerk .*no reply/m);
});

test("a server that restarts in a loop takes two lines", async () => {
  const { printed } = await run("--fast --seed 1 --seconds 6 --faults writeFails");
  expect(printed.match(/stops on a disk error/g)).toHaveLength(1);
  expect(printed.split("is back").length - 1).toBeLessThanOrEqual(1);
  expect(printed).toMatch(/over: .* fail; S\d stopped (\d\d|[2-9]) times/);
});

test.each(["", " --faults all", " --faults isolateLeader,crashLeader"])(
  "a replay repeats a run with%s",
  async (faults) => {
    const args = `--seed 2 --seconds 4${faults} --keys w1.50`;
    const { printed } = await run(`${args} --fast`);
    const [, command] = /npm(?:\.cmd)? start -- (--seed .*)/.exec(printed);
    expect(command).toBe(args);
    expect((await run(command)).printed).toBe(printed);
  },
);
