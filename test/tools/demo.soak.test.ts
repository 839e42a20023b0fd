import { describe, expect, test } from "vitest";

import { checkLinearizable, type HistoryEvent } from "../../sim/index.js";
import { type DemoOptions, parseOptions } from "../../tools/demo/options.js";
import { runDemo } from "../../tools/demo/run.js";
import { checkPlan, generateShow, PASSING_FAULTS } from "../../tools/sweep/index.js";
import { FakeOutside } from "../harness/process/fake-outside.js";
import { ESC, play } from "./demo.shared.js";

describe("demo: a run", () => {
  test("injects link, process and disk faults, recovers, and prints a summary", async () => {
    const { printed } = await play({});
    expect(printed).toMatch(/^operations +\d{3,} answered/m);
    expect(printed).toMatch(/^elections +\d+, the last one won by S\d in term \d+$/m);
    expect(printed).toMatch(/^faults +1\d: [1-9] loss/m);
    expect(printed).toMatch(/^slowest recovery +\d+\.\d\d s, from .+ at \d+\.\d s$/m);
    expect(printed).toMatch(/^in the end +5 servers, the same on each: \d keys at revision \d+$/m);
    expect(printed).toMatch(/^linearizable +yes: \d{3,} operations on 4 keys$/m);
  });

  test.each(PASSING_FAULTS.map((kind) => [kind]))("--faults %s injects nothing else", async (kind) => {
    const { printed, code } = await play({ faults: [kind], seconds: 5 });
    expect(code).toBe(0);
    expect(printed).toMatch(new RegExp(`^faults +(\\d+): \\1 ${kind}$`, "m"));
  });

  test("without a terminal it prints lines, at the same pace", async () => {
    const { printed, slept } = await play({ fast: false, seconds: 5 });
    expect(slept).toBeGreaterThanOrEqual(4900);
    expect(printed).toBe((await play({ seconds: 5 })).printed);
  });

  test("Ctrl-C ends it with the summary so far", async () => {
    for (const isTerminal of [false, true]) {
      const outside = new FakeOutside(isTerminal);
      outside.interruptAt = 12_000;
      const { printed, code } = await play({ fast: false }, outside);
      expect(code).toBe(0);
      expect(printed).toContain("seed 1: interrupted after 1");
      expect(printed).toMatch(/^operations +\d{3,} answered, \d+ with an unknown outcome/m);
      expect(printed).toMatch(/^linearizable +yes: /m);
    }
  });

  test("on a terminal it redraws in place in real time, then restores the terminal", async () => {
    const { printed, slept, code } = await play({ fast: false, seconds: 5 }, new FakeOutside(true));
    expect(code).toBe(0);
    expect(slept).toBeGreaterThanOrEqual(4900);
    const [view, summary, ...more] = printed.split(`${ESC}[?25h${ESC}[?1049l`);
    expect(more).toEqual([]);
    expect(view!.startsWith(`${ESC}[?1049h${ESC}[?25l${ESC}[H`)).toBe(true);
    expect(view!.split(`${ESC}[H`).length).toBeGreaterThan(50);
    expect(summary).toMatch(/^\nseed 1: ran for \d/);
  });

  test("--history writes all client operations to a file", async () => {
    const { files, printed } = await play({ seconds: 3, history: "out.jsonl" });
    const events = files.get("out.jsonl")!.trimEnd().split("\n");
    expect(checkLinearizable(events.map((line) => JSON.parse(line) as HistoryEvent)).verdict).toBe("linearizable");
    expect(events.length).toBeGreaterThan(100);
    expect(printed).toContain("npx kvraft check out.jsonl");
  });
});

describe("demo: a person at the keys", () => {
  /** A run with these keys, pressed at times of the wall clock. */
  async function at(keys: FakeOutside["keys"], options: Partial<DemoOptions> = {}): Promise<FakeOutside> {
    const outside = new FakeOutside(true);
    outside.keys = keys;
    const { code } = await play({ fast: false, seconds: 8, faults: [], ...options }, outside);
    expect(code).toBe(0);
    expect(outside.isListening).toBe(false);
    return outside;
  }

  const summaryOf = ({ printed }: FakeOutside): string => printed.split(`${ESC}[?1049l`).at(-1)!;

  test("crashes the leader, isolates the next one, heals all and writes; the command in the summary replays that", async () => {
    const keys = ["c", "w", "x", "h", "w"].map((key, i) => [1500 + 1000 * i, key] as const);
    const outside = await at(keys);
    for (const text of ["crash of S", "your put is answered after", "you: cut S", "you: restart of S", "you: heal S"]) {
      expect(outside.printed).toContain(text);
    }
    const [, command = ""] = /npm start -- (.*)/.exec(summaryOf(outside)) ?? [];
    expect(command).toMatch(/^--seed 1 --seconds 8 --faults none --keys c1\.\d\d,w2\.\d\d,x3\.\d\d,h4\.\d\d,w5\.\d\d$/);
    const again = new FakeOutside(false);
    await runDemo(parseOptions([...command.split(" "), "--fast"], Math.random), again);
    expect(again.printed.endsWith(summaryOf(outside))).toBe(true);
  });

  test("counts the user's own faults, and the recovery from them", async () => {
    const args = "--fast --seed 3 --servers 3 --clients 1 --faults none --seconds 4 --keys x1,h2,c3".split(" ");
    const { printed } = await play(parseOptions(args, () => 0));
    expect(printed).toMatch(/^faults +2: 1 partition, 1 crash$/m);
    expect(printed).toMatch(/^slowest recovery +\d\.\d\d s, from "your (crash|isolation) of S\d" at [13]\.0 s$/m);
  });

  test("pauses the simulation, and changes its speed", async () => {
    const plain = await at([[1, "?"]]);
    const paused = await at([
      [1000, " "],
      [6000, " "],
    ]);
    expect(paused.printed).toContain("paused");
    expect(paused.slept - plain.slept).toBeGreaterThan(4900);
    expect((await at([[1, "+"]])).slept).toBeLessThan(plain.slept * 0.6);
    expect((await at([[1, "-"]])).slept).toBeGreaterThan(plain.slept * 1.9);
  });

  test("quits a paused run, and restores the terminal while the process is suspended", async () => {
    const outside = new FakeOutside(true);
    outside.keys = [[500, " "]];
    outside.interruptAt = 3000;
    expect((await play({ fast: false }, outside)).printed).toContain("seed 1: interrupted after 0.5 s");
    const suspended = await at([[1000, "\x1a"]]);
    expect(suspended.suspended).toBe(1);
    expect(suspended.printed.split(`${ESC}[?1049l`)).toHaveLength(3);
  });
});

describe("plans to watch", () => {
  test("are runnable, have one fault at a time besides network conditions, and include fault-free periods", () => {
    const weather = new Set(["loss", "delay", "late", "duplicate"]);
    for (let seed = 1; seed <= 100; seed++) {
      const plan = generateShow({ seed, servers: 1 + (seed % 9), clients: 3, chaosMs: 30_000 });
      expect(checkPlan(JSON.parse(JSON.stringify(plan)))).toEqual(plan);
      for (const isNetworkFault of [true, false]) {
        let endMs = 0;
        for (const { kind, atMs, forMs } of plan.faults) {
          if (weather.has(kind) !== isNetworkFault) continue;
          expect(atMs - endMs).toBeGreaterThanOrEqual(900);
          endMs = atMs + forMs;
        }
        expect(endMs).toBeLessThanOrEqual(30_000);
      }
    }
  });
});
