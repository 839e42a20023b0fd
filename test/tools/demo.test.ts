import { describe, expect, test } from "vitest";

import type { ReplicaStatus, Role } from "../../consensus/index.js";
import { checkLinearizable, type HistoryEvent } from "../../sim/index.js";
import { type InjectedFault, EventLog } from "../../tools/demo/event-log.js";
import { DEFAULT_FAULTS, type DemoOptions, parseOptions, UsageExit } from "../../tools/demo/options.js";
import { planOf } from "../../tools/demo/plan.js";
import { runDemo } from "../../tools/demo/run.js";
import { summarize } from "../../tools/demo/summary.js";
import { type Frame, renderFrame } from "../../tools/demo/view.js";
import {
  checkPlan,
  generateShow,
  INVARIANTS,
  type Outcome,
  TRANSIENT_FAULTS,
  type ServerView,
} from "../../tools/sweep/index.js";
import { FakeOutside } from "../harness/process/fake-outside.js";
import { byDepth, seedsOf } from "../harness/runner/depth.js";
import { ESC, play } from "./demo-runs.js";

const ANSI = new RegExp(`${ESC}\\[[0-9;?]*[A-Za-z]`, "g");

function server(id: number, role: Role, values: Partial<ReplicaStatus>, reaches: boolean[]): ServerView {
  const base = {
    votedFor: null,
    leader: null,
    durableIndex: 0,
    lastTerm: 0,
    killed: false,
    isSettled: false,
    followers: [],
    members: [],
  };
  const log = { term: 12, commitIndex: 0, appliedIndex: 0, lastIncludedIndex: 0, lastIncludedTerm: 0, lastIndex: 0 };
  return { log: { id, role, ...base, ...log, ...values }, store: null, isPaused: false, reaches };
}

const down = (reaches: boolean[]): ServerView => ({ log: null, store: null, isPaused: false, reaches });

function eventLogOf(parts: Partial<EventLog>, waiting = 0): EventLog {
  const eventLog = Object.assign(new EventLog(), parts);
  for (let id = 0; id < waiting; id++) eventLog.invoked({ atMs: 0, id } as never);
  return eventLog;
}

function frameOf(servers: readonly ServerView[], rest: Partial<Frame> = {}): Frame {
  const texts = ["S0 leads term 12", "partition S0 | S1 S2", "x".repeat(200)];
  const parts = {
    faults: [injectedFault("partition S0 | S1 S2", 10_000), injectedFault("loss of 10%", 12_000)],
    buckets: Array.from({ length: 24 }, (_, i) => i * 10),
    answered: 1234,
    timedOut: 5,
    elections: [3, 7, 12].map((term) => ({ server: 0, term: `term ${term}`, atMs: term * 1000 })),
    events: Array.from({ length: 40 }, (_, i) => ({ atMs: i * 300, kind: "fault" as const, text: texts[i % 3]! })),
  };
  const setting = { seed: 123_456_789, nowMs: 12_345, seconds: 30, clients: 50 };
  return { ...setting, servers, eventLog: eventLogOf(parts, 50), ...rest };
}

function injectedFault(text: string, fromMs: number): InjectedFault {
  return { kind: "partition", text, fromMs, untilMs: null, recoverableMs: fromMs, recoveryMs: null };
}

const three = [
  server(0, "leader", { commitIndex: 99_990, appliedIndex: 99_990, lastIndex: 100_000 }, [true, false, false]),
  server(1, "precandidate", { commitIndex: 99_999, lastIndex: 99_999, lastIncludedIndex: 99_900 }, [false, true, true]),
  down([true, true, true]),
];

