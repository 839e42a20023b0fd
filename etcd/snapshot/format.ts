// The layout of etcd's database file, which the reader and the writer share. It is a bbolt file: a B+tree of buckets,
// each of which is a B+tree of rows. bbolt's own numbers are little-endian, and those in etcd's keys are big-endian.
//
// A file of `etcdctl snapshot save` is the database followed by its SHA-256. A member's `db` has no hash.

export const MAGIC = 0xed0cdaed;
export const VERSION = 2;
/** The size of a snapshot's SHA-256. etcd takes a file for a snapshot if its size modulo `HASH_ALIGNMENT` is this. */
export const HASH_BYTES = 32;
export const HASH_ALIGNMENT = 512;

/** A page's header: id u64, kind u16, count of elements u16, and the count of further pages that it spans, u32. */
export const PageAt = { id: 0, kind: 8, count: 10, overflow: 12 } as const;
export const PAGE_HEADER_BYTES = 16;
export const PageKind = { branch: 1, leaf: 2, meta: 4, freelist: 16 } as const;

/** The fields of pages 0 and 1, counted from the start of the page. The first four are u32, and the others u64. */
export const MetaAt = {
  magic: 16,
  version: 20,
  pageSize: 24,
  flags: 28,
  root: 32,
  sequence: 40,
  freelist: 48,
  pageCount: 56,
  txid: 64,
  checksum: 72,
} as const;
export const META_BYTES = 80;
export const META_PAGES = 2;

/**
 * Elements follow the page's header. `offset` counts from the element to its key, and a leaf's value follows its key.
 */
export const ELEMENT_BYTES = 16;
/** All are u32. */
export const LeafAt = { flags: 0, offset: 4, keyBytes: 8, valueBytes: 12 } as const;
/** `child` is a u64. The key is the first key of the child. */
export const BranchAt = { offset: 0, keyBytes: 4, child: 8 } as const;
/** The flag of a leaf element whose value is a bucket. */
export const BUCKET_FLAG = 1;
/**
 * A bucket's value is its root page and a sequence, both u64. If the root is 0, the bucket's only leaf follows inline.
 */
export const BUCKET_HEADER_BYTES = 16;

export const Bucket = {
  alarm: "alarm",
  auth: "auth",
  authRoles: "authRoles",
  authUsers: "authUsers",
  cluster: "cluster",
  key: "key",
  lease: "lease",
  members: "members",
  membersRemoved: "members_removed",
  meta: "meta",
} as const;

/**
 * The rows of the `meta` bucket that hold the compaction mark (the revision of the last compaction), in the form of a
 * revision key.
 */
export const COMPACTION_KEYS = ["finishedCompactRev", "scheduledCompactRev"] as const;

/** A key of the `key` bucket: revision i64, `_`, sub-revision i64. The key of a delete ends with a further `t`. */
export const RevisionKeyAt = { revision: 0, separator: 8, sub: 9, tombstone: 17 } as const;
export const REVISION_KEY_BYTES = 17;
export const REVISION_SEPARATOR = 0x5f;
export const TOMBSTONE = 0x74;

const FNV_OFFSET = 0xcbf2_9ce4_8422_2325n;
const FNV_PRIME = 0x100_0000_01b3n;

/** Returns the checksum of a meta page: FNV-1a 64 of its fields. */
export function metaChecksum(page: Uint8Array): bigint {
  let hash = FNV_OFFSET;
  for (const byte of page.subarray(MetaAt.magic, MetaAt.checksum)) {
    hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * FNV_PRIME);
  }
  return hash;
}

/**
 * The key of a sentinel record in a restored history. etcd's file has the changes at its compaction mark, but not the
 * keys as they were before. So a restored history begins one revision later, and keeps those changes only for a later
 * export to etcd's format. The sentinel, whose empty key etcd cannot have, precedes them. The history drops its oldest
 * records first, so the changes are complete for as long as that record is there.
 */
export const MARK_SENTINEL = "";
