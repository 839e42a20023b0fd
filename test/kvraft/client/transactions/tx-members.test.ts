// Programs wrap a `tx` to trace it, so its members must stay where a release had them.

import { expect, test } from "vitest";

import { simulate } from "../../../../sim/index.js";
import { SEED } from "../../../harness/runner/depth.js";
import { oneServer } from "../../../harness/sim/distant-clerks.js";

const METHODS = ["get", "getJSON", "entry", "list", "put", "putJSON", "delete"];

test("a tx shows its members through a spread, a proxy and its direct prototype", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const clerk = oneServer(runtime).clerk({});
    const tx = await clerk.transaction((given) => given);

    expect(Object.keys(tx)).toEqual(["hasConflict", ...METHODS]);
    expect(new Proxy(tx, {})).toHaveProperty("hasConflict", false);
    const inherited = Object.getOwnPropertyNames(Object.getPrototypeOf(tx));
    expect(inherited.toSorted()).toEqual(["constructor", "run", "commit", "end", ...METHODS].toSorted());
  }));
