// @module-tag quick

import { describe, expect, test } from "vitest";

import type { MembersView, ReplicatedLog } from "../../consensus/index.js";
import { makePaxos } from "../../paxos/index.js";
import { makeRaft } from "../../raft/index.js";
import { encode } from "../../runtime/index.js";
import { startService, type ReplicatedService } from "../../service/internal.js";
import { simulate, type SimRuntime } from "../../sim/index.js";
import { ServiceCluster } from "../../tools/labs/clusters/service-cluster.js";
import { listOf } from "../harness/core/member-cluster.js";
import { SEED } from "../harness/runner/depth.js";
import { eventually } from "../harness/waiting.js";

type Service = ReplicatedService<null, null, null, null>;

/**
 * A pool of four services. Server 0 begins alone and leads, and the others know only themselves and wait to be added.
 */
class Pool {
  readonly cluster: ServiceCluster<Service>;
  readonly runtime: SimRuntime;
  /** The state machine version that each server supports from its next start on. */
  readonly rules = [1, 1, 1, 1];

  constructor(runtime: SimRuntime, engine: typeof makeRaft | typeof makePaxos) {
    this.runtime = runtime;
    this.cluster = new ServiceCluster(runtime, 4, ({ servers, me, persister }) =>
      startService<null, null, null, null>({
        name: "Test",
        servers: [servers[me]!],
        ids: [me],
        me: 0,
        persister,
        maxRaftState: -1,
        runtime,
        engine,
        endOf: ({ id }) => servers[id],
        incarnation: `disk${me}`,
        isJoining: me > 0,
        rules: this.rules[me]!,
        stateMachine: { apply: () => null, query: () => null, snapshot: () => [encode(null)], restore: () => {} },
      }),
    );
  }

  log(n: number): ReplicatedLog {
    return this.cluster.node(n).raft;
  }

  until(condition: () => boolean): Promise<void> {
    return eventually(this.runtime, condition, 30_000);
  }

  /** Server 0 commits each list in turn. The servers have their own incarnations. */
  async change(...notations: string[]): Promise<void> {
    for (const notation of notations) {
      await this.until(() => this.log(0).status().isSettled);
      await this.log(0).changeMembers(listOf(notation.replace(/\d/g, "$&:disk$&")));
    }
  }
}

describe.each([
  ["Raft", makeRaft],
  ["Paxos", makePaxos],
] as const)("the members of a log over %s", (_, engine) => {
  const story = (tell: (pool: Pool) => Promise<void>) => () =>
    simulate({ seed: SEED + 2, limitMs: 300_000 }, (runtime) => tell(new Pool(runtime, engine)));

  test(
    "grow from one server, and the new ones carry on without it after a restart",
    story(async (pool) => {
      const views: MembersView[] = [];
      pool.log(0).onMembers(() => views.push(pool.log(0).members()));
      expect(pool.log(1).members().latest).toEqual({ generation: 0, members: [] });
      await pool.change("0 (1) (2)", "0 1 (2)", "0 1 2");
      expect(views.at(-1)).toMatchObject({ committed: pool.log(0).members().latest, isChanging: false });
      expect(views.some(({ isChanging }) => isChanging)).toBe(true);
      await pool.runtime.clock.sleep(2000);
      pool.cluster.shutdownAll();
      for (const n of [1, 2]) pool.cluster.start(n);
      await pool.until(() => [1, 2].some((n) => pool.log(n).status().isSettled));
    }),
  );

  test(
    "do not change on a follower, and a change fails when its leader loses office",
    story(async (pool) => {
      await pool.change("0 (1)", "0 1");
      await expect(pool.log(1).changeMembers(listOf("1"))).rejects.toMatchObject({ code: "NOT_LEADER" });
      await pool.until(() => pool.log(0).status().isSettled);
      await expect(pool.log(0).changeMembers(null as never)).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
      pool.cluster.isolate(0);
      const lost = pool.log(0).changeMembers(listOf("0 1 (2)"));
      await expect(pool.log(0).changeMembers(listOf("0"))).rejects.toMatchObject({ code: "MEMBERS_BUSY" });
      await expect(lost).rejects.toMatchObject({ code: "NOT_LEADER" });
      pool.log(0).kill();
      await expect(pool.log(0).changeMembers(listOf("0"))).rejects.toMatchObject({ code: "NOT_LEADER" });
    }),
  );

  test(
    "tell a removed voter, a learner that was down, and nobody else, that they are out",
    story(async (pool) => {
      await pool.change("0 (1) (2)", "0 1 (2)");
      await pool.runtime.clock.sleep(2000);
      let calls = 0;
      pool.log(1).onMembers(() => void (calls += Number(pool.log(1).members().isRemoved)));
      pool.cluster.shutdown(2);
      await pool.change("0");
      await pool.until(() => pool.log(0).status().isSettled);
      pool.cluster.start(2);
      await pool.until(() => calls > 0 && pool.log(2).members().isRemoved === true);
      expect([0, 3].map((n) => pool.log(n).members().isRemoved)).toEqual([false, false]);
      await pool.change("0 (1)");
      await pool.until(() => pool.log(1).members().isRemoved === false);
    }),
  );

  test(
    "are all asked before a version rises, learners included and removed servers not",
    story(async (pool) => {
      await pool.change("0 (1) (2)");
      for (const n of [0, 1]) {
        pool.rules[n] = 2;
        pool.cluster.shutdown(n);
        pool.cluster.start(n);
      }
      await pool.runtime.clock.sleep(5000);
      expect(pool.cluster.node(0).replica.versions.rules).toBe(1);
      await pool.change("0 (1)");
      await pool.until(() => pool.cluster.node(1).replica.versions.rules === 2);
    }),
  );
});
