import { expect, test } from "vitest";

import { makeRaft } from "../../raft/index.js";
import { SLICE_WORK } from "../../runtime/index.js";
import { mostWorkPerTurn } from "../harness/turns.js";
import { fill, SMALL, times, withServer } from "./paused-entries.shared.js";

test("lists at an earlier revision skip newer keys in slices, before their first row and after it", () =>
  withServer(makeRaft, undefined, async ({ clerk, server }) => {
    const reader = clerk();
    await Promise.all(["f2", "g"].map((key) => reader.put(key, "old")));
    const { revision } = server.status();
    await fill(reader, 20, 1000);
    const keys: string[] = [];
    const most = await mostWorkPerTurn(async () => {
      const lists = await Promise.all(times(4, () => reader.list("", { at: revision })));
      keys.push(...lists.flatMap(({ entries }) => entries.map(({ key }) => key)));
    });
    expect(keys).toEqual(times(4, () => ["f2", "g"]).flat());
    expect(most).toBeLessThan(4 * SLICE_WORK);
  }));

test("a long wait queue is read in slices, and its waiter follows the changes made meanwhile", () =>
  withServer(makeRaft, SMALL, async ({ clerk, runtime }) => {
    const writer = clerk();
    const keysOf = (batch: number) => times(1000, (i) => ["put", `locks/a/${batch}-${i}`, ""] as const);
    await Promise.all(times(12, (batch) => writer.compare([], keysOf(batch))));
    const most = await mostWorkPerTurn(async () => {
      let isHeld = false;
      const locked = clerk()
        .lock("a")
        .then(() => (isHeld = true));
      await writer.deleteRange("locks/a/1-");
      await runtime.clock.sleep(200);
      for (const batch of [0, 2, 3, 4, 5, 6, 7, 8, 9, 10]) await writer.deleteRange(`locks/a/${batch}-`);
      await runtime.clock.sleep(200);
      expect(isHeld).toBe(false);
      await writer.deleteRange("locks/a/11-");
      await locked;
    });
    expect(most).toBeLessThan(SLICE_WORK);
  }));
