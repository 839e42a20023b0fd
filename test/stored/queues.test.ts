// @module-tag slow
// Workers go on from the queues that a release has stored. record/queues.ts describes their states.

import { expect, test } from "vitest";

import { openQueue } from "../../queue/index.js";
import { deadLettersOf, tasksOf } from "../queue/story.js";
import { clerkOf, fixturesOf, forEachImage } from "./checks.js";
import { StoredWorld } from "./simulated.js";

/** For each queue, the tasks that run with their attempts, and what remains. */
const OUTCOMES = {
  ready: { runs: { first: 1, second: 1 } },
  delayed: { runs: { soon: 1 }, delayed: 1 },
  running: { runs: { running: 2 } },
  interrupted: { runs: { interrupted: 2 } },
  lost: { runs: { lost: 3 } },
  suspect: { runs: { suspect: 5 } },
  failed: { runs: { failed: 2 } },
  retried: { runs: { retried: 1 } },
  dead: { runs: {}, dead: 1 },
  done: { runs: {} },
};

test.each(fixturesOf("queues"))("$name: each task runs once, waits, or is a dead letter", (fixture) =>
  forEachImage(fixture, (image) =>
    StoredWorld.run(image, async (world) => {
      await world.start();
      const queueOf = (state: string) => openQueue<string>(clerkOf(world), `queues/${state}`);
      for (const state of ["ready", "failed", "retried", "dead", "done"]) {
        expect(await queueOf(state).add("again", { id: `id/${state}` }), `the id of ${state} is known`).toBe(false);
      }

      for (const [state, { runs, ...left }] of Object.entries(OUTCOMES)) {
        const ran = [];
        const worker = queueOf(state).work(({ data, attempt }) => void ran.push([data, attempt]), { onError() {} });
        // A task that is lost again waits for a random time.
        await world.runtime.clock.sleep({ lost: 35_000, suspect: 125_000 }[state] ?? 5000);
        await worker.close();
        expect(ran, state).toEqual(Object.entries(runs));
        expect(await queueOf(state).counts(), state).toEqual({ ready: 0, delayed: 0, running: 0, dead: 0, ...left });
      }
      expect(await deadLettersOf(queueOf("dead"))).toMatchObject([
        { id: "id/dead", data: "dead", attempt: 1, error: "Error: bounced" },
      ]);
    }),
  ),
);

test.each(fixturesOf("steered-queues"))("$name: a pause, the tasks' errors and a removal last", (fixture) =>
  forEachImage(fixture, (image) =>
    StoredWorld.run(image, async (world) => {
      await world.start();
      const queueOf = (state: string) => openQueue<string>(clerkOf(world), `queues/${state}`);
      const errorsOf = async (state: string) => (await tasksOf(queueOf(state))).map(({ error }) => error);
      expect(await errorsOf("failed")).toEqual([expect.stringMatching(/^Error: not sent.*ECONNRESET/s)]);
      expect(await errorsOf("throttled")).toEqual([expect.stringContaining("HTTP 429")]);
      expect(await deadLettersOf(queueOf("refused"))).toMatchObject([
        { id: "id/refused", error: expect.stringContaining("HTTP 410") },
      ]);
      expect(await queueOf("paused").status()).toMatchObject({ paused: true });

      const ran = [];
      for (const state of ["paused", "removed", "failed", "throttled", "refused"]) {
        queueOf(state).work(({ data, failures }) => void ran.push([data, failures]));
      }
      await world.runtime.clock.sleep(5000);
      expect(ran.splice(0)).toEqual([["throttled", 1]]);

      await queueOf("paused").resume();
      await world.runtime.clock.sleep(5000);
      expect(ran).toEqual([["paused", 0]]);
      expect(await queueOf("removed").add("again", { id: "id/removed" })).toBe(true);
    }),
  ),
);
