// @module-tag slow

// On Node 25.4 or later, releases 0.3.0 to 0.5.0 damaged long non-ASCII text. A replay does not, and so decides a
// comparison with that text differently.

import { expect, test } from "vitest";

import { decode } from "../../runtime/index.js";
import { EntryKind, TaggedRulesEntryAt } from "../../service/internal.js";
import { openStorage } from "../../storage/index.js";
import { clerkOf, expectAnswers, fixturesOf } from "./checks.js";
import { readFixture } from "./fixture.js";
import { StoredWorld } from "./simulated.js";

const [log, snapshot] = readFixture(fixturesOf("damaged-text")[0]!);
const replayWarnings = ({ warnings }: StoredWorld): string[] =>
  warnings.filter((text) => text.includes("may be missing"));

test("the snapshot that the manual asks for keeps every transaction, and a repaired key keeps its TTL", () =>
  StoredWorld.run(snapshot!, async (world) => {
    await world.start();
    await expectAnswers(world);
    const kv = clerkOf(world);
    expect(await kv.get("note")).toContain("\0");
    await kv.put("note", "repaired", { keepTtl: true });
    expect(await kv.entry("note")).toMatchObject({ value: "repaired", ttlMs: 3_600_000 });
    expect(replayWarnings(world)).toEqual([]);
  }));

test("without that snapshot, each start warns and keeps the log", () =>
  StoredWorld.run(log!, async (world) => {
    const machine = world.home[0]!;
    await world.start();
    // So many writes would make `close` take a snapshot.
    await Promise.all(Array.from({ length: 20_000 }, () => clerkOf(world).increment("visits")));
    await clerkOf(world).close();
    machine.crash(/* power */ false);
    await world.start();
    await clerkOf(world).get("balance");
    expect(replayWarnings(world)).toEqual(Array(2).fill(expect.stringContaining('the key "page"')));
    expect(machine.disk.names("/data/node-1/kv").filter((name) => name.startsWith("snapshot-"))).toEqual([]);
  }));

const COPY = "/data/node-1/damaged-replay.kv";

/** Checks that 0.5.0, which supports cluster version 4, can read the copy, and finds its own log there. */
async function expectWayBack({ home, runtime }: StoredWorld): Promise<void> {
  home[0]!.crash(/* power */ true);
  const disk = home[0]!.disk.mount();
  await using storage = await openStorage({ dir: `${COPY}/node-1/kv`, disk, runtime });
  const { snapshot, entries: rows } = storage.load();
  const entries = rows.flatMap(([, , bytes]) => (bytes.length === 0 ? [] : [decode(bytes)]));
  const versions = entries
    .filter(([kind]) => kind === EntryKind.rules)
    .map((entry) => entry[TaggedRulesEntryAt.clusterVersion]);
  expect([snapshot, entries.length, Math.max(...versions)]).toEqual([null, 30, 4]);
  expect(await disk.list(`${COPY}/node-1`)).toContain("node.json");
}

test("before the version rises, the node keeps a copy from which 0.5.0 can recover the writes", () =>
  StoredWorld.run(log!, async (world) => {
    // A snapshot is due long before the replay ends.
    world.home[0]!.options = { maxRaftState: 2000 };
    await world.start();
    await clerkOf(world).get("balance");
    expect(replayWarnings(world)).toEqual([expect.stringContaining(COPY)]);
    await expectWayBack(world);
  }));

test.each([0, 66_000, 100_000])("with %i bytes of free space, that copy is made once it fits", (freeBytes) =>
  StoredWorld.run(log!, async (world) => {
    const machine = world.home[0]!;
    machine.disk.faults.capacityBytes = machine.disk.usedBytes + freeBytes;
    machine.start();
    await world.runtime.clock.sleep(3000);
    machine.disk.faults.capacityBytes = Infinity;
    await world.untilUpgraded();
    await clerkOf(world).get("balance");
    await expectWayBack(world);
  }),
);
