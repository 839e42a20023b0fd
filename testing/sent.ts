// Collects what the services (the programs that `cluster.run` starts) send or print. If two runs of a seed differ, the
// first difference in this data points to the cause.

import { crc32 } from "node:zlib";

import type { SimRuntime } from "../sim/internal.js";

const MAX_KEPT = 10_000;
const MAX_KEPT_BYTES = 4096;
/** How many characters are shown on each side of a difference. */
const CONTEXT = 40;

export class Sent {
  readonly #runtime: SimRuntime;
  readonly #kept: { readonly name: string; readonly text: string }[] = [];

  constructor(runtime: SimRuntime) {
    this.#runtime = runtime;
  }

  /** Mixes the data into the run's hash. */
  add(name: string, data: Uint8Array | string): void {
    this.#runtime.note(crc32(data));
    if (this.#kept.length === MAX_KEPT) return;
    const start = data.slice(0, MAX_KEPT_BYTES);
    this.#kept.push({ name, text: typeof start === "string" ? start : Buffer.from(start).toString("latin1") });
  }

  /** Describes the first data in which the two runs differ. Returns no lines if there is none. */
  differenceTo(other: Sent): string[] {
    const index = this.#kept.findIndex(({ text }, i) => text !== (other.#kept[i]?.text ?? text));
    const first = this.#kept[index];
    const second = other.#kept[index];
    if (first === undefined || second === undefined) return [];
    let at = 0;
    while (first.text[at] === second.text[at]) at++;
    const show = ({ name, text }: typeof first): string =>
      `${name}: ${JSON.stringify(text.slice(Math.max(0, at - CONTEXT), at + CONTEXT))}`;
    return ["The first difference in what a service has sent or printed:", `  ${show(first)}`, `  ${show(second)}`];
  }
}
