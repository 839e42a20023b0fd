import { describe, expect, test } from "vitest";

import { recordPlan } from "../../../tools/visualizer/index.js";
import {
  type Action,
  checkPlan,
  type ClusterAction,
  type ClusterEvent,
  type ClusterEventOf,
  type ClusterEventType,
  generateShow,
  type Intervention,
  type Plan,
  runPlan,
} from "../../../tools/sweep/index.js";
import { SEED } from "../../harness/runner/depth.js";

/** Three servers and two clients without any fault, for four seconds. */
const quiet: Plan = generateShow({ seed: SEED + 6, servers: 3, clients: 2, chaosMs: 4000, faults: [] });

interface Run {
  readonly events: readonly ClusterEvent[];
  readonly hash: string;
  of: <T extends ClusterEventType>(type: T) => ClusterEventOf<T>[];
}

async function run(interventions: readonly Intervention[] = []): Promise<Run> {
  const plan = checkPlan(JSON.parse(JSON.stringify({ ...quiet, interventions })));
  const events: ClusterEvent[] = [];
  const { violation, hash } = await runPlan(plan, { observers: [{ any: (event) => void events.push(event) }] });
  expect(violation).toBeNull();
  return { events, hash, of: (type) => events.filter((event) => event.type === type) as never };
}
const before = await run();
/** The first event after this many milliseconds. */
const seqAt = (ms: number): number => before.events.find(({ atMs }) => atMs >= ms)!.seq;
const at = (ms: number, action: Action): Intervention => ({ seq: seqAt(ms), action });
const BOTH = [
  [0, 1],
  [1, 0],
] as const;

