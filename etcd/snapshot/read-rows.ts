// Decodes the rows in the buckets of etcd's database file: keys, leases, users and roles, all in protobuf.

import type { ByteString, Int64, Value } from "../../kvraft/internal.js";
import { Builder, type MessageLimits } from "../wire/decoding.js";
import { decodeProtobuf } from "../wire/protobuf-decode.js";
import { TYPES, typesOf, type Type } from "../wire/schema.js";
import { REVISION_KEY_BYTES, REVISION_SEPARATOR, RevisionKeyAt, TOMBSTONE } from "./format.js";
import { damage } from "./read-file.js";
import type { Row } from "./read-tree.js";

const AUTH_TYPES = typesOf({
  User: "name:string password:key roles:string*",
  Role: "name:string permissions:Permission*",
  Permission: "type key:key range_end:key",
});
const LIMITS: MessageLimits = { bytes: Infinity, elements: 1e6, fields: 4e6, jsonValues: 0 };
/** Higher revisions and versions would soon stop being exact. */
export const MAX_NUMBER = 8e15;

export interface KeyValueRow {
  readonly key: ByteString;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
  readonly value: Value;
  readonly lease: Int64;
}

/** The times are in seconds. `remainingTtl` is 0 unless etcd has written a checkpoint. */
export interface LeaseRow {
  readonly id: Int64;
  readonly ttl: number;
  readonly remainingTtl: number;
}

export const PermissionType = { read: 0, write: 1, readWrite: 2 } as const;

export interface Permission {
  readonly type: number;
  readonly key: ByteString;
  readonly rangeEnd: ByteString;
}

interface UserRow {
  readonly name: string;
  readonly roles: readonly string[];
}

interface RoleRow {
  readonly name: string;
  readonly permissions: readonly Permission[];
}

type Encoded = Pick<Row, "value" | "position">;

function decodeRow(type: Type, { value, position }: Encoded): unknown {
  try {
    return decodeProtobuf(type, new Builder(LIMITS), value, 0, value.length);
  } catch {
    throw damage(`the row at byte ${position} is not a valid ${type.name}`);
  }
}

export const keyValueOf = (row: Encoded): KeyValueRow => decodeRow(TYPES.KeyValue, row) as KeyValueRow;
export const leaseOf = (row: Encoded): LeaseRow => decodeRow(TYPES.StoredLease, row) as LeaseRow;
export const userOf = (row: Encoded): UserRow => decodeRow(AUTH_TYPES.User, row) as UserRow;
export const roleOf = (row: Encoded): RoleRow => decodeRow(AUTH_TYPES.Role, row) as RoleRow;

export const isTombstone = (key: Buffer): boolean =>
  key.length === REVISION_KEY_BYTES + 1 && key[RevisionKeyAt.tombstone] === TOMBSTONE;

/** Returns the main revision in a revision key, which belongs to the row at `position`. @throws EtcdFileError */
export function revisionOf(key: Buffer, position: number): number {
  const isKey = key.length === REVISION_KEY_BYTES || isTombstone(key);
  if (!isKey || key[RevisionKeyAt.separator] !== REVISION_SEPARATOR) {
    throw damage(`the row at byte ${position} has no revision`);
  }
  const revision = Number(key.readBigInt64BE(RevisionKeyAt.revision));
  if (revision < 0 || revision > MAX_NUMBER) throw damage(`the row at byte ${position} has revision ${revision}`);
  return revision;
}
