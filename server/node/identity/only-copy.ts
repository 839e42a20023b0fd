// The advice for a node whose files are damaged. The usual advice is to get a copy from the peers. The node may have
// none, or the only copy, so the operator is also told how to salvage the files as a backup.

import { basename, dirname } from "node:path";

import { shell } from "../../../runtime/index.js";
import { isDamage, withAdvice } from "../../../storage/index.js";
import { DEFAULT_GROUP } from "../../config/settings.js";

interface NodeData {
  readonly directory: string;
  readonly groups: readonly string[];
  readonly customGroups: readonly string[];
}

/** Returns the command that saves what is intact of a node's directory. */
export function salvageCommand({ directory, groups, customGroups }: NodeData): string {
  const flags = [
    ...(groups.every((name) => name === DEFAULT_GROUP) ? [] : ["--groups", groups.join(",")]),
    ...(customGroups.length === 0 ? [] : ["--custom-groups", customGroups.join(",")]),
  ];
  return shell`kvraft backup salvaged.backup --from-dir ${directory} --salvage ${flags}`;
}

/** Adds the salvage to the advice of an error about damaged files. Any other error stays as it is. */
export function adviseSalvage(error: unknown, node: NodeData, peers: "none" | "unknown" | "some"): unknown {
  if (!isDamage(error)) return error;
  const { directory, groups, customGroups } = node;
  const command = salvageCommand(node);
  const { isAll = false, file = "" } = error as { isAll?: boolean; file?: string };
  const isAnyLeft = !isAll || [...groups, ...customGroups].some((name) => name !== basename(dirname(file)));
  const salvage = isAnyLeft ? `To save what is intact as a backup, run "${command}"` : "Nothing is left to salvage";
  const advice = `keep ${directory}, and restore a backup into a new directory. ${salvage}`;

  if (peers === "none") return withAdvice(error, () => `No other node has these data, so ${advice}`);
  if (peers === "some") {
    return withAdvice(error, (usual) => (isAnyLeft ? `${usual}, which begins with "${command}"` : usual));
  }
  return withAdvice(
    error,
    (usual) => `If this is the only node, ${advice}. The rest applies only if it has peers. ${usual}`,
  );
}
