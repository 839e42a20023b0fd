// The JSON lines of `kvraft export`: a header, one line for each key, and an end mark with their number. The header
// promises the end mark, so a file that was cut off is noticed. A file that a person or another program has written
// needs neither. An import also takes the output of `kvraft list --json`, which is one line with all its entries.

import { isLockKey } from "../../../kvraft/client/locks/reserved-keys.js";
import { isTtl, MAX_TTL_MS } from "../../../kvraft/commands.js";
import { keyFromBytes, keyToBytes, type Value } from "../../../kvraft/internal.js";
import { formatTimeOfDay, InvalidArgumentError, isWellFormed, visible } from "../../../runtime/index.js";
import { fieldOf } from "../keys/cells.js";
import { decodeBytes } from "../value.js";
import { objectOf, type Fields } from "./json-line.js";

const FORMAT = 1;

/** One key. An export gives the time of its expiry, so that neither a late nor a repeated import extends its life. */
export interface KeyRecord {
  readonly key: string;
  readonly value: Value;
  readonly expiresAtMs?: number;
  readonly ttlMs?: number;
  /**
   * Set if `kvraft list` shows that the key belongs to a lock or a lease. An import skips such a key. Its holder would
   * neither renew nor release it in another store.
   */
  readonly isHeld?: true;
}

export const headerLine = (): string => `${JSON.stringify({ kvraftExport: FORMAT })}\n`;
export const endLine = (keys: number): string => `${JSON.stringify({ end: true, keys })}\n`;

/** The characters that stand for the bytes of a key that is not UTF-8. */
const ESCAPED_BYTE = /[\u{10fe80}-\u{10feff}]/u;

export function recordLine({ key, value, expiresAtMs }: KeyRecord): string {
  const name = ESCAPED_BYTE.test(key) ? { keyBase64: Buffer.from(keyToBytes(key)).toString("base64") } : { key };
  const expiresAt = expiresAtMs === undefined ? undefined : formatTimeOfDay(expiresAtMs);
  return `${visible(JSON.stringify({ ...name, ...fieldOf(value), expiresAt }))}\n`;
}

const FIELDS = ["key", "keyBase64", "value", "base64", "expiresAt", "ttlMs"];
/**
 * The entries of `kvraft list --json` have these fields too. An import ignores them, because the store assigns its own.
 */
const IGNORED = ["version", "created", "modified"];
/** Without a zone, the time would depend on the machine that imports it. */
const TIME = /^(\d{4}-\d\d-\d\d)[T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:?\d\d)$/;

/** Parses the lines of one input in order. Its methods throw InvalidArgumentError, without the number of the line. */
export class RecordParser {
  /** The keys since the header, or null outside of an export. */
  #keys: number | null = null;
  #isEmpty = true;

  /** Returns the keys of a line. */
  parse(line: string): KeyRecord[] {
    const text = line.trim();
    if (text === "") return [];
    const fields = objectOf(text);
    this.#isEmpty = false;
    if ("kvraftExport" in fields) {
      this.#begin(fields["kvraftExport"]);
    } else if (fields["end"] === true && "keys" in fields) {
      this.#end(fields["keys"]);
    } else {
      const { entries } = fields;
      const records = Array.isArray(entries) ? entries.map(listedRecordOf) : [exportedRecordOf(fields)];
      if (this.#keys !== null) this.#keys += records.length;
      return records;
    }
    return [];
  }

  /** Checks that the input may end here. */
  finish(): void {
    if (this.#isEmpty) throw new InvalidArgumentError("the input is empty; check the command that has written it");
    this.#refuseOpenExport();
  }

  #refuseOpenExport(): void {
    if (this.#keys !== null) {
      throw new InvalidArgumentError("the export is cut off before its end mark; export it again");
    }
  }

  #begin(format: unknown): void {
    this.#refuseOpenExport();
    if (format !== FORMAT) {
      throw new InvalidArgumentError(
        `the export has format ${shown(format)}; import it with the release that wrote it`,
      );
    }
    this.#keys = 0;
  }

