// Builds the values that simulated clients write, and checks those that they read. Each write in the plan has a unique
// string, such as "2.7;", and `MARK` is its terminator. So a value shows whether an append was repeated, reordered or
// corrupted.

import { MARK, type ClientPlan, type Operation } from "./plan/load.js";
import type { Invariant } from "./invariant-list.js";

/** Stands between the text of a value and its padding. */
const PAD = "~";
const LAST_DIGIT = "9".charCodeAt(0);

/**
 * `text` repeated up to this length. The padding depends only on the operation, so it can be checked without being
 * stored.
 */
function padded(text: string, length: number): string {
  if (length <= text.length) return text;
  const unit = text + PAD;
  return unit.repeat(Math.ceil(length / unit.length)).slice(0, length);
}

const hasMark = ({ value }: Operation): boolean => value.endsWith(MARK);
const textOf = (operation: Operation): string => (hasMark(operation) ? operation.value.slice(0, -1) : operation.value);

/** The value that an operation writes. */
export function valueOf(operation: Operation): string {
  const { bytes, value } = operation;
  return bytes === undefined || !hasMark(operation) ? value : padded(textOf(operation), bytes - 1) + MARK;
}

export interface Written {
  readonly operation: Operation;
  /** The Clerk that wrote the string, and the write's position among its client's operations. */
  readonly clerk: string;
  readonly place: number;
}

type Fail = (rule: Invariant, message: string) => void;

/** Checks the values that clients read: each must consist of strings that the plan writes. */
export class Values {
  readonly #written = new Map<string, Written>();

  constructor(clients: readonly ClientPlan[]) {
    for (const [client, { operations }] of clients.entries()) {
      let clerks = 0;
      for (const [place, operation] of operations.entries()) {
        if (operation.kind === "renew" || operation.kind === "close") {
          clerks++;
        } else {
          this.#written.set(textOf(operation), { operation, clerk: `${client}.${clerks}`, place });
        }
      }
    }
  }

  /** Returns the planned write that has exactly this value, if there is one. */
  writerOf(value: string): Written | undefined {
    if (!value.endsWith(MARK)) return undefined;
    const padAt = value.indexOf(PAD);
    return this.#written.get(value.slice(0, padAt < 0 ? -1 : padAt));
  }

  /** A value without its padding. */
  plain(value: string, fail: Fail): string {
    return value.includes(PAD) ? this.#withoutPadding(value, fail) : value;
  }

  /** Returns the strings of a value without their padding, and calls `fail` for any problem with them. */
  read(value: string, fail: Fail): string {
    const text = this.plain(value, fail);
    const seen = new Set<string>();
    const last = new Map<string, number>();
    const note = (each: string): void => {
      if (seen.has(each)) fail("exactlyOnce", `"${text}": "${each}" is in it twice`);
      seen.add(each);
      const written = this.#written.get(each);
      if (written === undefined) return;
      const { clerk, place } = written;
      if ((last.get(clerk) ?? -1) > place) {
        fail("clerkOrder", `"${text}": "${each}" comes after what was written later`);
      }
      last.set(clerk, place);
    };
    for (const part of text.split(MARK)) {
      // A handwritten plan may write a string without the terminator.
      if (part !== "" && this.#written.has(part)) {
        note(part);
        continue;
      }
      const letters = lettersOf(part);
      for (const letter of letters) note(letter);
      if (part.length > letters.length) note(part.slice(letters.length));
    }
    return text;
  }

  #withoutPadding(value: string, fail: Fail): string {
    const texts = value.split(MARK).map((part) => {
      const letters = lettersOf(part);
      const rest = part.slice(letters.length);
      const at = rest.indexOf(PAD);
      if (at < 0) return part;
      const text = rest.slice(0, at);
      const operation = this.#written.get(text)?.operation;
      if (operation === undefined || padded(text, (operation.bytes ?? 0) - 1) !== rest) {
        fail("valueWhole", `${rest.length} bytes that begin with "${rest.slice(0, 20)}" are not what was written`);
        return part;
      }
      return letters + text;
    });
    return texts.join(MARK);
  }
}

/** One-letter strings have no terminator, so they prefix the next string that has one. */
function lettersOf(part: string): string {
  let count = 0;
  while (part.charCodeAt(count) > LAST_DIGIT) count++;
  return part.slice(0, count);
}
