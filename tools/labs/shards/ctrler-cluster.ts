// The lab tester's cluster for the configuration service (the course's "shardctrler") of the sharding labs 4A and 4B.

import type { ClientEnd } from "../../../labrpc/internal.js";
import type { ShardConfig, ShardGroup } from "../../../shards/internal.js";
import { describeData } from "../../../sim/describe.js";
import { shuffled } from "../../sweep/plan/random.js";
import type { ServiceCluster } from "../clusters/service-cluster.js";
import type { KVServer } from "../contract.js";
import type { Lab } from "../lab.js";
import { CONFIG_STORE, type ShardClient } from "./client.js";
import { check } from "./config-checks.js";
import { SHARD_COUNT_2023, shardOfKey2023, type ConfigClerk } from "./contract-2023.js";
import { GROUP_SIZE, Groups, type StartServer } from "./groups.js";

/** The value of maxRaftState that turns snapshots off. */
const NO_SNAPSHOTS = -1;

/** A clerk of the configuration service under test. The configurations that it returns are checked. */
export class CtrlerClerk {
  readonly #clerk: ConfigClerk;
  readonly #groups: Groups;

  constructor(clerk: ConfigClerk, groups: Groups) {
    this.#clerk = clerk;
    this.#groups = groups;
  }

  async query(number?: number): Promise<ShardConfig> {
    const config = await this.#clerk.query(number);
    const { shards, groups } = (config as Partial<ShardConfig> | undefined) ?? {};
    check(
      Array.isArray(groups) && Array.isArray(shards) && shards.length === SHARD_COUNT_2023,
      `query(${number ?? ""}) returned ${describeData(config, 60)}, expected a ShardConfig of ${SHARD_COUNT_2023} shards`,
    );
    // The history fails the test if another configuration had the same number.
    this.#groups.history.noteStored(config);
    return structuredClone(config);
  }

  join(...groups: ShardGroup[]): Promise<void> {
    return this.#clerk.join(structuredClone(groups));
  }

  /** A group's name consists of digits, so a test may give it as a number. */
  leave(...names: (string | number)[]): Promise<void> {
    return this.#clerk.leave(names.map(String));
  }

  move(shard: number, name: number): Promise<void> {
    return this.#clerk.move(shard, String(name));
  }
}

/** The three servers of the configuration service, without snapshots. */
export class CtrlerCluster {
  /** The simulated Raft groups. The configuration service is the first, and lab 4B adds its replica groups. */
  readonly groups: Groups;
  readonly #lab: Lab;

  private constructor(lab: Lab) {
    this.#lab = lab;
    // The report of a failure gives the student this advice if no group has a leader.
    const advice = 'If your Raft is unfinished, import makeRaft from "kvraft/labs" in configsrv.ts and shardsrv.ts.';
    this.groups = new Groups(lab, shardOfKey2023, advice);
    const { startConfigServer } = lab.subject.solutions;
    // Unlike a shard server, a configuration server is not told its group.
    const startServer: StartServer = ({ group: _group, ...options }) => startConfigServer(options);
    this.groups.create(CONFIG_STORE, startServer, NO_SNAPSHOTS);
  }

  /** Resolves once the service answers. */
  static async start(lab: Lab): Promise<CtrlerCluster> {
    const cluster = new CtrlerCluster(lab);
    await cluster.makeClerk().query();
    return cluster;
  }

  get servers(): ServiceCluster<KVServer> {
    return this.groups.cluster(CONFIG_STORE);
  }

  /** Returns the endpoints with which `client` reaches this service, in random order. */
  endsFor(client: ShardClient): ClientEnd[] {
    return shuffled(this.#lab.random, GROUP_SIZE).map((server) => client.endTo(CONFIG_STORE, server));
  }

  makeClerk(): CtrlerClerk {
    const { subject, runtime } = this.#lab;
    const ends = this.endsFor(this.groups.makeClient());
    return new CtrlerClerk(subject.solutions.makeConfigClerk(ends, { runtime }), this.groups);
  }
}
