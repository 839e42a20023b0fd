import { expect, test } from "vitest";

import { oneServer } from "../../../harness/sim/distant-clerks.js";
import { forSeeds } from "../../../harness/sim/seeds.js";

test.each(["<", ">"])("comparing a value with %s is refused, and runs neither branch", (relation) =>
  forSeeds(1, async (runtime) => {
    const clerk = oneServer(runtime).clerk();
    await clerk.put("stock", "5");
    expect(await clerk.compare([["stock", "version", relation, 0]], [])).toMatchObject({ ok: relation === ">" });
    const compared = clerk.compare([["stock", "value", relation, "0"]], [["delete", "stock"]], [["delete", "stock"]]);
    await expect(compared).rejects.toThrow(`cannot test the value of "stock" with "${relation}"`);
    expect(await clerk.get("stock")).toBe("5");
  }),
);

test("the error for an unknown relation recommends only those that work on the field", () =>
  forSeeds(1, async (runtime) => {
    const clerk = oneServer(runtime).clerk();
    await expect(clerk.compare([["stock", "value", ">=" as "=", "1"]], [])).rejects.toThrow('one of "=", "!=", not');
    await expect(clerk.compare([["stock", "version", ">=" as "=", 1]], [])).rejects.toThrow('"<", ">", not');
  }));
