// Encodes and decodes the two forms in which snapshots store a lease: a *row*, or a packed *record* in a page.

import type { Int64 } from "../../etcd-commands.js";
import { MAX_PACKED_KEY, type RecordFormat } from "../tree/records.js";
import type { Epoch } from "./epoch.js";
import type { LeaseTerms } from "./granted.js";

// ---- rows -----------------------------------------------------------------------------------------------------------

/** `start` is an encoded epoch. */
export type LeaseRow = readonly [id: Int64, ttlMs: number, isDedicated: boolean, start: number, owner: string | null];

// An epoch is stored as one number:
//
//     0 and above    a start on the lease clock
//     -1 to -3       a state before such a start
//     -4 and below   a start on the TTL clock, subtracted from -4, so 100 becomes -104
const NOT_STARTED = ["fresh", "closing", "renewing"] as const;
const TTL_CLOCK_ORIGIN = -4;

function encodeEpoch({ state, startMs }: Epoch): number {
  if (state === "onLeaseClock") return startMs;
  if (state === "onTtlClock") return TTL_CLOCK_ORIGIN - startMs;
  return -1 - NOT_STARTED.indexOf(state);
}

function decodeEpoch(start: number): Epoch {
  if (start >= 0) return { state: "onLeaseClock", startMs: start };
  if (start <= TTL_CLOCK_ORIGIN) return { state: "onTtlClock", startMs: TTL_CLOCK_ORIGIN - start };
  return { state: NOT_STARTED[-1 - start] as Epoch["state"], startMs: 0 };
}

export function encodeLeaseRow({ id, ttlMs, isDedicated, owner }: LeaseTerms, epoch: Epoch): LeaseRow {
  return [id, ttlMs, isDedicated, encodeEpoch(epoch), owner ?? null];
}

/** A row of cluster version 1 has only the first three cells, so its lease gets its full TTL again. */
export function decodeLeaseRow([id, ttlMs, isDedicated, start, owner]: LeaseRow): { terms: LeaseTerms; epoch: Epoch } {
  const epoch: Epoch = start === undefined ? { state: "renewing", startMs: 0 } : decodeEpoch(start);
  return { terms: { id, ttlMs, isDedicated, owner: owner ?? undefined }, epoch };
}

// ---- records --------------------------------------------------------------------------------------------------------

/** The lease of a key with a TTL. It is dedicated to that key, has no owner, and counts by the TTL clock. */
export interface PackedLease {
  readonly id: number;
  readonly ttlMs: number;
  readonly startMs: number;
  /** Null if the lease has no key, several, or a reference to a long one (../key-refs.ts). */
  readonly itemKey: string | null;
}

/**
 * A `PackedLease` under the names by which the B+tree indexes any record: the id is its `key`, the TTL its `version`,
 * and the start its `modified`.
 */
export interface LeaseRecord {
  readonly key: string;
  readonly version: number;
  readonly modified: number;
  readonly itemKey: string | null;
}

export function encodeLeaseRecord({ id, ttlMs, startMs, itemKey }: PackedLease): LeaseRecord {
  return { key: keyOfId(id), version: ttlMs, modified: startMs, itemKey };
}

export function decodeLeaseRecord({ key, version, modified, itemKey }: LeaseRecord): PackedLease {
  return { id: idOfKey(key), ttlMs: version, startMs: modified, itemKey };
}

export const LEASE_RECORD: RecordFormat<LeaseRecord> = {
  fits({ key, itemKey }) {
    return key.length === ID_BYTES && isPackedId(idOfKey(key)) && (itemKey?.length ?? 0) <= MAX_PACKED_KEY;
  },
  write({ version, modified, itemKey }, output) {
    output.number(version);
    output.number(modified);
    output.number(Number(itemKey !== null));
    output.latin1(itemKey ?? "");
  },
  read(key, input) {
    const version = input.number();
    const modified = input.number();
    return { key, version, modified, itemKey: input.number() === 0 ? null : input.latin1() };
  },
};

/** A record's key is the id in this many big-endian bytes, so that the tree sorts by id. */
const ID_BYTES = 7;

export function keyOfId(id: number): string {
  const high = Math.floor(id / 2 ** 32);
  const low = id >>> 0;
  return String.fromCharCode(
    high >>> 16,
    byte(high >>> 8),
    byte(high),
    low >>> 24,
    byte(low >>> 16),
    byte(low >>> 8),
    byte(low),
  );
}

const byte = (bits: number): number => bits & 0xff;

function idOfKey(key: string): number {
  let id = 0;
  for (let i = 0; i < key.length; i++) id = id * 256 + key.charCodeAt(i);
  return id;
}

export const isPackedId = (id: Int64): id is number => Number.isSafeInteger(id) && id > 0;
