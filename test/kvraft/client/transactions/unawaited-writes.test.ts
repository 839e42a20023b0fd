// @module-tag slow
//
// Counts of microtasks decide whether a write that a transaction's function has not awaited is part of the commit.
// Programs depend on those counts without knowing, so each case pins the last microtask at which a write commits.

import { describe, expect, test } from "vitest";

import type { Transaction } from "../../../../kvraft/index.js";
import { simulate } from "../../../../sim/index.js";
import { SEED } from "../../../harness/runner/depth.js";
import { oneServer } from "../../../harness/sim/distant-clerks.js";

/** A write that commits after this many microtasks commits after any number. */
const MANY = 20;

/** The read with which the unawaited code begins. It then waits for some microtasks, and writes. */
const STARTS = {
  nothing: () => undefined,
  "a get": (tx: Transaction) => tx.get("stored"),
  "a getJSON": (tx: Transaction) => tx.getJSON("stored"),
  "an entry": (tx: Transaction) => tx.entry("stored"),
  "a list": (tx: Transaction) => tx.list("stored"),
  "a get of a buffered put": (tx: Transaction) => tx.get("buffered"),
  "a getJSON of a buffered put": (tx: Transaction) => tx.getJSON("buffered"),
};

/** How the function ends after it has started the branch. */
const ENDS = {
  "at once": () => undefined,
  "after one microtask": () => Promise.resolve().then(() => {}),
  "after its own buffered get": (tx: Transaction) => tx.get("buffered"),
  "after its own get": (tx: Transaction) => tx.get("stored"),
};

/** Returns the most microtasks after which the branch's write commits, "never" or "always". */
function lastCommitting(start, end, options): Promise<number | string> {
  return simulate({ seed: SEED }, async (runtime) => {
    const clerk = oneServer(runtime).clerk({ warn: () => {} });
    await clerk.put("stored", "1");

    const commits: boolean[] = [];
    for (let microtasks = 0; microtasks <= MANY; microtasks++) {
      const key = `late/${microtasks}`;
      const branch = async (tx: Transaction): Promise<void> => {
        await start(tx);
        for (let i = 0; i < microtasks; i++) await Promise.resolve();
        tx.put(key, "written");
      };

      let outcome;
      await clerk.transaction((tx) => {
        tx.put("buffered", "2");
        outcome = branch(tx).then(
          () => "written",
          (error) => error.message,
        );
        return end(tx);
      }, options);

      // No write is lost in silence: it is stored, or it has thrown.
      const isStored = (await clerk.get(key)) === "written";
      expect(await outcome).toMatch(isStored ? /^written$/ : /^this transaction has ended/);
      commits.push(isStored);
    }

    const firstRefused = commits.indexOf(false);
    if (firstRefused === -1) return "always";
    expect(commits.slice(firstRefused)).not.toContain(true);
    return firstRefused === 0 ? "never" : firstRefused - 1;
  });
}

// Each row has one result for each of `ENDS`.
const WAITING = [
  ["nothing", [6, 7, 9, "always"]],
  ["a get", ["always", "always", "always", 6]],
  ["a getJSON", ["always", "always", "always", 6]],
  ["an entry", ["always", "always", "always", 7]],
  ["a list", ["always", "always", "always", 6]],
  ["a get of a buffered put", ["always", 4, 6, "always"]],
  ["a getJSON of a buffered put", ["always", 4, 6, "always"]],
];
const ENDING_AT_RETURN = [
  ["nothing", [0, 1, 3, "always"]],
  ["a get", ["never", "never", "never", 0]],
  ["a getJSON", ["never", "never", "never", 0]],
  ["an entry", ["never", "never", "never", 1]],
  ["a list", ["never", "never", "never", 0]],
  ["a get of a buffered put", ["never", "never", 0, "always"]],
  ["a getJSON of a buffered put", ["never", "never", 0, "always"]],
];

describe.each([
  ["by default", {}, WAITING],
  ["with a timeout", { timeoutMs: 5000 }, WAITING],
  ["with endAtReturn", { endAtReturn: true }, ENDING_AT_RETURN],
])("%s", (_, options, rows) => {
  test.each(rows)("a write that follows %s commits up to %j microtasks later", async (start, expected) => {
    const results = [];
    for (const end of Object.values(ENDS)) results.push(await lastCommitting(STARTS[start], end, options));
    expect(results).toEqual(expected);
  });
});
