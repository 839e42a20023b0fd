import { shell } from "../../runtime/index.js";
import { withAdvice } from "../../storage/index.js";
import { DEFAULT_GROUP } from "../config/settings.js";

interface OnlyCopy {
  readonly directory: string;
  readonly groups: readonly string[];
  readonly customGroups: readonly string[];
}

/** Corrects the advice of an error about damaged files for a node without peers, which nothing could send the data again. */
export function adviseSalvage(error: unknown, { directory, groups, customGroups }: OnlyCopy): unknown {
  const flags = [
    ...(groups.every((name) => name === DEFAULT_GROUP) ? [] : ["--groups", groups.join(",")]),
    ...(customGroups.length === 0 ? [] : ["--custom-groups", customGroups.join(",")]),
  ];
  const command = shell`kvraft backup salvaged.backup --from-dir ${directory} --salvage ${flags}`;
  return withAdvice(
    error,
    `No other node has these data, so keep ${directory}. Restore a backup into a new directory. To save what is intact as a ` +
      `backup, run: ${command}`,
  );
}
