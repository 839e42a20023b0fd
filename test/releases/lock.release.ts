// The directory lock beside the latest release.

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
import { current, latest } from "./build.js";

const BUILDS = { latest, current };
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
  ["latest", "current"],
  ["current", "latest"],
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
  ["latest", "under another kernel", "current", OTHER_KERNEL, { sockets: "refusing" }],
  ["current", "under another kernel", "latest", OTHER_KERNEL, { sockets: "refusing" }],
  ["latest", "in a sandbox", "current", SANDBOX, OUTSIDE_SANDBOX],
])("%s %s answers %s, which waits once after a crash", async ([first, , second, there, here]) => {
  const owner = await start(first, 1, there);
  await expect(start(second, 2, here)).rejects.toThrow(`in use by process ${owner.pid} on linux`);
  await owner.kill();
  const waits = countWaits(dataDir);
  await start(second, 2, here);
  expect(waits()).toBe(1);
});
