// The first stage of the linearizability checker: it pairs the events of a history (the record of the clients' calls)
// into operations, each with its invocation and its completion.

import { HistoryError, validateEvent, type HistoryEvent, type HistoryFunction, type HistoryValue } from "../history.js";

/** `ret` of an operation that never returned: it may take effect at any later time, or never. */
export const NEVER = 2 ** 31 - 1;

/** An invocation and its completion. */
export interface Operation {
  readonly process: number;
  readonly f: HistoryFunction;
  readonly key: string;
  /** The argument of the invocation. */
  readonly input: HistoryValue | undefined;
  /**
   * `call` and `ret` are positions among all events in time order. `ret` is NEVER after an info, or without a
   * completion.
   */
  readonly call: number;
  ret: number;
  outcome: "ok" | "fail" | "info" | "missing";
  /** Whether it failed with an `error`. Such a failure says nothing about the store, not even for a cas. */
  hasError: boolean;
  /** The result, if the operation completed with ok. */
  output: HistoryValue | undefined;
  /** Set for a get whose result "" may stand for a missing key. */
  readonly mayBeMissing?: true;
  /** The store's revision, if the result includes it. */
  revision: number | undefined;
  /** Times in ns as the history gives them. */
  readonly callTime: number;
  returnTime: number | null;
}

/**
 * Returns the indexes of the events sorted by time. Events with equal times keep their order in the list. Returns
 * undefined if the list is sorted already.
 */
function inOrderOfTime(history: readonly HistoryEvent[]): readonly number[] | undefined {
  const time = (index: number): number => (history[index] as HistoryEvent).time;
  const indices = history.map((_, index) => index);
  if (indices.every((index) => index === 0 || time(index - 1) <= time(index))) return undefined;
  return indices.sort((a, b) => time(a) - time(b));
}

function complete(operation: Operation, event: HistoryEvent, position: number, where: string): void {
  if (event.f !== operation.f || event.key !== operation.key) {
    const field = event.f !== operation.f ? "f" : "key";
    throw new HistoryError(
      `${where}: ${field} is ${JSON.stringify(event[field])}, but process ${event.process} invoked ` +
        `${operation.f} on ${JSON.stringify(operation.key)}`,
    );
  }
  operation.outcome = event.type as "ok" | "fail" | "info";
  operation.revision = event.revision;
  operation.hasError =
    event.type === "fail" && event.revision === undefined && Boolean((event as { error?: unknown }).error);
  if (event.type !== "info") {
    operation.ret = position;
    operation.returnTime = event.time;
    operation.output = event.value;
  } else if (event.f === "txn") {
    operation.output = event.value ?? operation.input;
  }
}

/**
 * Pairs completions with invocations, in order of invocation. Throws a HistoryError for events that are malformed or do
 * not pair up; `where(i)` names event i in its message.
 */
export function pairOperations(history: readonly HistoryEvent[], where: (index: number) => string): Operation[] {
  for (let i = 0; i < history.length; i++) validateEvent(history[i], where(i));
  const order = inOrderOfTime(history);
  const operations: Operation[] = [];
  const open = new Map<number, Operation>();
  for (let position = 0; position < history.length; position++) {
    const index = order ? (order[position] as number) : position;
    const event = history[index] as HistoryEvent;
    const pending = open.get(event.process);
    if (event.type !== "invoke") {
      if (!pending || pending.outcome === "info") {
        throw new HistoryError(
          `${where(index)}: process ${event.process} has type "${event.type}" without an invocation before it; add the "invoke" or remove this event`,
        );
      }
      complete(pending, event, position, where(index));
      // An info stays open: its process must neither complete again nor invoke.
      if (event.type !== "info") open.delete(event.process);
      continue;
    }
    if (pending) {
      throw new HistoryError(
        `${where(index)}: process ${event.process} invokes ${event.f} while its ${pending.f} of ` +
          `${JSON.stringify(pending.key)} is still open; after an unknown outcome go on under a new process number`,
      );
    }
    // All fields are set at once, so that the many operations of a history share one V8 hidden class.
    const operation: Operation = {
      process: event.process,
      f: event.f,
      key: event.key,
      input: event.value,
      call: position,
      ret: NEVER,
      outcome: "missing",
      hasError: false,
      output: undefined,
      revision: undefined,
      callTime: event.time,
      returnTime: null,
    };
    operations.push(operation);
    open.set(event.process, operation);
  }
  return operations;
}
