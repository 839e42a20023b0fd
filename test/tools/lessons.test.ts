import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { beforeAll, describe, expect, onTestFinished, test } from "vitest";

import {
  checkLesson,
  lessonNames,
  planOfLesson,
  readLesson,
  rehearse,
  reportLesson,
} from "../../tools/inspector/index.js";
import type { Lesson } from "../../tools/inspector/index.js";
import { SCRIPT_EVENTS } from "../../tools/inspector/script-events.js";
import { MOMENTS } from "../../tools/inspector/moments.js";
import type { Message, Run } from "../../tools/inspector/page/run.js";
import { standingOf, States, type ServerState } from "../../tools/inspector/page/state.js";
import { messageGist } from "../../tools/inspector/page/format.js";
import { runPlan } from "../../tools/sweep/index.js";

const FOLLOWER = 0;
const CANDIDATE = 2;
const LEADER = 3;

/** What is on the screen at one step. */
class Picture {
  readonly run: Run;
  readonly event: number;
  readonly servers: readonly ServerState[];

  constructor(run: Run, event: number) {
    this.run = run;
    this.event = event;
    this.servers = new States(run).at(event);
  }

  get roles(): number[] {
    return this.servers.map(({ role }) => role);
  }

  get standings(): string[] {
    return this.servers.map((_, server) => standingOf(this.servers, server));
  }

  /** The terms of each server's log. */
  get terms(): number[][] {
    return this.servers.map(({ log }) => log.map((entry) => this.run.entryTerm(entry)));
  }

  /** By server; undefined where it has none. */
  valuesOf(key: string): (string | undefined)[] {
    return this.servers.map(({ store }) => {
      return [...store].find(([text]) => this.run.text(text) === key)?.[1].value;
    });
  }

  /** Servers with an entry that begins so. */
  holding(entry: string): number[] {
    const isIt = (number: number): boolean => this.run.entryText(number).startsWith(entry);
    return this.servers.flatMap(({ log }, server) => (log.some(isIt) ? [server] : []));
  }

  /** Messages that have left and not arrived, in words: "S0→S1 AppendEntries 6 ..." */
  get inFlight(): string[] {
    const isThere = ({ sent, ends }: Message): boolean => sent <= this.event && (ends[0] ?? Infinity) > this.event;
    const name = (actor: number): string => (actor < 0 ? `c${-1 - actor}` : `S${actor}`);
    return this.run.messages
      .filter(isThere)
      .map((message) => `${name(message.from)}→${name(message.to)} ${messageGist(this.run, message)}`);
  }
}