describe("demo: the live view", () => {
  const nine = Array.from({ length: 9 }, (_, i) =>
    server(i, "follower", { lastIndex: 99_999 }, Array<boolean>(9).fill(true)),
  );

  test.each([
    [80, 24],
    [200, 60],
    [79, 20],
    [40, 10],
    [20, 4],
    [1, 1],
  ])("fits a terminal of %i x %i", (width, height) => {
    for (const servers of [three, nine, nine.slice(0, 1)]) {
      const frame = frameOf(servers.map((each) => ({ ...each, value: "abcd" })));
      frame.eventLog.follow(0);
      const lines = renderFrame(frame, { width, height, color: false });
      expect(lines.length).toBeLessThanOrEqual(Math.max(1, height - 1));
      for (const line of lines) expect(line.length).toBeLessThanOrEqual(Math.min(width, 80));
    }
  });

  test("shows every server, the connectivity, the faults and the elections", () => {
    const lines = renderFrame(frameOf(three), { width: 80, height: 24, color: false });
    const text = lines.join("\n");
    expect(lines.find((line) => line.startsWith("S0"))).toMatch(
      /^S0 {2}leader +12 +99990 +99990 .*▒ +100000 {2}· ✗ -$/,
    );
    expect(lines.find((line) => line.startsWith("S1"))).toMatch(/^S1 {2}pre-vote +12 +99999 +0 .*░█+ +99999 {2}✗ · -$/);
    expect(lines.find((line) => line.startsWith("S2"))).toBe("S2  crashed");
    expect(text).toContain("12.3 s of 30 s");
    expect(text).toContain("partition S0 | S1 S2  for 2.3 s");
    expect(text).toContain("loss of 10%  for 0.3 s");
    expect(text).toContain("elected S0 for term 12 at 12.0 s, S0 for term 7 at 7.0 s, S0 for term 3 at 3.0 s");
    expect(text).toContain("1234 answered, 50 in flight, 5 timed out");
    // The last whole second: columns 22 and 23 of the graph.
    expect(lines.find((line) => line.startsWith("ops/s"))).toMatch(/ 450$/);
  });

  test("shows that a server is paused", () => {
    const frame = frameOf([{ ...three[0]!, isPaused: true }]);
    expect(renderFrame(frame, { width: 80, height: 24, color: false }).join("\n")).toMatch(/^S0 {2}asleep +12 /m);
  });

  test("uses colours only if enabled, and they do not change the layout", () => {
    const canvas = { width: 80, height: 24 };
    const plain = renderFrame(frameOf(three), { ...canvas, color: false });
    const colored = renderFrame(frameOf(three), { ...canvas, color: true });
    expect(plain.join("\n")).not.toMatch(ANSI);
    expect(colored.join("\n")).toMatch(ANSI);
    expect(colored.map((line) => line.replaceAll(ANSI, "").trimEnd())).toEqual(plain);
  });

  test("renders a cluster with no running servers, operations or faults", () => {
    const frame = frameOf([down([true])], { eventLog: new EventLog(), nowMs: 0 });
    expect(renderFrame(frame, { width: 80, height: 24, color: false }).join("\n")).toContain("faults  none");
  });
});

describe("demo: options", () => {
  const parse = (...args: string[]): DemoOptions => parseOptions(args, () => 0.5);

  function refusal(...args: string[]): UsageExit {
    try {
      parse(...args);
    } catch (error) {
      if (error instanceof UsageExit) return error;
      throw error;
    }
    throw new Error(`${args.join(" ")} was accepted`);
  }

  test("have defaults; the seed is a new one each time", () => {
    const numbers = { seed: 5000, servers: 5, clients: 5, seconds: 30 };
    expect(parse()).toEqual({ ...numbers, faults: DEFAULT_FAULTS, fast: false, keys: [] });
  });

  test("are parsed", () => {
    const args =
      "--seed 7 --servers 3 --clients 9 --seconds 60 --faults loss,crash,oneway,reorder --fast --history h.jsonl".split(
        " ",
      );
    const wanted = { seed: 7, servers: 3, clients: 9, seconds: 60, fast: true, keys: [] };
    expect(parse(...args)).toEqual({ ...wanted, faults: ["loss", "delay", "cut", "crash"], history: "h.jsonl" });
    expect(parse("--faults", "none").faults).toEqual([]);
    expect(parse("--keys", "c12.34,h14").keys).toEqual([
      { key: "c", atMs: 12_340 },
      { key: "h", atMs: 14_000 },
    ]);
    expect(parse("--faults", "all").faults).toEqual(TRANSIENT_FAULTS);
    // A replay command names the kinds as the demo spells them.
    for (const kind of TRANSIENT_FAULTS) expect(parse("--faults", kind).faults).toEqual([kind]);
    expect(parse("--faults", DEFAULT_FAULTS.join()).faults).toEqual(DEFAULT_FAULTS);
  });

  test.each([
    ["--seed", "-1"],
    ["--seed", "1.5"],
    ["--servers", "0"],
    ["--servers", "10"],
    ["--servers", "five"],
    ["--clients", "0"],
    ["--seconds", ""],
    ["--faults", "crash,fire"],
    ["--faults", ""],
    ["--keys", "c"],
    ["--keys", "z1.00"],
    ["--keys", "c1.01"],
    ["--nonsense"],
    ["--history"],
  ])("that are invalid are named, with exit code 2: %s %s", (option, ...value) => {
    const { message, exitCode } = refusal(option, ...value);
    expect(exitCode).toBe(2);
    expect(message).toContain(option);
  });

  test("an unknown fault is reported with the list of valid ones", () => {
    expect(refusal("--faults", "crash,fire").message).toMatch(/Unknown: "fire"\. Known are loss, delay, late,/);
  });

  test("--help is not an error", () => {
    const { message, exitCode } = refusal("--help");
    expect(exitCode).toBe(0);
    for (const option of ["--seed", "--servers", "--clients", "--seconds", "--faults", "--fast", "--history"]) {
      expect(message).toContain(option);
    }
  });
});

