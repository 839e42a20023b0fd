// The lab tester's linearizability check, which runs on the clients' recorded operations after a test.

import { checkLinearizable } from "../../../sim/checker/index.js";
import type { HistoryEvent } from "../../../sim/history.js";
import { LabError } from "../lab.js";

/** The operations on one key cannot be put in order. */
export class NotLinearizableError extends LabError {
  /** The key as the history names it. */
  readonly key: string;

  constructor(message: string, key: string) {
    super(message, "linearizable");
    this.key = key;
  }
}

/**
 * Checks a history of gets, puts and appends. In the labs' model no key is absent: each holds "" from the beginning,
 * and a clerk's get cannot tell the two apart. kvraft's checker models absent keys, so the history is given one put of
 * "" for each key before everything else; then "" is what a get may find, and put and append mean the same in both
 * models.
 */
export function assertLinearizable(events: readonly HistoryEvent[]): void {
  const keys = new Set(events.map((event) => event.key));
  const process = events.reduce((highest, event) => Math.max(highest, event.process), 0) + 1;
  const before = (events[0]?.time ?? 0) - 1;
  const created = [...keys].flatMap((key): HistoryEvent[] => [
    { process, type: "invoke", f: "put", key, value: "", time: before },
    { process, type: "ok", f: "put", key, time: before },
  ]);
  assertHistory([...created, ...events]);
}

/**
 * Fails the test unless the history is linearizable. The test also fails if the checker reaches no verdict, although
 * MIT's own tester lets that pass.
 */
export function assertHistory(events: readonly HistoryEvent[]): void {
  const result = checkLinearizable(events);
  if (result.verdict !== "linearizable") {
    const message = `the history of ${events.length} events is ${result.verdict}: ${result.explanation}`;
    throw new NotLinearizableError(message, result.key ?? "");
  }
}
