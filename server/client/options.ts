// The options of `connect`, and the helpers that derive them from the environment or from another client.

import { checkSettingNames, getOrMake, processWide, type Runtime, type Sockets } from "../../runtime/index.js";
import type { Waiting } from "../../service/internal.js";
import type { ShardGroup } from "../../shards/internal.js";
import type { Logger, TransportLimits } from "../../transport/index.js";
import { withConfigErrors } from "../config/error.js";
import { findCluster } from "../config/find-cluster.js";
import type { Seeds } from "../config/seed-addresses.js";
import { clusterSettings, type ClusterConfig } from "../config/settings.js";
import type { DefaultTimeout } from "./default-timeout.js";
import type { LinkOptions } from "./link.js";

/** The options of `connect`: the cluster's settings, plus those of this client. */
export interface ClientOptions extends ClientSettings, Pick<ClusterConfig, "nodes"> {}

/** Like `ClientOptions`, but the addresses may be strings, and need no ids. */
export interface SeedOptions extends ClientSettings {
  readonly nodes: Seeds;
}

/** The options of `connect` other than the addresses. */
export interface ClientSettings extends Omit<ClusterConfig, "nodes">, DefaultTimeout {
  /** The key/value group to talk to. Default "kv". */
  readonly group?: string;
  /**
   * If no node has been reached this many milliseconds after `connect`, calls fail with UNAVAILABLE. The default is
   * 5000; with Infinity they wait for a node. Once a node has been reached, only `timeoutMs` and a call's signal limit
   * how long it waits. A slow first DNS lookup extends the default, to at most 30 s. A pause of this process does not
   * count.
   */
  readonly connectTimeoutMs?: number;
  /**
   * Called with the reason when calls have had no reply for three seconds. They are still retried. `logger` gets a
   * warning too.
   */
  readonly onWaiting?: (waiting: Waiting) => void;
  /**
   * Whether a node at its connection limit lets this client use the reserve for operators, as the command line does.
   * The reserve is small, so set this only in administrative tools. It takes an operator's credentials. Default false.
   */
  readonly useReserve?: boolean;
  readonly logger?: Logger;
  readonly runtime?: Runtime;
  /** The socket implementation. The default is real TCP. */
  readonly sockets?: Sockets;
  readonly limits?: Partial<TransportLimits>;
}

export const CLIENT_OPTIONS = [
  ...Object.keys(clusterSettings),
  ..."group connectTimeoutMs timeoutMs onWaiting useReserve logger runtime sockets limits".split(" "),
];

/**
 * Returns the options for a client of a group in any cluster, with the settings of an existing client or node, but not
 * its keyring.
 */
export function optionsForGroup(link: LinkOptions, group: Omit<ShardGroup, "name">): SeedOptions {
  const { runtime, sockets, logger, limits, useReserve } = link;
  const { servers: nodes, clusterId = link.clusterId } = group;
  const options = { nodes, group: group.group, clusterId, runtime, sockets, logger, limits, useReserve };
  return Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined)) as never;
}

/** Adds the settings that the command line would find. A secret in `options` replaces one found in either form. */
export function withFoundCluster(options: ClientSettings): SeedOptions {
  // A misspelling of `nodes` must not end as a cluster that was not found.
  withConfigErrors(() => checkSettingNames("connect", options, CLIENT_OPTIONS));
  const given = Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined));
  const { secret, secretFile, ...found } = findCluster({ options: given });
  const hasSecret = "secret" in given || "secretFile" in given;
  return { ...found, ...(!hasSecret && { secret, secretFile }), ...given };
}

/**
 * Returns the jobs that this process runs in a store. Hot reloading may start one again through a new client of the
 * same addresses.
 */
export function runningJobsIn(addresses: readonly string[], group: string): Map<string, number> {
  const stores = processWide("runningJobs", () => new Map<string, Map<string, number>>());
  return getOrMake(stores, [group, ...addresses.toSorted()].join(" "), () => new Map());
}
