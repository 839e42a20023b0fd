import { expect, test } from "vitest";

import { SimDisk, simulate } from "../../sim/index.js";
import { SEED } from "../harness/runner/depth.js";

test("a caller may overwrite its Buffer between a write and the sync", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const disk = new SimDisk(runtime);
    const mounted = disk.mount();
    await mounted.makeDirectory("/data");
    const file = await mounted.open("/data/file", "create");
    const bytes = Buffer.from("good");
    await file.write(bytes, 0);
    bytes.fill(0);
    await file.sync();
    expect(Buffer.from(disk.peek("/data/file", "durable")).toString()).toBe("good");
  }));
