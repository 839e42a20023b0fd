import { decode, encodeBriefly, EncodeError, isWellFormed, utf8Length } from "../runtime/index.js";
import type { Field } from "../storage/index.js";

// A state machine's result may alias its state and change with it, so every result is copied at once.

/**
 * A result as a session caches it: a number as it is, and anything else encoded. Null means that the command was applied or
 * cancelled, but its result is unavailable.
 */
export type Result = number | Uint8Array | null;

/** Arrays nested deeper than this are encoded instead of copied, which also detects circular references. */
const MAX_COPIED_DEPTH = 5;

/** Maximum bytes of results in one reply. A single result may exceed it, because the transport's frame limit is much larger. */
const MAX_REPLY_BYTES = 4 << 20;

const LONG_TEXT = 1024;

/**
 * Returns as many results as fit into a reply, but at least one, and computes at most one more. It stops early once `isEnough`
 * returns true. The client asks again for the rest.
 */
export function firstResults<T>(
  asked: readonly T[],
  answerTo: (one: T, place: number) => Field,
  isEnough?: () => boolean,
): Field[] {
  if (asked.length === 1) return [answerTo(asked[0] as T, 0)];
  const answers: Field[] = [];
  for (let i = 0, bytes = 0; i < asked.length; i++) {
    const answer = answerTo(asked[i] as T, i);
    bytes += mostBytesOf(answer);
    if (i > 0 && bytes > MAX_REPLY_BYTES) break;
    answers.push(answer);
    if (isEnough?.() === true) break;
  }
  return answers;
}

/** Returns an upper bound of the bytes that a value takes in a message. */
function mostBytesOf(value: Field): number {
  let bytes = 9;
  if (typeof value === "string") bytes += value.length < LONG_TEXT ? 3 * value.length : utf8Length(value);
  else if (value instanceof Uint8Array) bytes += value.length;
  else if (Array.isArray(value)) for (const part of value) bytes += mostBytesOf(part);
  return bytes;
}

/** Copies a query's result. Arrays of primitives stay arrays, so that they are encoded only once. @throws EncodeError */
export function copyResult(answer: unknown): Field {
  const copy = copyPlain(answer, 0);
  return copy === undefined ? encodeAnswer(answer) : copy;
}

/** Deep-copies a value. Returns undefined if it holds anything but arrays, strings, numbers, booleans and null. */
function copyPlain(value: unknown, depth: number): Field | undefined {
  if (typeof value === "number" || typeof value === "boolean" || value === null) return value;
  if (typeof value === "string") return isWellFormed(value) ? value : undefined;
  if (!Array.isArray(value) || value.constructor !== Array || depth === MAX_COPIED_DEPTH) return undefined;
  const copy = new Array<Field>(value.length);
  for (let i = 0; i < copy.length; i++) {
    const element = copyPlain(value[i], depth + 1);
    if (element === undefined) return undefined;
    copy[i] = element;
  }
  return copy;
}

function encodeAnswer(answer: unknown): number | Uint8Array {
  return typeof answer === "number" ? answer : new Uint8Array(encodeBriefly(answer, "the answer"));
}

export function decodeResult(answer: unknown): unknown {
  return answer instanceof Uint8Array ? decode(answer) : answer;
}

/** Copies a command's result for the session's cache. Returns null if it cannot be encoded. */
export function keep(answer: unknown): Result {
  try {
    return encodeAnswer(answer);
  } catch (error) {
    if (error instanceof EncodeError) return null;
    throw error;
  }
}

export function bytesOf(answers: readonly Result[]): number {
  let bytes = 0;
  for (const answer of answers) if (answer instanceof Uint8Array) bytes += answer.length;
  return bytes;
}
