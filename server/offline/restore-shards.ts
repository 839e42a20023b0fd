// The step of `restore` that gives each cluster in a backup its data directory and its new addresses. The backup of a
// sharded store has several clusters: the one with the shard map goes to `nodes`, and the others to `shardGroups`.
//
// After the restore, a pending `join` or `leave` continues, unless the joining shard group had not been admitted yet.

import type { ShardGroup } from "../../shards/internal.js";
import { joinPath } from "../../storage/index.js";
import { addressText } from "../config/address-text.js";
import { ConfigError } from "../config/error.js";
import { DEFAULT_GROUP, type NodeAddress } from "../config/settings.js";
import type { Replayed, ReplayedCluster } from "../backup/replayed.js";

export interface Destination {
  readonly dataDir: string;
  /** Undefined if the caller has named no nodes. */
  readonly nodes: readonly NodeAddress[] | undefined;
  readonly clusterId: string | undefined;
  readonly shardGroups: ReadonlyMap<string, readonly NodeAddress[]>;
}

export interface PlacedCluster {
  readonly cluster: ReplayedCluster;
  readonly dataDir: string;
  readonly nodes: readonly NodeAddress[] | undefined;
  readonly clusterId: string;
}

/** Returns the directory for the nodes of a group's cluster. It is never that of one of the map's nodes. */
const groupDirectory = (dataDir: string, name: string): string =>
  joinPath(dataDir, /^node-\d+$/i.test(name) ? `${name}.group` : name);

const refuse = (message: string): never => {
  throw new ConfigError("shardGroups", message);
};

/** Returns the place of each cluster, the map's first. No address is ever taken from the backup. @throws ConfigError */
export function placeClusters({ clusters, sharded }: Replayed, to: Destination): PlacedCluster[] {
  const [first, ...others] = clusters;
  const { dataDir, nodes, shardGroups, clusterId = first.header.clusterId } = to;
  const namesOf = ({ members }: ReplayedCluster): string[] => [...members.keys()];
  const example = others.map((each) => `${namesOf(each)[0]}=1=host:port,...`).join(";");
  for (const name of shardGroups.keys()) {
    if (sharded === null) refuse("this is not the backup of a sharded store; leave out shardGroups (--shard-groups)");
    if (first.members.has(name)) {
      refuse(`group ${name} runs in the map's cluster, which nodes (--nodes) names; remove it from shardGroups`);
    }
    if (!others.some(({ members }) => members.has(name))) {
      refuse(`the backup has no group ${JSON.stringify(name)}; it has ${clusters.flatMap(namesOf).join(", ")}`);
    }
  }
  if (sharded !== null && nodes === undefined) {
    throw new ConfigError("nodes", "the backup is of a sharded store; name the nodes of the map's cluster in nodes");
  }
  const placed = others.map((cluster): PlacedCluster => {
    const [name, second] = namesOf(cluster).filter((each) => shardGroups.has(each));
    if (second !== undefined) refuse(`groups ${name} and ${second} run in one cluster; name only one of them`);
    if (name === undefined) {
      const what = `the backup is of a sharded store, and group ${namesOf(cluster)[0]} has no new nodes`;
      return refuse(`${what}; name those of every group in shardGroups, as in --shard-groups "${example}"`);
    }
    // The clusters that shared the map's name go on sharing it.
    const own = cluster.header.clusterId === first.header.clusterId ? clusterId : cluster.header.clusterId;
    return { cluster, dataDir: groupDirectory(dataDir, name), nodes: shardGroups.get(name), clusterId: own };
  });
  const [home] = namesOf(first);
  placed.unshift({
    cluster: first,
    dataDir: home === undefined ? dataDir : groupDirectory(dataDir, home),
    nodes,
    clusterId,
  });
  const addresses = placed.flatMap(serversOf);
  const twice = addresses.find((address, i) => addresses.indexOf(address) < i);
  if (sharded !== null && twice !== undefined) refuse(`${twice} is given twice; every node needs its own address`);
  return placed;
}

export const serversOf = ({ nodes = [] }: PlacedCluster): string[] => nodes.map(addressText);

/** Returns the groups as the new map lists them. `identities` has the new identity of each cluster. */
export function groupsAt(placed: readonly PlacedCluster[], identities: readonly string[]): Map<string, ShardGroup> {
  const groups = new Map<string, ShardGroup>();
  // If a cluster had no identity in the backup, it may go on with a release that shows none. So the map omits its
  // identity, and the map's leader records that after the upgrade.
  const hadIdentity = (each: PlacedCluster | undefined): boolean => each?.cluster.header.clusterIdentity !== undefined;
  for (const [i, each] of placed.entries()) {
    const { clusterId } = each;
    for (const [name, { name: group }] of each.cluster.members) {
      const optional = {
        ...(group !== DEFAULT_GROUP && { group }),
        ...(clusterId !== placed[0]?.clusterId && { clusterId }),
        ...(hadIdentity(placed[0]) && hadIdentity(each) && { clusterIdentity: identities[i] as string }),
      };
      groups.set(name, { name, servers: serversOf(each), ...optional });
    }
  }
  return groups;
}
