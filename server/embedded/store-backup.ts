// The backup of an embedded store. A store runs only the group "kv". If a node has served its directory before, that
// also holds dormant groups: the users, and any other group of that node.
//
// "kv" comes from the running store, as in any online backup. The dormant groups come from their files, which nothing
// writes while the store runs. The caller's process reads them itself, so the owner of a shared store takes no part.

import { boolean, checkOptions, InvalidArgumentError, type Disk } from "../../runtime/index.js";
import type { GroupStore } from "../../shards/internal.js";
import type { DormantGroups, OpenDormant } from "../admin/backup/online.js";
import { BackupError } from "../backup/errors.js";
import type { BackupPart, GroupKind } from "../backup/format.js";
import { ONLINE_OPTIONS, type BackupOptions } from "../backup/options.js";
import { ConfigError } from "../config/error.js";
import { DEFAULT_GROUP, USERS_GROUP, type EngineName } from "../config/settings.js";
import { engineIn, groupsWithLogs, WrongDirectoryError, type StoredContent } from "../node/identity/identity-file.js";
import { checkGroupNames, kindsOf, lossesOf, lostGroup, partsOfStored } from "../offline/stored-groups.js";
import { readGroup, sizeOf, type GroupSource, type StoredGroup } from "../offline/stored-groups.js";
import { withoutPast } from "../offline/without-past.js";

/**
 * The options of a store's `backup`. The store's own keys and the users are always saved. If a node has left other
 * groups in the directory, each must be named in one of the three lists, because a directory does not record which
 * state machine a group has.
 */
export interface StoreBackupOptions extends BackupOptions {
  /** The key/value groups to save besides "kv". Default: none. */
  readonly groups?: readonly string[] | undefined;
  /** The groups to save that have a program's own state machine. Default: none. */
  readonly customGroups?: readonly string[] | undefined;
  /** The groups to leave out. Default: none. */
  readonly omitGroups?: readonly string[] | undefined;
  /**
   * If the files of the users or of another saved group are damaged or missing, saves what is intact instead of
   * failing, and calls `onLoss`. Default: false.
   */
  readonly salvage?: boolean | undefined;
}

/** The directory of a store's node. */
export interface StoreDirectory {
  readonly path: string;
  readonly disk: Disk;
  /** Returns the content of node.json, even if the file is gone since. It is null if that is unknown. */
  identity(): Promise<StoredContent | null>;
}

/** Begins an online backup of the running store. */
export type BeginBackup = (options?: BackupOptions, openDormant?: OpenDormant) => AsyncIterable<Uint8Array>;

/** What the caller wants done with the dormant groups. */
interface Choice {
  readonly kinds: ReadonlyMap<string, GroupKind>;
  readonly omitted: readonly string[];
  readonly isSalvage: boolean;
}

const LISTS = ["groups", "customGroups", "omitGroups"] as const;
const OWN_OPTIONS = [...LISTS, "salvage"] as const;
const SALVAGE_ADVICE = "To save the store's keys and all else that is intact, set salvage (--salvage)";

/**
 * Streams a backup of a store and of its dormant groups. `directory` is null for a store in memory.
 * @throws InvalidArgumentError at once. All other errors come from the stream.
 */
export function storeBackup(
  begin: BeginBackup,
  directory: StoreDirectory | null,
  options: StoreBackupOptions = {},
): AsyncIterable<Uint8Array> {
  checkOptions("backup", options, [...ONLINE_OPTIONS, ...OWN_OPTIONS]);
  const choice = choiceOf(options);
  const online = Object.fromEntries(ONLINE_OPTIONS.map((name) => [name, Reflect.get(options, name)]));
  return begin(online, directory === null ? undefined : (nowMs) => openDormant(directory, choice, nowMs));
}

