// The backup file: a preamble, then numbered parts. Integers are big-endian, and checksums are CRC-32.
//
//   preamble   magic 8 | version 4 | crc 4
//   part       type 1 | number 4 | length 4 | crc 4 | payload | crc 4
//   order      header, then for each group: group, snapshot..., entries...; then the end mark
//
// The magic is "KVRAFTBK". Parts are numbered from 0, and no bytes may follow the end mark.
//
// The version is the format. A backup of one cluster has format 1. A sharded store has format 2: its first header has
// `isSharded`, and a header and its groups follow for each further cluster.
//
// The CRC of the preamble, and the first CRC of a part, cover the fields before them. The CRC after a payload continues
// that of the previous payload, so a part from another backup is detected even if it has the right number.
//
// The types of parts and their payloads are:
//
//   1 header     a MessagePack map: createdAtMs, source ("online" or "directory"), release, clusterId, clusterIdentity
//                if there is one, engine, the names in groups, and losses if the backup was salvaged
//   2 group      a map: name, kind ("kv", "system" or "custom"), and the snapshot's index and term
//   3 snapshot   the next bytes of the snapshot, as a node stores it
//   4 entries    an array of [term, type, data]: the next log entries, from index + 1
//   5 end mark   nothing

import {
  concatBytes,
  crc32,
  decode,
  encode,
  InvalidArgumentError,
  isBytes,
  isCount,
  SnapshotBlob,
} from "../../runtime/index.js";
import { extendChecksum } from "../../storage/index.js";
import { BackupFileError } from "./errors.js";

// The two formats. The second is the newest that this release reads.
const PLAIN_FORMAT = 1;
const SHARDED_FORMAT = 2;

/** A backup's metadata. */
export interface BackupHeader {
  /** The time of day at which the backup began, in milliseconds since 1970. */
  readonly createdAtMs: number;
  /** A backup from a stopped node's directory may lack acknowledged writes, and may hold unacknowledged ones. */
  readonly source: "online" | "directory";
  /** The release that wrote the file. */
  readonly release: string;
  readonly clusterId: string;
  /** The random identity of the cluster. It is absent if the cluster has not yet upgraded to cluster version 3. */
  readonly clusterIdentity?: string;
  readonly engine: string;
  /** The names of the groups, in the order in which they follow. */
  readonly groups: readonly string[];
  /** Set if the cluster holds a shard map, and the clusters of its groups follow in the file. */
  readonly isSharded?: true;
  /** Set if the backup was salvaged from damaged files. It describes what each damaged group has lost. */
  readonly losses?: readonly string[];
}

/** A key/value store, the system group with the users, or a program's own state machine. */
export type GroupKind = "kv" | "system" | "custom";

export interface GroupHeader {
  readonly name: string;
  readonly kind: GroupKind;
  /** The last log index that the snapshot covers, or 0 if it covers none. The entries begin at `index + 1`. */
  readonly index: number;
  /** A term or ballot that is at least that of the entry at `index`. */
  readonly term: number;
}

/** A log entry of either engine. `type` is an `EntryType`. */
export type BackupEntry = readonly [term: number, type: number, data: Uint8Array];

/** The snapshot parts of a group, joined, are the bytes that storage would hold. Their boundaries have no meaning. */
export type BackupPart =
  | { readonly type: "header"; readonly header: BackupHeader }
  | { readonly type: "group"; readonly group: GroupHeader }
  | { readonly type: "snapshot"; readonly bytes: Uint8Array }
  | { readonly type: "entries"; readonly entries: readonly BackupEntry[] };

/** The bytes of a backup, split at any boundaries: a file's read stream, or what `backup()` returns. */
export type BackupBytes = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

export const MAGIC = Uint8Array.from("KVRAFTBK", (letter) => letter.charCodeAt(0));
const PREAMBLE_BYTES = 16;
/** The fields before a part's payload: type, number, length and crc. */
const PREFIX_BYTES = 13;
const CRC_BYTES = 4;
const TYPES = { header: 1, group: 2, snapshot: 3, entries: 4, end: 5 } as const;
const KINDS: readonly unknown[] = ["kv", "system", "custom"] satisfies GroupKind[];

const viewOf = (bytes: Uint8Array): DataView => new DataView(bytes.buffer, bytes.byteOffset, bytes.length);

