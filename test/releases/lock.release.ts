// The directory lock beside 0.9.0, which writes no record, and 0.10.0, whose records are empty.

import { createRequire } from "node:module";
import { join } from "node:path";
import { pathToFileURL } from "node:url";

import { beforeEach, expect, test } from "vitest";

import { needs } from "../harness/platform.js";
import { scratch } from "../harness/process/nodes.js";
import {
  countWaits,
  flagsOf,
  OTHER_KERNEL,
  OUTSIDE_SANDBOX,
  SANDBOX,
  type PlaceModel,
} from "../harness/process/places.js";
import { sharer } from "../harness/process/sharers.js";
import { Build, current, RELEASE_0_10, RELEASE_0_9 } from "./build.js";

const BUILDS = { "0.9.0": Build.of(RELEASE_0_9), "0.10.0": Build.of(RELEASE_0_10), current };
type Name = keyof typeof BUILDS;

let dataDir: string;

beforeEach(() => {
  needs("linux");
  dataDir = scratch();
});

/** Starts a process that opens the store alone, and checks that it is the `nth` to do so. */
async function start(name: Name, nth: number, place: PlaceModel = {}) {
  const entry = createRequire(join(BUILDS[name].directory, "package.json")).resolve("kvraft/server");
  const code = 'console.log("open"); console.log(await kv.increment("starts")); stay()';
  const options = { server: pathToFileURL(entry).href, flags: flagsOf(place), store: { shared: false } };
  const owner = await sharer(dataDir, code, options);
  expect(await owner.nextLine()).toBe(String(nth));
  return owner;
}

test.for<[Name, Name]>([
  ["0.9.0", "current"],
  ["current", "0.9.0"],
  ["0.10.0", "current"],
  ["current", "0.10.0"],
])("%s keeps out %s, and after a crash each follows the other without a wait", async ([first, second]) => {
  const waits = countWaits(dataDir);
  const owner = await start(first, 1);
  await expect(start(second, 2)).rejects.toThrow(`in use by process ${owner.pid};`);
  await owner.kill();
  await (await start(second, 2)).kill();
  await start(first, 3);
  expect(waits()).toBe(0);
});

test.for<[Name, string, Name, PlaceModel, PlaceModel]>([
  ["0.10.0", "under another kernel", "current", OTHER_KERNEL, { sockets: "refusing" }],
  ["current", "under another kernel", "0.10.0", OTHER_KERNEL, { sockets: "refusing" }],
  ["0.10.0", "in a sandbox", "current", SANDBOX, OUTSIDE_SANDBOX],
])("%s %s answers %s, which waits once after a crash", async ([first, , second, there, here]) => {
  const owner = await start(first, 1, there);
  await expect(start(second, 2, here)).rejects.toThrow(`in use by process ${owner.pid} on linux`);
  await owner.kill();
  const waits = countWaits(dataDir);
  await start(second, 2, here);
  expect(waits()).toBe(1);
});

test("after a reboot, the record that 0.9.0 has left behind causes no wait", async () => {
  const waits = countWaits(dataDir);
  await (await start("current", 1, { bootId: "earlier", type: "ext4" })).kill();
  await (await start("0.9.0", 2)).kill();
  await start("current", 3, { type: "ext4" });
  expect(waits()).toBe(0);
});
