// Reads a group that does not run from its files, and turns it into the parts of a backup. A backup of a stopped node
// reads all groups this way (directory-backup.ts), and that of an embedded store reads all but the store's own.

import { pagingOptionsOf } from "../../consensus/index.js";
import { DirectoryLockedError, listOf, nonEmpty, type Disk } from "../../runtime/index.js";
import {
  CorruptLogError,
  isLockedElsewhere,
  joinPath,
  openStored,
  PagedBytes,
  readStored,
  withAdvice,
} from "../../storage/index.js";
import type { OpenedState, Row, StoredState } from "../../storage/index.js";
import type { BackupEntry, BackupPart, GroupKind } from "../backup/format.js";
import { bytesOf, partsOfGroup } from "../backup/parts.js";
import { USERS_IN_DOUBT } from "../backup/users-in-doubt.js";
import { DEFAULT_GROUP, USERS_GROUP, type EngineName } from "../config/settings.js";
import { engines } from "../node/group/engines.js";
import { DIVERGED_FILE } from "../node/group/rebuilder.js";
import { witnessIn, WrongDirectoryError, type Content } from "../node/identity/identity-file.js";

/** The bytes of a group that stay in memory after they have been checked. The rest is read again when it is written. */
const MEMORY_BYTES = 1 << 20;
export const checkGroupNames = listOf(nonEmpty, "group names");

export interface StoredGroup {
  readonly name: string;
  readonly snapshot: StoredState["snapshot"];
  readonly entries: BackupEntry[];
  /** The open files, from which the snapshot and paged entries are read. A salvage holds everything in memory. */
  readonly files?: OpenedState | undefined;
  /** Whether the files show that Paxos has written them. */
  readonly isOfPaxos?: boolean;
  /** Set if the group was salvaged. */
  readonly damage: CorruptLogError | undefined;
  /** Says that the salvaged replica had diverged from the other nodes, if so. */
  readonly divergence?: string | undefined;
}

/** A node's directory, and how to read it. */
export interface GroupSource {
  readonly dir: string;
  readonly disk: Disk;
  /** What node.json records about the logs, and the ids of the nodes, which data format 1 needs. */
  readonly node: Pick<Content, "groups" | "salts" | "ends"> & Partial<Pick<Content, "nodes">>;
  readonly engine: EngineName;
  /** Whether to return what is intact of damaged files, instead of failing. */
  readonly isSalvage: boolean;
  /** The remedy in an error about damaged files. */
  readonly advice: string;
}

/** Returns the kind of each group that the caller has named. A directory does not record it. */
export function kindsOf(named: { readonly groups?: unknown; readonly customGroups?: unknown }): Map<string, GroupKind> {
  const kinds = new Map<string, GroupKind>();
  for (const name of checkGroupNames(named.groups ?? [DEFAULT_GROUP], "groups")) kinds.set(name, "kv");
  for (const name of checkGroupNames(named.customGroups ?? [], "customGroups")) kinds.set(name, "custom");
  kinds.set(USERS_GROUP, "system");
  return kinds;
}

/**
 * Reads a group, and changes nothing. The caller closes its `files`.
 * @throws DirectoryLockedError if the group runs; WrongDirectoryError if it had diverged; the errors of `openStored`
 */
export async function readGroup(name: string, source: GroupSource): Promise<StoredGroup> {
  const { dir, disk, node, engine, isSalvage, advice } = source;
  const path = joinPath(dir, name);
  const hasDiverged = (await disk.list(path)).includes(DIVERGED_FILE);
  const divergence = `group "${name}" in ${dir} had diverged from the other nodes, so its state may be wrong`;
  if (hasDiverged && !isSalvage) {
    throw new WrongDirectoryError(`${divergence}; use another node, or add --salvage to save it anyway`);
  }

  // What node.json records about the newest log file, by which storage notices if that file is missing.
  const witness = witnessIn(node, name);
  const upgrade = (old: StoredState): StoredState => engines[engine].upgrade(old, node.nodes ?? []);
  const throwWithAdvice = (error: unknown): never => {
    if (error instanceof DirectoryLockedError && !isLockedElsewhere(error)) throw stillRunning(error);
    throw withAdvice(error, () => advice);
  };

  let damage: CorruptLogError | undefined;
  let files: OpenedState | undefined;
  let state: StoredState;
  if (isSalvage) {
    // Read everything before the first damage into memory.
    const onDamage = (error: CorruptLogError): void => void (damage = error);
    state = await readStored(path, upgrade, witness, onDamage, disk).catch(throwWithAdvice);
  } else {
    // Keep the files open, and leave large data on disk until it is written.
    const paging = pagingOptionsOf(MEMORY_BYTES, /* streamsSnapshot */ true);
    files = await openStored(path, upgrade, witness, paging, disk).catch(throwWithAdvice);
    state = files.state;
  }
  return {
    name,
    snapshot: state.snapshot,
    entries: entriesOf(damage === undefined ? state : withoutStale(state)),
    files,
    // The hard state has three fields only in Paxos.
    isOfPaxos: state.hardState?.length === 3,
    damage,
    divergence: hasDiverged ? divergence : undefined,
  };
}

