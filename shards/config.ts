// The configurations of a sharded store, which say which group should own each shard, and the functions that derive the
// next one after a join, a leave or a move. All functions here are pure.

import {
  requiredFields,
  integer,
  InvalidArgumentError,
  listOf,
  mustBe,
  nonEmpty,
  visibleJson,
  type Check,
} from "../runtime/index.js";

/** A replicated group that holds shards: a key/value group of any cluster. */
export interface ShardGroup {
  /** The group's name within the sharded store. */
  readonly name: string;
  /** The addresses of the group's servers. One that answers is enough. */
  readonly servers: readonly string[];
  /**
   * Which replicated group at those addresses holds the shards, because one cluster can run several. For example,
   * `{ name: "east", servers, group: "kv" }` is the cluster's group "kv", which the store calls "east". Default: "kv".
   */
  readonly group?: string;
  /** The `clusterId` setting of the group's cluster, if it differs from that of the cluster with the shard map. */
  readonly clusterId?: string;
  /**
   * The generated identity of the group's cluster, which tells apart even clusters with the same `clusterId`. If
   * another cluster answers at the group's addresses, its replies do not count. The groups in a `Placement` have this
   * field once the shard map has recorded it, and those in a configuration never do.
   */
  readonly clusterIdentity?: string;
}

/** A numbered assignment of shards to groups. It is a goal: the mover brings each shard to its group. */
export interface ShardConfig {
  readonly number: number;
  /** The name of each shard's group. With null, a shard stays where it is, and a new shard is not created yet. */
  readonly shards: readonly (string | null)[];
  readonly groups: readonly ShardGroup[];
}

export const DEFAULT_SHARDS = 64;
/** Clients and movers read the whole map at once, so it must stay small. */
export const MAX_SHARDS = 1024;
const NAME = /^[\w][\w.-]{0,63}$/;

export const groupName: Check<string> = (value, field) => {
  if (typeof value === "string" && NAME.test(value)) return value;
  throw mustBe(field, 'up to 64 letters, digits and "_", "." or "-", beginning with a letter, a digit or "_"', value);
};
const addresses: Check<readonly string[]> = (value, field) => {
  const list = listOf(nonEmpty, "addresses")(value, field);
  if (list.length > 0) return list;
  throw mustBe(field, "a list of at least one address", value);
};
const groupFields = requiredFields(
  /* required */ { name: groupName, servers: addresses },
  /* optional */ { group: nonEmpty, clusterId: nonEmpty, clusterIdentity: nonEmpty },
);
const configFields = requiredFields({
  number: integer(),
  shards: listOf((value, field) => (value === null ? null : groupName(value, field)), "group names"),
  groups: listOf((value, field) => withoutIdentity(groupFields(value, field)), "groups"),
});

/**
 * Returns a group as the map stores it. The map keeps `clusterIdentity` under a separate key.
 */
export function withoutIdentity(group: ShardGroup): ShardGroup {
  const { clusterIdentity, ...stored } = group;
  return clusterIdentity === undefined ? group : stored;
}

function checkShardCount(count: number): void {
  const checkRange = integer(1, MAX_SHARDS);
  checkRange(count, "the number of shards");
}

/** Returns a validated copy of a group. @throws InvalidArgumentError */
export function checkGroup(group: unknown): ShardGroup {
  return groupFields(group, "group");
}

/** Returns a validated copy of a configuration. @throws InvalidArgumentError */
export function checkConfig(given: unknown): ShardConfig {
  const config: ShardConfig = configFields(given, "config");
  checkShardCount(config.shards.length);

  // No two groups may have the same name, or be the same replicated group at the same address.
  const names = new Set<string>();
  const nameByServer = new Map<string, string>();
  for (const { name, servers, group = "kv" } of config.groups) {
    if (names.has(name)) throw new InvalidArgumentError(`group "${name}" has joined already; choose another name`);
    names.add(name);
    for (const address of servers) {
      const claimedBy = nameByServer.get(`${group} ${address}`) ?? name;
      if (claimedBy !== name) {
        throw new InvalidArgumentError(`${visibleJson(address)} is already a server of group "${claimedBy}"`);
      }
      nameByServer.set(`${group} ${address}`, name);
    }
  }

  for (const name of config.shards) if (name !== null && !names.has(name)) throw unknownGroup(config, name);
  return config;
}

function unknownGroup({ groups }: ShardConfig, name: string): InvalidArgumentError {
  const known = groups.length === 0 ? "none has joined" : `known are ${groups.map((each) => each.name).join(", ")}`;
  return new InvalidArgumentError(`there is no group ${visibleJson(name)}; ${known}`);
}

/** Returns configuration 0 of a store with `count` shards. It has no groups. */
export function firstConfig(count: number = DEFAULT_SHARDS): ShardConfig {
  checkShardCount(count);
  return { number: 0, shards: new Array<null>(count).fill(null), groups: [] };
}

/**
 * Returns the next configuration, with `groups` added and the shards rebalanced.
 * @throws InvalidArgumentError if one of `groups` is already in the configuration.
 */
export function joinGroups(config: ShardConfig, groups: readonly ShardGroup[]): ShardConfig {
  return rebalance(checkConfig({ ...config, number: config.number + 1, groups: [...config.groups, ...groups] }));
}

/** Returns the next configuration, rebalanced without these groups. @throws InvalidArgumentError if one is unknown. */
export function leaveGroups(config: ShardConfig, names: readonly string[]): ShardConfig {
  for (const name of names) if (!config.groups.some((group) => group.name === name)) throw unknownGroup(config, name);
  const groups = config.groups.filter(({ name }) => !names.includes(name));
  return rebalance({ ...config, number: config.number + 1, groups });
}

/**
 * Returns the next configuration, with one shard in another group. The next join or leave may undo that.
 * @throws InvalidArgumentError
 */
export function moveShard(config: ShardConfig, shard: number, name: string): ShardConfig {
  integer(0, config.shards.length - 1)(shard, "shard");
  return checkConfig({ ...config, number: config.number + 1, shards: config.shards.with(shard, name) });
}

/**
 * Spreads the shards evenly over the groups with the fewest moves, and keeps the configuration's number. Ties go to the
 * shorter name and then to the lower one, so numeric names count as numbers, and the order of `groups` does not matter.
 */
export function rebalance(config: ShardConfig): ShardConfig {
  const names = config.groups.map(({ name }) => name).sort((a, b) => a.length - b.length || (a < b ? -1 : 1));
  if (names.length === 0) return { ...config, shards: config.shards.map(() => null) };

  const counts = names.map((name) => config.shards.filter((owner) => owner === name).length);
  const shards = [...config.shards];
  const giveToLeast = (shard: number): void => {
    const least = counts.indexOf(Math.min(...counts));
    shards[shard] = names[least] as string;
    (counts[least] as number)++;
  };

  for (const [shard, owner] of config.shards.entries()) {
    if (owner === null || !names.includes(owner)) giveToLeast(shard);
  }

  while (Math.max(...counts) - Math.min(...counts) > 1) {
    const most = counts.indexOf(Math.max(...counts));
    giveToLeast(shards.indexOf(names[most] as string));
    (counts[most] as number)--;
  }
  return { ...config, shards };
}
