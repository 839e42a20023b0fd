// @module-tag slow

import { describe, expect, test } from "vitest";

import { SessionExpiredError } from "../../../kvraft/index.js";
import { Budget } from "../../../tools/sweep/coverage/budget.js";
import { Coverage } from "../../../tools/sweep/coverage/coverage.js";
import { generatePlan, runPlan, INVARIANTS, type Plan, type Invariant } from "../../../tools/sweep/index.js";
import { leftOver } from "../../../tools/sweep/cluster/left-over.js";
import { violationByExpiry, timeoutProblem } from "../../../tools/sweep/workload/load.js";
import type { KvMachine } from "../../../tools/sweep/cluster/machine.js";
import type { Limits } from "../../../tools/sweep/plan/plan.js";
import type { Operation } from "../../../tools/sweep/plan/load.js";
import { valueOf, Values } from "../../../tools/sweep/values.js";

// Each rule that judges a whole run can fail: these runs and stories break it.

const put = (value: string, more: Partial<Operation> = {}): Operation => ({
  kind: "put",
  key: "k",
  value,
  thinkMs: 0,
  timeoutMs: 0,
  byAbort: false,
  pipelined: false,
  ...more,
});

const calm = generatePlan(1, "raft", "calm");

/** Tells a budget of a run with these limits. */
class BudgetStory {
  readonly broken: Invariant[] = [];
  readonly #coverage = new Coverage(calm);
  readonly #budget: Budget;
  #id = 0;

  constructor(limits: Partial<Limits>) {
    const plan = { ...calm, limits: { ...calm.limits, ...limits } };
    this.#budget = new Budget(plan, this.#coverage, (rule) => this.broken.push(rule));
  }

  write(fromMs: number, toMs: number, bytes = 10): this {
    const id = ++this.#id;
    this.#budget.invoked({ id, atMs: fromMs, operation: put("0.1;", { bytes }) } as never);
    this.#budget.returned({ id, atMs: toMs, end: { type: "ok", f: "put" } } as never);
    return this;
  }

  elect(): this {
    this.#coverage.elections++;
    return this;
  }

  heal(atMs: number): this {
    this.#budget.phase({ phase: "liveness", atMs } as never);
    return this;
  }

