import { expect, test } from "vitest";

import { oneServer } from "../../../harness/sim/distant-clerks.js";
import { forSeeds } from "../../../harness/sim/seeds.js";

test.each(["<", ">"])("comparing a value with %s is false, and warns once", (relation) =>
  forSeeds(1, async (runtime) => {
    const warnings: string[] = [];
    const clerk = oneServer(runtime).clerk({ warn: (message) => warnings.push(message) });
    await clerk.put("stock", "5");
    await clerk.compare([["stock", "version", relation as "<", 0]], []);
    await clerk.compare([["stock", "value", "!=", "0"]], []);
    expect(warnings).toEqual([]);
    for (const operand of ["0", "9"]) {
      expect(await clerk.compare([["stock", "value", relation as "=", operand]], [])).toMatchObject({ ok: false });
    }
    expect(warnings).toEqual([expect.stringContaining(`"stock" with "${relation}", which is always false`)]);
  }),
);

test("the error for an unknown relation recommends only those that work on the field", () =>
  forSeeds(1, async (runtime) => {
    const clerk = oneServer(runtime).clerk();
    await expect(clerk.compare([["stock", "value", ">=" as "=", "1"]], [])).rejects.toThrow('one of "=", "!=", not');
    await expect(clerk.compare([["stock", "version", ">=" as "=", 1]], [])).rejects.toThrow('"<", ">", not');
  }));
