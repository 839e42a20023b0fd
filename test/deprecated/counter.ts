import type { StateMachine } from "../../kvraft/index.js";

/**
 * A state machine in the shape of 0.1.0 (format 1). `Buffer.from` accepts a list of parts too, and would restore NaN
 * from it.
 */
export class Counter implements StateMachine<number, number> {
  sum = 0;
  restores = 0;

  apply(n: number): number {
    return (this.sum += n);
  }

  snapshot(): Uint8Array {
    return Buffer.from(String(this.sum));
  }

  restore(bytes: Uint8Array): void {
    this.restores++;
    this.sum = Number(Buffer.from(bytes).toString());
  }
}
