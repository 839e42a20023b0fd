// `startNode`, which runs one node of a cluster in this process. This file validates the options and warns of unsafe
// ones. It then creates the `KvNode` (node.ts), whose parts assembly.ts starts.

import { checkOptions, checkSettingNames, mustBe, nearest } from "../../runtime/index.js";
import type { NodeOptions } from "./options.js";
import { auditingAtAnyLevel } from "./audit/any-level.js";
import { plaintextWarning } from "../config/plaintext-warning.js";
import { resolveNode, type ResolvedNode } from "../config/config.js";
import { ConfigError, withConfigErrors } from "../config/error.js";
import { checkGroupName, nameCheck, nodeSettings, type WithUnits } from "../config/settings.js";
import type { GroupSettings } from "./group/group.js";
import { KvNode } from "./node.js";

/**
 * Starts one node of a cluster in this process: opens its data directory, connects to its peers and listens. It does
 * not wait for a quorum; client calls do.
 * @throws ConfigError (CONFIG) naming the field; UnsafeBindError (UNSAFE_BIND); ListenError (LISTEN_FAILED);
 * DirectoryLockedError (DIRECTORY_LOCKED); WrongDirectoryError (WRONG_DIRECTORY); CorruptLogError (CORRUPT_LOG),
 * FormatTooNewError (FORMAT_TOO_NEW), DiskFullError (DISK_FULL), DiskFailedError (DISK_FAILED).
 */
export async function startNode(options: WithUnits<NodeOptions>): Promise<KvNode> {
  return makeNode(options as NodeOptions).start();
}

/** The options that exist only in code. A configuration file cannot hold them. */
const CODE_OPTIONS = [
  "stateMachines",
  "groupSettings",
  "measure",
  "logger",
  "runtime",
  "disk",
  "sockets",
  "limits",
  "watch",
  "logMemoryBytes",
  "awaitsShards",
  "isManaged",
  "openEtcdFront",
];
const NODE_OPTIONS = [...Object.keys(nodeSettings), ...CODE_OPTIONS];

/**
 * Creates a node without starting it, so that the caller can attach listeners before the first event.
 * @throws ConfigError
 */
export function makeNode(options: NodeOptions): KvNode {
  if (typeof options !== "object" || options === null || Array.isArray(options)) {
    const example = '{ nodes: [{ id: 1, host: "127.0.0.1", port: 7001 }], myid: 1 }';
    throw new ConfigError(
      "options",
      `startNode needs an object of options, such as ${example}; for a store in this process alone, call openStore()`,
    );
  }
  withConfigErrors(() => checkSettingNames("startNode", options, NODE_OPTIONS));

  const { stateMachines = {}, groupSettings = {} } = options;
  const settings = { ...options };
  for (const name of CODE_OPTIONS) Reflect.deleteProperty(settings, name);
  const config = resolveNode(settings);

  for (const [group, machine] of Object.entries(stateMachines)) {
    if (typeof machine?.apply !== "function") throw mustBe(`stateMachines.${group}`, "a state machine", machine);
    const wellFormedName = withConfigErrors(() => nameCheck(group, "stateMachines: group"));
    // No other group may have the name.
    withConfigErrors(() => checkGroupName(wellFormedName, `stateMachines.${group}`, config.groups));
  }
  if (config.groups.length === 0 && Object.keys(stateMachines).length === 0) {
    throw new ConfigError("groups", "a node needs at least one group; name one in groups or stateMachines");
  }
  checkGroupSettings(groupSettings, Object.keys(stateMachines));

  warnOfUnsafeSettings(config, options);

  const copies = Object.entries(groupSettings).map(([group, each]) => [group, plainSettingsOf(group, each)] as const);
  // The audit log must not depend on the level that the program has set for its logger.
  const loggerOption = options.logger && { logger: auditingAtAnyLevel(options.logger) };
  return new KvNode(config, { ...options, ...loggerOption, groupSettings: Object.fromEntries(copies) });
}