/**
 * Serializes parts, the header first, and adds the end mark. If `parts` throws, the output has no end mark, so no
 * reader takes it for a whole backup. Each yielded buffer is new, and the caller may keep it.
 */
export async function* writeBackup(
  parts: AsyncIterable<BackupPart> | Iterable<BackupPart>,
): AsyncGenerator<Uint8Array> {
  let number = 0;
  let crc = 0;
  const frame = (type: number, payload: Uint8Array): Uint8Array => {
    const bytes = new Uint8Array(PREFIX_BYTES + payload.length + CRC_BYTES);
    const view = viewOf(bytes);
    view.setUint8(0, type);
    view.setUint32(1, number++);
    view.setUint32(5, payload.length);
    view.setUint32(9, crc32(bytes.subarray(0, 9)));
    bytes.set(payload, PREFIX_BYTES);
    crc = extendChecksum(crc, payload);
    view.setUint32(PREFIX_BYTES + payload.length, crc);
    return bytes;
  };

  for await (const part of parts) {
    // The preamble waits for the header, so that a backup that cannot begin writes nothing.
    if (number === 0) yield preamble(part.type === "header" && part.header.isSharded ? SHARDED_FORMAT : PLAIN_FORMAT);
    yield frame(TYPES[part.type], payloadOf(part));
  }
  yield frame(TYPES.end, new Uint8Array(0));
}

function preamble(format: number): Uint8Array {
  const bytes = new Uint8Array(PREAMBLE_BYTES);
  bytes.set(MAGIC);
  viewOf(bytes).setUint32(8, format);
  viewOf(bytes).setUint32(12, crc32(bytes.subarray(0, 12)));
  return bytes;
}

function payloadOf(part: BackupPart): Uint8Array {
  if (part.type === "snapshot") return part.bytes;
  if (part.type === "entries") return encode(part.entries);
  return encode(part.type === "header" ? part.header : part.group);
}

/**
 * Yields the parts of a backup, each after its checksums have passed, and holds one part in memory. The backup is known
 * to be whole only when the iteration has ended without an error.
 * @throws BackupFileError
 */
export async function* readParts(source: BackupBytes): AsyncGenerator<BackupPart> {
  const input = new Input(source);
  try {
    checkPreamble(await input.take(PREAMBLE_BYTES));
    const order = new Order();
    let crc = 0;
    for (let number = 0; ; number++) {
      const { offset } = input;
      const badPart = (why: string): Error => damage(`part ${number} at byte ${offset} ${why}`);

      const prefix = await input.takeExactly(PREFIX_BYTES);
      const view = viewOf(prefix);
      if (view.getUint32(9) !== crc32(prefix.subarray(0, 9))) throw badPart("has a wrong checksum");
      if (view.getUint32(1) !== number) throw badPart(`is out of order: part ${view.getUint32(1)} stands in its place`);

      const payload = await input.takeExactly(view.getUint32(5));
      crc = extendChecksum(crc, payload);
      if (viewOf(await input.takeExactly(CRC_BYTES)).getUint32(0) !== crc) throw badPart("has a wrong checksum");

      if (prefix[0] === TYPES.end) {
        if (!order.isComplete) throw badPart("ends the backup before its last group");
        break;
      }
      const part = parsePart(view.getUint8(0), payload);
      if (part === null) throw badPart("is malformed");
      if (!order.allows(part)) throw badPart("is out of order");
      order.advance(part);
      yield part;
    }
    const { offset } = input;
    if ((await input.take(1)).length > 0) throw damage(`bytes follow its end mark, from byte ${offset}`);
  } finally {
    await input.close();
  }
}

function damage(why: string): BackupFileError {
  return new BackupFileError("BACKUP_DAMAGED", `the backup is damaged: ${why}; use another copy or another backup`);
}

function truncation(length: number): BackupFileError {
  const advice = "it was not written or copied completely; use another copy or another backup";
  return new BackupFileError(
    "BACKUP_TRUNCATED",
    `the backup ends after ${length} bytes, before its end mark: ${advice}`,
  );
}

