// Formats a counterexample of the linearizability checker as text, with one line and one time bar for each operation.

import { describeValue } from "../describe.js";
import { NEVER, type Operation } from "./operations.js";
import type { Counterexample } from "./shrink.js";

/** Maximum number of characters shown of a value. */
const LONGEST_VALUE = 40;
/** Columns between two events of a timeline. */
const STRIDE = 3;

/** An operation and its outcome in words: `put "1"`, `get -> "1"`, `cas "1" → "2" refused`. */
function describe({ f, key, input, output, outcome }: Operation): string {
  const isKnown = outcome === "ok" || outcome === "fail";
  if (f === "txn") return `txn ${describeValue(output ?? input, LONGEST_VALUE)}`;
  const isOfMany = f === "list" || f === "deleterange";
  const asks = f === "get" || f === "read" || f === "delete" || isOfMany;
  const range = isOfMany && (input ?? null) !== null ? ` ${describeValue(input, LONGEST_VALUE)}` : "";
  const call = isOfMany ? `${f} ${key}*${range}` : asks ? f : `${f} ${describeValue(input, LONGEST_VALUE)}`;
  if (f === "cas" && isKnown) return `${call} ${outcome === "ok" ? "swapped" : "refused"}`;
  if (!isKnown || !(asks || f === "putif")) return call;
  const isSilent = f === "delete" && typeof output !== "boolean";
  return `${call} -> ${isSilent ? "done" : describeValue(output, LONGEST_VALUE)}`;
}

export const milliseconds = (ns: number): string => `${(ns / 1e6).toFixed(3)} ms`;

/** The bars of a timeline: one a line, columns by the order of the events, not to scale. */
function bars(operations: readonly Operation[]): string[] {
  const events = operations.flatMap((operation) => [operation.call, operation.ret]).filter((at) => at !== NEVER);
  events.sort((a, b) => a - b);
  const column = (at: number): number => events.indexOf(at) * STRIDE;
  return operations.map((operation) => {
    const start = " ".repeat(column(operation.call));
    if (operation.ret === NEVER) return `${start}|${"-".repeat(events.length * STRIDE - start.length)}  no answer`;
    return `${start}|${"-".repeat(column(operation.ret) - start.length - 1)}|`;
  });
}

/** Formats one line per operation: the process, the operation, its interval, and a note. */
export function timeline(operations: readonly Operation[], noteOf: (operation: Operation) => string): string[] {
  const labels = operations.map((operation) => [`process ${operation.process}`, describe(operation)] as const);
  const width = (column: 0 | 1): number => Math.max(...labels.map((label) => label[column].length));
  const drawn = bars(operations);
  const longest = Math.max(...drawn.map((bar) => bar.length));
  return drawn.map((bar, i) => {
    const [who, what] = labels[i] as readonly [string, string];
    const note = noteOf(operations[i] as Operation);
    const start = `  ${who.padEnd(width(0))}  ${what.padEnd(width(1))}  ${bar.padEnd(longest)}`;
    return (note === "" ? start : `${start}   <- ${note}`).trimEnd();
  });
}

/** The options of a check that its explanation depends on. */
export interface Wording {
  readonly initialValue: string | null;
  readonly formatTime: (time: number) => string;
}

/** Formats the counterexample as a human-readable timeline. */
export function explain(key: string, example: Counterexample, { initialValue, formatTime }: Wording): string {
  const operations = example.steps.map((step) => step.operation);
  const { anchor, culprit } = example;
  const lines = timeline(operations, (operation) =>
    operation === culprit.operation ? "fits nowhere" : operation === anchor?.operation ? "from here" : "",
  );
  const from = formatTime(Math.min(...operations.map((operation) => operation.callTime)));
  const to = formatTime(culprit.operation.returnTime as number);
  const claim =
    operations.length === 1
      ? "this operation cannot have had this outcome"
      : `no order of these ${operations.length} operations explains their outcomes`;
  const text = [
    `Key ${JSON.stringify(key)}: ${claim} (${from} to ${to}).`,
    "",
    ...lines,
    "",
    anchor
      ? `The key's value is known from the operation marked "from here"; it left what it read or wrote.`
      : `The key is ${describeValue(initialValue, LONGEST_VALUE)} at the beginning.`,
  ];
  if (example.freed > 0) {
    const [writes, their] = example.freed === 1 ? ["Another write", "its"] : [`${example.freed} other writes`, "their"];
    text.push(`${writes} cannot explain it either, whatever ${their} time and even if repeated.`);
  }
  if (example.omitted > 0) text.push(`${example.omitted} earlier operations that belong to it are left out.`);
  return text.join("\n");
}
