// The advice for a single node that cannot start because its files are damaged. The usual advice is to get a copy from
// the peers. This node may have none, so the operator is told how to salvage the files as a backup.

import { basename, dirname } from "node:path";

import { shell } from "../../runtime/index.js";
import { withAdvice } from "../../storage/index.js";
import { DEFAULT_GROUP } from "../config/settings.js";

interface OnlyCopy {
  readonly directory: string;
  /** False if the members have changed. Only the damaged logs could then tell whether the node has peers. */
  readonly isAlone: boolean;
  readonly groups: readonly string[];
  readonly customGroups: readonly string[];
}

/** Corrects the advice of an error about damaged files for a node whose settings name no peer. */
export function adviseSalvage(error: unknown, { directory, isAlone, groups, customGroups }: OnlyCopy): unknown {
  const flags = [
    ...(groups.every((name) => name === DEFAULT_GROUP) ? [] : ["--groups", groups.join(",")]),
    ...(customGroups.length === 0 ? [] : ["--custom-groups", customGroups.join(",")]),
  ];
  const command = shell`kvraft backup salvaged.backup --from-dir ${directory} --salvage ${flags}`;
  const { isAll = false, file = "" } = error as { isAll?: boolean; file?: string };
  const isAnyLeft = !isAll || [...groups, ...customGroups].some((name) => name !== basename(dirname(file)));
  const salvage = isAnyLeft ? `To save what is intact as a backup, run "${command}"` : "Nothing is left to salvage";
  const advice = `keep ${directory}, and restore a backup into a new directory. ${salvage}`;
  if (isAlone) return withAdvice(error, `No other node has these data, so ${advice}`);
  return withAdvice(error, `If this is the only node, ${advice}. The rest applies only if it has peers. `, true);
}
