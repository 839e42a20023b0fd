// Reads, writes and checks node.json, the file that says which cluster and node a data directory belongs to. It is JSON
// with a checksum in its first line. identity.ts decides what goes into it. The file begins like this:
//
//   { "checksum": "1c291ca3",
//     "ends": {"kv":…},
//     "format": 1,
//     "clusterId": …
//
// The functions at the end of this file look for the groups' logs beside node.json, and create the directory.

import { crc32, errorWithCode, Internal, shell, type Disk } from "../../../runtime/index.js";
import {
  diagnosisOf,
  Directory,
  DiskFailedError,
  DiskFullError,
  isDiskFull,
  isUnreadable,
  joinPath,
  type ClosedEnd,
  type Witnessed,
} from "../../../storage/index.js";
import { ConfigError } from "../../config/error.js";
import type { KnownPeer } from "../../protocol/admin.js";
import type { CredentialKind } from "../../config/credential-kinds.js";
import type { StoredState } from "../joining/member-state.js";

/** The directory holds the data of another node, or of another cluster. Nothing was changed. Code `WRONG_DIRECTORY`. */
export class WrongDirectoryError extends errorWithCode("WRONG_DIRECTORY") {
  static kvraftName = "WrongDirectoryError";
}

/** The content of node.json. */
export interface Content extends StoredState {
  /**
   * It is 2 if the file has an `instanceId`, and 1 otherwise. Release 0.1.0 would ignore that field, so the higher
   * format makes it refuse the directory.
   */
  readonly format: 1 | 2;
  /** The cluster's name, from the setting `clusterId`. Unrelated clusters may have the same name. */
  readonly clusterId: string;
  /** A random id that tells a cluster restored from a backup from the original, which has none. */
  readonly instanceId?: string;
  /**
   * A random id that tells clusters of the same name apart. It exists from cluster version 3 on; see
   * ../membership/cluster-identity.ts.
   */
  readonly clusterIdentity?: string;
  /**
   * The addresses that a restore was given, by node id. Each is a fallback, for a node that the configuration lacks.
   */
  readonly addresses?: Readonly<Record<string, string>>;
  readonly myid: number;
  /**
   * The ids of the founders, which are the nodes that began the cluster, in ascending order. Data of version 0.1 refer
   * to a node by its index in this list.
   */
  readonly nodes: readonly number[];
  /** The engine that wrote the logs. If it is absent, the engine is Raft. */
  readonly engine?: string;
  /** A random id that is generated with the directory, so a new directory for the same node has a different one. */
  readonly incarnation: string;
  readonly peers: Readonly<Record<string, KnownPeer>>;
  /**
   * The cluster version, as far as this node knew it. It only relaxes the checks at startup. If it is absent, it is 1.
   */
  readonly clusterVersion?: number;
  /** The number of the newest log file of each group that has one. If a listed file is missing, data were lost. */
  readonly groups?: Readonly<Record<string, number>>;
  /** The salt that seeds the checksums in each of those files. It is absent if an earlier release created the file. */
  readonly salts?: Readonly<Record<string, number>>;
  /** Where each group's log ended at the last clean stop. A shorter log has lost data. */
  readonly ends?: Readonly<Record<string, ClosedEnd>>;
  /**
   * The groups whose files belong to an earlier incarnation, and are moved aside once the cluster has accepted this
   * one.
   */
  readonly damaged?: readonly string[];
  /** The address of the restored cluster to which this node has given way; see ../joining/succession.ts. */
  readonly successor?: string | undefined;
  /** The floor of that restore, by which the operator names it. Release 0.14.0 records none, which counts as 0. */
  readonly successorFloor?: number | undefined;
  /** The floor of the latest restore that this node has seen while its own cluster had a leader. */
  readonly outlivedFloor?: number;
  /** The kinds of credentials with which the node has last opened its ports; see ../ports/past-credentials.ts. */
  readonly credentials?: readonly CredentialKind[];
  /** Set by a restore whose users may not all use every key. It counts only until `credentials` is recorded. */
  readonly hasRestrictedUsers?: true;
  /** Releases before 0.13.0 keep this field, but neither read nor update it. */
  readonly etcdUrls?: EtcdUrls;
}

/** A restored cluster to which a node has given way. */
export interface Successor {
  readonly address: string;
  readonly floor: number;
}

/** The last known URLs at which the other members serve `group` through etcd's API, by node id. */
export interface EtcdUrls {
  readonly group: string;
  readonly urls: Readonly<Record<number, string>>;
}

/** The fields that a file from an earlier release may lack. */
type NewerField = "incarnation" | "admitted" | "peers";
export type StoredContent = Omit<Content, NewerField> & Partial<Pick<Content, NewerField>>;

export const FILE = "node.json";
/**
 * The value of `format` while a restore is unfinished. It is worded as the end of a sentence, because older releases
 * refuse an unknown format and quote it. Their error reads: belongs to format "of an unfinished restore; run …".
 */
