// @module-tag slow

import { expect } from "vitest";

import { SeededRandom } from "../../runtime/index.js";
import { byDepth, SEED } from "../harness/runner/depth.js";
import { expectAnswers, forEachImage, testEachKind } from "./checks.js";
import { FIXTURES, type Image } from "./fixture.js";
import { StoredWorld, type StoredMachine } from "./simulated.js";

/** A node saves what follows from its upgrade, such as the cluster's identity, within this time. */
const SETTLE_MS = 1000;
const RESTART_MS = 50;
/** The number of crash points of each image. A deep run tries all. */
const POINTS = byDepth(1, Infinity);

/** Resolves to the most disk operations that a machine needs for the upgrade. */
function countOperations(image: Image): Promise<number> {
  return StoredWorld.run(image, async (world) => {
    const before = world.machines.map(({ disk }) => disk.operations);
    await world.start();
    await world.untilUpgraded();
    await world.runtime.clock.sleep(SETTLE_MS);
    return Math.max(...world.machines.map(({ disk }, i) => disk.operations - before[i]!));
  });
}

/** Each machine loses power, or its process is killed, in its disk operation with this number. */
function crashAt(image: Image, operation: number): Promise<void> {
  return StoredWorld.run(image, async (world) => {
    const { clock, random } = world.runtime;
    let crashes = 0;
    const plan = (machine: StoredMachine): void => {
      const losesPower = random.next() < 0.75;
      machine.disk.haltAfter(operation, losesPower ? "losePower" : "killProcess", () => {
        crashes++;
        machine.crash(losesPower);
        clock.setTimeout(() => machine.start(), RESTART_MS);
      });
    };
    world.machines.forEach(plan);
    await world.start();
    await world.untilUpgraded();
    await clock.sleep(SETTLE_MS);
    expect(crashes, `crashes at operation ${operation}`).toBeGreaterThan(0);

    // A machine that needs fewer operations would crash during the check.
    for (const { disk } of world.machines) disk.haltAfter(Infinity, "killProcess", () => {});
    await world.until(() => world.machines.every(({ isUpgraded }) => isUpgraded));
    await expectAnswers(world).catch((error: Error) => {
      throw Object.assign(error, { message: `after a crash at operation ${operation}: ${error.message}` });
    });
  });
}

testEachKind(
  FIXTURES.filter(({ kind }) => kind !== "damaged-text"),
  "$name opens whole after a crash at a disk operation of its upgrade",
  (fixture) => {
    const random = new SeededRandom(SEED * FIXTURES.length + FIXTURES.indexOf(fixture));
    return forEachImage(fixture, async (image) => {
      const count = await countOperations(image);
      const step = Math.max(1, Math.floor(count / POINTS));
      for (let operation = random.int(1, step); operation <= count; operation += step) await crashAt(image, operation);
    });
  },
);
