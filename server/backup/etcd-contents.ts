// Describes an etcd snapshot or database file for the reports of `restore` and `inspectBackup`: what it holds, how much
// memory a kvraft node needs for it, and what a restore does not carry over, such as etcd's users.

import type { EtcdDatabase, nearestRights, NearestRights } from "../../etcd/index.js";
import { DEFAULT_HISTORY_BYTES, fromByteString } from "../../kvraft/internal.js";
import { flagWords, shell, type Runtime } from "../../runtime/index.js";
import type { StateLimits } from "../../service/internal.js";
import { DEFAULT_USER } from "../../transport/index.js";
import { DEFAULT_GROUP, nodeSettings } from "../config/settings.js";
import { stateLimitsOf } from "../config/state-limits.js";
import { MAX_PREFIX_LENGTH, MAX_PREFIXES, USER_NAME } from "../system-group/users.js";

/** A user of etcd. A restore does not create it, because its password and its ranges have no equivalent. */
export interface EtcdUser {
  readonly name: string;
  readonly roles: readonly string[];
  /** The `kvraft user add` commands that create the nearest user, quoted for a shell. */
  readonly commands: readonly string[];
  /** Says how that user's rights differ, or why there is no command. */
  readonly notes: readonly string[];
}

/** The contents of etcd's snapshot or database file. */
export interface EtcdContents {
  /** A member's database has no checksum, and lacks the last writes unless etcd stopped cleanly. */
  readonly kind: "snapshot" | "database";
  /** Whether one of the two meta pages is invalid, so that the last transaction may be missing. */
  readonly hasTornMeta: boolean;
  /** etcd's revision. */
  readonly revision: number;
  /** The revision of etcd's last compaction, or 0. */
  readonly compactedRevision: number;
  /**
   * Set if the history is kept: its size, and its first revision. Older changes are missing because etcd has compacted
   * them, or because they do not fit into the node's memory.
   */
  readonly history?: { readonly bytes: number; readonly firstRevision: number };
  readonly isAuthEnabled: boolean;
  readonly users: readonly EtcdUser[];
  readonly roles: readonly string[];
  /** The size of the keys and leases, as `maxStateBytes` counts it. */
  readonly stateBytes: number;
  /**
   * The memory and the V8 heap that a node with one group needs for these data. A node derives its default limits from
   * both, so with less it would find the data too large.
   */
  readonly needs: { readonly memoryBytes: number; readonly heapBytes: number };
  readonly largestValueBytes: number;
  /**
   * The keys above 8 KiB, each with its first characters and its length. Through kvraft's etcd API, a client can read
   * and delete such a key, but not put it.
   */
  readonly longKeys: readonly { readonly start: string; readonly bytes: number }[];
  /** The number of keys whose lease is not in the file. They get none. */
  readonly keysWithLostLease: number;
}

const ROOT = "root";
const SHOWN_KEY_BYTES = 60;
/** The reported memory needs are at least those of a small node, and are rounded up to a step. */
const MIN_NEEDED_BYTES = 256 << 20;
const STEP_BYTES = 64 << 20;

/** Returns the default limits of a node with one group. */
export function limitsOfNode(
  maxMemoryBytes: number | undefined,
  machine: Pick<Runtime, "heapBytes" | "memoryBytes">,
): StateLimits {
  const defaults = { maxValueBytes: nodeSettings.maxValueBytes.defaultValue, maxHistoryBytes: DEFAULT_HISTORY_BYTES };
  const unset = { maxStateBytes: undefined, maxKeys: undefined };
  return stateLimitsOf({ groups: [DEFAULT_GROUP], maxMemoryBytes, ...defaults, ...unset }, machine);
}

function smallestSufficientBytes(isEnough: (bytes: number) => boolean): number {
  let bytes = MIN_NEEDED_BYTES;
  while (!isEnough(bytes)) bytes += STEP_BYTES;
  return bytes;
}

/** Returns the memory with which a node's default limit admits a state of this size. */
function memoryNeededFor(stateBytes: number): number {
  return smallestSufficientBytes((memoryBytes) => limitsOfNode(memoryBytes, {}).stateBytes >= stateBytes);
}

/** Returns the heap with which a node's default limit admits a state that has this many bytes on the heap. */
function heapNeededFor(bytesOnHeap: number): number {
  // If the memory is not known, a node has only the limit that follows from its heap, and that is in `stateBytes`.
  return smallestSufficientBytes((heapBytes) => limitsOfNode(undefined, { heapBytes }).stateBytes >= bytesOnHeap);
}