describe("actions", () => {
  test("a plan is rejected if an action names no target, or writes nothing", () => {
    const problem = (action: unknown): string => {
      try {
        checkPlan({ ...quiet, interventions: [{ seq: 1, action }] });
        return "none";
      } catch (error) {
        return (error as Error).message;
      }
    };
    const put = { type: "operation", client: 0, kind: "put", key: "x" };
    expect(problem({ ...put, value: "1" })).toBe("none");
    expect(problem({ ...put, client: 9, value: "1" })).toMatch(/^interventions\[0\].action.client /);
    expect(problem({ ...put, value: "" })).toMatch(/must not be empty/);
    expect(problem(put)).toMatch(/^interventions\[0\].action.value /);
    expect(problem({ type: "restart", server: 3 })).toMatch(/interventions\[0\].action.server/);
  });

  const each: readonly Action[] = [
    { type: "crash", server: 0, power: false },
    { type: "crash", server: 0, power: true, forMs: 300 },
    { type: "cut", links: BOTH },
    { type: "cut", links: BOTH, forMs: 300 },
    { type: "slow", server: 0, byMs: 40 },
    { type: "slowLinks", links: BOTH, byMs: 40, forMs: 500 },
    { type: "operation", client: 1, kind: "append", key: "k0", value: "by hand" },
  ];

  for (const action of each) {
    test(
      `${JSON.stringify(action)} changes the run from its event on, and the same way each time`,
      { tags: "slow" },
      async () => {
        const intervention = at(2000, action);
        const one = await run([intervention]);
        const other = await run([intervention]);
        expect(other.hash).toBe(one.hash);
        expect(one.hash).not.toBe(before.hash);
        const prefix = (events: readonly ClusterEvent[]): string[] => events.slice(0, intervention.seq).map(lineOf);
        expect(prefix(one.events)).toEqual(prefix(before.events));
      },
    );
  }

  test("a cut link drops all messages in one direction until it is healed", { tags: "slow" }, async () => {
    // Two followers exchange no messages, so the test takes a link that is in use.
    const { from, to } = before
      .of("delivered")
      .filter(after(1500))
      .map(({ message }) => message)
      .find((message) => message.from.startsWith("s") && message.to.startsWith("s"))!;
    const links = [[Number(from.slice(1)), Number(to.slice(1))]] as const;
    const cut = at(1500, { type: "cut", links });
    const first = await run([cut]);
    const heal = {
      seq: first.events.find(({ atMs }) => atMs >= 2500)!.seq,
      action: { type: "heal", links },
    } as const;
    const lost = (await run([cut, heal])).of("dropped").filter(({ why }) => why === "cut");
    expect(new Set(lost.map(({ message }) => `${message.from} ${message.to}`))).toEqual(new Set([`${from} ${to}`]));
    expect(Math.max(...lost.map(({ atMs }) => atMs))).toBeLessThan(2800);
    expect(Math.max(...first.of("dropped").map(({ atMs }) => atMs))).toBeGreaterThan(3500);
  });

  test("a slow server's messages take longer until the fault is lifted", { tags: "slow" }, async () => {
    const slow = at(1500, { type: "slow", server: 2, byMs: 100 });
    const first = await run([slow]);
    const end = {
      seq: first.events.find(({ atMs }) => atMs >= 2500)!.seq,
      action: { type: "slow", server: 2, byMs: 0 },
    } as const;
    const { of } = await run([slow, end]);
    const delays = (fromMs: number, toMs: number): number[] =>
      of("delivered")
        .filter(({ message }) => message.from === "s2" && message.sentAtMs >= fromMs && message.sentAtMs < toMs)
        .map(({ atMs, message }) => atMs - message.sentAtMs);
    expect(Math.min(...delays(1510, 2490))).toBeGreaterThan(100);
    expect(Math.max(...delays(2600, 4000))).toBeLessThan(100);
  });

  test("manual operations are answered, and checked with all others", { tags: "slow" }, async () => {
    const ask = (ms: number, kind: "put" | "append" | "get", value?: string): Intervention =>
      at(ms, { type: "operation", client: 0, kind, key: "greeting", ...(value !== undefined && { value }) });
    const first = await run([ask(2000, "put", "hello, hello")]);
    const seq = first.events.find(({ atMs }) => atMs >= 2200)!.seq;
    const more = { seq, action: { type: "operation", client: 0, kind: "get", key: "greeting" } } as const;
    const { of } = await run([ask(2000, "put", "hello, hello"), more]);
    const asked = of("invoked").filter(({ operation }) => operation.pipelined);
    const answers = asked.slice(0, 2).map(({ id }) => of("returned").find((event) => event.id === id)!.end);
    expect(answers.map(({ f, type }) => `${f} ${type}`)).toEqual(["put ok", "get ok"]);
    expect(answers[1]!.value).toBe("hello, hello");
  });

  test(
    "a server that crashed indefinitely stays down until it is restarted, or until the fault phase ends",
    { tags: "slow" },
    async () => {
      const crash = at(1500, { type: "crash", server: 1, power: false });
      const alone = await run([crash]);
      expect(
        alone
          .of("started")
          .filter(after(1500))
          .map(({ atMs }) => Math.floor(atMs / 100)),
      ).toEqual([40]);
      const trigger = alone.events.find(after(2500))!;
      const restart = {
        seq: trigger.seq,
        action: { type: "restart", server: 1 },
      } as const;
      const restarted = (await run([crash, restart])).of("started").filter(after(1500));
      expect(restarted).toHaveLength(1);
      expect(restarted[0]).toMatchObject({ server: 1 });
      // As above, the start itself takes a few syncs, whose time the seed decides.
      expect(Math.floor((restarted[0]!.atMs - trigger.atMs) / 100)).toBe(0);
    },
  );
});

const lineOf = ({ type, atMs }: ClusterEvent): string => `${type} ${atMs}`;

const after =
  (ms: number): ((event: ClusterEvent) => boolean) =>
  (event) =>
    event.atMs >= ms;

test("live interventions are replayed by the plan that records them", { tags: "slow" }, async () => {
  const given: Intervention[] = [];
  let act: (action: ClusterAction) => Intervention;
  const actions: readonly ClusterAction[] = [
    { type: "crash", server: 0, power: false },
    { type: "operation", client: 0, kind: "put", key: "by hand", value: "1" },
    { type: "restart", server: 0 },
    { type: "cut", links: BOTH, forMs: 200 },
  ];
  const live = await recordPlan(quiet, {
    onSteering: (given) => void (act = given),
    pace: {
      everyMs: 500,
      pause: async (ms) => {
        const action = actions[given.length];
        if (ms >= 1500 && action !== undefined) given.push(act(action));
      },
    },
  });
  expect(live.outcome.violation).toBeNull();
  expect(given).toHaveLength(actions.length);
  expect(live.record.plan).toEqual({ ...quiet, interventions: given });
  const again = await recordPlan({ ...quiet, interventions: given });
  expect(again.outcome).toEqual(live.outcome);
  expect(again.record).toEqual(live.record);
});
