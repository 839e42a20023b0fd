// The lab tester's cluster for the sharding labs 5A, 5B and 5C: one unreplicated configuration store, groups of three
// servers that start when they join, and any number of controllers and clerks. Every operation of a clerk is checked
// for linearizability after the run.

import { Network, Server } from "../../../labrpc/internal.js";
import { firstConfig, joinGroups, leaveGroups, type ShardConfig } from "../../../shards/internal.js";
import { Persister } from "../../../storage/index.js";
import type { VersionedClerk } from "../contract-2025.js";
import type { Lab } from "../lab.js";
import { randomText } from "../values.js";
import { VersionedHistory } from "../checks/versioned-history.js";
import { CONFIG_STORE, type ShardClient } from "./client.js";
import { check, isMember } from "./config-checks.js";
import { FIRST_GROUP, SHARD_COUNT, shardOfKey, type ShardClientOptions } from "./contract.js";
import { LabController } from "./controller.js";
import { groupNamed, Groups } from "./groups.js";
import { ShardError } from "./history.js";
import type { ClientExtras } from "./solutions.js";
import { checkServed, startTask } from "./waiting.js";

export const KEYS: readonly string[] = Array.from({ length: 60 }, (_, i) => `k${i}`);

/** The pause after each join and leave. */
export const BETWEEN_CHANGES_MS = 200;

export interface ShardClusterOptions {
  readonly unreliable?: boolean;
  /** The bytes of Raft state at which a server takes a snapshot. Default: -1, never. */
  readonly maxRaftState?: number;
}

export class ShardCluster {
  readonly groups: Groups;
  /** The test's own controller. */
  readonly admin: LabController;
  /** The test's own clerk. */
  readonly clerk: VersionedClerk;
  readonly #lab: Lab;
  readonly #maxRaftState: number;
  readonly #operations: VersionedHistory;
  /** The value and version that `write` has left in each key. */
  readonly #expected = new Map<string, { readonly value: string; readonly version: number }>();
  #lastGroup = Number(FIRST_GROUP);

  constructor(lab: Lab, { unreliable = false, maxRaftState = -1 }: ShardClusterOptions = {}) {
    this.#lab = lab;
    this.#maxRaftState = maxRaftState;
    this.#operations = new VersionedHistory(lab);
    const advice = 'If your Raft or your rsm is unfinished, import makeRsm from "kvraft/labs" in shardgrp.ts.';
    this.groups = new Groups(lab, shardOfKey, advice);
    this.groups.reliable(!unreliable);
    this.#startConfigStore();
    this.admin = this.makeController();
    this.clerk = this.makeClerk();
  }

  /** Starts a cluster in which the first group owns all shards. */
  static async start(lab: Lab, options?: ShardClusterOptions): Promise<ShardCluster> {
    const cluster = new ShardCluster(lab, options);
    cluster.createGroup(FIRST_GROUP);
    await cluster.admin.initConfig(joinGroups(firstConfig(SHARD_COUNT), [groupNamed(FIRST_GROUP)]));
    return cluster;
  }