function checkPreamble(bytes: Uint8Array): void {
  if (bytes.subarray(0, MAGIC.length).some((byte, i) => byte !== MAGIC[i])) {
    const advice =
      "name a file of `kvraft backup FILE` or `etcdctl snapshot save`, and decompress or decrypt it first if needed";
    const ifExport = "load a file of `kvraft export` into a running cluster with `kvraft import FILE`";
    throw new BackupFileError("NOT_A_BACKUP", `this is not a kvraft backup; ${advice}; ${ifExport}`);
  }

  if (bytes.length < PREAMBLE_BYTES) throw truncation(bytes.length);
  const version = viewOf(bytes).getUint32(8);
  if (viewOf(bytes).getUint32(12) !== crc32(bytes.subarray(0, 12))) throw damage("its preamble has a wrong checksum");
  if (version <= SHARDED_FORMAT) return;
  const what = `the backup has format ${version}, and this release reads up to ${SHARDED_FORMAT}`;
  throw new BackupFileError("BACKUP_TOO_NEW", `${what}; use the release that wrote it, or a later one`);
}

/** Returns null if the payload is not what its type requires. Unknown fields of a header or group are ignored. */
function parsePart(type: number, payload: Uint8Array): BackupPart | null {
  if (type === TYPES.snapshot) return { type: "snapshot", bytes: payload };
  let value: unknown;
  try {
    value = decode(payload);
  } catch {
    return null;
  }
  if (type === TYPES.header && isHeader(value)) return { type: "header", header: value };
  if (type === TYPES.group && isGroup(value)) return { type: "group", group: value };
  if (type === TYPES.entries && Array.isArray(value) && value.every(isEntry)) {
    return { type: "entries", entries: value };
  }
  return null;
}

/** A restore makes a directory of each group's name, so a name must not be a path. */
const isName = (name: unknown): boolean => typeof name === "string" && /^(?!\.\.?$)[^/\\\0]+$/.test(name);

function isHeader(value: unknown): value is BackupHeader {
  const { createdAtMs, source, release, clusterId, engine, groups } = (value ?? {}) as Record<string, unknown>;
  const hasValidGroupNames = Array.isArray(groups) && groups.every(isName) && new Set(groups).size === groups.length;

  // These two fields are optional, so a missing one gets a default that passes the check.
  const { clusterIdentity = "", losses = [] } = (value ?? {}) as Record<string, unknown>;
  const hasValidStrings =
    Array.isArray(losses) &&
    [release, clusterId, clusterIdentity, engine, ...losses].every((field) => typeof field === "string");

  return (
    isCount(createdAtMs) && (source === "online" || source === "directory") && hasValidStrings && hasValidGroupNames
  );
}

function isGroup(value: unknown): value is GroupHeader {
  const { name, kind, index, term } = (value ?? {}) as Record<string, unknown>;
  return isName(name) && KINDS.includes(kind) && isCount(index) && isCount(term);
}

function isEntry(value: unknown): value is BackupEntry {
  if (!Array.isArray(value)) return false;
  const [term, type, data] = value as unknown[];
  return isCount(term) && isCount(type) && isBytes(data);
}

/** Checks that the parts follow the grammar, and that the groups are those of the header. */
class Order {
  /** The groups that the latest header lists, and how many of them have begun. */
  #groupNames: readonly string[] = [];
  #groupsSeen = 0;
  #isSharded = false;
  /** The type of the previous part, or null before the first. */
  #last: BackupPart["type"] | null = null;

  get isComplete(): boolean {
    return this.#last !== null && this.#groupsSeen === this.#groupNames.length;
  }

