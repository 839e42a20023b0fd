// The value of a dead letter: its task's data, and the last error behind a line break.

import type { DeadLetter } from "./contract.js";
import { idOf, type TaskKey } from "./layout.js";

export function letterOf<T>({ key, state }: TaskKey, value: string): DeadLetter<T> {
  const { json, error } = partsOfLetter(value);
  return { key, id: idOf(state), attempt: state.attempt, error, data: dataOf(json) as T };
}

/** The data has no line break, because `JSON.stringify` escapes them. */
export function partsOfLetter(value: string): { json: string; error: string } {
  const end = value.indexOf("\n");
  return end < 0 ? { json: value, error: "" } : { json: value.slice(0, end), error: value.slice(end + 1) };
}

/** A task that was written by hand may be no JSON. It must not hide the tasks behind it. */
export function dataOf(json: string): unknown {
  try {
    return JSON.parse(json);
  } catch {
    return json;
  }
}