  send(count: number, bytes: number): this {
    const message = { leg: "request", method: "Raft.AppendEntries", to: "s1", bytes: new Uint8Array(bytes) };
    for (let i = 0; i < count; i++) for (const each of this.#budget.observers) each.sent?.({ message } as never);
    return this;
  }

  judge(): readonly Invariant[] {
    this.#budget.judge(1000);
    return this.broken;
  }
}

describe("cost invariants", () => {
  const none = { elections: 0, slowestMs: 100, messagesPerOperation: 50, sentPerByte: 3 };

  test("a run within its budgets violates none", () => {
    const limits = { ...none, leastBytesPerMs: 0.01 };
    const story = new BudgetStory(limits).elect().write(0, 500).heal(1000).write(1000, 1050).send(40, 1);
    expect(story.judge()).toEqual([]);
    expect(new BudgetStory(limits).write(0, 10).heal(100_000).judge()).toEqual(["throughput"]);
  });

  test.each<[Invariant, (story: BudgetStory) => BudgetStory]>([
    ["elections", (story) => story.write(0, 10).elect()],
    ["slowest", (story) => story.write(0, 10).write(10, 111)],
    ["messages", (story) => story.write(0, 10).send(200, 0)],
    ["sendAmplification", (story) => story.write(0, 10, 100).send(1, 300)],
  ])("%s", (rule, tell) => {
    expect(tell(new BudgetStory(none)).judge()).toEqual([rule]);
  });

  test("firstAnswer counts from healing, or from the first call after it", () => {
    const limits = { firstAnswerMs: 4000 };
    expect(new BudgetStory(limits).heal(1000).write(9000, 12_000).broken).toEqual([]);
    expect(new BudgetStory(limits).heal(1000).write(1000, 5001).broken).toEqual(["firstAnswer"]);
  });
});

describe("invariants on client results", () => {
  const small = put("0.0;");
  const large = put("0.1;", { bytes: 1000 });
  const last = put("0.2;");
  const renew = put("0.1;", { kind: "renew" });

  function read(text: string, operations: readonly Operation[] = [small, large, last]): [string, Invariant[]] {
    const broken: Invariant[] = [];
    return [new Values([{ operations }]).read(text, (rule) => broken.push(rule)), broken];
  }

  test("padding is checked and stripped", () => {
    expect(valueOf(large)).toHaveLength(1000);
    expect(read(valueOf(small) + valueOf(large) + valueOf(last))).toEqual(["0.0;0.1;0.2;", []]);
    expect(read(valueOf(large).replace("~0.1~", "~0.7~"))[1]).toEqual(["valueWhole"]);
    expect(read(`${valueOf(large).slice(0, 900)};`)[1]).toEqual(["valueWhole"]);
  });

  test("no appended string occurs twice, and those of one Clerk are in order", () => {
    expect(read("0.0;0.0;")[1]).toEqual(["exactlyOnce"]);
    expect(read("0.2;0.0;")[1]).toEqual(["clerkOrder"]);
    // The one that went away may still be heard later.
    expect(read("0.2;0.0;", [small, renew, last])[1]).toEqual([]);
    expect(read("AB0.2;", [put("A"), put("B"), last])[1]).toEqual([]);
    expect(read("BA0.2;", [put("A"), put("B"), last])[1]).toEqual(["clerkOrder"]);
  });

  test("errorFate: a deadline ends a call in time, and a read never has an unknown outcome", () => {
    expect(timeoutProblem(put("", { timeoutMs: 50 }), 50, true)).toBeNull();
    expect(timeoutProblem(put("", { timeoutMs: 50 }), 30, true)).toContain("ended after 30 ms");
    expect(timeoutProblem(put("", { timeoutMs: 50, kind: "get" }), 50, true)).toContain("may have happened");
  });

  test("sessionRoom: a session expires only if more were opened than maxSessions", () => {
    expect(violationByExpiry(new SessionExpiredError(), true)).toBeNull();
    expect(violationByExpiry(new SessionExpiredError(), false)).toBe("sessionRoom");
  });
});

describe("invariants on the final state", () => {
  const idle = {
    number: 0,
    host: { handling: new Set() },
    kv: { status: () => ({ pendingEntries: 0, pendingBytes: 0 }), raft: { stateSize: () => 500 } },
    snapshotFiles: ["snapshot-5.data"],
    storage: { stats: () => ({ snapshotBytes: 100 }) },
  };
  const limits = [
    { keys: 2, stateBytes: 500, valueBytes: 9 },
    { keys: 1, stateBytes: 900, valueBytes: 9 },
  ];
  const plan = { ...calm, kv: { ...calm.kv, maxRaftState: 1000, limits } };

  test.each<[string | null, object]>([
    [null, {}],
    ["is down", { kv: null }],
    ["waits for 1 entries", { kv: { ...idle.kv, status: () => ({ pendingEntries: 1, pendingBytes: 9 }) } }],
    ["counts 9 bytes", { kv: { ...idle.kv, status: () => ({ pendingEntries: 0, pendingBytes: 9 }) } }],
    ["is not done: a call", { host: { handling: new Set([{ describe: () => "a call" }]) } }],
    ["has kept a and b", { snapshotFiles: ["a", "b"] }],
    ["has a log of 9000 bytes", { kv: { ...idle.kv, raft: { stateSize: () => 9000 } } }],
    ["holds 3 keys", { kv: { ...idle.kv, status: () => ({ keys: 3, bytes: 500 }) } }],
    ["and 901 bytes", { kv: { ...idle.kv, status: () => ({ keys: 2, bytes: 901 }) } }],
  ])("nothingLeft: %s", (problem, change) => {
    const found = leftOver([{ ...idle, ...change } as unknown as KvMachine], plan);
    if (problem === null) {
      expect(found).toBeNull();
    } else {
      expect(found).toContain(problem);
    }
  });

  test("lag: a server of the core that is down while clients write is behind", async () => {
    const plan: Plan = {
      ...calm,
      faults: [{ kind: "crash", atMs: 10, forMs: 60_000, servers: [1], power: false }],
      limits: { ...calm.limits, lagMs: 500 },
    };
    expect((await runPlan(plan)).violation?.rule).toBe(INVARIANTS.lag);
  });
});
