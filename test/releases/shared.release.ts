// Release 0.5.0 does not share a directory, but takes turns on it with processes that do.
import { expect, test } from "vitest";

import type * as Server from "../../server/index.js";
import { scratch } from "../harness/process/nodes.js";
import { sharer } from "../harness/process/sharers.js";
import { Build, current, RELEASE_0_5 } from "./build.js";

const previous = Build.of(RELEASE_0_5);
const open = (build: Build, options: Server.StoreOptions): Promise<Server.Store> =>
  (build.load("kvraft/server") as typeof Server).openStore(options);

test("a shared store is refused while 0.5.0 has the directory, and then opens its data", async () => {
  const dataDir = scratch();
  await using old = await open(previous, { dataDir });
  await old.put("k", "v");
  await expect(open(current, { dataDir, shared: true })).rejects.toMatchObject({ code: "DIRECTORY_LOCKED" });
  await old.close();
  await using shared = await open(current, { dataDir, shared: true });
  expect(await shared.get("k")).toBe("v");
});

test("0.5.0 is refused while an owner lives, and then keeps its data and its lock", async () => {
  const dataDir = scratch();
  const owner = await sharer(dataDir, 'await kv.increment("n"); await kv.lock("held", { ttlMs: 600_000 }); stay()');
  await expect(open(previous, { dataDir })).rejects.toMatchObject({ code: "DIRECTORY_LOCKED" });
  await owner.kill();
  expect((await previous.run("inspect", dataDir)).exit).toBe(0);

  await using old = await open(previous, { dataDir });
  expect([await old.increment("n"), await old.tryLock("held")]).toEqual([2, null]);
  await old.close();
  await using shared = await open(current, { dataDir, shared: true });
  expect([await shared.increment("n"), await shared.tryLock("held")]).toEqual([3, null]);
});
