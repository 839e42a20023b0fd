// @module-tag quick

import { describe, expect, test } from "vitest";

import { inspect, type DurableStorage } from "../../storage/index.js";
import { inWorld, save, SEGMENT, texts, write, type World } from "./world.js";

describe("sealing", () => {
  const flipLast = async (world: World): Promise<void> =>
    world.machine.flipBit(SEGMENT, Buffer.from(await world.machine.mount().read(SEGMENT)).indexOf("last"), 0);
  const ends: Record<string, (world: World, storage: DurableStorage) => Promise<unknown>> = {
    "an idle period": (world) => world.runtime.clock.sleep(250),
    "a clean close": (_, storage) => storage.close(),
    "a restart": (world) => world.reopen().then(() => world.runtime.clock.sleep(250)),
  };

  test.each(Object.entries(ends))("after %s, damage in the last write is not taken for a torn tail", (_, end) =>
    inWorld(async (world) => {
      const storage = await world.open();
      await save(storage, write(1, "last"));
      const unsealed = async () => (await inspect("/data", world.machine.mount())).unsealed;
      expect(await unsealed()).toMatchObject({ file: "wal-0000000000000001.log" });
      await end(world, storage);
      expect(await unsealed()).toBe(null);
      await flipLast(world);
      await expect(world.reopen()).rejects.toMatchObject({ code: "CORRUPT_LOG" });
    }),
  );

  test("a busy log and a sealed one get no seal, and a torn seal loses nothing", () =>
    inWorld(async (world) => {
      const storage = await world.open();
      for (let index = 1; index <= 5; index++) {
        await save(storage, write(index, "x"));
        await world.runtime.clock.sleep(150);
      }
      await world.runtime.clock.sleep(5000);
      await storage.close();
      await (await world.open()).close();
      const [{ records, bytes }] = (await inspect("/data", world.machine.mount())).segments;
      expect(records).toBe(1 + 5 + 1);
      world.machine.flipBit(SEGMENT, bytes - 8, 0);
      const again = await world.reopen();
      expect(again.recovery.cut).toMatchObject({ bytes: 24 });
      expect(texts(again)).toHaveLength(5);
    }));
});
