// Seeded random calls in the form of the JSON gateway, for the comparison with a real etcd.
//
// The calls avoid four faults that are known from etcd 3.4, and that kvraft does not copy:
// - It crashes on an unknown sort target, and on a put that keeps the value or lease of a key that its transaction has
//   deleted.
// - Its sort is stable only for up to twelve keys.
// - With a sort target and a limit but no sort order, it applies the limit before it sorts.
// - A nested delete with the range end "\0" hides other nested deletes from its check for duplicate keys.

import { SeededRandom } from "../../../runtime/index.js";
import { randomKey, randomValue } from "../../harness/contents.js";

export type Body = Record<string, unknown>;
export type Request = readonly [path: string, body: Body];

const fromHex = (hex: string): string => Buffer.from(hex, "hex").toString("base64");
const toBase64 = (content: string | Uint8Array): string => Buffer.from(content).toString("base64");

export const ZERO = fromHex("00");
/** The keys include bytes that are not UTF-8, and characters whose order differs between UTF-8 and UTF-16. */
const KEYS = ["61", "6100", "612f62", "62", "80", "c3a9", "eda080", "efbca1", "f09f9880", "ff", "ffff"].map(fromHex);
/** These recur, so that comparisons of values are sometimes equal. */
const VALUES = ["", "00", "78", "79", "c3a9", "c3", "efbbbf78", "efbca1", "f09f9880", "ff"].map(fromHex);
const LEASES = ["1", "-1", "9007199254740992", "9007199254740993", "9223372036854775807", "-9223372036854775808"];

export class RandomCalls {
  /** The store's revision, which the caller keeps current. */
  revision = 1;
  /** Whether to draw compactions. */
  compacts = true;
  readonly #random: SeededRandom;
  readonly #keys: readonly string[];

  constructor(seed: number) {
    this.#random = new SeededRandom(seed);
    // One more key makes the twelve that etcd sorts stably.
    this.#keys = [...KEYS, toBase64(randomKey(this.#random))];
  }

  next(): Request {
    const n = this.#below(100);
    if (n < 20) return ["kv/put", this.#put()];
    if (n < 42) return ["kv/range", this.#range()];
    if (n < 47) return ["kv/deleterange", this.#delete(0)];
    if (n < 79) return ["kv/txn", this.#safeTxn()];
    if (n < 85) return ["kv/txn", this.#txn(0, true)];
    const ID = this.#oneOf(...LEASES);
    if (n < 91) return ["lease/grant", { ID, TTL: this.#oneOf(900, 900, 86_400_000, 9_000_000_001) }];
    if (n < 93) return ["lease/revoke", { ID }];
    if (n < 96) return ["lease/timetolive", { ID, keys: this.#below(3) > 0 }];
    if (n < 97) return ["lease/keepalive", { ID }];
    if (n < 98 || !this.compacts) return ["lease/leases", {}];
    return ["kv/compaction", { revision: this.#near(), ...this.#sometimes(2, { physical: true }) }];
  }

  #below(n: number): number {
    return this.#random.int(0, n - 1);
  }

  #oneOf<T>(...all: readonly T[]): T {
    return all[this.#below(all.length)] as T;
  }

  #sometimes(oneIn: number, fields: Body): Body {
    return this.#below(oneIn) === 0 ? fields : {};
  }

  /** Returns a revision near the current one, and rarely an extreme one. */
  #near(): number | string {
    if (this.#below(20) === 0) {
      return this.#oneOf<number | string>(-1, 1, "9223372036854775807", "-9223372036854775808");
    }
    return Math.max(0, this.revision + 1 - this.#below(12));
  }

  #key(): string {
    return this.#below(150) === 0 ? "" : this.#oneOf(...this.#keys);
  }

  #span(): Body {
    return { key: this.#key(), ...this.#sometimes(2, { range_end: this.#below(3) === 0 ? ZERO : this.#key() }) };
  }

  #range(): Body {
    const sort = {
      sort_order: this.#oneOf("NONE", "ASCEND", "DESCEND"),
      sort_target: this.#oneOf("KEY", "VERSION", "CREATE", "MOD", "VALUE"),
    };
    const range: Body = {
      ...(this.#below(3) === 0 ? { key: ZERO, range_end: ZERO } : this.#span()),
      ...this.#sometimes(3, { limit: this.#oneOf(-1, 1, 1, 2, 3, 5) }),
      ...this.#sometimes(4, { revision: this.#near() }),
      ...this.#sometimes(2, sort),
      ...this.#sometimes(5, { keys_only: true }),
      ...this.#sometimes(8, { count_only: true }),
      ...this.#sometimes(3, { serializable: true }),
      ...this.#sometimes(5, { [`${this.#oneOf("min", "max")}_mod_revision`]: this.#near() }),
      ...this.#sometimes(5, { [`${this.#oneOf("min", "max")}_create_revision`]: this.#near() }),
    };
    return range["sort_order"] === "NONE" ? { ...range, limit: 0 } : range;
  }

  #put(): Body {
    const value = this.#below(3) === 0 ? this.#oneOf(...VALUES) : toBase64(randomValue(this.#random));
    const lease = this.#oneOf(...LEASES);
    return {
      key: this.#key(),
      ...(this.#below(10) === 0 ? { ignore_value: true, ...this.#sometimes(8, { value }) } : { value }),
      ...this.#sometimes(3, this.#below(4) > 0 ? { lease } : { ignore_lease: true, ...this.#sometimes(8, { lease }) }),
      ...this.#sometimes(2, { prev_kv: true }),
    };
  }

  #delete(depth: number): Body {
    const span = this.#below(3) === 0 ? this.#span() : { key: this.#key() };
    if (depth > 1 && span["range_end"] === ZERO) return this.#delete(depth);
    return { ...span, ...this.#sometimes(2, { prev_kv: true }) };
  }

  #compare(): Body {
    const comparison = this.#oneOf<Body>(
      { target: "VERSION", version: this.#below(4) - 1 },
      { target: "CREATE", create_revision: this.#oneOf(0, this.#near()) },
      { target: "MOD", mod_revision: this.#oneOf(0, this.#near()) },
      { target: "VALUE", value: this.#oneOf(...VALUES) },
      { target: "LEASE", lease: this.#oneOf("0", ...LEASES) },
    );
    return {
      ...this.#span(),
      result: this.#below(20) === 0 ? 9 : this.#oneOf("EQUAL", "GREATER", "LESS", "NOT_EQUAL"),
      ...comparison,
      // The target may be unknown, or may not match the operand.
      ...this.#sometimes(12, { target: this.#oneOf<number | string>(9, "VERSION", "VALUE") }),
    };
  }

  #txn(depth: number, isReadOnly: boolean): Body {
    const some = (max: number, make: () => Body): Body[] => Array.from({ length: this.#below(max + 1) }, make);
    const step = (): Body => {
      const n = this.#below(200);
      if (n === 0) return {};
      if (n < 40 && depth < 2) return { request_txn: this.#txn(depth + 1, isReadOnly) };
      if (n < 100 || isReadOnly) return { request_range: this.#range() };
      return n < 170 ? { request_put: this.#put() } : { request_delete_range: this.#delete(depth + 1) };
    };
    return { compare: some(2, () => this.#compare()), success: some(3, step), failure: some(3, step) };
  }

  #safeTxn(): Body {
    for (;;) {
      const txn = this.#txn(0, false);
      const text = JSON.stringify(txn);
      if (!text.includes("ignore_") || !/"request_delete_range":{[^}]*"range_end":"AA=="/.test(text)) return txn;
    }
  }
}
