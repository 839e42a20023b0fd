import { expect, test } from "vitest";

import { encodeFrames } from "../../storage/format.js";
import { encodeArrival } from "../../storage/log/records.js";
import { change, inWorld, save, SEGMENT, snapshotAt, write } from "./world.js";

/** The record that confirms a snapshot's installation. */
const ARRIVAL_BYTES = encodeFrames([encodeArrival()], { position: 0, syncedEnd: 0, salt: 0 }, () => 0).length;

test.each([false, true])(
  "the loss of an installed snapshot is detected; crash right after the installation: %s",
  (crashed) =>
    inWorld(async (world) => {
      const storage = await world.open();
      await save(storage, write(1, "a", "b"));
      await save(storage, change({ snapshot: snapshotAt(5), isInstalled: true, truncateFrom: 6 }));
      // Killed, not closed: a seal would confirm the installation just as well.
      world.machine.killProcess();
      if (crashed) {
        const log = await world.machine.mount().open(SEGMENT, "existing");
        await log.truncate((await log.size()) - ARRIVAL_BYTES);
        await log.close();
        const again = await world.open();
        expect(again.load().snapshot?.index).toBe(5);
        world.machine.killProcess();
      }
      await world.machine.mount().remove("/data/snapshot-0000000000000005.data");
      await expect(world.open()).rejects.toMatchObject({
        code: "CORRUPT_LOG",
        message: expect.stringMatching(/after a snapshot up to 5, but there is none/) as string,
      });
    }),
);

test.each(["losePower", "killProcess"] as const)(
  "a snapshot is never installed without the term that came with it, wherever %s strikes",
  async (how) => {
    const outcomes = new Set<string>();
    for (let operations = 1; !outcomes.has("no crash"); operations++) {
      await inWorld(async (world) => {
        const storage = await world.open();
        await save(storage, { ...write(1, "a"), hardState: [4] });
        const hasCrashed = await new Promise<boolean>((resolve) => {
          world.machine.haltAfter(operations, how, () => resolve(true));
          storage.write(change({ hardState: [10], snapshot: snapshotAt(5), isInstalled: true, truncateFrom: 6 }), () =>
            resolve(false),
          );
        });
        if (!hasCrashed) return void outcomes.add("no crash");
        const { hardState, snapshot } = (await world.open()).load();
        outcomes.add(snapshot === null ? "no snapshot" : `a snapshot in term ${Number(hardState[0])}`);
      });
    }
    expect([...outcomes]).toEqual(["no snapshot", "a snapshot in term 10", "no crash"]);
  },
);
