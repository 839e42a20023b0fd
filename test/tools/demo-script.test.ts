import { readFileSync } from "node:fs";

import { describe, expect, test } from "vitest";

import { parseScript } from "../../tools/visualizer/index.js";
import { FakeOutside } from "../harness/process/fake-outside.js";
import { ESC, optionsOf, parse, play, playText, STORY } from "./demo-runs.js";

describe("demo: a script", () => {
  test(
    "the shipped one commits an append, loses its reply, and retries it at the new leader without effect",
    { tags: "slow" },
    async () => {
      const { printed, code } = await play(optionsOf(STORY, "--fast"));
      const story = [
        'S0 commits append x "b": x is "ab"',
        "S0 → c0  reply: revision 2  LOST",
        "S1 leads term 2",
        'S1 commits append x "b": a duplicate',
        'c0 returns append x "b"',
        'c0 returns read x → "ab"',
        "linearizable +yes",
      ];
      expect(printed).toMatch(new RegExp(story.join("[^]*")));
      expect(code).toBe(0);
    },
  );

  test("may give times in several ways, or be the JSON of a lesson", () => {
    const json = '{ "servers": 3, "happens": [[500, "S0 crashes"], [1500, "S0 restarts"], [2500, "c0 reads x"]] }';
    expect(parse("500 ms: S0  crashes\n\t1.5s S0 restarts # again\nc0 reads x")).toEqual(parse(`// lesson\n${json}`));
    expect(optionsOf("examples/lessons/figure-8.json").servers).toBe(5);
    expect(optionsOf(STORY, "--servers", "5", "--seed", "9")).toMatchObject({ servers: 5, seed: 9, clients: 1 });
  });

  test("may write a partition and a loss rate as the demo prints them", async () => {
    expect(parse("partition S0 | S1 S2 c0")).toEqual(parse("S0 is cut off from S1 S2 c0"));
    const events = ["partition S0 c0 | S1 | S2", "loss of 20%"];
    const { printed, code } = await playText([...events, "the network heals", "c0 puts x a"].join("\n"));
    for (const event of events) expect(printed).toContain(`3.00  over: ${event}`);
    expect(code).toBe(0);
  });

  test("keeps a loss rate until the next one", () => {
    expect(parse("100 loss of 50%\n300 loss 2.5 %\n600 loss of 0%").plan.faults).toEqual([
      { kind: "loss", atMs: 100, forMs: 200, rate: 0.5 },
      { kind: "loss", atMs: 300, forMs: 300, rate: 0.025 },
    ]);
  });

  test.each([
    ["200 loss of 91%", /line 4: .* 90% at most/],
    ["200 partition S0 | S1 | S1 S2", /line 4: .* S1 is on both sides/],
    ["200 S0 crashed", 'line 4: "S0 crashed" is not understood; did you mean "S0 crashes"?'],
    ["200 c0 appends x , world", /line 4: .* not understood; a value has letters and digits, or is in double quotes/],
    ['200 c0 puts x ""', /line 4: .* not understood; a value .* not empty/],
    ['200 c0 puts x "a\u0007"', /line 4: .* not understood; a value .* control characters/],
    ["200 c0 gets größe", /line 4: .* not understood; a key has/],
    ['200 c0 puts x "a;b"', /line 4: .* checks reserve ";"/],
    ['200 c0 puts x "a~b"', /line 4: .* checks reserve "~"/],
    ["200 partition S0 | the rest | the rest", /line 4: .* only one side can be "the rest"/],
    ["200 partition S0 S1 S2 | the rest", /line 4: .* there are no others/],
    ["200 S3 crashes", "line 4: there is no S3; the servers of this script are S0 to S2"],
    ["200 c999999999 reads x", "line 4: there is no c999999999"],
    ["50 S0 crashes", "line 4 is at 50 ms; put it before that at 100 ms"],
    ["200 S0 restarts", 'line 4: "S0 restarts" at 200 ms, but S0 is not down'],
    ["200 S1 crashes", /line 4: .* S1 is already down/],
    ["200 S0 is cut off from S0 S2", /line 4: .* S0 is on both sides/],
    ["200 the shard moves to S2", /line 4: .* the demo has no shards/],
    ["60s S0 crashes", "line 4: the time must be"],
    ["servers many", "line 4: servers must be"],
    ["engine zab", "line 4: engine must be"],
  ])("names the wrong line %j, in any encoding", (line, message) => {
    const text = `# a comment\n\n100 S1 crashes\n${line}\n`;
    const windows = `\uFEFF${text.replaceAll("\n", "\r\n")}`;
    for (const bytes of [Buffer.from(text), Buffer.from(windows), Buffer.from(windows, "utf16le")]) {
      expect(() => parseScript(bytes)).toThrow(message);
    }
  });

  test.each(["raft", "paxos"])(
    "may say the leader wherever it names a server, on %s",
    { tags: "slow" },
    async (engine) => {
      const events = [
        "c0 puts users/1 a",
        "3000 the leader crashes",
        "7000 the leader restarts",
        "8000 the leader is cut off",
        "12000 the network heals",
        "13000 the leader hands over to the old leader",
        "15000 the leader is removed",
      ];
      const script = { ...parse(`servers 5\nengine ${engine}\n${events.join("\n")}`), file: "script.txt" };
      for (const seed of [1, 2]) {
        const { printed, code } = await play({ script, seed });
        const leaderBefore = (event: RegExp) =>
          [...printed.slice(0, printed.search(event)).matchAll(/(S\d) leads/g)].at(-1)![1];
        const [crashed, cutOff] = [/crash of/, /partition/].map(leaderBefore);
        expect(printed).toMatch(
          new RegExp(`crash of ${crashed}[^]*${crashed} is back[^]*partition ${cutOff} \\| (S\\d ){4}c0`),
        );
        expect(printed).toContain(`leadership goes to ${cutOff}`);
        expect(code).toBe(0);
      }
    },
  );

  test("the leader that has handed over is the old leader", { tags: "slow" }, async () => {
    const { printed } = await playText("100 S0 times out\n1s the leader hands over to S1\n3s the old leader crashes");
    expect(printed).toMatch(/S1 leads[^]*crash of S0/);
  });

  test.each([
    ["10 the leader crashes", /script.txt: line 1: .* no server leads then.* another seed/],
    ["the old leader restarts", /line 1: .* no earlier event names "the leader"/],
  ])("says why there is no leader for %j", async (text, message) => {
    await expect(playText(text)).rejects.toMatchObject({ exitCode: 2, message: expect.stringMatching(message) });
  });

  test.each([
    ["S0 is cut off", "S0 is cut off from S1 S2 c0"],
    ["S0, c0 are cut off from the others", "S0 c0 are cut off from S1 S2"],
    ["partition S0 | the rest", "partition S0 | S1 S2 c0"],
    ["partition the rest|S1 c0 | S0", "partition S2 | S1 c0 | S0"],
    ["S0 is cut off from the rest", "S0 is cut off from S1 S2 c0"],
    ['c0 puts x "a1", waiting 300 ms # "b"', "c0 puts x a1, waiting 300 ms"],
    ["S0,S1, S0 crash", "S0 S1 crash"],
    ["c0 puts x 1// a comment", "c0 puts x 1"],
    ["c0 gets /S9//x // a comment", "c0 gets /S9//x"],
    ["S1 no longer hears", "S1 no longer hears S0 S2"],
  ])("%j means %j", (short, long) => {
    expect(parse(`c0 reads x\n${short}`)).toEqual(parse(`c0 reads x\n${long}`));
  });

  test.each([", world", "two  spaces # // the leader S9 c7", 'a "quote", a \\ and 語'])(
    "writes the quoted value %j as it is",
    (value) => {
      const { plan } = parse(`c0 puts x ${JSON.stringify(value)} # a comment`);
      expect(plan.clients).toMatchObject([{ operations: [{ kind: "put", key: "x", value }] }]);
    },
  );

  test("plays the README's harness, whichever server leads", { tags: "slow" }, async () => {
    for (const leader of ["S0", "S3"]) {
      const events = [
        `100 ${leader} times out`,
        "c0 puts greeting hello",
        'c0 appends greeting ", world"',
        'c0 puts other "the leader"',
        "partition the leader | the rest",
        "8s c0 gets greeting",
        "c0 gets other",
      ];
      const { printed, code } = await playText(`servers 5\n${events.join("\n")}`);
      expect(printed).toMatch(new RegExp(`partition ${leader} \\| (S\\d ){4}c0`));
      expect(printed).toMatch(/returns get greeting → "hello, world"[^]*returns get other → "the leader"/);
      expect(code).toBe(0);
    }
  });

  test("gets is printed as a get", async () => {
    const { printed, code } = await playText("c0 puts /S9//x a\nc0 gets /S9//x");
    expect(printed).toMatch(/c0 calls get \/S9\/\/x[^]*c0 returns get \/S9\/\/x → "a"/);
    expect(code).toBe(0);
  });

  test("a request names its gets and reads as the script does", async () => {
    const { printed } = await playText("1500 c0 reads y\n2500 c0 gets x\n2500 c0 reads x\n2500 c0 gets y");
    expect(printed).toMatch(/c0 → S\d {2}read y\n[^]*c0 → S\d {2}get x; read x; get y\n/);
  });

  test("a Paxos leader has a ballot, written as in the visualizer", async () => {
    const { printed } = await playText("engine paxos\nc0 puts x a");
    expect(printed).toMatch(/S(\d) leads ballot \d\.\1\n[^]*won by S\d in ballot \d\.\d\n/);
  });

  test("a key may have slashes, and names no server or client", async () => {
    const { printed, code } = await playText("c0 appends /S9//c7.json a\nc0 reads /S9//c7.json");
    expect([code, printed]).toEqual([0, expect.stringContaining('read /S9//c7.json → "a"')]);
  });

  test("names a wrong line of JSON, and refuses an empty file", () => {
    expect(() => parse('\uFEFF{ "servers": 3,\r\n"happens": [\r\n[1, "S0 burns"]] }')).toThrow('line 3: "S0 burns"');
    expect(() => parse("# only a comment")).toThrow("nothing happens");
  });

  test.each([
    [["absent.txt"], "absent.txt: no such file"],
    [["examples/lessons/moving-shard.json"], "kvraft play"],
    [[STORY, "--faults", "crash"], "cannot be used with option '--faults"],
  ])("%j exits with code 2", (args, text) => {
    const refusal = { exitCode: 2, message: expect.stringContaining(text) };
    expect(() => optionsOf(...args)).toThrow(expect.objectContaining(refusal));
  });

  test("the manual's script prints the manual's lines", { tags: "slow" }, async () => {
    const blocks = [...readFileSync("docs/learn/demo.md", "utf8").matchAll(/```text\r?\n([^]*?)```/g)];
    const [script = "", output = ""] = blocks.map(([, block]) => block);
    expect(parse(script)).toEqual(parseScript(readFileSync(STORY)));
    const lines = output.split(/\r?\n/).filter((line) => line.trim() !== "...");
    expect(lines.length).toBeGreaterThan(5);
    expect((await playText(script)).printed.split("\n")).toEqual(expect.arrayContaining(lines));
  });

  test(
    "leaves its events on the terminal after the live view, and ignores the keys for faults",
    { tags: "slow" },
    async () => {
      const outside = new FakeOutside(true);
      outside.keys = [[1000, "c"]];
      const { printed } = await play(optionsOf(STORY), outside);
      expect(printed.split(`${ESC}[?1049l`).at(-1)).toBe((await play(optionsOf(STORY, "--fast"))).printed);
    },
  );

  test.each([
    ["c0 puts x hello\nc0 appends x world\nc0 appends x world", 'check: read x → "helloworldworld"'],
    ["c0 puts x a\nc0 appends x b\nc0 puts y a", 'check: read x → "ab"'],
    ["engine paxos\nc0 puts x 1\nS0 S1 crash\nc0 deletes x", "x is gone"],
    ["servers 5\nmembers 3\nc0 puts x 1\nS3 is added", "4 servers, the same on each: 1 key"],
    ["0 S0 S1 S2 crash\nc0 puts x 1, waiting 300 ms", "1 timed out"],
    ["S0 crashes", "No operation succeeded"],
  ])("%j passes with %s", { tags: "slow" }, async (text, line) => {
    expect(await playText(text)).toMatchObject({ code: 0, printed: expect.stringContaining(line) });
  });
});
