// The lab tester's clusters for the sharding labs 4A and 4B: a configuration service of three servers, and three groups
// that follow its configurations.

import type { ClientEnd } from "../../../labrpc/internal.js";
import type { ShardConfig, ShardGroup } from "../../../shards/internal.js";
import { describeData, HistoryRecorder } from "../../../sim/internal.js";
import { shuffled } from "../../sweep/index.js";
import type { Clerk, KVServer } from "../contract.js";
import { LabClerk } from "../clusters/kv-cluster.js";
import { checkValue } from "../checks/kv-checks.js";
import type { Lab, LabError } from "../lab.js";
import { assertLinearizable } from "../checks/linearizable.js";
import type { ServiceCluster } from "../clusters/service-cluster.js";
import { randomText } from "../values.js";
import { CONFIG_STORE, type ShardClient } from "./client.js";
import { check } from "./config-checks.js";
import { SHARD_COUNT_2023, shardOfKey2023, type ConfigClerk, type ShardClerkOptions } from "./contract-2023.js";
import { noteSteps } from "./controller.js";
import { GROUP_SIZE, groupNamed, Groups, type StartServer } from "./groups.js";
import { ShardError } from "./history.js";
import type { ClientExtras, Mover } from "./solutions.js";
import { GENEROUS_MS, holdsWithin, startTask } from "./waiting.js";

/** The names of the groups that the tests call 0, 1 and 2. */
export const GROUPS = ["100", "101", "102"];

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
    this.#groups.history.stored(config);
    return structuredClone(config);
  }

  join(...groups: ShardGroup[]): Promise<void> {
    return this.#clerk.join(structuredClone(groups));
  }

  leave(...names: (string | number)[]): Promise<void> {
    return this.#clerk.leave(names.map(String));
  }

  move(shard: number, name: number): Promise<void> {
    return this.#clerk.move(shard, String(name));
  }
}

/** The three servers of the configuration service, without snapshots. */
export class CtrlerCluster {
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

export interface ShardKVOptions {
  readonly maxRaftState: number;
  readonly unreliable?: boolean;
}

/**
 * Three groups that all run from the start. Every operation of a clerk is checked for linearizability after the run.
 */
export class ShardKVCluster {
  readonly groups: Groups;
  readonly ctrlers: CtrlerCluster;
  readonly admin: CtrlerClerk;
  /** The test's own clerk. */
  readonly clerk: Clerk;
  /** The value that each key must have. */
  readonly values = new Map<string, string>();
  readonly #lab: Lab;
  readonly #maxRaftState: number;
  readonly #operations: HistoryRecorder;
  /** The client that moves shards in kvraft's own solution. A student's groups move them themselves, and have none. */
  readonly #mover: Mover | undefined;

