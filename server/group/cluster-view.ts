import { supports, type ClusterView } from "../../service/internal.js";
import { MIN_PROTOCOL_VERSION, type ConnectionInfo } from "../../transport/index.js";
import type { Group } from "./group.js";

/**
 * Returns what each group needs to know of the node's other groups, so that all keep to one cluster version (the number
 * that says which kinds of entry nodes may write). Each log needs its own version entry, because replicas must switch
 * at the same index. The first such entry is the cluster's decision, and the other groups follow it.
 */
export function clusterViewOf(
  groups: ReadonlyMap<string, Group>,
  connections: () => readonly ConnectionInfo[],
): ClusterView {
  // "Unused" means that no release without cluster versions has run the group. That holds for an empty group, and also
  // for one above cluster version 1.
  const isUnused = ({ service }: Group): boolean =>
    service.lastApplied === 0 || supports(service.versions.cluster, "versionEntries");
  const isOldPeer = ({ role, protocol }: ConnectionInfo): boolean =>
    role === "peer" && protocol === MIN_PROTOCOL_VERSION;
  return {
    // A cluster is new only if all its logs are empty: an old one may have a group that is unused, or that was just
    // added.
    isNew: () =>
      groups.size > 0 &&
      [...groups.values()].every((group) => group.wasEmpty && isUnused(group)) &&
      !connections().some(isOldPeer),
    reachedVersion: () => Math.max(1, ...Array.from(groups.values(), ({ service }) => service.versions.cluster)),
  };
}
