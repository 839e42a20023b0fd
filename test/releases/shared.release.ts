// From 0.6.0 on, releases share a directory with the current code. Release 0.5.0 only takes turns on it.
import { join } from "node:path";

import { expect, onTestFinished, test } from "vitest";

import type * as Server from "../../server/index.js";
import { Child, RELEASES } from "../../tools/launcher/index.js";
import { ROOT } from "../harness/documents.js";
import { scratch } from "../harness/process/nodes.js";
import { sharer } from "../harness/process/sharers.js";
import { until } from "../harness/waiting.js";
import { Build, current, RELEASE_0_5, RELEASE_0_6, toMixWith } from "./build.js";
import { LIMIT, WAIT_MS } from "./cluster.js";
import { expectSample, readSample, useSample, writeSample } from "./sample.js";
import { Workload } from "./workload.js";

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

/** Starts a process of that build which opens the shared store, counts itself, and closes the store on SIGTERM. */
async function startSharer(build: Build, dataDir: string): Promise<Child> {
  const program = join(ROOT, "test/releases/programs/sharer.mjs");
  const child = new Child(process.execPath, [program, dataDir], { cwd: build.directory });
  onTestFinished(async () => {
    child.signal("SIGKILL");
    await child.ended;
  });
  await until(WAIT_MS, "the process has opened the store", () => child.stdout.includes("ready"));
  return child;
}

const SHARING = toMixWith(RELEASES.slice(RELEASES.indexOf(RELEASE_0_6)));
const PAIRS = SHARING.flatMap((release) => [
  { roles: `a current guest takes over from ${release.name}`, release, owner: Build.of(release), guest: current },
  {
    roles: `a guest of ${release.name} takes over from a current owner`,
    release,
    owner: current,
    guest: Build.of(release),
  },
]);

for (const { roles, release, owner, guest } of PAIRS) {
  test.each(["SIGKILL", "SIGTERM"] as const)(`${roles}, and keeps its writes, watch and lock (%s)`, async (signal) => {
    const dataDir = scratch();
    const first = await startSharer(owner, dataDir);
    await using store = await open(guest, { dataDir, shared: true });
    // An increment on commit or a large transaction would shut out a release that lacks it.
    const { clusterVersion } = release;
    const sample = await writeSample(store, "sample/", clusterVersion >= 5 ? guest : undefined, clusterVersion);
    const view = await readSample(store, sample);
    const workload = await Workload.start({ clerk: store, makeClerk: () => store });
    await workload.progress();

    first.signal(signal);
    expect(await first.ended, first.tail).toBe(signal === "SIGTERM" ? 0 : signal);
    await workload.progress();
    await expectSample(store, sample, view);

    // The former owner's build returns as a guest.
    await using returned = await open(owner, { dataDir, shared: true });
    expect(await returned.increment("sharers", 1, LIMIT)).toBe(2);
    await useSample(returned, sample);
    await workload.finish();
  });
}
