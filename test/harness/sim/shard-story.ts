import { makeClerk, startKVServer, type Clerk, type KVServer } from "../../../kvraft/index.js";
import type { ClientEnd } from "../../../labrpc/index.js";
import type { Runtime } from "../../../runtime/index.js";
import { firstConfig, joinGroups, makeShardClerk, moveShard, ShardController } from "../../../shards/index.js";
import { shardOf, startShardServer } from "../../../shards/index.js";
import type { ShardOptions, ShardServer, ShardServerOptions } from "../../../shards/index.js";
import { ServiceCluster } from "../../../tools/labs/clusters/service-cluster.js";
import { forSeeds } from "./seeds.js";

export const SHARDS = 4;

/** Sees each call of a client to a group, and decides whether and when to `send` it. */
export type Tap = (group: string, method: string, args, send) => ReturnType<typeof send>;

type SettingsOf = (group: string, me: number, runtime: Runtime) => Partial<ShardServerOptions>;

/** A shard map and the groups "a", "b" and "c", of three servers each. Only "a" has joined at first. */
export class ShardScene {
  readonly runtime: Runtime;
  readonly map: ServiceCluster<KVServer>;
  readonly groups: Record<string, ServiceCluster<ShardServer>> = {};

  constructor(runtime: Runtime, settingsOf: SettingsOf) {
    this.runtime = runtime;
    this.map = new ServiceCluster(runtime, 1, (context) => startKVServer({ ...context, maxRaftState: -1, runtime }));
    for (const name of ["a", "b", "c"]) {
      this.groups[name] = new ServiceCluster(runtime, 3, (context) =>
        startShardServer({ ...context, maxRaftState: 4000, runtime, ...settingsOf(name, context.me, runtime) }),
      );
    }
  }

  options(tap?: Tap): ShardOptions {
    const { runtime } = this;
    const tapped = (name: string, ends: ClientEnd[]): ClientEnd[] =>
      ends.map((end) =>
        tap === undefined ? end : { call: (method, args) => tap(name, method, args, () => end.call(method, args)) },
      );
    const map = makeClerk(tapped("map", this.map.clientEnds()), { runtime });
    return { runtime, map, endsOf: ({ name, servers }) => tapped(name, this.groups[servers[0]!]!.clientEnds()) };
  }

  clerk(tap?: Tap, more: Partial<ShardOptions> = {}): Clerk {
    return makeShardClerk({ ...this.options(tap), ...more });
  }

  controller(tap?: Tap): ShardController {
    return new ShardController(this.options(tap));
  }

  /** Stores a configuration in which `name` owns the key's shard and no other shard moves, and returns it. */
  async propose(key: string, name: string) {
    const controller = this.controller();
    const config = await controller.query();
    const groups = config.groups.some((group) => group.name === name) ? [] : [{ name, servers: [name] }];
    const next = moveShard({ ...config, groups: [...config.groups, ...groups] }, shardOf(key, SHARDS), name);
    await controller.propose(next);
    return next;
  }

  /** Moves the key's shard. */
  async move(key: string, name: string, tap?: Tap): Promise<void> {
    await this.propose(key, name);
    await this.controller(tap).resume();
  }

  async leaderOf(name: string): Promise<ShardServer> {
    return this.groups[name]!.node(await this.groups[name]!.leader());
  }

  /** Returns a shard as the leader of a group has it. */
  async shardIn(name: string, key: string) {
    return (await this.leaderOf(name)).shards().find(({ shard }) => shard === shardOf(key, SHARDS));
  }
}

/** Makes a test that runs on a sharded store, in a simulation for each of `seeds` seeds. */
export const shardStory =
  (tell: (scene: ShardScene) => Promise<void>, settingsOf: SettingsOf = () => ({}), seeds = 2) =>
  (): Promise<void> =>
    forSeeds(seeds, async (runtime) => {
      const scene = new ShardScene(runtime, settingsOf);
      const controller = scene.controller();
      await controller.init(joinGroups(firstConfig(SHARDS), [{ name: "a", servers: ["a"] }]));
      await controller.resume();
      await tell(scene);
    });
