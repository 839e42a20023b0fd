// Reports the network partitions of a simulated cluster to a `RunRecorder`, so that the run's HTML page shows them.

import type { RunRecorder } from "./recorder.js";

type Direction = readonly [from: number, to: number];

interface Cut {
  readonly number: number;
  readonly text: string;
  /** The names of its links that have not been healed. */
  readonly links: Set<string>;
}

const nameOf = ([from, to]: Direction): string => `S${from} → S${to}`;

/** Records each cut of links as a fault, which lasts until all of those links have been healed. */
export class CutRecorder {
  readonly #recorder: RunRecorder;
  readonly #open = new Set<Cut>();
  /** The numbers are negative, so that they differ from those that a harness gives to its own faults. */
  #lastNumber = 0;

  constructor(recorder: RunRecorder) {
    this.#recorder = recorder;
  }

  cut(ways: readonly Direction[]): void {
    if (ways.length === 0) return;
    const links = new Set(ways.map(nameOf));
    const names = ways.flatMap(([from, to]) => {
      if (!links.has(nameOf([to, from]))) return nameOf([from, to]);
      return from < to ? `S${from} ↔ S${to}` : [];
    });
    const cut = { number: --this.#lastNumber, text: `partition: ${names.join(", ")} cut`, links };
    const isolated = [...new Set(ways.flat())].filter((server) => ways.every((way) => way.includes(server)));
    this.#open.add(cut);
    this.#recorder.faultBegins(cut.number, "partition", cut.text, isolated);
  }

  /** Notes that a link carries messages again. */
  heal(way: Direction): void {
    for (const cut of this.#open) {
      if (!cut.links.delete(nameOf(way)) || cut.links.size > 0) continue;
      this.#open.delete(cut);
      this.#recorder.faultEnds(cut.number, cut.text);
    }
  }
}
