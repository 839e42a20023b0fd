// The error with which the lab tester fails a test.

import type { Guarantee } from "./guarantees.js";

/** A check of a lab test did not hold. */
export class LabError extends Error {
  override name = "LabError";
  /** The guarantee that the implementation has violated. */
  readonly broken: Guarantee | undefined;
  /** What the failed check knows about the cause. It replaces the hints that are derived from the journal. */
  readonly hint: string | undefined;
  /** Lines about the state of the run that reports print below the message, such as a shard's owners. */
  readonly details: string[] = [];

  constructor(message: string, broken?: Guarantee, options?: ErrorOptions & { readonly hint?: string }) {
    super(message, options);
    this.broken = broken;
    this.hint = options?.hint;
  }
}