/** Returns what a salvage keeps of a group that has no files left. */
export function lostGroup(dir: string, name: string): StoredGroup {
  const damage = new CorruptLogError(joinPath(dir, name), 0, "all its files are missing");
  return { name, snapshot: null, entries: [], damage };
}

export const lastIndexOf = ({ snapshot, entries }: StoredGroup): number => (snapshot?.index ?? 0) + entries.length;

/** Returns the bytes that `partsOfStored` reports for these groups. */
export function sizeOf(groups: readonly StoredGroup[]): number {
  return groups.reduce((sum, { snapshot, entries }) => sum + (snapshot?.data.length ?? 0) + bytesOf(entries), 0);
}

/** Describes what a salvage of these groups has lost, for the backup's header. */
export function lossesOf(groups: readonly StoredGroup[]): string[] {
  const divergences = groups.flatMap(({ name, divergence }) => (divergence ? divergence + adviceFor(name) : []));
  return [...divergences, ...groups.flatMap(damageOf)];
}

function damageOf(group: StoredGroup): string[] {
  const { name, damage } = group;
  if (damage === undefined) return [];
  const what = `group "${name}" lacks all writes after entry ${lastIndexOf(group)}, if it had any`;
  return [`${what}: ${damage.file} is damaged at byte ${damage.offset} (${damage.reason})${adviceFor(name)}`];
}

const adviceFor = (group: string): string => (group === USERS_GROUP ? `. ${USERS_IN_DOUBT}` : "");

/** Yields a group's snapshot and log as they are stored, and calls `onBytes` with the size of each part. */
export async function* partsOfStored(
  { name, snapshot, entries, files }: StoredGroup,
  kind: GroupKind,
  onBytes: (bytes: number) => void,
): AsyncGenerator<BackupPart> {
  const index = snapshot?.index ?? 0;
  // The first field of a snapshot's metadata is its term or ballot.
  const term = (snapshot?.metadata[0] as number | undefined) ?? 0;

  let nextIndex = index + 1;
  for await (const part of partsOfGroup({ name, kind, index, term, snapshot: snapshot?.data ?? null, entries })) {
    if (part.type === "snapshot") onBytes(part.bytes.length);
    if (part.type !== "entries") {
      yield part;
    } else {
      onBytes(bytesOf(part.entries));
      yield { ...part, entries: await withData(part.entries, nextIndex, files) };
      nextIndex += part.entries.length;
    }
  }
}

/**
 * Returns consecutive entries, the first of which has index `first`, with their data. To save memory, storage may have
 * left an entry's data on disk, with a `PagedBytes` in its place. If so, the whole range is read again.
 */
async function withData(
  entries: readonly BackupEntry[],
  first: number,
  files?: OpenedState,
): Promise<readonly BackupEntry[]> {
  if (files === undefined || !entries.some(([, , data]) => data instanceof PagedBytes)) return entries;
  return entriesOf({ entries: await files.read(first, first + entries.length - 1) });
}

/** The usual error advises sharing the store, which does not help a reader of its files. */
function stillRunning(error: DirectoryLockedError): DirectoryLockedError {
  const remedy = 'stop the node, or all programs that have the store open, or take a backup with "kvraft backup FILE"';
  const message = `the data directory ${error.directory} is in use by process ${error.pid}; ${remedy}`;
  return Object.assign(error, { stack: error.stack?.replace(error.message, () => message), message });
}

/**
 * Truncates a salvaged log at an entry of an earlier term or ballot than its snapshot. Such an entry is stale, and the
 * record that truncated it may be the one that was lost.
 */
function withoutStale(state: StoredState): StoredState {
  const term = Number(state.snapshot?.metadata[0] ?? 0);
  const stale = state.entries.findIndex((row) => Number(row?.[0]) < term);
  return stale < 0 ? state : { ...state, entries: state.entries.slice(0, stale) };
}

/**
 * Returns the log up to its first hole. Only Paxos has holes, and an entry after a hole may depend on the missing
 * entry.
 */
function entriesOf({ entries: rows }: Pick<StoredState, "entries">): BackupEntry[] {
  const hole = rows.findIndex((row) => row === undefined);
  // Paxos stores the ballot of the vote before the entry's three fields.
  return (hole < 0 ? rows : rows.slice(0, hole)).map((row) => (row as Row).slice(-3) as unknown as BackupEntry);
}
