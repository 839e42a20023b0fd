// The lab tester's cluster for the sharding lab 4B: three replica groups, which follow the configurations of a
// configuration service (ctrler-cluster.ts).
//
// A `ShardClient` is one party's set of simulated connections to the groups. Each clerk has one. So has each shard
// server, because it calls the configuration service and other groups.

import type { ShardConfig } from "../../../shards/internal.js";
import { HistoryRecorder } from "../../../sim/history.js";
import type { Clerk, KVServer } from "../contract.js";
import type { ServiceCluster } from "../clusters/service-cluster.js";
import { LabClerk } from "../clusters/lab-clerk.js";
import { checkValue } from "../checks/kv-checks.js";
import type { Lab, LabError } from "../lab.js";
import { assertLinearizable } from "../checks/linearizable.js";
import { randomText } from "../values.js";
import type { ShardClient } from "./client.js";
import { check } from "./config-checks.js";
import { SHARD_COUNT_2023, shardOfKey2023, type ShardClerkOptions } from "./contract-2023.js";
import { noteSteps } from "./controller.js";
import { type CtrlerClerk, CtrlerCluster } from "./ctrler-cluster.js";
import { groupNamed, type Groups, type StartServer } from "./groups.js";
import { ShardError } from "./history.js";
import type { ClientExtras, Mover } from "./solutions.js";
import { GENEROUS_MS, holdsWithin, startTask } from "./waiting.js";

/** The names of the groups that the tests call 0, 1 and 2. */
export const GROUPS = ["100", "101", "102"];

export interface ShardKVOptions {
  readonly maxRaftState: number;
  readonly unreliable?: boolean;
}

/**
 * Three groups that all run from the start. Every operation of a clerk is checked for linearizability after the run.
 */
export class ShardKVCluster {
  /** The three replica groups and the configuration service, each with its own network. */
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
  /**
   * A student's groups move their shards themselves, and then this is undefined. The suite also runs on this package's
   * sharded store, in which a background client, the mover, does that.
   */
  readonly #mover: Mover | undefined;

  static async start(lab: Lab, options: ShardKVOptions): Promise<ShardKVCluster> {
    return new ShardKVCluster(lab, await CtrlerCluster.start(lab), options);
  }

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
    const endpoints = { configServers: this.ctrlers.endsFor(client), endsOf: client.endsOf };
    const server = this.#lab.subject.solutions.startShardServer({ ...options, ...endpoints });
    const kill = (): void => {
      client.kill();
      server.kill();
    };
    return { raft: server.raft, service: server.service, kill };
  };

  #optionsOf(client: ShardClient, ctrlers = this.ctrlers): ShardClerkOptions & ClientExtras {
    const { endsOf, signal } = client;
    // `client` reaches only this cluster, so another cluster's configuration service needs a second client.
    const configClient = ctrlers === this.ctrlers ? client : ctrlers.groups.makeClient();
    const configServers = ctrlers.endsFor(configClient);
    return { configServers, endsOf, runtime: this.#lab.runtime, signal, history: this.groups.history };
  }

  /** Creates a clerk of these groups. With `ctrlers` it takes its configurations from another service. */
  makeClerk(ctrlers = this.ctrlers): Clerk {
    const client = this.groups.makeClient();
    const underTest = this.#lab.subject.solutions.makeShardClerk(this.#optionsOf(client, ctrlers));
    // `LabClerk` records each operation for the linearizability check.
    const clerk = new LabClerk(underTest, this.#operations, client.number, () => {});
    // `groups.operation` counts it, and tracks it so that the report of a failure can name its shard.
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

  serversOf(group: number): ServiceCluster<KVServer> {
    return this.groups.cluster(GROUPS[group] as string);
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
    const awaited = shards ?? [...owners.keys()];
    const arrivals = awaited.map((shard) => {
      const task = startTask(this.#lab, () => this.#untilServed(shard, owners[shard] as string));
      return { shard, task };
    });

    const findLateShard = (): number | undefined => arrivals.find(({ task }) => !task.isDone())?.shard;
    const haveAllArrived = await holdsWithin(this.#lab, GENEROUS_MS, () => findLateShard() === undefined);
    if (haveAllArrived) return;
    // "servesOthers" is the guarantee that a shard is served, whatever happens to other shards and groups.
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

  /** Puts random values of `length` characters into `count` keys: "0", "1" and so on. */
  async putAll({ length, count = 10 }: { readonly length: number; readonly count?: number }): Promise<void> {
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
