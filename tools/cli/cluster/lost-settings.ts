// `kvraft cluster` rewrites each node's configuration file (plan.ts). This file finds the settings that a person has
// put there, and words the warning that they are lost.

import { sourcesOf, visibleJson, type SettingSource } from "../../../runtime/index.js";
import { ConfigError } from "../../../server/config/error.js";
import { clusterSettings, nodeSettings, type NodeConfig } from "../../../server/config/settings.js";
import { readJsonFile, type RawConfig } from "../../../server/config/sources.js";

/** These follow the flags and the members, so an earlier run may have written other values. */
const PLANNED = ["myid", "nodes", "join", "engine", "httpPort", "etcdPort"];
/**
 * The command itself and cluster.json depend on these, so a variable that reaches only the nodes cannot change them.
 */
const FIXED = [...Object.keys(clusterSettings), "dataDir"];
/** These differ from node to node, so a variable that all nodes inherit cannot set them. */
const PER_NODE = ["etcdUrl", "bind"];

/** Returns a warning if replacing `file` with `config` loses a setting. It shows no value, which may be a secret. */
export function lostSettingsWarning(file: string, config: NodeConfig): string | undefined {
  const written: RawConfig = { ...config };
  const lost = Object.entries(settingsIn(file)).filter(([name, value]) => {
    const isDefaultLevel = name === "logLevel" && value === "info";
    return !PLANNED.includes(name) && !isDefaultLevel && value !== written[name];
  });
  if (lost.length === 0) return undefined;
  const lines = lost.map(([name, value]) => `  ${visibleJson(name)}: ${adviceFor(name, value)}`);
  return [`kvraft cluster has rewritten ${file}, without these settings of yours:`, ...lines].join("\n");
}

/** A file that is missing, or that no node could read, has no settings. */
function settingsIn(file: string): RawConfig {
  try {
    return readJsonFile(file, "configuration file", "");
  } catch (error) {
    if (error instanceof ConfigError) return {};
    throw error;
  }
}

function adviceFor(name: string, value: unknown): string {
  if (name === "logLevel") return "pass --log-level instead";
  if (FIXED.includes(name) || PER_NODE.includes(name)) {
    return 'to choose it, start each node yourself with "kvraft serve"';
  }
  const isNested = typeof value === "object" && value !== null && !Array.isArray(value);
  const paths = isNested ? Object.keys(value).map((field) => `${name}.${field}`) : [name];
  const variables = paths.flatMap((path) => variableFor(path) ?? []);
  if (variables.length === 0) return "no variable sets it";
  return `set ${variables.join(" and ")} instead, which all nodes inherit from this command`;
}

function variableFor(path: string): string | undefined {
  // A setting without a help text, such as an inline certificate, has no variable, but the one for its file has.
  const sources = sourcesOf(nodeSettings).filter(({ setting }) => setting.help !== "");
  const isMeant = (each: SettingSource): boolean =>
    [path, `${path}File`].includes(each.path) || each.setting.deprecatedName === path;
  return sources.find(isMeant)?.variable;
}
