import { HeapTooSmallError } from "../../runtime/index.js";
import { StateMachineError } from "../errors.js";

/** Wraps what the state machine has thrown in a StateMachineError. A lack of heap keeps its own error. */
export function failed(what: string, cause: unknown): Error {
  if (cause instanceof HeapTooSmallError) return cause;
  const why = cause instanceof Error ? cause.message : String(cause);
  return new StateMachineError(`the state machine failed to ${what}: ${why}`, cause);
}