describe("demo: a run", () => {
  test("--faults none injects no faults, and a single-server cluster works", { tags: "slow" }, async () => {
    const { printed, code } = await play({ faults: [], seconds: 2, servers: 1, clients: 1 });
    expect(code).toBe(0);
    expect(printed).toMatch(/^faults +none$/m);
  });

  test("has a partition and a crash by default, whatever the seed", () => {
    for (const seed of seedsOf(100)) {
      const { faults } = planOf({ ...parseOptions([], () => 0), seed, clients: 0 });
      expect(
        faults.filter(({ kind }) => !/^(loss|delay|late|duplicate|partition|cut|isolate|flap|crash|pause)/.test(kind)),
      ).toEqual([]);
      const lasting = faults.filter(({ forMs }) => forMs >= 1000);
      expect(
        lasting.some((fault) => fault.kind === "partition" && fault.groups.length > 1),
        `seed ${seed}`,
      ).toBe(true);
      expect(
        lasting.some((fault) => fault.kind === "crash" && fault.servers.length > 0),
        `seed ${seed}`,
      ).toBe(true);
    }
  });

  test("a process that exits mid-run restores the terminal", { tags: "slow" }, async () => {
    const outside = new FakeOutside(true);
    const bug = new Error("a bug");
    let left = "";
    outside.sleep = () => {
      outside.restore!();
      left = outside.printed;
      return Promise.reject(bug);
    };
    await expect(play({ fast: false }, outside)).rejects.toBe(bug);
    expect(left.endsWith(`${ESC}[?25h${ESC}[?1049l`)).toBe(true);
    expect(outside.printed).toBe(left);
  });

  test("injects link, process and disk faults, recovers, and prints a summary", { tags: "slow" }, async () => {
    const { printed } = await play({});
    expect(printed).toMatch(/^operations +\d{3,} answered, \d+ timed out \(the client stopped waiting\)$/m);
    expect(printed).toMatch(/^elections +\d+, the last one won by S\d in term \d+$/m);
    expect(printed).toMatch(/^faults +\d+: .*partition/m);
    expect(printed).toMatch(/^slowest recovery +\d+\.\d\d s, from .+ at \d+\.\d s$/m);
    expect(printed).toMatch(/^in the end +5 servers, the same on each: \d keys at revision \d+$/m);
    expect(printed).toMatch(/^linearizable +yes: \d{3,} operations on 5 keys$/m);
  });

  test.each(TRANSIENT_FAULTS.map((kind) => [kind]))(
    "--faults %s injects nothing else, and the summary names it in the words of its events",
    { tags: "slow" },
    async (kind) => {
      const { printed, code } = await play({ faults: [kind], seconds: 5 });
      expect(code).toBe(0);
      const [, total, name = "", times = "1"] = /^faults +(\d+): ([a-z ]+?)(?: ×(\d+))?$/m.exec(printed) ?? [];
      expect(total).toBe(times);
      const events = printed.match(new RegExp(`^ +\\d+\\.\\d\\d  (?!over:).*${name.replaceAll(" ", ".*")}`, "gm"));
      expect(events).toHaveLength(Number(total));
    },
  );

  test("without a terminal it prints lines, at the same pace", { tags: "slow" }, async () => {
    const { printed, slept } = await play({ fast: false, seconds: 5 });
    expect(slept).toBeGreaterThanOrEqual(4900);
    expect(printed).toBe((await play({ seconds: 5 })).printed);
  });

  test("Ctrl-C ends it with the summary so far", { tags: "slow" }, async () => {
    for (const isTerminal of [false, true]) {
      const outside = new FakeOutside(isTerminal);
      // Calls are in flight then, because the first partition has just cut off the leader.
      outside.interruptAt = 3200;
      const { printed, code } = await play({ fast: false }, outside);
      expect(code).toBe(0);
      expect(printed).toContain("seed 1: interrupted after 3");
      expect(printed).toMatch(/^operations +\d{3,} answered,[^:]* \d+ in flight$/m);
      expect(printed).toMatch(/^linearizable +yes: /m);
    }
  });

  test("on a terminal it redraws in place in real time, then restores the terminal", { tags: "slow" }, async () => {
    const { printed, slept, code } = await play({ fast: false, seconds: 5 }, new FakeOutside(true));
    expect(code).toBe(0);
    expect(slept).toBeGreaterThanOrEqual(4900);
    const [view, summary, ...more] = printed.split(`${ESC}[?25h${ESC}[?1049l`);
    expect(more).toEqual([]);
    expect(view!.startsWith(`${ESC}[?1049h${ESC}[?25l${ESC}[H`)).toBe(true);
    expect(view!.split(`${ESC}[H`).length).toBeGreaterThan(50);
    expect(summary).toMatch(/^seed 1: ran for \d/m);
  });

  test("--history writes all client operations to a file", { tags: "slow" }, async () => {
    const { files, printed } = await play({ seconds: 3, history: "out.jsonl" });
    const events = files.get("out.jsonl")!.trimEnd().split("\n");
    expect(checkLinearizable(events.map((line) => JSON.parse(line) as HistoryEvent)).verdict).toBe("linearizable");
    expect(events.length).toBeGreaterThan(100);
    expect(printed).toContain("npx kvraft check out.jsonl");
  });
});

