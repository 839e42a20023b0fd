// @module-tag quick

import { describe, expect, test } from "vitest";

import { hasReached, Reconciler, type DesiredMembers, type MemberStep } from "../../consensus/index.js";
import type { MakeLog } from "../../kvraft/index.js";
import { makePaxos } from "../../paxos/index.js";
import { makeRaft } from "../../raft/index.js";
import type { Clock } from "../../runtime/index.js";
import { simulate, type SimRuntime } from "../../sim/index.js";
import { SEED } from "../harness/runner/depth.js";
import { DriverCluster } from "../harness/sim/driver-cluster.js";

const FOUNDERS = 3;

/** Five servers with a reconciler each. The first three are the members. */
class Group extends DriverCluster {
  desired: DesiredMembers | null = null;
  readonly steps: MemberStep[] = [];
  readonly errors: Error[] = [];
  readonly reconcilers: Reconciler[];
  /** The number of timers that the reconcilers have set. */
  timers = 0;

  constructor(runtime: SimRuntime, makeLog: MakeLog) {
    const engine: MakeLog = (options) => {
      const { me, peers } = options;
      const isJoining = me >= FOUNDERS;
      return makeLog({
        ...options,
        peers: isJoining ? peers : peers.slice(0, FOUNDERS),
        isJoining,
        endOf: ({ id }) => peers[id],
      });
    };
    super(runtime, 5, { engine, config: { noopOnElection: true } });
    const clock = {
      now: () => runtime.clock.now(),
      setTimeout: (run, ms) => (this.timers++, runtime.clock.setTimeout(run, ms)),
      clearTimeout: (timer) => runtime.clock.clearTimeout(timer),
    } as Clock;
    const onStep = (step: MemberStep): void => void this.steps.push(step);
    const onError = (error: Error): void => void this.errors.push(error);
    this.reconcilers = this.rafts.map(
      (log) => new Reconciler({ log, clock, desired: () => this.desired, onStep, onError }),
    );
  }

  want(...voters: number[]): void {
    const members = voters.map((id) => ({ id, incarnation: "", address: `host${id}`, isVoter: true }));
    this.desired = { generation: (this.desired?.generation ?? 0) + 1, members };
    for (const reconciler of this.reconcilers) reconciler.wake();
  }

  async reached(): Promise<void> {
    const desired = this.desired!;
    await this.until(() => desired.members.every(({ id }) => hasReached(this.rafts[id]!.members().committed, desired)));
    if (this.errors.length > 0) throw this.errors[0];
  }
}

describe.each([
  { name: "Raft", makeLog: makeRaft },
  { name: "Paxos", makeLog: makePaxos },
])("the reconciler over $name", ({ makeLog }) => {
  const story = (tell: (group: Group, leader: number, runtime: SimRuntime) => Promise<void>) => (): Promise<void> =>
    simulate({ seed: SEED + 6, limitMs: 300_000 }, async (runtime) => {
      const group = new Group(runtime, makeLog);
      await tell(group, await group.leader([0, 1, 2]), runtime);
    });

  test(
    "replaces every founder, the leader included, and sets no timer before or after",
    story(async (group, leader, { clock }) => {
      group.rafts[leader]!.start("a");
      await clock.sleep(2000);
      expect(group.timers).toBe(0);
      group.want(3, 4);
      await group.reached();
      expect(group.steps.map(({ type }) => type).join(" ")).toBe("change change change change change transfer change");
      expect(group.nodes[4]!.commands).toEqual(["a"]);
      const { timers } = group;
      await clock.sleep(2000);
      expect(group.timers).toBe(timers);
    }),
  );

  test(
    "a new leader finishes the change",
    story(async (group, leader) => {
      const others = [0, 1, 2].filter((id) => id !== leader);
      group.want(...others, 3);
      await group.until(() => group.steps.length > 0);
      group.kill(leader);
      await group.reached();
    }),
  );

  test(
    "a server that never starts stays a learner, and a new target drops it",
    story(async (group, leader, { clock }) => {
      group.kill(3);
      group.want(0, 1, 2, 3);
      await clock.sleep(3000);
      expect(group.rafts[await group.leader([0, 1, 2])]!.status()).toMatchObject({ members: [0, 1, 2], learners: [3] });
      group.want(0, 1, 2);
      await group.reached();
      expect(group.rafts[leader]!.members().committed.members).toHaveLength(3);
    }),
  );

  test(
    "a target that the log refuses is reported once per election timeout, until the reconciler stops",
    story(async (group, _, { clock }) => {
      group.want(0, 1, 2, 100_000);
      await clock.sleep(1900);
      for (const reconciler of group.reconcilers) reconciler.stop();
      await clock.sleep(2000);
      expect(group.errors).toMatchObject(Array.from({ length: 4 }, () => ({ code: "INVALID_ARGUMENT" })));
    }),
  );
});

test("a learner is promoted when it has what was committed an election timeout ago, though it never has everything", () =>
  simulate({ seed: SEED }, async ({ clock }) => {
    const members = [0, 1].map((id) => ({ id, incarnation: "", address: "", isVoter: true }));
    const committed = { generation: 1, members: [members[0]!, { ...members[1]!, isVoter: false }] };
    let lagMs = 700;
    // One entry commits per millisecond.
    const status = (): object => {
      const follower = { id: 1, active: true, matchIndex: clock.now() - lagMs };
      return { id: 0, isSettled: true, commitIndex: clock.now() + 1, followers: [follower] };
    };
    let changes = 0;
    const log = {
      status,
      getState: () => ({ isLeader: true }),
      members: () => ({ committed, isChanging: false }),

      onStateChange: () => () => {},
      onMembers: () => () => {},
      changeMembers: () => new Promise(() => changes++),
    };
    const reconciler = new Reconciler({ log: log as never, clock, desired: () => ({ generation: 1, members }) });
    await clock.sleep(3000);
    expect(changes).toBe(0);
    lagMs = 400;
    await clock.sleep(100);
    expect(changes).toBe(1);
    reconciler.stop();
  }));

test("a misspelt option is refused", () => {
  expect(() => new Reconciler({ electionTimeoutMS: 1 } as never)).toThrow("electionTimeoutMs");
});
