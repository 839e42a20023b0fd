// Finds the cluster that a client should talk to, from flags, `KVRAFT_*` variables or a configuration file. The command
// line uses it, and so does `connect` if it gets no address.

import { existsSync } from "node:fs";
import { join } from "node:path";

import { ConfigError, withConfigErrors } from "./error.js";
import { resolveSeeds, type SeedAddress } from "./seed-addresses.js";
import { clusterSettings, DEFAULT_DATA_DIR, splitNodes, type ClusterConfig } from "./settings.js";
import { clusterPart, combine, readConfigFile, type Environment, type RawConfig } from "./sources.js";
import { refuseMisspeltVariables } from "./unknown-variables.js";

/** The client configuration that `kvraft cluster` writes into its data directory. */
export const CLUSTER_FILE = "cluster.json";

/** The settings with which a client reaches a cluster. An address has an id only if the user gave one. */
export type FoundCluster = Omit<ClusterConfig, "nodes"> & { readonly nodes: readonly SeedAddress[] };

export interface ClusterSources {
  /** The default is `process.env`. */
  readonly environment?: Environment;
  /** The command line's unparsed flags by setting path, including `config`. A program has none. */
  readonly flags?: Readonly<Record<string, string>>;
  /** The options that a program has passed to `connect`. The caller applies them. */
  readonly options?: RawConfig;
}

/**
 * Returns the options for `connect`. Flags override `KVRAFT_*` variables, which override the file that `--config` or
 * `KVRAFT_CONFIG` names. If none of them names a file or nodes, the file is that of a `kvraft cluster` in the working
 * directory.
 * @throws ConfigError if a setting is invalid or no cluster is found.
 */
export function findCluster({ environment = process.env, flags, options }: ClusterSources = {}): FoundCluster {
  const local = join(DEFAULT_DATA_DIR, CLUSTER_FILE);
  const { nodes: inFlag, ...otherFlags } = flags ?? {};
  const typed = inFlag ?? (environment["KVRAFT_NODES"] || undefined);
  const named = flags?.["config"] ?? (environment["KVRAFT_CONFIG"] || undefined);
  const path = named ?? (typed === undefined && existsSync(local) ? local : undefined);
  const { nodes: inFile, ...file } = path === undefined ? {} : clusterPart(readConfigFile(path));
  // The addresses bypass the setting `nodes`, which would number those without an id.
  const variables = { ...environment, KVRAFT_NODES: undefined };
  const others = combine(clusterSettings, { file, environment: variables, flags: otherFlags });
  const nodes = typed ?? inFile;
  refuseMisspeltVariables(environment, { ...flags, ...others, nodes, ...options }, clusterSettings);
  if (nodes !== undefined) {
    const source = inFlag !== undefined ? "--nodes: " : typed !== undefined ? "KVRAFT_NODES: " : "";
    return {
      ...others,
      nodes: withConfigErrors(() => resolveSeeds(typeof nodes === "string" ? splitNodes(nodes) : nodes), source),
    };
  }
  const how =
    flags === undefined
      ? 'pass an address, as in connect("127.0.0.1:7001"), set KVRAFT_NODES or KVRAFT_CONFIG'
      : "pass --nodes host:port,host:port or --config FILE";
  throw new ConfigError("nodes", `no cluster was given; ${how}, or start one: kvraft cluster`);
}
