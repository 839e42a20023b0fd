// @module-tag slow

// On Node 25.4 or later, releases 0.3.0 to 0.5.0 damaged long non-ASCII text. A replay does not, and so decides a
// comparison with that text differently.

import { expect, test } from "vitest";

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

test("without that snapshot, each start warns and keeps the log, from which 0.5.0 can recover the writes", () =>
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
    expect(machine.disk.names("/data/node-1/kv").filter((name) => name.endsWith(".snap"))).toEqual([]);
  }));