describe("demo: the verdict", () => {
  const ending: Outcome = {
    seed: 1,
    ok: true,
    violation: null,
    hash: "",
    events: 0,
    steps: 0,
    simulatedMs: 30_000,
    operations: 3,
    unanswered: 0,
    coverage: {},
  };
  const eventLog = new EventLog();
  const put = (value: string, time: number): HistoryEvent[] => [
    { process: 0, type: "invoke", f: "put", key: "x", value, time },
    { process: 0, type: "ok", f: "put", key: "x", time: time + 1 },
  ];
  const get = (value: string, time: number): HistoryEvent[] => [
    { process: 1, type: "invoke", f: "get", key: "x", time },
    { process: 1, type: "ok", f: "get", key: "x", value, time: time + 1 },
  ];

  test("is exit code 0 if all checks pass", () => {
    const summary = summarize(ending, eventLog, [...put("1", 0), ...put("2", 10), ...get("2", 20)]);
    expect(summary.exitCode).toBe(0);
    expect(summary.lines.join("\n")).toMatch(
      /^linearizable +yes: 3 operations on 1 key\n +each call seems to .* runs$/m,
    );
  });

  test("counts faults together if their events read alike", () => {
    const kinds = ["delay", "crashLeader", "late", "hook", "delay", "pauseLeader"] as const;
    const faults = kinds.map((kind) => ({ ...injectedFault("", 0), kind }));
    const { lines } = summarize(ending, eventLogOf({ faults }), []);
    expect(lines).toContain("faults            6: messages late ×3, crash ×2, pause");
  });

  test("says that an operation timed out only if it reached its timeout", () => {
    const log = new EventLog();
    for (const [id, timeoutMs] of [100, 500, 0, 0].entries()) {
      log.invoked({ atMs: 0, id, operation: { timeoutMs } } as never);
    }
    for (const id of [0, 1, 2]) log.returned({ atMs: 100, id, end: { type: "info" } } as never);
    const text = summarize(ending, log, []).lines.join("\n");
    expect(text).toMatch(/0 answered, 1 timed out .*,\s+2 returned an error, 1 in flight$/m);
  });

  test("is exit code 1 and shows what is wrong if the history is not linearizable", () => {
    const summary = summarize(ending, eventLog, [...put("1", 0), ...put("2", 10), ...get("1", 20)]);
    expect(summary.exitCode).toBe(1);
    expect(summary.lines.join("\n")).toMatch(/^linearizable +NO: 3 operations on 1 key\n\n[^]*x[^]*get/m);
  });

  test("is exit code 1 if another invariant was violated", () => {
    const violation = { rule: INVARIANTS.liveness, message: "client 2 waits", atMs: 40_000, seq: 7 };
    const summary = summarize({ ...ending, ok: false, violation }, eventLog, put("1", 0));
    expect(summary.exitCode).toBe(1);
    const text = summary.lines.join("\n");
    expect(text.replaceAll(/\n +/g, " ")).toMatch(/^PROBLEM +operations finish .*: client 2 waits$/m);
    expect(text).not.toMatch(/.{81}/);
  });
});

