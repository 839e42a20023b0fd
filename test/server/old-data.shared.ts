import { cpSync, readFileSync } from "node:fs";
import { join } from "node:path";

import { ROOT } from "../harness/documents.js";
import { freePorts, scratch } from "../harness/process/nodes.js";

// test/fixtures/0.1 holds the data directories of three clusters that version 0.1.0 wrote: a store and a state machine on each
// engine, and groups with callbacks. All have a snapshot followed by a log, several terms, and open sessions.

const OLD = `${ROOT}test/fixtures/0.1`;
export const IDS = [3, 5, 9];

/** A copy of the old directory, and addresses for its nodes. */
export async function copyOf(name: string) {
  const dataDir = scratch();
  cpSync(join(OLD, name), dataDir, { recursive: true });
  const ports = await freePorts(IDS.length);
  const nodes = IDS.map((id, i) => ({ id, host: "127.0.0.1", port: ports[i] as number }));
  const expected: unknown = JSON.parse(readFileSync(join(OLD, `${name}.json`), "utf8"));
  return { dataDir, nodes, expected, common: { clusterId: "old", timeout: 300, learningInterval: 50 } };
}

/** Counts and adds up numbers. */
export class Sum {
  #count = 0;
  #total = 0;

  apply(value: number): readonly number[] {
    this.#total += value;
    return [++this.#count, this.#total];
  }

  query(): number {
    return this.#total;
  }

  snapshot(): Uint8Array[] {
    return [Buffer.from(JSON.stringify([this.#count, this.#total]))];
  }

  restore([state]: Iterable<Uint8Array>): void {
    [this.#count, this.#total] = JSON.parse(Buffer.from(state!).toString()) as [number, number];
  }
}