/**
 * Describes a file that has been read. `rightsOf` converts etcd's permissions on key ranges into the closest rights on
 * key prefixes. The caller passes it in, because the module etcd/ is loaded only on demand.
 */
export function describeEtcd(database: EtcdDatabase, rightsOf: typeof nearestRights): EtcdContents {
  const { file, auth, liveMemory, revision, largestValueBytes, keysWithLostLease } = database;
  return {
    kind: file.hasHash ? "snapshot" : "database",
    hasTornMeta: file.hasTornMeta,
    revision,
    compactedRevision: Math.max(0, database.compacted),
    ...(database.hasHistory && {
      history: { bytes: database.historyMemory.bytes, firstRevision: database.oldestRevision },
    }),
    isAuthEnabled: auth.isEnabled,
    users: auth.users.map(({ name, roles }) => {
      const rights = rightsOf([...new Set(roles)].flatMap((role) => auth.roles.get(role) ?? []));
      return { name, roles, ...nearestUser(name, roles.includes(ROOT), rights) };
    }),
    roles: [...auth.roles.keys()],
    stateBytes: liveMemory.bytes,
    needs: { memoryBytes: memoryNeededFor(liveMemory.bytes), heapBytes: heapNeededFor(liveMemory.heapBytes) },
    largestValueBytes,
    longKeys: database.longKeys.map(({ key }) => ({
      start: fromByteString(key.slice(0, SHOWN_KEY_BYTES)),
      bytes: key.length,
    })),
    keysWithLostLease,
  };
}

/** Returns the command that creates the kvraft user closest to a user of etcd, and notes on how the two differ. */
function nearestUser(name: string, isRoot: boolean, rights: NearestRights): Pick<EtcdUser, "commands" | "notes"> {
  const noCommand = (note: string): Pick<EtcdUser, "commands" | "notes"> => ({ commands: [], notes: [note] });
  if (name === ROOT) return noCommand("needs no user, and logs in with the nodes' secret as its password");
  if (name === DEFAULT_USER) {
    return noCommand("this name stands for every caller without a user; add it under another one");
  }
  if (!USER_NAME.test(name) || name.startsWith("-")) {
    return noCommand('add it under a name of up to 64 letters, digits, ".", "_", "@" and "-"');
  }

  const add = (...flags: string[]): string => shell`kvraft user add ${name} ${flags}`;
  if (isRoot) return { commands: [add("--all", "--role", "operator")], notes: [] };

  // kvraft grants rights only on prefixes that are text. So a right on a single key widens to a prefix, and a range
  // that no such prefix describes, such as "a" to "m", is left out.
  const read = flagsFor("read", rights.read);
  const write = flagsFor("write", rights.write);
  const notes = new Set([
    ...rights.widened.map((key) => `gains the keys that begin with ${quoted(key)}, which was a single key`),
    ...rights.omitted.map(
      ([start, end]) => `lacks the range from ${quoted(start)} to ${quoted(end)}, which is no prefix of text`,
    ),
    ...[...read.leftOut, ...write.leftOut].map(
      (prefix) => `lacks the prefix ${quoted(prefix)}, which the command cannot take`,
    ),
  ]);
  return { commands: [add(...read.flags, ...write.flags)], notes: [...notes] };
}

const quoted = (key: string): string => JSON.stringify(key.slice(0, SHOWN_KEY_BYTES));

/**
 * Returns the flags of `kvraft user add` that grant a right on `prefixes`, and the prefixes that they cannot express.
 */
function flagsFor(right: "read" | "write", prefixes: readonly string[]): { flags: string[]; leftOut: string[] } {
  // The empty prefix covers all keys.
  if (prefixes[0] === "") return { flags: [`--${right}-all`], leftOut: [] };

  // The flag splits at commas and drops the blanks after them, and a terminal does not show control characters.
  const fits = (prefix: string): boolean => prefix.length <= MAX_PREFIX_LENGTH && !/^\s|[,\p{C}]/u.test(prefix);
  const kept = new Set(prefixes.filter(fits).slice(0, MAX_PREFIXES));
  return {
    flags: flagWords(`--${right}`, [...kept].join(",")),
    leftOut: prefixes.filter((prefix) => !kept.has(prefix)),
  };
}