/** @throws InvalidArgumentError */
function choiceOf(options: StoreBackupOptions): Choice {
  const given = OWN_OPTIONS.find((name) => options[name] !== undefined && options[name] !== false);
  if (options.format === "etcd" && given !== undefined) {
    throw new InvalidArgumentError(`etcd's format holds only the store's own keys; leave out ${given}`, given);
  }

  const listOfGroup = new Map([
    [DEFAULT_GROUP, "groups"],
    [USERS_GROUP, "groups"],
  ]);
  for (const list of LISTS) {
    for (const name of checkGroupNames(options[list] ?? [], list)) {
      const other = listOfGroup.get(name) ?? list;
      if (other !== list) throw listedTwiceError(name, list, other);
      listOfGroup.set(name, list);
    }
  }
  const isSalvage = boolean(options.salvage ?? false, "salvage");
  return { kinds: kindsOf(options), omitted: options.omitGroups ?? [], isSalvage };
}

function listedTwiceError(name: string, list: string, other: string): InvalidArgumentError {
  const isAlwaysSaved = name === DEFAULT_GROUP || name === USERS_GROUP;
  const why = isAlwaysSaved ? "which the backup of a store always has" : `and so does ${other}`;
  return new InvalidArgumentError(`${list} names "${name}", ${why}; remove it from ${list}`, list);
}

/**
 * Reads the dormant groups that the backup saves, so that a damaged one is reported before any byte is written.
 * @throws ConfigError if the caller has not named one; WrongDirectoryError if one is lost; the errors of `readGroup`
 */
async function openDormant(directory: StoreDirectory, choice: Choice, nowMs: number): Promise<DormantGroups | null> {
  const { path: dir, disk } = directory;
  const { kinds, omitted, isSalvage } = choice;
  const node = await directory.identity();
  const recorded = Object.keys(node?.groups ?? {});
  // No node has served this directory, because each records at least the group of its users.
  if (node === null || recorded.every((name) => name === DEFAULT_GROUP)) return null;

  const present = await groupsWithLogs(dir, disk);
  const names = [...new Set([...recorded, ...present])]
    .filter((name) => name !== DEFAULT_GROUP && !omitted.includes(name))
    .toSorted();
  const unnamed = names.filter((name) => !kinds.has(name));
  if (unnamed.length > 0) throw unnamedError(dir, unnamed);
  const lost = names.find((name) => !present.includes(name));
  if (lost !== undefined && !isSalvage) {
    throw new WrongDirectoryError(`the log of group "${lost}" in ${dir} is missing or unreadable. ${SALVAGE_ADVICE}`);
  }

  const advice = isSalvage ? "Nothing of it can be salvaged; restore its files from a copy" : SALVAGE_ADVICE;
  const source: GroupSource = { dir, disk, node, engine: engineIn(node) as EngineName, isSalvage, advice };
  const groups: StoredGroup[] = [];
  const close = async (): Promise<void> => {
    for (const { files } of groups) await files?.close();
  };
  try {
    for (const name of names) {
      groups.push(present.includes(name) ? await readGroup(name, source) : lostGroup(dir, name));
    }
  } catch (error) {
    await close();
    throw error;
  }

  async function* parts(onBytes: (group: string, bytes: number) => void): AsyncGenerator<BackupPart> {
    for (const group of groups) {
      const stored = partsOfStored(group, kinds.get(group.name) as GroupKind, (bytes) => onBytes(group.name, bytes));
      // A group with losses may not replay, so a salvage saves it as it is.
      yield* lossesOf([group]).length > 0 ? stored : withoutPast(stored, nowMs, refuseSharded);
    }
  }
  return { names, bytes: sizeOf(groups), losses: lossesOf(groups), parts, close };
}

function unnamedError(dir: string, names: readonly string[]): ConfigError {
  return new ConfigError(
    "groups",
    `${dir} also has groups of a former node, whose kind is unknown: ${names.join(", ")}; name key/value groups in ` +
      "groups (--groups), those with a program's own state machine in customGroups (--custom-groups), " +
      "and those to leave out in omitGroups (--omit-groups)",
  );
}

/** A restore would refuse the whole file, or leave the group empty, if a shard or the map is in another cluster. */
function refuseSharded(name: string, store: GroupStore): void {
  if (!store.isSharded) return;
  throw new BackupError(
    "BACKUP_UNSUPPORTED",
    `group "${name}" is part of a sharded store, which a store cannot save; name it in omitGroups (--omit-groups), ` +
      "or close the store and use --from-dir with --shard-dirs",
  );
}
