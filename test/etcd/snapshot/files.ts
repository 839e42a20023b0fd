// Builds small files in etcd's format. It shares no code with the reader or the writer, and can vary what they take as
// given.
import { createHash } from "node:crypto";

import protobuf from "protobufjs/light.js";

type Bytes = string | Uint8Array;
export type Rows = (readonly [key: Buffer, value: Buffer, flags?: number])[];

/** Encodes a protobuf message whose fields are numbered from 1. An array is a repeated field. */
export function message(...fields: (Bytes | number | bigint | Bytes[])[]): Buffer {
  const writer = protobuf.Writer.create();
  for (const [i, field] of fields.entries()) {
    if (typeof field === "number" || typeof field === "bigint") {
      const [low, high] = [0n, 32n].map((shift) => Number(BigInt.asIntN(32, BigInt(field) >> shift)));
      writer.uint32(8 * (i + 1)).int64({ low, high, unsigned: false } as protobuf.Long);
    } else {
      for (const each of Array.isArray(field) ? field : [field]) {
        writer.uint32(8 * (i + 1) + 2).bytes(Buffer.from(each));
      }
    }
  }
  return Buffer.from(writer.finish());
}

function int64(value: number | bigint): Buffer {
  const bytes = Buffer.alloc(8);
  bytes.writeBigInt64BE(BigInt(value));
  return bytes;
}

export const revisionKey = (revision: number, sub = 0, suffix = ""): Buffer =>
  Buffer.concat([int64(revision), Buffer.from("_"), int64(sub), Buffer.from(suffix)]);

export interface Stored {
  /** In Latin-1. */
  readonly value: string;
  readonly created: number;
  readonly modified: number;
  readonly version: number;
  readonly lease: bigint;
}

/** A write of a key, in Latin-1. A null value deletes it. */
export type Write = readonly [key: string, value: Bytes | null, lease?: bigint];

/** A model of etcd's store, which remembers its keys at each revision. */
export class Model {
  readonly buckets: Record<string, Rows> = { key: [], lease: [], meta: [] };
  readonly states: Map<string, Stored>[] = [new Map(), new Map()];
  compacted = 0;

  get revision(): number {
    return this.states.length - 1;
  }

  commit(...writes: Write[]): this {
    const modified = this.revision + 1;
    const state = new Map(this.states.at(-1));
    let sub = 0;
    for (const [key, given, lease = 0n] of writes) {
      const bytes = Buffer.from(key, "latin1");
      if (given === null) {
        if (state.delete(key)) this.add("key", revisionKey(modified, sub++, "t"), message(bytes));
        continue;
      }
      const value = Buffer.from(given);
      const { created = modified, version = 0 } = state.get(key) ?? {};
      state.set(key, { value: value.toString("latin1"), created, modified, version: version + 1, lease });
      this.add("key", revisionKey(modified, sub++), message(bytes, created, modified, version + 1, value, lease));
    }
    if (sub > 0) this.states.push(state);
    return this;
  }

  /** Sets the mark, and removes no row, as if the compaction had only been scheduled. */
  compact(revision: number): this {
    this.compacted = revision;
    return this.add("meta", "scheduledCompactRev", revisionKey(revision));
  }

  grant(id: bigint, ttl: number, remainingTtl = 0): this {
    return this.add("lease", int64(id), message(id, ttl, remainingTtl));
  }

  add(bucket: string, key: Bytes, value: Uint8Array): this {
    (this.buckets[bucket] ??= []).push([Buffer.from(key), Buffer.from(value)]);
    return this;
  }
}

export interface Layout {
  readonly pageSize?: number;
  /** The most elements of a page. A bucket with fewer rows is inline. */
  readonly fanout?: number;
  readonly hasHash?: boolean;
}

function pageOf(kind: number, elements: Buffer[], rest: Buffer[] = []): Buffer {
  const header = Buffer.alloc(16);
  header.writeUInt16LE(kind, 8);
  header.writeUInt16LE(elements.length, 10);
  return Buffer.concat([header, ...elements, ...rest]);
}

const words = (...values: number[]): Buffer => Buffer.from(Uint32Array.from(values).buffer);

function leafOf(rows: Rows): Buffer {
  let offset = 16 * rows.length;
  const elements = rows.map(([key, value, flags = 0]) => {
    const element = words(flags, offset, key.length, value.length);
    offset += key.length + value.length - 16;
    return element;
  });
  return pageOf(
    2,
    elements,
    rows.flatMap(([key, value]) => [key, value]),
  );
}

export function fileOf(
  { buckets }: Pick<Model, "buckets">,
  { pageSize = 512, fanout = 3, hasHash = true }: Layout = {},
): Buffer {
  const pages: Buffer[] = [];
  let pageCount = 2;
  const place = (page: Buffer): number => {
    const count = Math.ceil(page.length / pageSize);
    page.writeUInt32LE(pageCount, 0);
    page.writeUInt32LE(count - 1, 12);
    pages.push(Buffer.concat([page], count * pageSize));
    return (pageCount += count) - count;
  };
  const treeOf = (rows: Rows): number => {
    if (rows.length <= fanout) return place(leafOf(rows));
    const size = Math.ceil(rows.length / fanout);
    const parts = Array.from({ length: Math.ceil(rows.length / size) }, (_, i) => rows.slice(i * size, (i + 1) * size));
    return place(
      pageOf(
        1,
        parts.map((part) => words(0, 0, treeOf(part), 0)),
      ),
    );
  };
  const sorted = (rows: Rows): Rows => rows.toSorted(([a], [b]) => a.compare(b));
  const root = treeOf(
    sorted(
      Object.entries(buckets).map(([name, rows]) => {
        const value =
          rows.length < fanout ? [words(0, 0, 0, 0), leafOf(sorted(rows))] : [words(treeOf(sorted(rows)), 0, 0, 0)];
        return [Buffer.from(name), Buffer.concat(value), 1];
      }),
    ),
  );
  const metas = [0, 1].map((id) => {
    const fields = words(0xed0cdaed, 2, pageSize, 0, root, 0, 0, 0, -1, -1, pageCount, 0, 7 - id, 0);
    const checksum = fields.reduce(
      (hash, byte) => BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n),
      0xcbf29ce484222325n,
    );
    return Buffer.concat([words(id, 0, 4, 0), fields, Buffer.from(BigUint64Array.of(checksum).buffer)], pageSize);
  });
  const database = Buffer.concat([...metas, ...pages]);
  return hasHash ? Buffer.concat([database, createHash("sha256").update(database).digest()]) : database;
}
