// @module-tag slow

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";

import { SeededRandom } from "../../runtime/index.js";
import {
  checkLesson,
  lessonNames,
  planOfLesson,
  readLesson,
  recordPlan,
  rehearse,
  reportLesson,
  runStagePlan,
} from "../../tools/visualizer/index.js";
import type { Lesson } from "../../tools/visualizer/index.js";
import { requireStops } from "../../tools/visualizer/lesson.js";
import { SCRIPT_EVENTS } from "../../tools/visualizer/script-events.js";
import { MOMENTS } from "../../tools/visualizer/moments.js";
import { Run } from "../../tools/visualizer/page/run.js";
import { CAPTIONS, Picture } from "./lesson-captions.js";

/** Runs a variant of a lesson's plan, and checks that each step still shows what its caption says. */
async function checkCaptions(name: string, plan: ReturnType<typeof planOfLesson>): Promise<void> {
  const { record, outcome } = await recordPlan(plan);
  expect(outcome.violation).toBeNull();
  const run = new Run(record);
  for (const [step, event] of requireStops(readLesson(name), run).entries()) {
    CAPTIONS[name]![step]!(new Picture(run, event));
  }
}

test("every lesson is tested", () => {
  expect(Object.keys(CAPTIONS).sort()).toEqual(lessonNames());
});

describe.each(lessonNames())("%s", (name) => {
  const lesson = readLesson(name);
  let rehearsal: Awaited<ReturnType<typeof rehearse>>;
  beforeAll(async () => {
    rehearsal = await rehearse(lesson);
  });

  test("violates no invariant, is deterministic, and is short", async () => {
    const outcome = await runStagePlan(planOfLesson(lesson));
    expect(outcome).toMatchObject({ ok: true, hash: rehearsal.record.hash });
    expect(outcome.simulatedMs).toBeLessThan(60_000);
  });

  test("has captions that are short enough to read while watching", () => {
    expect(lesson.steps.length).toBeGreaterThanOrEqual(3);
    expect(lesson.steps.length).toBeLessThanOrEqual(6);
    for (const { caption } of lesson.steps) expect(caption.split(" ").length, caption).toBeLessThanOrEqual(32);
    // All but the last make people think before they see.
    for (const { question } of lesson.steps.slice(0, -1)) expect(question).toBeDefined();
  });

  test.each(lesson.steps.map(({ when }, i) => [i + 1, when]))("step %i shows what its caption says: %s", (number) => {
    const check = CAPTIONS[name]?.[number - 1];
    if (check === undefined) throw new Error(`write down what step ${number} must show`);
    check(new Picture(rehearsal.run, rehearsal.moments[number - 1] as number));
  });

  test("shows the same if each server discards a random number", async () => {
    const { fork } = SeededRandom.prototype;
    let discarded = 0;
    const spy = vi.spyOn(SeededRandom.prototype, "fork").mockImplementation(function (this: SeededRandom, stream) {
      const random = fork.call(this, stream);
      if (/^(raft|paxos) \d+$/.test(stream)) {
        random.next();
        discarded++;
      }
      return random;
    });
    onTestFinished(() => spy.mockRestore());
    await checkCaptions(name, planOfLesson(lesson));
    expect(discarded).toBeGreaterThanOrEqual(lesson.servers);
  });
});

// In Figure 8, S3 must stay quiet for longer than the shortest timeout. That lesson has a wide range of timeouts
// instead.
const FULLY_SCRIPTED = lessonNames().filter((name) => name !== "figure-8");

test.each(FULLY_SCRIPTED)("%s shows the same if every election timeout is the shortest", (name) => {
  const plan = planOfLesson(readLesson(name));
  const electionTimeoutMaxMs = plan.raft.electionTimeoutMinMs! + 1;
  return checkCaptions(name, { ...plan, raft: { ...plan.raft, electionTimeoutMaxMs } });
});

test("a sharded lesson survives crashes, a snapshot and a move back, and a viewer can intervene", async () => {
  const lesson = checkLesson({
    ...readLesson("moving-shard"),
    happens: [
      [100, "c0 appends x a"],
      [400, "the shard moves to S2"],
      [1100, "S1 crashes"],
      [1500, "S1 restarts"],
      [3500, "S2 takes a snapshot"],
      [3600, "S0 S2 crash"],
      [3700, "S0 S2 restart"],
      [3800, "the shard moves to S1"],
    ],
    steps: [
      { when: "S0 S2 are down and the map names S2", caption: "Both are down." },
      { when: "S0 S2 are up and the map names S2 and the shard is serving on S2 and x is a on S2", caption: "Back." },
      { when: "the shard is gone on S2 and x is a on S1", caption: "The shard has returned." },
    ],
  });
  const { run, moments } = await rehearse(lesson);
  const action = { type: "operation", client: 2, kind: "append", key: "x", value: "z" } as const;
  const interventions = [{ seq: run.seq[moments[0]!]!, action }];
  const { record, outcome } = await recordPlan({ ...planOfLesson(lesson), interventions });
  expect(outcome.violation).toBeNull();
  const changed = new Run(record);
  expect(new Picture(changed, changed.length - 1).valuesOf("x")).toEqual([undefined, "az", undefined]);
});

const small: Lesson = {
  title: "Small",
  summary: "A leader.",
  servers: 3,
  happens: [[100, "S0 times out"]],
  steps: [{ when: "S0 leads term 1", caption: "S0 leads." }],
};

