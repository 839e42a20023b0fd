import { existsSync } from "node:fs";
import { join } from "node:path";

import { ConfigError } from "./config-error.js";
import { clusterPart, combine, readConfigFile, type Environment } from "./config-sources.js";
import { clusterSettings, DEFAULT_DATA_DIR, type ClusterConfig } from "./settings.js";

/** The client configuration that `kvraft cluster` writes into its data directory. */
export const CLUSTER_FILE = "cluster.json";

export interface ClusterSources {
  /** The default is `process.env`. */
  readonly environment?: Environment;
  /** The command line's unparsed flags by setting path, including `config`. A program has none. */
  readonly flags?: Readonly<Record<string, string>>;
}

/**
 * Returns the options for `connect`. Flags override `KVRAFT_*` variables, which override the file that `--config` or
 * `KVRAFT_CONFIG` names. If none of them names a file or nodes, the file is that of a `kvraft cluster` in the working directory.
 * @throws ConfigError if a setting is invalid or no cluster is found.
 */
export function findCluster({ environment = process.env, flags }: ClusterSources = {}): ClusterConfig {
  const local = join(DEFAULT_DATA_DIR, CLUSTER_FILE);
  const hasNodes = flags?.["nodes"] !== undefined || Boolean(environment["KVRAFT_NODES"]);
  const named = flags?.["config"] ?? (environment["KVRAFT_CONFIG"] || undefined);
  const path = named ?? (!hasNodes && existsSync(local) ? local : undefined);
  const file = path === undefined ? {} : clusterPart(readConfigFile(path));
  const config = combine(clusterSettings, { file, environment, flags: flags ?? {} });
  if (config.nodes !== undefined) return config as ClusterConfig;
  const how =
    flags === undefined
      ? 'pass an address, as in connect("127.0.0.1:7001"), set KVRAFT_NODES or KVRAFT_CONFIG'
      : "pass --nodes host:port,host:port or --config FILE";
  throw new ConfigError("nodes", `no cluster was given; ${how}, or start one: kvraft cluster`);
}