describe("demo: recovery", () => {
  test("is measured from the fault, or from when a majority is available again", () => {
    const eventLog = new EventLog();
    let isWhole = true;
    const reaches = (server: number): boolean[] => [0, 1, 2].map((to) => isWhole || to === server);
    eventLog.begins({ look: () => [0, 1, 2].map((i) => down(reaches(i))) });
    for (const server of [0, 1, 2]) eventLog.started({ atMs: 0, server, boot: 1 } as never);
    const answered = (id: number, fromMs: number, atMs: number): void => {
      eventLog.invoked({ id, atMs: fromMs } as never);
      eventLog.returned({ id, atMs, end: { type: "ok", f: "get" } } as never);
    };
    const fault = { kind: "cut", atMs: 0, forMs: 0, links: [[0, 1]] } as const;
    const event = { number: 1, servers: [], type: "faultBegan", seq: 1, fault } as const;
    eventLog.faultBegan({ ...event, atMs: 100 });
    const [small] = eventLog.faults;
    // Begun before the fault: its answer proves nothing.
    answered(1, 90, 150);
    expect(small!.recoveryMs).toBeNull();
    answered(2, 110, 300);
    expect(small!.recoveryMs).toBe(200);
    isWhole = false;
    eventLog.faultBegan({ ...event, atMs: 1000 });
    answered(3, 1400, 1500);
    isWhole = true;
    eventLog.faultEnded({ ...event, type: "faultEnded", atMs: 3000 });
    answered(4, 1600, 3200);
    const large = eventLog.faults[1]!;
    expect(large.recoveryMs).toBeNull();
    answered(5, 3100, 3700);
    expect(large).toMatchObject({ recoverableMs: 3000, recoveryMs: 700 });
    const outcome = { seed: 1, simulatedMs: 4000, violation: null, ok: true, isStopped: true } as never;
    expect(summarize(outcome, eventLog, []).lines).toContain(
      'slowest recovery  0.70 s, from the end of "cut S0→S1" at 3.0 s',
    );
  });
});

describe("demo: a person at the keys", { tags: "slow" }, () => {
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
    const [, command = ""] = /npm start -- (.*) --fast/.exec(summaryOf(outside)) ?? [];
    expect(command).toMatch(/^--seed 1 --seconds 8 --faults none --keys c1\.\d\d,w2\.\d\d,x3\.\d\d,h4\.\d\d,w5\.\d\d$/);
    const again = new FakeOutside(false);
    await runDemo(parseOptions([...command.split(" "), "--fast"], Math.random), again);
    expect(again.printed).toContain(/^seed 1: [^]*^linearizable.*/m.exec(summaryOf(outside))![0]);
  });

  test("counts the user's own faults, and the recovery from them", async () => {
    const args = "--fast --seed 3 --servers 3 --clients 1 --faults none --seconds 4 --keys x1,h2,c3".split(" ");
    const { printed } = await play(parseOptions(args, () => 0));
    expect(printed).toMatch(/^faults +2: cut, crash$/m);
    expect(printed).toMatch(
      /^slowest recovery +\d\.\d\d s, from "your (crash of S\d|cut of S\d's links)" at [13]\.0 s$/m,
    );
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

describe("plans to watch", { tags: "slow" }, () => {
  test("are runnable, have one fault at a time besides network conditions, and include fault-free periods", () => {
    const networkFaults = new Set(["loss", "delay", "late", "duplicate"]);
    for (const seed of seedsOf(byDepth(18, 100))) {
      const plan = generateShow({ seed, servers: 1 + (seed % 9), clients: 3, chaosMs: 30_000 });
      expect(checkPlan(JSON.parse(JSON.stringify(plan)))).toEqual(plan);
      for (const isNetworkFault of [true, false]) {
        let endMs = 0;
        for (const { kind, atMs, forMs } of plan.faults) {
          if (networkFaults.has(kind) !== isNetworkFault) continue;
          expect(atMs - endMs).toBeGreaterThanOrEqual(900);
          endMs = atMs + forMs;
        }
        expect(endMs).toBeLessThanOrEqual(30_000);
      }
    }
  });
});