  #end(keys: unknown): void {
    const found = this.#keys;
    this.#keys = null;
    if (found === keys) return;
    const what = found === null ? "has no header before it" : `counts ${shown(keys)} keys, but there are ${found}`;
    throw new InvalidArgumentError(
      `the end mark ${what}; export it again, or if you have edited the file, remove its header and end mark`,
    );
  }
}

const shown = (value: unknown): string => JSON.stringify(value).slice(0, 60);

function recordOf(fields: Fields): KeyRecord {
  const unknown = Object.keys(fields).find((name) => !FIELDS.includes(name) && !IGNORED.includes(name));
  if (unknown !== undefined) {
    throw new InvalidArgumentError(`unknown field ${shown(unknown)}; the fields are ${FIELDS.join(", ")}`);
  }
  const key = textOrBytes(fields, "key", "keyBase64");
  const value = textOrBytes(fields, "value", "base64");
  return { key: typeof key === "string" ? key : keyFromBytes(key), value, ...lifetimeOf(fields) };
}

/** An export leaves out the keys of a lock's holders. So a key in a wait queue is data, which must not be skipped. */
function exportedRecordOf(fields: Fields): KeyRecord {
  const record = recordOf(fields);
  if (!isLockKey(record.key)) return record;
  throw new InvalidArgumentError(
    `the key ${shown(record.key)} would block a lock or a job; rename it in the file, or remove its line`,
  );
}

/**
 * Converts an entry of `kvraft list --json`. With `--with-ttl`, its `ttlMs` is the full TTL, of which only
 * `remainingMs` is left.
 */
function listedRecordOf(entry: unknown, index: number): KeyRecord {
  if (typeof entry !== "object" || entry === null || !("value" in entry || "base64" in entry)) {
    throw new InvalidArgumentError(`entry ${index + 1} has no value; list the keys without --keys-only`);
  }
  const { lease, ttlMs, remainingMs = ttlMs, ...fields } = entry as Fields;
  const record = recordOf(fields);
  if (lease !== undefined || isLockKey(record.key)) return { ...record, isHeld: true };
  return { ...record, ...(remainingMs === 0 ? { ttlMs: 0 } : lifetimeOf({ ttlMs: remainingMs })) };
}

function textOrBytes(fields: Fields, textField: string, bytesField: string): Value {
  const [name, second] = [textField, bytesField].filter((each) => (fields[each] ?? null) !== null);
  if (name === undefined || second !== undefined) {
    throw new InvalidArgumentError(`give exactly one of "${textField}" and "${bytesField}"`);
  }
  const text = fields[name];
  if (typeof text !== "string") throw new InvalidArgumentError(`"${name}" is not a string; put it in quotes`);
  if (name === bytesField) return decodeBytes("base64", text, `"${name}"`);
  if (isWellFormed(text)) return text;
  throw new InvalidArgumentError(`"${name}" has half of a surrogate pair; give bytes as "${bytesField}"`);
}

function lifetimeOf({ expiresAt = null, ttlMs = null }: Fields): Pick<KeyRecord, "expiresAtMs" | "ttlMs"> {
  if (ttlMs !== null) {
    if (expiresAt !== null) throw new InvalidArgumentError('give only one of "expiresAt" and "ttlMs"');
    if (isTtl(ttlMs)) return { ttlMs: ttlMs as number };
    throw new InvalidArgumentError(`"ttlMs" must be an integer from 1 to ${MAX_TTL_MS}, not ${shown(ttlMs)}`);
  }
  if (expiresAt === null) return {};
  const expiresAtMs = typeof expiresAt === "string" ? timeOf(expiresAt) : NaN;
  if (!Number.isNaN(expiresAtMs)) return { expiresAtMs };
  throw new InvalidArgumentError(`"expiresAt" must be a time such as "2030-01-31T12:00:00Z", not ${shown(expiresAt)}`);
}

/** Returns NaN for an invalid time. `Date.parse` alone would turn 31 February into a day of March. */
function timeOf(text: string): number {
  const [, date] = TIME.exec(text) ?? [];
  return date !== undefined && new Date(`${date}T00:00Z`).toJSON()?.startsWith(date) ? Date.parse(text) : NaN;
}