describe("a lesson that cannot be shown", () => {
  const step = { when: "S0 leads", caption: "It leads." };
  test.each<[changes: object, problem: string]>([
    [{ servers: 0 }, "servers must be an integer from 1 to 7, not 0"],
    [{ titel: "x" }, "unknown setting titel; did you mean title?"],
    [{ happens: ["S0 crashes"] }, 'happens[0] must be a pair like [500, "S0 times out"], not "S0 crashes"'],
    [
      {
        happens: [
          [1, "S0 crash"],
          [0, "S1 crashes"],
        ],
      },
      "happens[1] is at 0 ms; put it before that at 1 ms",
    ],
    [{ happens: [[1, "S3 crashes"]] }, "happens[0]: there is no S3; the servers of this lesson are S0 to S2"],
    [{ happens: [[1, "S0 crashed"]] }, 'happens[0]: "S0 crashed" is not understood; did you mean "S0 crashes"?'],
    [{ happens: [[1, "S0 restarts"]] }, 'happens[0]: "S0 restarts" at 1 ms, but S0 is not down'],
    [{ happens: [[1, "the network heals"]] }, 'happens[0]: "the network heals" at 1 ms, but no link is cut'],
    [
      {
        happens: [
          [1, "c0 puts x a"],
          [2, "c0 appends x a"],
        ],
      },
      '"a" was written to x before; use each letter once',
    ],
    [{ happens: [[1, "the shard moves to S2"]] }, 'this lesson moves a shard; add "sharded": true'],
    [{ sharded: true, happens: [[1, "the shard moves to S0"]] }, "S0 holds the map, and cannot own the shard"],
    [{ sharded: true, servers: 2 }, "servers of a sharded lesson must be an integer from 3 to 4, not 2"],
    [{ sharded: true, members: 2 }, "each group of a sharded lesson has one server"],
    [{ far: { S5: 10 } }, "far: there is no S5"],
    [{ steps: [] }, "steps is empty; a lesson needs at least one step"],
    [{ steps: [{ ...step, question: "Why?" }] }, 'steps[0] has "question" but no "answer"'],
    [{ steps: [{ ...step, when: "S0 leeds" }] }, 'steps[0].when: "S0 leeds" is not understood'],
    [
      { steps: [{ ...step, when: "c0 has an answer to put x 1" }] },
      "there is no c0; nothing that happens names any clients",
    ],
    [{ settings: { heartbeatMs: 900 } }, "at least twice heartbeatMs"],
  ])("%j", (changes, problem) => {
    expect(() => checkLesson({ ...small, ...changes })).toThrow(problem);
  });

  test("reports which condition never occurs, and what happened instead", async () => {
    const lesson = checkLesson({
      ...small,
      steps: [...small.steps, { ...step, when: "S0 leads and S1 leads term 2" }],
    });
    const message = 'steps[1].when: "S1 leads term 2" never comes after 180 ms, the moment of the step before';
    await expect(rehearse(lesson)).rejects.toThrow(message);
    const { problem, text } = await reportLesson(lesson);
    expect(problem?.message).toContain(message);
    expect(text).toMatch(/180 ms {2}S0 {2}becomes LEADER.*\n +180 ms {2}\*\* 1\. S0 leads term 1\n/);
  });

  test("is reported with its file name, or with the closest known name", () => {
    expect(() => readLesson("figure8")).toThrow('there is no lesson or file "figure8"; did you mean figure-8?');
    expect(() => readLesson("package.json")).toThrow(/^package.json: unknown setting name/);
  });

  test("may have comments, trailing commas and any encoding; a syntax error names its line", () => {
    const folder = mkdtempSync(join(tmpdir(), "kvraft-lesson-"));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    const file = join(folder, "mine.json");
    const plain = readFileSync("examples/lessons/write.json", "utf8");
    for (const encoding of ["utf8", "utf16le"] as const) {
      writeFileSync(file, `\ufeff// Mine.\r\n${plain.replace(/\s*\}\s*$/, ", /* The end. */ }")}`, encoding);
      expect(readLesson(file)).toEqual(readLesson("write"));
    }
    writeFileSync(file, '{\n  "title": "a"\n  "servers": 3\n}');
    expect(() => readLesson(file)).toThrow("mine.json: line 3, column 3: comma expected");
  });
});

describe("docs/learn/write-a-lesson.md", () => {
  const page = readFileSync(new URL("../../docs/learn/write-a-lesson.md", import.meta.url), "utf8").replaceAll(
    "\r\n",
    "\n",
  );
  test("lists all sentences", () => {
    for (const { form, pattern } of [...SCRIPT_EVENTS, ...MOMENTS]) {
      expect(form).toMatch(pattern);
      expect(page).toContain(`| \`${form.replaceAll("|", "\\|")}\``);
    }
  });
  test("has an example that works as it is", async () => {
    const [, example = ""] = /```json\n([^]*?)```/.exec(page) ?? [];
    const { moments } = await rehearse(checkLesson(JSON.parse(example)));
    expect(moments.length).toBeGreaterThan(1);
  });
});

test("a lesson can run for longer, and a fault that its script does not end lasts throughout", () => {
  const happens = [
    [100, "S0 crashes"],
    [200, "S1 crashes"],
    [300, "S1 restarts"],
  ] as const;
  const { chaosMs, faults } = planOfLesson({ ...readLesson("write"), happens }, 20_000);
  expect(chaosMs).toBe(20_000);
  expect(faults.map(({ atMs, forMs }) => atMs + forMs)).toEqual([20_000, 300]);
});
