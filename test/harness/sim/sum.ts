import type { StateMachine } from "../../../service/index.js";

/** Adds up numbers, and answers each with the new total. */
export class Sum implements StateMachine<number, number, string, number> {
  total = 0;
  apply(command: number): number {
    this.total += command;
    return this.total;
  }
  query(): number {
    return this.total;
  }
  snapshot(): Uint8Array[] {
    return [Buffer.from(String(this.total))];
  }
  restore([total]: Iterable<Uint8Array>): void {
    this.total = Number(Buffer.from(total!).toString());
  }
}
