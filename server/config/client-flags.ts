// Builds the flags with which a `kvraft` command can log in to this node, such as `--secret-file`. The node adds them
// to the commands that it suggests to an operator, so that those can be pasted into a shell.

import { resolve } from "node:path";

import { resolveSettings, shellWord } from "../../runtime/index.js";
import { clusterSettings, type ClusterConfig } from "./settings.js";

/** The settings that a `kvraft` command needs, besides the addresses, to be accepted by a node. */
export interface ClientFlags {
  /** The flags, quoted for a shell. They name the files with the credentials, and never hold their contents. */
  readonly flags: string;
  /** An instruction for the user, or an empty string. */
  readonly note: string;
  /** The environment variables that the user must set, for the credentials that are in no file of theirs. */
  readonly variables?: readonly string[];
}

/**
 * Returns a function that gives the flags for a node with these settings. Only a local user is shown the node's files,
 * because their paths are of no use on another machine.
 */
export function clientFlagsOf(
  config: Omit<ClusterConfig, "nodes">,
  platform = process.platform,
): (isLocal: boolean) => ClientFlags {
  const given = { clusterId: config.clusterId, secretFile: config.secretFile, tls: config.tls };
  const { clusterId, secretFile, tls } = resolveSettings(clusterSettings, given);
  const named =
    clusterId === clusterSettings.clusterId.defaultValue ? [] : [`--cluster-id ${shellWord(clusterId, platform)}`];
  if (tls?.nodeName !== undefined) named.push(`--tls-node-name ${shellWord(tls.nodeName, platform)}`);
  const files = new Map<string, string | undefined>();
  if (config.secret !== undefined || secretFile !== undefined) files.set("--secret-file", secretFile);
  if (tls !== undefined) {
    for (const part of ["ca", "cert", "key"] as const) files.set(`--tls-${part}-file`, tls[`${part}File`]);
  }
  const describe = (isLocal: boolean): ClientFlags => {
    const flags = [...named];
    const missing: string[] = [];
    for (const [flag, path] of files) {
      if (isLocal && path !== undefined) {
        flags.push(`${flag} ${shellWord(resolve(path), platform)}`);
      } else {
        missing.push(flag === "--secret-file" ? "KVRAFT_SECRET" : variableOf(flag));
      }
    }
    const notes = [
      ...(flags.length > named.length ? ["Run it on this node's machine, as a user who may read these files."] : []),
      ...(missing.length > 0 ? [`First set ${missing.join(", ")} in the environment.`] : []),
    ];
    return { flags: flags.join(" "), note: notes.join(" "), ...(missing.length > 0 && { variables: missing }) };
  };
  // Both are computed now, because relative paths change their meaning if the program changes its directory.
  const local = describe(true);
  const remote = describe(false);
  return (isLocal) => (isLocal ? local : remote);
}

/**
 * Returns the flags of the command that adds the node with these settings to its cluster. If only a numeric name marks
 * the nodes' certificates, this node's own has no rights yet, so the command needs another.
 */
export function flagsToAddNode(config: Omit<ClusterConfig, "nodes">): ClientFlags {
  const { secret, secretFile, tls } = config;
  const own = clientFlagsOf(config)(/* isLocal */ true);
  if (tls === undefined || (secret ?? secretFile ?? tls.nodeName) !== undefined) return own;

  const { flags, note, variables = [] } = clientFlagsOf(config)(/* isLocal */ false);
  return { flags, note, variables: [...variables.slice(0, -1), `${variables.at(-1)} of a member or an operator`] };
}

const variableOf = (flag: string): string => `KVRAFT_${flag.slice(2).replaceAll("-", "_").toUpperCase()}`;
