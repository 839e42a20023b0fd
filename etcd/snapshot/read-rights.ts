// Converts etcd's permissions, which cover keys and ranges, to the nearest key prefixes, which are all that kvraft's
// permissions can express. A restore from etcd's file uses them to suggest users.

import { isUtf8 } from "node:buffer";

import { fromByteString, type ByteString } from "../../kvraft/internal.js";
import { endOf } from "../rights.js";
import { PermissionType, type Permission } from "./read-rows.js";

export interface NearestRights {
  /** The prefix "" covers all keys. */
  readonly read: readonly string[];
  readonly write: readonly string[];
  /** Single keys, which have become prefixes and so cover more. */
  readonly widened: readonly string[];
  /** Ranges that no prefix of text describes. They are left out, because the prefix around one may cover far more. */
  readonly omitted: readonly (readonly [start: string, end: string])[];
}

/** As the end of a range, it stands for the end of all keys. As its start, it is the first possible key. */
const OPEN = "\0";

function prefixOf({ key, rangeEnd }: Permission): ByteString | undefined {
  if (rangeEnd === OPEN && (key === "" || key === OPEN)) return "";
  const isPrefix = key !== "" && (rangeEnd === "" || rangeEnd === endOf(key));
  return isPrefix && isUtf8(Buffer.from(key, "latin1")) ? key : undefined;
}

/** Drops each prefix that another one covers. */
function widest(prefixes: readonly string[]): string[] {
  const kept: string[] = [];
  for (const prefix of prefixes.toSorted()) {
    if (kept.length === 0 || !prefix.startsWith(kept.at(-1) as string)) kept.push(prefix);
  }
  return kept;
}

export function nearestRights(permissions: readonly Permission[]): NearestRights {
  const read: string[] = [];
  const write: string[] = [];
  const widened: string[] = [];
  const omitted: [string, string][] = [];
  for (const permission of permissions) {
    const { type, key, rangeEnd } = permission;
    const prefix = prefixOf(permission);
    if (prefix === undefined) {
      omitted.push([fromByteString(key), fromByteString(rangeEnd || key + OPEN)]);
      continue;
    }
    const text = fromByteString(prefix);
    if (type === PermissionType.read || type === PermissionType.readWrite) read.push(text);
    if (type === PermissionType.write || type === PermissionType.readWrite) write.push(text);
    if (rangeEnd === "") widened.push(text);
  }
  return { read: widest(read), write: widest(write), widened: [...new Set(widened)], omitted };
}
