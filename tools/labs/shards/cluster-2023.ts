// The harnesses of 4A and 4B, on kvraft's own sharded store. The course's controller service is the shard map: a replicated
// store of three servers. Join, Leave and Move write a configuration into it and return, and a mover runs in the background.

import { makeClerk } from "../../../kvraft/internal.js";
import {
  firstConfig,
  joinGroups,
  leaveGroups,
  makeShardClerk,
  moveShard,
  ShardController,
} from "../../../shards/internal.js";
import type { ShardConfig, ShardGroup, ShardOptions } from "../../../shards/internal.js";
import { HistoryRecorder } from "../../../sim/internal.js";
import { shuffled } from "../../sweep/index.js";
import type { Clerk, KVServer } from "../contract.js";
import { LabClerk } from "../kv-cluster.js";
import { checkValue } from "../kv-checks.js";
import type { Lab, LabError } from "../lab.js";
import { assertLinearizable } from "../linearizable.js";
import type { ServiceCluster } from "../service-cluster.js";
import { closeOnAbort, tracing } from "../shipped/shards.js";
import { randomText } from "../values.js";
import { CONFIG_STORE, type ShardClient } from "./client.js";
import { check } from "./config-checks.js";
import { GROUP_SIZE, groupNamed, Groups } from "./groups.js";
import { ShardError } from "./history.js";
import { GENEROUS_MS, holdsWithin } from "./waiting.js";

const SHARD_COUNT = 10;

/** The names of the groups that the tests call 0, 1 and 2. */
export const GROUPS = ["100", "101", "102"];

/** The course's function of 2023: the key's first byte modulo 10. */
export function shardOfKey(key: string): number {
  return (new TextEncoder().encode(key)[0] ?? 0) % SHARD_COUNT;
}

/** The course's clerk of the controller service. */
export class CtrlerClerk {
  readonly controller: ShardController;
  readonly #groups: Groups;
  readonly #client: ShardClient;

  constructor(controller: ShardController, groups: Groups, client: ShardClient) {
    this.controller = controller;
    this.#groups = groups;
    this.#client = client;
  }

  /** Returns the configuration of that number. Without a number, or with one that is too high, it returns the newest. */
  async query(number?: number): Promise<ShardConfig> {
    const config = await this.#client.whileAlive(this.controller.query(number));
    this.#groups.history.stored(config);
    return config;
  }

  join(...groups: ShardGroup[]): Promise<ShardConfig> {
    return this.#change((config) => joinGroups(config, groups));
  }

  leave(...names: (string | number)[]): Promise<ShardConfig> {
    return this.#change((config) => leaveGroups(config, names.map(String)));
  }

  move(shard: number, name: number): Promise<ShardConfig> {
    return this.#change((config) => moveShard(config, shard, String(name)));
  }

  /** Applies a change to the newest configuration, and starts over if a concurrent change has taken its number. */
  async #change(change: (config: ShardConfig) => ShardConfig): Promise<ShardConfig> {
    for (;;) {
      const config = change(await this.query());
      if (!(await this.#client.whileAlive(this.controller.propose(config)))) continue;
      this.#groups.history.stored(config);
      return config;
    }
  }
}

/** The three servers of the shard map, without snapshots. */
export class CtrlerCluster {
  readonly groups: Groups;
  readonly #lab: Lab;

  private constructor(lab: Lab) {
    this.#lab = lab;
    this.groups = new Groups(lab, shardOfKey);
    this.groups.create(CONFIG_STORE, ({ group: _group, ...options }) => lab.subject.startKVServer(options), -1);
  }

  static async start(lab: Lab): Promise<CtrlerCluster> {
    const cluster = new CtrlerCluster(lab);
    await cluster.makeClerk().controller.init(firstConfig(SHARD_COUNT));
    return cluster;
  }

  get servers(): ServiceCluster<KVServer> {
    return this.groups.cluster(CONFIG_STORE);
  }

  /** Returns the options with which `client` reads this map. The groups of 4B always come back, so no write stays in doubt. */
  optionsOf(client: ShardClient): ShardOptions {
    const { runtime, random } = this.#lab;
    const ends = shuffled(random, GROUP_SIZE).map((server) => client.endTo(CONFIG_STORE, server));
    const map = closeOnAbort(makeClerk(ends, { runtime }), client.signal);
    return { map, endsOf: client.endsOf, runtime, shardOf: shardOfKey, inDoubtMs: 600_000 };
  }