  /** Returns whether `part` may come next. */
  allows(part: BackupPart): boolean {
    const last = this.#last;
    switch (part.type) {
      case "header":
        // In a sharded store's backup, another header may follow once a cluster has all its groups.
        return last === null || (this.#isSharded && this.isComplete);
      case "group":
        return part.group.name === this.#groupNames[this.#groupsSeen];
      case "snapshot":
        return last === "group" || last === "snapshot";
      case "entries":
        return last === "group" || last === "snapshot" || last === "entries";
    }
  }

  advance(part: BackupPart): void {
    if (part.type === "header") {
      if (this.#last === null) this.#isSharded = part.header.isSharded === true;
      this.#groupNames = part.header.groups;
      this.#groupsSeen = 0;
    } else if (part.type === "group") {
      this.#groupsSeen++;
    }
    this.#last = part.type;
  }
}

/**
 * Yields the chunks of a stream, or a buffer that holds the whole backup. @throws InvalidArgumentError for anything
 * else.
 */
export async function* chunksOf(source: BackupBytes): AsyncGenerator<Uint8Array, void> {
  const isStream = Symbol.asyncIterator in Object(source) || Symbol.iterator in Object(source);
  for await (const chunk of isStream && !isBytes(source) ? source : [source]) {
    if (isBytes(chunk)) {
      yield chunk;
    } else {
      throw new InvalidArgumentError("a backup must be a stream of bytes, such as createReadStream(file)");
    }
  }
}

/** Reads exact numbers of bytes from a stream. It copies them, because a source may reuse its buffer. */
class Input {
  offset = 0;
  readonly #chunks: AsyncGenerator<Uint8Array, void>;
  #rest: Uint8Array = new Uint8Array(0);

  constructor(source: BackupBytes) {
    this.#chunks = chunksOf(source);
  }

  /** Returns `length` bytes, or fewer at the end of the stream. */
  async take(length: number): Promise<Uint8Array> {
    const pieces: Uint8Array[] = [];
    for (let missing = length; missing > 0;) {
      if (this.#rest.length === 0) {
        const { done, value } = await this.#chunks.next();
        if (done) break;
        this.#rest = value;
      }
      const piece = new Uint8Array(this.#rest.subarray(0, missing));
      this.#rest = this.#rest.subarray(piece.length);
      pieces.push(piece);
      missing -= piece.length;
      this.offset += piece.length;
    }
    return pieces.length === 1 ? (pieces[0] as Uint8Array) : concatBytes(pieces);
  }

  /** Returns `length` bytes. @throws BackupFileError if the stream ends before them */
  async takeExactly(length: number): Promise<Uint8Array> {
    const bytes = await this.take(length);
    if (bytes.length < length) throw truncation(this.offset);
    return bytes;
  }

  async close(): Promise<void> {
    await this.#chunks.return();
  }
}

export interface BackupGroup extends GroupHeader {
  /** Null if the group had no snapshot, so that its entries begin at index 1. */
  readonly snapshot: SnapshotBlob | null;
  readonly entries: readonly BackupEntry[];
}

export interface BackupCluster {
  readonly header: BackupHeader;
  readonly groups: readonly BackupGroup[];
}

export interface Backup extends BackupCluster {
  /** The further clusters of a sharded store. */
  readonly others: readonly BackupCluster[];
}

interface BackupVisitor {
  onCluster(header: BackupHeader): void;
  onGroup(group: BackupGroup): void | Promise<void>;
}

/**
 * Reads a backup, and holds one group at a time. The backup is known to be whole only when this resolves.
 * @throws BackupFileError
 */
export async function visitBackup(source: BackupBytes, visitor: BackupVisitor): Promise<void> {
  let found: { group: GroupHeader; chunks: Uint8Array[]; entries: BackupEntry[] } | undefined;
  const finishGroup = async (): Promise<void> => {
    if (found === undefined) return;
    const { group, chunks, entries } = found;
    found = undefined;
    await visitor.onGroup({ ...group, snapshot: chunks.length === 0 ? null : new SnapshotBlob(chunks), entries });
  };
  for await (const part of readParts(source)) {
    if (part.type === "snapshot") {
      found?.chunks.push(part.bytes);
    } else if (part.type === "entries") {
      for (const entry of part.entries) found?.entries.push(entry);
    } else {
      await finishGroup();
      if (part.type === "header") {
        visitor.onCluster(part.header);
      } else {
        found = { group: part.group, chunks: [], entries: [] };
      }
    }
  }
  await finishGroup();
}

/** Reads a backup into memory. It resolves only if the backup is whole. @throws BackupFileError */
export async function readBackup(source: BackupBytes): Promise<Backup> {
  const clusters: { header: BackupHeader; groups: BackupGroup[] }[] = [];
  await visitBackup(source, {
    onCluster: (header) => void clusters.push({ header, groups: [] }),
    onGroup: (group) => void clusters.at(-1)?.groups.push(group),
  });
  const [first, ...others] = clusters;
  return { ...(first as BackupCluster), others };
}