/** By lesson and step: whether the caption tells the truth, looked up past the lesson's own sentences. */
const CAPTIONS: Readonly<Record<string, readonly ((picture: Picture) => void)[]>> = {
  "first-election": [
    ({ servers }) =>
      expect(servers.map(({ isUp, role, term }) => [isUp, role, term].join())).toEqual(Array(3).fill("true,0,0")),
    (picture) => {
      expect(picture.roles).toEqual([CANDIDATE, FOLLOWER, FOLLOWER]);
      expect(picture.servers[0]).toMatchObject({ term: 1, votedFor: 0, votes: [0] });
      expect(picture.inFlight).toEqual([
        expect.stringMatching(/^S0→S1 RequestVote/),
        expect.stringMatching(/^S0→S2 RequestVote/),
      ]);
    },
    (picture) => {
      expect(picture.servers[0]).toMatchObject({ role: LEADER, term: 1, votes: [0, 1] });
      expect(picture.inFlight).toContainEqual(expect.stringMatching(/^S2→S0 RequestVote reply: granted/));
    },
    ({ servers }) => expect(servers.map(({ leader }) => leader)).toEqual([0, 0, 0]),
  ],
  "split-vote": [
    ({ servers }) =>
      expect(servers.map(({ role, term, votedFor }) => [role, term, votedFor])).toEqual(
        [0, 1, 2].map((me) => [CANDIDATE, 1, me]),
      ),
    ({ servers }) =>
      expect(servers.map(({ role, term, votedFor }) => [role, term, votedFor])).toEqual(
        [0, 1, 2].map((me) => [FOLLOWER, 1, me]),
      ),
    ({ servers }) =>
      expect(servers.map(({ role, term }) => [role, term])).toEqual([
        [FOLLOWER, 1],
        [CANDIDATE, 2],
        [FOLLOWER, 1],
      ]),
    ({ servers }) =>
      expect(servers.map(({ role, term, votedFor }) => [role, term, votedFor])).toEqual([
        [FOLLOWER, 2, 1],
        [LEADER, 2, 1],
        [FOLLOWER, 2, 1],
      ]),
  ],
  write: [
    (picture) => {
      expect(picture.roles).toEqual([LEADER, FOLLOWER, FOLLOWER]);
      expect(picture.valuesOf("x")).toEqual(["1", "1", "1"]);
      expect(picture.inFlight).toContainEqual(expect.stringMatching(/^c0→S0 put x "2"/));
    },
    (picture) => {
      expect(picture.valuesOf("x")).toEqual(["1", "1", "1"]);
      expect(picture.holding('put x "2"')).toEqual([0]);
      expect(picture.inFlight.filter((text) => text.includes("AppendEntries 6"))).toHaveLength(2);
    },
    (picture) => {
      expect(picture.valuesOf("x")).toEqual(["2", "1", "1"]);
      // S0 has not waited for S2, and its answer to the client is in flight.
      expect(picture.inFlight).toContainEqual(expect.stringMatching(/^S2→S0 AppendEntries reply/));
      expect(picture.inFlight).toContainEqual(expect.stringMatching(/^S0→c0 Request reply/));
    },
    (picture) => {
      expect(
        picture.run.operations.filter(({ returned }) => returned !== null && returned <= picture.event),
      ).toHaveLength(2);
      expect(picture.valuesOf("x")).toEqual(["2", "1", "1"]);
    },
    (picture) => expect(picture.valuesOf("x")).toEqual(["2", "2", "2"]),
  ],
  "cut-off-leader": [
    (picture) => {
      expect(picture.servers[0]).toMatchObject({ role: LEADER, term: 1 });
      expect(picture.valuesOf("x")).toEqual(["1", "1", "1"]);
    },
    (picture) => {
      expect(picture.holding('put x "2"')).toEqual([0]);
      expect(picture.valuesOf("x")).toEqual(["1", "1", "1"]);
    },
    ({ servers }) =>
      expect(servers.map(({ role, term }) => [role, term])).toEqual([
        [LEADER, 1],
        [LEADER, 2],
        [FOLLOWER, 2],
      ]),
    (picture) => {
      expect(picture.roles).toEqual([LEADER, LEADER, FOLLOWER]);
      expect(picture.holding('put x "2"')).toEqual([0]);
      expect(picture.holding('put x "3"')).toEqual([1, 2]);
      expect(picture.valuesOf("x")[1]).toBe("3");
      const [unknown, answered] = picture.run.operations.slice(-3);
      expect([unknown?.outcome, answered?.outcome]).toEqual(["unknown", "ok"]);
    },
    (picture) => {
      expect(picture.roles).toEqual([FOLLOWER, LEADER, FOLLOWER]);
      expect(picture.holding('put x "2"')).toEqual([]);
      expect(picture.terms[0]).toEqual(picture.terms[1]);
    },
  ],
  // The logs of the paper's figure 8, S1 to S5 there being S0 to S4 here.
  "figure-8": [
    (picture) => {
      expect(picture.terms).toEqual([[1, 2], [1, 2], [1], [1], [1]]);
      expect(picture.servers[0]).toMatchObject({ role: LEADER, term: 2 });
    },
    (picture) => {
      expect(picture.terms).toEqual([[1, 2], [1, 2], [1], [1], [1, 3]]);
      expect(picture.servers[0]?.isUp).toBe(false);
      expect(picture.servers[4]).toMatchObject({ role: LEADER, term: 3 });
    },
    (picture) => {
      expect(picture.terms).toEqual([[1, 2, 4], [1, 2, 4], [1, 2], [1], [1, 3]]);
      expect(picture.servers[0]).toMatchObject({ role: LEADER, term: 4 });
      expect(picture.servers[4]?.isUp).toBe(false);
      for (const { commit } of picture.servers) expect(commit).toBeLessThan(2);
      // S0 knows: the last answer that it needs to count a majority has come.
      const { from, to } = picture.run.messageOf(picture.event) as Message;
      expect([from, to, messageGist(picture.run, picture.run.messageOf(picture.event) as Message)]).toEqual([
        2,
        0,
        "AppendEntries reply: matches to 2",
      ]);
    },
    (picture) => {
      expect(picture.terms.slice(1)).toEqual([
        [1, 3],
        [1, 3],
        [1, 3],
        [1, 3, 5],
      ]);
      expect(picture.servers[4]).toMatchObject({ role: LEADER, term: 5, votes: [4, 2, 3] });
    },
  ],
  snapshot: [
    (picture) => expect(picture.valuesOf("x")).toEqual(["1", "1", "1"]),
    (picture) => {
      expect(picture.servers[0]).toMatchObject({ log: [], snapshotIndex: 8 });
      expect(picture.servers[2]?.lastIndex).toBe(5);
      expect([picture.valuesOf("x"), picture.valuesOf("y")]).toEqual([
        ["3", "3", "1"],
        ["5", "5", undefined],
      ]);
    },
    (picture) => {
      expect(picture.inFlight).toContainEqual(expect.stringMatching(/^S0→S2 InstallSnapshot to 8/));
      expect(picture.valuesOf("x")[2]).toBe("1");
    },
    (picture) => {
      expect([picture.valuesOf("x")[2], picture.valuesOf("y")[2]]).toEqual(["3", "5"]);
      expect(picture.servers[2]).toMatchObject({ log: [], snapshotIndex: 8 });
    },
  ],
  "lost-reply": [
    (picture) => {
      expect(picture.valuesOf("x")[0]).toBe("ab");
      expect(picture.run.messageOf(picture.event)).toMatchObject({ from: 0, to: -1, isLost: true });
      expect(picture.run.operations[1]?.returned).toBeGreaterThan(picture.event);
    },
    (picture) => {
      const appends = picture.servers[0]?.log.map((entry) => picture.run.entryText(entry)).slice(-2);
      expect(appends?.[0]).toMatch(/^append x "b"/);
      expect(appends?.[1]).toBe(appends?.[0]);
      expect(picture.valuesOf("x")[0]).toBe("ab");
    },
    (picture) => {
      expect(picture.servers[0]).toMatchObject({ applied: 7, lastIndex: 7 });
      expect(picture.valuesOf("x")[0]).toBe("ab");
      expect(picture.run.operations[1]).toMatchObject({ outcome: "ok" });
    },
  ],
  "one-at-a-time": [
    (picture) => {
      expect(picture.servers[0]).toMatchObject({ role: LEADER, voters: [0, 1, 2], learners: [3, 4] });
      expect(picture.standings).toEqual(["voter", "voter", "voter", "learner", "learner"]);
    },
    (picture) => expect(picture.servers.map(({ voters }) => voters?.length)).toEqual([4, 3, 3, 4, 4]),
    (picture) => {
      expect(picture.holding('put x "2"')).toEqual([0, 3, 4]);
      expect(picture.holding("voters S0 S1 S2 S3, learners S4")).toEqual([0, 3, 4]);
      expect(picture.servers[0]!.commit).toBe(picture.servers[0]!.lastIndex - 2);
    },
    (picture) => {
      expect(picture.roles).toEqual([LEADER, FOLLOWER, LEADER, FOLLOWER, FOLLOWER]);
      expect(picture.servers[2]).toMatchObject({ term: 2, voters: [0, 1, 2] });
      expect(picture.valuesOf("x").slice(0, 3)).toEqual(["1", expect.any(String), "3"]);
    },
    (picture) => {
      expect(picture.standings).toEqual(Array(5).fill("voter"));
      expect(picture.holding('put x "2"')).toEqual([]);
      expect(picture.holding("voters S0 S1 S2 S3, learners S4")).toHaveLength(5);
    },
  ],
  "two-proposers": [
    (picture) => {
      expect(picture.holding('put x "2"')).toEqual([0, 1]);
      expect(picture.valuesOf("x")).toEqual(["1", "1", "1"]);
      expect(picture.run.messageOf(picture.event)).toMatchObject({ from: 1, to: 0, isLost: true });
    },
    (picture) => {
      expect(picture.servers[2]).toMatchObject({ role: CANDIDATE, term: 200_002 });
      expect(picture.servers[1]).toMatchObject({ term: 100_000 });
      expect(picture.holding('put x "2"')).toEqual([0, 1]);
    },
    (picture) => {
      expect(picture.servers[2]).toMatchObject({ role: LEADER, term: 200_002 });
      expect(picture.valuesOf("x")).toEqual(["1", "1", "2"]);
    },
    (picture) => {
      expect(picture.roles).toEqual([FOLLOWER, FOLLOWER, LEADER]);
      expect(picture.valuesOf("x")).toEqual(["2", "2", "2"]);
      const refusals = picture.run.messages.filter((message) => {
        return message.sent < picture.event && messageGist(picture.run, message).startsWith("Accept reply: refused");
      });
      expect(refusals.length).toBeGreaterThan(0);
    },
  ],
};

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
    const outcome = await runPlan(planOfLesson(lesson));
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

describe("docs/lessons.md", () => {
  const page = readFileSync(new URL("../../docs/lessons.md", import.meta.url), "utf8").replaceAll("\r\n", "\n");
  test("lists all sentences", () => {
    for (const { form, pattern } of [...SCRIPT_EVENTS, ...MOMENTS]) {
      expect(form).toMatch(pattern);
      expect(page).toContain(`| \`${form}\``);
    }
  });
  test("has an example that works as it is", async () => {
    const [, example = ""] = /```json\n([^]*?)```/.exec(page) ?? [];
    const { moments } = await rehearse(checkLesson(JSON.parse(example)));
    expect(moments.length).toBeGreaterThan(1);
  });
});
