// Reads etcd's database file (a bbolt file, see format.ts) by position, through a small cache, and checks its meta
// pages, its size and its SHA-256.

import { createHash } from "node:crypto";

import { KvraftError, type DiskFile } from "../../runtime/index.js";
import { HASH_ALIGNMENT, HASH_BYTES, MAGIC, META_BYTES, META_PAGES, MetaAt, metaChecksum, VERSION } from "./format.js";

/** The file cannot be used. The code is `BACKUP_DAMAGED`, `BACKUP_TRUNCATED` or `BACKUP_TOO_NEW`. */
export class EtcdFileError extends KvraftError {
  static override kvraftName = "EtcdFileError";
}

export function damage(why: string): EtcdFileError {
  return new EtcdFileError("BACKUP_DAMAGED", `etcd's file is damaged: ${why}; use another copy or another snapshot`);
}

function truncation(why: string): EtcdFileError {
  const advice = "it was not written or copied completely; use another copy or another snapshot";
  return new EtcdFileError("BACKUP_TRUNCATED", `etcd's file ${why}: ${advice}`);
}

export type ReadableFile = Pick<DiskFile, "read" | "size">;
/** Receives the completed fraction of a pass, from 0 to 1. It may throw to cancel the pass. */
export type OnProgress = (fraction: number) => void;

const BLOCK_BYTES = 64 << 10;
const CACHED_BLOCKS = 256;
const HASHED_BYTES = 1 << 20;
/** bbolt uses the page size of the machine that created the file. */
const PAGE_SIZES = [512, 1024, 2048, 4096, 8192, 16_384, 32_768, 65_536];

interface Meta {
  readonly pageSize: number;
  readonly pageCount: number;
  readonly root: number;
  readonly txid: bigint;
}

const bufferOf = (bytes: Uint8Array): Buffer => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);

/** Returns the meta pages whose checksums are right, the newest first. */
async function readMetas(file: ReadableFile): Promise<Meta[]> {
  const metas: Meta[] = [];
  // The second meta page starts one page into the file. If the first is invalid, every page size has to be tried.
  for (const position of [0, ...PAGE_SIZES]) {
    if (position !== 0 && metas.some(({ pageSize }) => pageSize !== position)) continue;
    const page = bufferOf(await file.read(position, META_BYTES));
    if (page.length < META_BYTES || page.readUInt32LE(MetaAt.magic) !== MAGIC) continue;
    if (page.readBigUInt64LE(MetaAt.checksum) !== metaChecksum(page)) continue;
    const version = page.readUInt32LE(MetaAt.version);
    if (version !== VERSION) {
      const what = `etcd's file has bbolt format ${version}, and this release reads ${VERSION}`;
      throw new EtcdFileError("BACKUP_TOO_NEW", `${what}; use a later release`);
    }
    const pageSize = page.readUInt32LE(MetaAt.pageSize);
    if (!PAGE_SIZES.includes(pageSize) || (position !== 0 && position !== pageSize)) continue;
    const [root = 0, pageCount = 0] = [MetaAt.root, MetaAt.pageCount].map((at) => Number(page.readBigUInt64LE(at)));
    metas.push({ pageSize, pageCount, root, txid: page.readBigUInt64LE(MetaAt.txid) });
  }
  return metas.sort((a, b) => Number(b.txid - a.txid));
}

export class DatabaseFile {
  readonly size: number;
  readonly meta: Meta;
  /**
   * Whether one meta page is invalid, as after a torn write. The valid page may then be one transaction behind.
   */
  readonly hasTornMeta: boolean;
  readonly #file: ReadableFile;
  /** A direct-mapped cache. */
  readonly #blocks: ({ readonly start: number; readonly bytes: Buffer } | undefined)[] = [];

  /** @throws EtcdFileError */
  static async open(file: ReadableFile): Promise<DatabaseFile> {
    const size = await file.size();
    const metas = await readMetas(file);
    const [meta] = metas;
    if (size < META_BYTES) throw truncation(`ends after ${size} bytes`);
    if (meta === undefined) throw damage("neither of its meta pages is valid");
    const needed = meta.pageCount * meta.pageSize;
    if (size < needed) throw truncation(`ends after ${size} of ${needed} bytes`);
    if (![0, HASH_BYTES].includes(size % HASH_ALIGNMENT)) {
      throw truncation(`ends after ${size} bytes, within a page or its SHA-256`);
    }
    return new DatabaseFile(file, size, metas);
  }

  private constructor(file: ReadableFile, size: number, metas: readonly Meta[]) {
    this.#file = file;
    this.size = size;
    this.meta = metas[0] as Meta;
    this.hasTornMeta = metas.length < META_PAGES;
  }

  /** Whether the file is a snapshot, and not a member's database. */
  get hasHash(): boolean {
    return this.size % HASH_ALIGNMENT === HASH_BYTES;
  }

  /** Checks a snapshot's hash, and returns the SHA-256 of the whole file in hex. @throws EtcdFileError */
  async checkHash(onProgress: OnProgress): Promise<string> {
    const hash = createHash("sha256");
    const end = this.size - (this.hasHash ? HASH_BYTES : 0);
    for (let at = 0; at < end; at += HASHED_BYTES) {
      onProgress(at / end);
      hash.update(await this.#readExactly(at, Math.min(HASHED_BYTES, end - at)));
    }
    if (!this.hasHash) return hash.digest("hex");
    const stored = await this.#readExactly(end, HASH_BYTES);
    if (!stored.equals(hash.copy().digest())) throw damage("its SHA-256 is wrong");
    return hash.update(stored).digest("hex");
  }

  /**
   * A running etcd reuses free pages, so what was read across one of its commits cannot be trusted.
   * @throws EtcdFileError
   */
  async checkUnchanged(): Promise<void> {
    if ((await readMetas(this.#file))[0]?.txid === this.meta.txid) return;
    const advice = 'stop etcd first, or use a file of "etcdctl snapshot save"';
    throw new EtcdFileError("BACKUP_DAMAGED", `etcd's file changed while it was read; ${advice}`);
  }

  /** Returns bytes that the caller must not change. @throws EtcdFileError */
  async read(position: number, length: number): Promise<Buffer> {
    const offset = position % BLOCK_BYTES;
    if (offset + length > BLOCK_BYTES) return this.#readExactly(position, length);
    const start = position - offset;
    const slot = (start / BLOCK_BYTES) % CACHED_BLOCKS;
    let block = this.#blocks[slot];
    if (block?.start !== start) {
      block = { start, bytes: await this.#readExactly(start, Math.min(BLOCK_BYTES, this.size - start)) };
      this.#blocks[slot] = block;
    }
    return block.bytes.subarray(offset, offset + length);
  }

  async #readExactly(position: number, length: number): Promise<Buffer> {
    const bytes = await this.#file.read(position, length);
    if (bytes.length < length) throw truncation("became shorter while it was read");
    return bufferOf(bytes);
  }
}