  private constructor(lab: Lab, ctrlers: CtrlerCluster, { maxRaftState, unreliable = false }: ShardKVOptions) {
    this.#lab = lab;
    this.#maxRaftState = maxRaftState;
    this.#operations = new HistoryRecorder(lab.clock);
    lab.afterwards.push(() => assertLinearizable(this.#operations.events));
    this.ctrlers = ctrlers;
    this.groups = ctrlers.groups;
    this.groups.reliable(!unreliable);
    for (const name of GROUPS) this.groups.create(name, this.#startServer, maxRaftState);
    this.admin = ctrlers.makeClerk();
    this.clerk = this.makeClerk();
    this.#mover = this.#startMover();
  }

  /** Runs the solution's mover, if it has one, in the background. */
  #startMover(): Mover | undefined {
    const client = this.groups.makeClient();
    const mover = this.#lab.subject.solutions.makeMover?.(this.#optionsOf(client));
    if (mover) void this.#lab.spawn(() => client.whileAlive(mover.run()));
    return mover;
  }

  /** A server gets a new client at each start, so that a server which is shut down can call no other group. */
  readonly #startServer: StartServer = (options) => {
    const client = this.groups.makeClient();
    // Reports show the server's requests about a shard as the steps of that shard's move.
    noteSteps(client, `group ${options.group}`, this.groups.history);
    const outside = { configServers: this.ctrlers.endsFor(client), endsOf: client.endsOf };
    const server = this.#lab.subject.solutions.startShardServer({ ...options, ...outside });
    const kill = (): void => {
      client.kill();
      server.kill();
    };
    return { raft: server.raft, service: server.service, kill };
  };

  #optionsOf(client: ShardClient, ctrlers = this.ctrlers): ShardClerkOptions & ClientExtras {
    const { endsOf, signal } = client;
    // A client reaches only the servers of its own `Groups`, so another configuration service needs one of its own.
    const configServers = ctrlers.endsFor(ctrlers === this.ctrlers ? client : ctrlers.groups.makeClient());
    return { configServers, endsOf, runtime: this.#lab.runtime, signal, history: this.groups.history };
  }

  static async start(lab: Lab, options: ShardKVOptions): Promise<ShardKVCluster> {
    return new ShardKVCluster(lab, await CtrlerCluster.start(lab), options);
  }

  /** Creates a clerk of these groups. With `ctrlers` it takes its configurations from another service. */
  makeClerk(ctrlers = this.ctrlers): Clerk {
    const client = this.groups.makeClient();
    const routed = this.#lab.subject.solutions.makeShardClerk(this.#optionsOf(client, ctrlers));
    // `LabClerk` records each operation for the linearizability check. It need not count, because `operation` does.
    const clerk = new LabClerk(routed, this.#operations, client.number, () => {});
    return {
      get: (key) => this.groups.operation(client, "get", key, clerk.get(key)),
      put: (key, value) => this.groups.operation(client, "put", key, clerk.put(key, value)),
      append: (key, value) => this.groups.operation(client, "append", key, clerk.append(key, value)),
    };
  }

  // ---- groups, by their numbers 0 to 2

  /** Returns once the configuration is stored, which is before its shards have moved. */
  async join(...groups: number[]): Promise<ShardConfig> {
    await this.admin.join(...namesOf(groups).map(groupNamed));
    return this.admin.query();
  }

  async leave(...groups: number[]): Promise<ShardConfig> {
    await this.admin.leave(...namesOf(groups));
    return this.admin.query();
  }

  shutdown(...groups: number[]): void {
    this.groups.shutdown(...namesOf(groups));
  }

  restart(...groups: number[]): void {
    this.groups.start(...namesOf(groups));
  }

  /** Waits until the shards, by default all, are served by their owners in the newest configuration. */
  async untilMoved(shards?: readonly number[]): Promise<void> {
    const { shards: owners } = await this.admin.query();
    const arrivals = (shards ?? [...owners.keys()]).map((shard) => {
      return { shard, ...startTask(this.#lab, () => this.#untilServed(shard, owners[shard] as string)) };
    });
    const findLateShard = (): number | undefined => arrivals.find((arrival) => !arrival.isDone())?.shard;
    if (await holdsWithin(this.#lab, GENEROUS_MS, () => findLateShard() === undefined)) return;
    throw new ShardError(
      findLateShard() as number,
      `it has not reached its owner after ${GENEROUS_MS / 1000} s`,
      "servesOthers",
    );
  }

  async #untilServed(shard: number, owner: string): Promise<void> {
    const mover = this.#mover;
    if (mover) {
      await holdsWithin(this.#lab, Infinity, async () => (await mover.ownerOf(shard)) === owner);
      return;
    }
    // A new clerk knows only the newest configuration, so the reply to its get comes from the owner.
    const digits = Array.from({ length: SHARD_COUNT_2023 }, (_, digit) => String(digit));
    await this.makeClerk().get(digits.find((key) => shardOfKey2023(key) === shard) as string);
  }

  checkSizes(): void {
    this.groups.checkSizes(GROUPS, this.#maxRaftState);
  }

  // ---- keys

  async put(key: string, value: string): Promise<void> {
    await this.clerk.put(key, value);
    this.values.set(key, value);
  }

  /** Puts random values of `length` characters into the keys "0", "1" and so on. */
  async putAll(length: number, count = 10): Promise<void> {
    for (let i = 0; i < count; i++) await this.put(String(i), randomText(this.#lab.random, length));
  }

  async append(key: string, length: number, clerk = this.clerk): Promise<void> {
    const value = randomText(this.#lab.random, length);
    await clerk.append(key, value);
    this.values.set(key, `${this.values.get(key)}${value}`);
  }

  async checkKey(key: string, clerk = this.clerk): Promise<void> {
    const value = await clerk.get(key);
    try {
      checkValue(key, value, this.values.get(key) ?? "");
    } catch (error) {
      const { message, broken: guarantee } = error as LabError;
      throw new ShardError(shardOfKey2023(key), message, guarantee);
    }
  }

  async checkAllKeys(): Promise<void> {
    check(this.values.size > 0, "the test has written no key");
    for (const key of this.values.keys()) await this.checkKey(key);
  }

  async checkAndAppend(length: number): Promise<void> {
    for (const key of this.values.keys()) {
      await this.checkKey(key);
      await this.append(key, length);
    }
  }
}

function namesOf(groups: readonly number[]): string[] {
  return groups.map((group) => GROUPS[group] as string);
}