  #startConfigStore(): void {
    const lab = this.#lab;
    const { runtime, subject } = lab;
    const net = new Network(runtime);
    // Only kvraft's own solution has `startConfigStore`. A student's uses the server of the lab `kvsrv`.
    const shipped = subject.solutions.startConfigStore?.({
      servers: [net.makeEnd("0>0", "server-0")],
      me: 0,
      persister: new Persister(),
      maxRaftState: -1,
      runtime,
      onFailure: (error) => lab.fail(error),
    });
    net.addServer("server-0", new Server((shipped ?? subject.solutions.startKVSrv({ runtime })).service));
    this.groups.addNetwork(CONFIG_STORE, net, 1, () => shipped?.kill());
  }

  /** Starts a group with empty persisters, by default under the next unused number. Returns its name. */
  createGroup(name = String(++this.#lastGroup)): string {
    this.groups.create(name, this.#lab.subject.solutions.startShardGroup, this.#maxRaftState);
    return name;
  }

  // ---- clients

  #optionsOf(client: ShardClient): ShardClientOptions & ClientExtras {
    const { endsOf, signal } = client;
    const { history } = this.groups;
    return { configStore: client.endTo(CONFIG_STORE, 0), endsOf, runtime: this.#lab.runtime, signal, history };
  }

  makeController(): LabController {
    const client = this.groups.makeClient();
    const controller = this.#lab.subject.solutions.makeShardCtrler(this.#optionsOf(client));
    return new LabController(controller, client, this.groups.history);
  }

  /** Starts a controller as an administrator does: it first finishes what an earlier one has left. */
  async startController(): Promise<LabController> {
    const controller = this.makeController();
    await controller.initController();
    return controller;
  }

  makeClerk(client = this.groups.makeClient()): VersionedClerk {
    const { solutions } = this.#lab.subject;
    const options = this.#optionsOf(client);
    const clerk = this.#operations.record(solutions.makeShardKVClerk(solutions.makeShardCtrler(options), options));
    return {
      get: (key) => this.groups.operation(client, "get", key, clerk.get(key)),
      put: (key, value, version) => this.groups.operation(client, "put", key, clerk.put(key, value, version)),
    };
  }

  // ---- keys

  /** Puts a random value into a key that no other task writes. */
  async write(key: string, length = 20, clerk = this.clerk): Promise<void> {
    const version = this.#expected.get(key)?.version ?? 0;
    const value = randomText(this.#lab.random, length);
    const result = await clerk.put(key, value, version);
    if (result !== "OK" && result !== "ErrMaybe") {
      const problem = `put(${key}) at version ${version} returned ${result}, although no other clerk writes that key`;
      throw new ShardError(shardOfKey(key), problem, "keepsShards");
    }
    this.#expected.set(key, { value, version: version + 1 });
  }

  /** Reads a key, which must hold the value and the version of its last `write`. */
  async checkKey(key: string, clerk = this.clerk): Promise<void> {
    const { value = "", version = 0 } = this.#expected.get(key) ?? {};
    const found = await clerk.get(key);
    if (found.err === "OK" && found.value === value && found.version === version) return;
    const got = found.err === "OK" ? `"${found.value.slice(0, 20)}" at version ${found.version}` : found.err;
    const problem = `get(${key}) returned ${got}, expected "${value.slice(0, 20)}" at version ${version}`;
    throw new ShardError(shardOfKey(key), problem, "keepsShards");
  }

  async putAll(length?: number): Promise<void> {
    for (const key of KEYS) await this.write(key, length);
    await this.getAll();
  }

  /** Checks every key that `write` has written, or only `keys`. */
  async getAll(keys: Iterable<string> = this.#expected.keys()): Promise<void> {
    for (const key of keys) await this.checkKey(key);
  }

  /** Shuts a group down, checks that exactly the other groups' keys can be read, and restarts it. */
  async checkWhileDown(group: string): Promise<void> {
    const { shards } = await this.admin.query();
    check(shards.includes(group), `group ${group} owns no shard`);
    this.groups.shutdown(group);
    const probes = KEYS.map((key) => {
      const client = this.groups.makeClient();
      const task = startTask(this.#lab, () => this.checkKey(key, this.makeClerk(client)).then(() => client.kill()));
      return { ...task, key, shard: shardOfKey(key) };
    });
    await checkServed(this.#lab, probes, (shard) => shards[shard] !== group);
    this.groups.start(group);
    await Promise.all(probes.map(({ result }) => result));
  }

  // ---- configurations

  /** Lets a running group join. Returns whether it is a member afterwards. */
  async join(group: string, controller = this.admin): Promise<boolean> {
    await controller.changeConfigTo(joinGroups(await controller.query(), [groupNamed(group)]));
    return isMember(await controller.query(), group);
  }

  /** Lets a group leave, and keeps its servers running. Returns whether it is no member afterwards. */
  async leave(group: string, controller = this.admin): Promise<boolean> {
    await controller.changeConfigTo(leaveGroups(await controller.query(), [group]));
    return !isMember(await controller.query(), group);
  }

  /** Starts `count` new groups, and lets them join one after the other. No other controller may interfere. */
  async joinNew(count: number): Promise<string[]> {
    const names: string[] = [];
    for (let i = 0; i < count; i++) {
      names.push(this.createGroup());
      await this.mustJoin(names[i] as string);
    }
    return names;
  }

  async mustJoin(group: string, controller = this.admin): Promise<void> {
    check(await this.join(group, controller), `group ${group} is no member after its join has returned`);
    await this.#lab.sleep(BETWEEN_CHANGES_MS);
  }

  /** Lets a group leave, and shuts it down at once. No other controller may interfere. */
  async mustLeave(group: string, controller = this.admin): Promise<void> {
    check(await this.leave(group, controller), `group ${group} is still a member after its leave has returned`);
    this.groups.shutdown(group);
    await this.#lab.sleep(BETWEEN_CHANGES_MS);
  }

  /** Returns the current configuration, which must have this number. */
  async checkNumber(number: number): Promise<ShardConfig> {
    const config = await this.admin.query();
    check(config.number === number, `the current configuration has number ${config.number}, expected ${number}`);
    return config;
  }
}