  makeClerk(client = this.groups.makeClient()): CtrlerClerk {
    return new CtrlerClerk(new ShardController(this.optionsOf(client)), this.groups, client);
  }
}

export interface ShardKVOptions {
  readonly maxRaftState: number;
  readonly unreliable?: boolean;
}

/** Three groups that all run from the start. Every operation of a clerk is checked for linearizability after the run. */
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

  private constructor(lab: Lab, ctrlers: CtrlerCluster, { maxRaftState, unreliable = false }: ShardKVOptions) {
    this.#lab = lab;
    this.#maxRaftState = maxRaftState;
    this.#operations = new HistoryRecorder(lab.clock);
    lab.afterwards.push(() => assertLinearizable(this.#operations.events));
    this.ctrlers = ctrlers;
    this.groups = ctrlers.groups;
    const { startShardGroup } = lab.subject.solutions;
    for (const name of GROUPS) {
      this.groups.create(name, (options) => startShardGroup({ ...options, shardOf: shardOfKey }), maxRaftState);
    }
    this.groups.reliable(!unreliable);
    this.admin = ctrlers.makeClerk();
    this.clerk = this.makeClerk();
    const client = this.groups.makeClient();
    const mover = ctrlers.makeClerk(client).controller;
    void lab.spawn(() =>
      client.whileAlive(mover.run(tracing({ history: this.groups.history, signal: client.signal }))),
    );
  }

  static async start(lab: Lab, options: ShardKVOptions): Promise<ShardKVCluster> {
    return new ShardKVCluster(lab, await CtrlerCluster.start(lab), options);
  }

  /** Creates a clerk of these groups. With `ctrlers` it takes its configurations from another service. */
  makeClerk(ctrlers = this.ctrlers): Clerk {
    const client = this.groups.makeClient();
    const { endsOf, signal } = client;
    const options = ctrlers.optionsOf(ctrlers === this.ctrlers ? client : ctrlers.groups.makeClient());
    const routed = closeOnAbort(makeShardClerk({ ...options, endsOf }), signal);
    const clerk = new LabClerk(routed, this.#operations, client.number, () => {});
    return {
      get: (key) => this.groups.operation(client, "get", key, clerk.get(key)),
      put: (key, value) => this.groups.operation(client, "put", key, clerk.put(key, value)),
      append: (key, value) => this.groups.operation(client, "append", key, clerk.append(key, value)),
    };
  }

  // ---- groups, by their numbers 0 to 2

  /** Returns once the configuration is stored, which is before its shards have moved. */
  join(...groups: number[]): Promise<ShardConfig> {
    return this.admin.join(...namesOf(groups).map(groupNamed));
  }

  leave(...groups: number[]): Promise<ShardConfig> {
    return this.admin.leave(...namesOf(groups));
  }

  shutdown(...groups: number[]): void {
    this.groups.shutdown(...namesOf(groups));
  }

  start(...groups: number[]): void {
    this.groups.start(...namesOf(groups));
  }

  /** Waits until the shards, by default all, are served by their owners in the newest configuration. */
  async untilMoved(shards?: readonly number[]): Promise<void> {
    const { shards: owners } = await this.admin.query();
    let late: number | undefined;
    const haveMoved = async (): Promise<boolean> => {
      const { placements } = await this.admin.controller.state();
      late = (shards ?? [...owners.keys()]).find((shard) => placements[shard]?.owner?.name !== owners[shard]);
      return late === undefined;
    };
    if (await holdsWithin(this.#lab, GENEROUS_MS, haveMoved)) return;
    throw new ShardError(late as number, `it has not reached its owner after ${GENEROUS_MS / 1000} s`, "servesOthers");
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
      const { message, broken } = error as LabError;
      throw new ShardError(shardOfKey(key), message, broken);
    }
  }

  async readAll(): Promise<void> {
    check(this.values.size > 0, "the test has written no key");
    for (const key of this.values.keys()) await this.checkKey(key);
  }

  async readAndAppend(length: number): Promise<void> {
    for (const key of this.values.keys()) {
      await this.checkKey(key);
      await this.append(key, length);
    }
  }
}

function namesOf(groups: readonly number[]): string[] {
  return groups.map((group) => GROUPS[group] as string);
}