function warnOfUnsafeSettings(config: ResolvedNode, options: NodeOptions): void {
  for (const field of config.exposed) {
    options.logger?.warn(
      { field },
      `every user of this machine can read the file that ${field} names; run chmod 600 on it`,
    );
  }
  // The pattern finds a pair of secrets that was written as one string, such as '{"peer": "a", "client": "b"}'. Earlier
  // releases have accepted that string as a single secret, so it gets a warning and not an error.
  if (typeof config.secret === "string" && /^\s*\{.*\b(peer|client)"?\s*:/s.test(config.secret)) {
    options.logger?.warn(
      { field: "secret" },
      'the secret looks like {"peer": ..., "client": ...}, but a secret file or a variable holds one secret, so the whole text counts as that; write the pair as "secret" in the configuration file',
    );
  }
  const warning = plaintextWarning(config);
  if (warning !== null) options.logger?.warn({ field: warning.field }, warning.message);
}

/**
 * Copies a group's settings into a plain object, which the node can spread. They may be an instance of a class, so the
 * copy includes the inherited settings, and its functions keep their `this`. A `maxRaftState` with a unit becomes
 * bytes.
 */
function plainSettingsOf(group: string, settings: GroupSettings | undefined): GroupSettings {
  const plain: Record<string, unknown> = {};
  for (const name of GROUP_SETTINGS) {
    const value = settings?.[name];
    if (value !== undefined) plain[name] = typeof value === "function" ? value.bind(settings) : value;
  }

  const size = plain["maxRaftState"];
  if (typeof size === "string") {
    plain["maxRaftState"] = withConfigErrors(() =>
      nodeSettings.maxRaftState(size, `groupSettings.${group}.maxRaftState`),
    );
  }
  return plain;
}

const GROUP_SETTINGS: readonly (keyof GroupSettings)[] = [
  "isCommand",
  "isQuery",
  "old",
  "rules",
  "maxRules",
  "maxRaftState",
  "isOpen",
  "addsNoData",
];
/** Matches the names that a program may write when it means `maxRules`, such as "max_rule" or "maxVersion". */
const MAX_RULES_MISSPELLING = /^max[-_]?(rules?|(machine)?version)$/i;

/** @throws ConfigError */
function checkGroupSettings(groupSettings: NonNullable<NodeOptions["groupSettings"]>, groups: readonly string[]): void {
  for (const [group, settings] of Object.entries(groupSettings)) {
    const field = `groupSettings.${group}`;
    if (settings !== undefined && !groups.includes(group)) {
      const meant = nearest(group, groups);
      const hint =
        meant === undefined
          ? "key/value groups follow maxClusterVersion and the node's other settings."
          : `did you mean ${meant}?`;
      throw new ConfigError(
        field,
        `${field}: stateMachines has no group "${group}"; ${hint} Rename or remove this entry`,
      );
    }

    const misspelt = Object.keys(settings ?? {}).find(
      (name) => name !== "maxRules" && MAX_RULES_MISSPELLING.test(name),
    );
    if (misspelt !== undefined) {
      throw new ConfigError(`${field}.${misspelt}`, `${field}.${misspelt} is unknown; write maxRules`);
    }
    // A class may have fields of its own, unless they resemble a setting.
    const isOfClass = typeof settings === "object" && settings?.constructor !== Object && !Array.isArray(settings);
    const own = isOfClass ? Object.keys(settings ?? {}).filter((name) => !nearest(name, GROUP_SETTINGS)) : [];
    withConfigErrors(() => checkOptions(field, settings ?? undefined, [...GROUP_SETTINGS, ...own]));
    // That check misses the methods of a class, and without this one the group would accept every query.
    if ("isQuestion" in Object(settings)) {
      withConfigErrors(() => checkOptions(field, { isQuestion: true }, GROUP_SETTINGS));
    }
  }
}