export const UNFINISHED = "of an unfinished restore; run kvraft restore again";

/**
 * The first line has the CRC-32 of the other lines. Only a checksum on that line is verified. When release 0.2.0
 * rewrites the file, it keeps the stale field, but moves it to a later line.
 */
const CHECKSUM_LINE = /^\{ "checksum": ".*",\n/;

/**
 * Releases 0.3.0 to 0.11.0 keep the field `ends` but do not check it. They may continue a log that was cut short, so
 * after a downgrade the recorded ends may be wrong.
 *
 * Those releases leave a trace, though: they reformat node.json when they start, and spread `ends` over several lines.
 * `encode` writes it on a single line, so `decode` trusts the field only if it still matches this pattern.
 */
const ENDS_LINE = /^ {2}"ends": \{.*\},$/m;

const checksumOf = (lines: string): string => crc32(lines).toString(16).padStart(8, "0");

export function encode({ ends = {}, ...others }: StoredContent): string {
  const endsLine = Object.keys(ends).length === 0 ? "" : `  "ends": ${JSON.stringify(ends)},\n`;
  // The checksum line opens the JSON object, so the other fields follow without an opening brace of their own.
  const lines = `${endsLine}${JSON.stringify(others, null, 2).slice("{\n".length)}\n`;
  return `{ "checksum": "${checksumOf(lines)}",\n${lines}`;
}

/** Whether two texts of node.json are intact, and differ at most in the ends of the logs. */
export function isSameButForEnds(one: string, other: string): boolean {
  const first = decode(one);
  const second = decode(other);
  return first !== null && second !== null && encode({ ...first, ends: {} }) === encode({ ...second, ends: {} });
}

/** Returns null if the text is damaged. Earlier releases wrote no checksum. */
export function decode(text: string): StoredContent | null {
  const hasChecksum = CHECKSUM_LINE.test(text);
  const secondLineAt = text.indexOf("\n") + 1;
  const firstLine = text.slice(0, secondLineAt);
  const checksumOfRest = checksumOf(text.slice(secondLineAt));
  const isRestIntact = firstLine.includes(`"${checksumOfRest}"`);
  //   hasChecksum   isRestIntact
  //   true          true           The file is intact.
  //   false         false          An earlier release has written the file, without a checksum.
  //   true          false          The lines after the first are damaged.
  //   false         true           The first line is damaged, but still has the checksum's digits.
  if (hasChecksum !== isRestIntact) return null;

  try {
    const { checksum: _, ...content } = JSON.parse(text) as StoredContent & { checksum?: string };
    // An earlier release keeps the salts too, but does not update them.
    if (!hasChecksum) Reflect.deleteProperty(content, "salts");
    if (!hasChecksum || !ENDS_LINE.test(text)) Reflect.deleteProperty(content, "ends");
    return "format" in content ? content : null;
  } catch {
    return null;
  }
}

/**
 * Returns what node.json records about a group's log: its newest file, or 0 if it has none, and that file's salt and
 * end. The storage calls this record a witness, because the record shows if the file is later lost or cut short.
 */
export function witnessIn(
  { groups, salts, ends }: Pick<Content, "groups" | "salts" | "ends">,
  group: string,
): Witnessed {
  const newest = groups?.[group] ?? 0;
  if (newest === 0) return { newest };
  // The end at the last clean stop has a symbol as its key, because it is no part of the storage's public API.
  return { newest, salt: salts?.[group], [Internal.closedEnd]: ends?.[group] };
}

export async function write(directory: string, content: Content, disk: Disk): Promise<void> {
  const text = encode(content);
  try {
    const file = await new Directory(directory, disk).create(FILE, [Buffer.from(text)]);
    await file.close();
  } catch (error) {
    throw error instanceof DiskFullError ? error : new DiskFailedError(directory, error);
  }
}

/**
 * Returns the error for a node.json that is damaged, or missing beside data. `isAlone` means that the settings name no
 * peer.
 */
export function lostIdentityError(directory: string, what: string, isAlone: boolean): WrongDirectoryError {
  const salvage = shell`kvraft backup salvaged.backup --from-dir ${directory} --salvage`;
  const otherRemedy = isAlone
    ? `keep ${directory}, save its data with "${salvage}", and restore that backup into a new directory`
    : "start this node once with --replace-lost-data: it gets a copy of everything";
  return new WrongDirectoryError(
    `${what}; the file records which node and engine wrote the data next to it; restore that file from a copy. Or ${otherRemedy}`,
  );
}

function mismatchError(directory: string, what: string, theirs: unknown, ours: unknown): WrongDirectoryError {
  return new WrongDirectoryError(
    `${directory} belongs to ${what} ${JSON.stringify(theirs)}, but the configuration says ` +
      `${JSON.stringify(ours)}; use the right directory or the right configuration`,
  );
}

/** @throws WrongDirectoryError unless the node.json that was `found` has the expected cluster, node and engine. */
export function check(
  directory: string,
  found: StoredContent,
  expected: Pick<Content, "clusterId" | "myid" | "engine">,
): void {
  const differs = (what: string, theirs: unknown, ours: unknown): WrongDirectoryError =>
    mismatchError(directory, what, theirs, ours);

  if ((found.format as unknown) === UNFINISHED) {
    throw new WrongDirectoryError(`${directory} holds the remains ${UNFINISHED}`);
  }
  // Format 2 is valid only with an instance id. The error names the ordinary format, 1, as the expected one.
  if (found.format !== (found.instanceId === undefined ? 1 : 2)) throw differs("format", found.format, 1);
  if (found.clusterId !== expected.clusterId) throw differs("cluster", found.clusterId, expected.clusterId);
  if (found.myid !== expected.myid) throw differs("node", found.myid, expected.myid);
  const engine = engineIn(found);
  if (engine !== expected.engine) throw differs("engine", engine, expected.engine);
}

/** @throws WrongDirectoryError unless the node.json that was `found` has the founders `ids`. */
export function checkFounders(directory: string, found: StoredContent, ids: readonly number[]): void {
  if (String(found.nodes) !== String(ids)) throw mismatchError(directory, "a cluster of nodes", found.nodes, ids);
}

export function engineIn({ engine = "raft" }: Pick<Content, "engine">): string {
  return engine;
}

// ---- the data directory around node.json ----------------------------------------------------------------------------

/**
 * Whether any group has a log here. A node writes node.json first, so a log without that file means that the file was
 * lost.
 */
export async function holdsData(directory: string, disk: Disk): Promise<boolean> {
  return (await groupsWithLogs(directory, disk)).length > 0;
}

export async function groupsWithLogs(directory: string, disk: Disk): Promise<string[]> {
  const groups = await namesIn(directory, disk);
  const found = await Promise.all(groups.map((group) => holdsLog(joinPath(directory, group), disk)));
  return groups.filter((_, i) => found[i]);
}

export async function holdsLog(directory: string, disk: Disk): Promise<boolean> {
  return (await namesIn(directory, disk)).some(isLogFile);
}

export const isLogFile = (name: string): boolean => /^(wal|snapshot)-\d/.test(name);

/** Returns the number of the newest log segment among these file names, or 0 if there is none. */
function newestSegmentIn(names: readonly string[]): number {
  const segments = names.filter((name) => /^wal-\d{16}\.log$/.test(name));
  return Math.max(0, ...segments.map((name) => Number.parseInt(name.slice("wal-".length), 10)));
}

/**
 * Returns the number of the newest log file of each group, as a first value of `Content.groups` for a node.json that
 * lacks the field. It also syncs each group's directory, so that node.json never names a file that a crash could lose.
 */
export async function findNewestLogs(directory: string, disk: Disk): Promise<Record<string, number>> {
  const found: Record<string, number> = {};
  for (const group of await namesIn(directory, disk)) {
    const names = await namesIn(joinPath(directory, group), disk);
    if (!names.some(isLogFile)) continue;

    // The previous run may have crashed before the log file's name was durable.
    await disk.syncDirectory(joinPath(directory, group)).catch((error: unknown) => {
      throw isDiskFull(error) ? new DiskFullError(directory, error) : new DiskFailedError(directory, error);
    });
    found[group] = newestSegmentIn(names);
  }
  return found;
}

/** Lists a directory. Returns an empty list if the path is missing, not a directory or not readable. */
function namesIn(directory: string, disk: Disk): Promise<string[]> {
  return disk.list(directory).catch(() => []);
}

export async function makeDirectory(path: string, disk: Disk): Promise<void> {
  try {
    await disk.makeDirectory(path, true);
  } catch (error) {
    throw isDiskFull(error) ? new DiskFullError(path, error) : unusable(path, error);
  }
}

const NOT_A_DIRECTORY =
  'a part of that path is a file, so name a directory; if the file is a backup, first run "kvraft restore FILE --data-dir DIR"';

function unusable(path: string, error: unknown): ConfigError {
  const { code } = error as NodeJS.ErrnoException;
  const isFile = code === "ENOTDIR" || code === "EEXIST";
  const remedy = isFile ? NOT_A_DIRECTORY : (diagnosisOf(error) ?? "choose a directory that this process may write to");
  const message = `dataDir: ${path} cannot be used (${code}); ${remedy}`;
  return new ConfigError("dataDir", message);
}

/** Returns the text of node.json, or null if it is missing. An unreadable file has the text "", which is damaged. */
export async function readText(directory: string, disk: Disk): Promise<string | null> {
  const file = joinPath(directory, FILE);
  try {
    return Buffer.from(await disk.read(file)).toString();
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return null;
    if (isUnreadable(error)) return "";
    throw unusable(file, error);
  }
}

/** Returns the content of node.json, or null if it is missing or damaged. */
export async function read(directory: string, disk: Disk): Promise<StoredContent | null> {
  return decode((await readText(directory, disk)) ?? "");
}
