import { describe, expect, test } from "vitest";

import type { Action, ClusterEvent } from "../../../tools/sweep/index.js";
import { at, before, BOTH, run } from "./actions.shared.js";

const lineOf = ({ type, atMs }: ClusterEvent): string => `${type} ${atMs}`;

describe("actions", () => {
  const each: readonly Action[] = [
    { type: "crash", server: 0, power: false },
    { type: "crash", server: 0, power: true, forMs: 300 },
    { type: "cut", links: BOTH },
    { type: "cut", links: BOTH, forMs: 300 },
    { type: "slow", server: 0, byMs: 40 },
    { type: "slowLinks", links: BOTH, byMs: 40, forMs: 500 },
    { type: "operation", client: 1, kind: "append", key: "k0", value: "by hand" },
  ];
  for (const action of each) {
    test(`${JSON.stringify(action)} changes the run from its event on, and the same way each time`, async () => {
      const intervention = at(2000, action);
      const one = await run([intervention]);
      const other = await run([intervention]);
      expect(other.hash).toBe(one.hash);
      expect(one.hash).not.toBe(before.hash);
      const prefix = (events: readonly ClusterEvent[]): string[] => events.slice(0, intervention.seq).map(lineOf);
      expect(prefix(one.events)).toEqual(prefix(before.events));
    });
  }
});
