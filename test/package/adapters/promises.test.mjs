// Transactions work in a program that has replaced the global Promise before it loads kvraft.
import { execFile } from "node:child_process";
import { promisify } from "node:util";

import { expect, test } from "vitest";

test.each(["bluebird", "zone.js"])("a transaction under %s commits all but late writes", async (library) => {
  const { stdout } = await promisify(execFile)(process.execPath, ["apps/replaced-promise.mjs", library]);
  const outcome = { count: "10", lateWrite: "INVALID_ARGUMENT", keys: ["count"] };
  expect(JSON.parse(stdout)).toEqual({
    "an async function": outcome,
    "a chain of then": outcome,
    "a generator": outcome,
  });
});
