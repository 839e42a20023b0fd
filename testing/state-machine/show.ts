// Shows values, and how two replicas differ, in a report of `checkStateMachine`.

import { isUtf8 } from "node:buffer";
import { inspect } from "node:util";

import { visible } from "../../runtime/index.js";

/** What one replica has given as a result, an answer or a snapshot. */
export interface Observation {
  readonly replica: string;
  /** The value that is compared. For a snapshot, that is the digest of its chunks. */
  readonly value: unknown;
  readonly chunks: readonly Uint8Array[] | undefined;
}

/** How many characters an excerpt has on each side of a difference. */
const CONTEXT_LENGTH = 30;

export const show = (value: unknown): string =>
  visible(inspect(value, { depth: 5, breakLength: Infinity, compact: true, maxArrayLength: 20, maxStringLength: 100 }));

/** Returns a phrase such as "is 1 on A, but 2 on B". Snapshots that are text are shown where they first differ. */
export function describeDifference(one: Observation, other: Observation): string {
  const contrast = (value: unknown, otherValue: unknown): string =>
    `${show(value)} on ${one.replica}, but ${show(otherValue)} on ${other.replica}`;
  const text = charactersOf(one);
  const otherText = charactersOf(other);
  if (text === undefined || otherText === undefined) return `is ${contrast(one.value, other.value)}`;

  let at = 0;
  while (at < text.length && text[at] === otherText[at]) at++;
  return `first differs at character ${at + 1}: ${contrast(excerptOf(text, at), excerptOf(otherText, at))}`;
}

/** Returns the characters of a snapshot that is text, which means UTF-8 without a zero byte. */
function charactersOf({ chunks }: Observation): string[] | undefined {
  if (chunks === undefined) return undefined;
  const bytes = Buffer.concat(chunks);
  return isUtf8(bytes) && !bytes.includes(0) ? Array.from(bytes.toString()) : undefined;
}

function excerptOf(characters: readonly string[], at: number): string {
  const start = Math.max(0, at - CONTEXT_LENGTH);
  const end = at + CONTEXT_LENGTH;
  return `${start > 0 ? "…" : ""}${characters.slice(start, end).join("")}${end < characters.length ? "…" : ""}`;
}
