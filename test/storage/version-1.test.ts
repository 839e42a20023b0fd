// @module-tag slow

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

import { expect, test } from "vitest";

import { SimDisk, simulate, type SimRuntime } from "../../sim/index.js";
import { inspect, openStorage, type DurableStorage, type StoredState } from "../../storage/index.js";
import { ROOT } from "../harness/documents.js";
import { SEED } from "../harness/runner/depth.js";

// Version 0.1 wrote this directory: a snapshot from another server, entries that others replaced, several segments, and
// at the end a write that was interrupted.
const OLD = join(ROOT, "test/fixtures/0.1/segments");

async function putOldFiles(machine: SimDisk): Promise<void> {
  const disk = machine.mount();
  await disk.makeDirectory("/data");
  for (const name of readdirSync(OLD)) {
    const file = await disk.open(`/data/${name}`, "create");
    await file.write(readFileSync(join(OLD, name)), 0);
    await file.sync();
  }
  await disk.syncDirectory("/data");
}

/** An engine's upgrade may move entries to other indices than they had in version 0.1. */
const upgrade = ({ hardState, snapshot, entries: rows }: StoredState): StoredState => ({
  hardState,
  snapshot: snapshot && { ...snapshot, index: snapshot.index - 10 },
  entries: rows,
});

const open = (machine: SimDisk, runtime: SimRuntime): Promise<DurableStorage> =>
  openStorage({ dir: "/data", disk: machine.mount(), runtime, upgrade });

const textOf = (bytes: unknown): string => Buffer.from(bytes as Uint8Array).toString();

function expectContent({ hardState, snapshot, entries: rows }: StoredState): void {
  expect(hardState).toEqual([3, 0]);
  expect(snapshot).toMatchObject({ index: 14, metadata: [2] });
  expect(textOf(snapshot?.data.parts[0])).toBe("own");
  const found = rows.map((row) => [row?.[0], row?.[1], textOf(row?.[2]).replaceAll(".", "")]);
  const entries = [25, 26, 27, 28, 29, 30, 31, 32, 33, 34].map((i) =>
    i < 27 ? [2, 0, `second ${i}`] : [3, 0, `third ${i}`],
  );
  expect(found).toEqual(entries);
}

test("a directory of version 0.1 is converted when it is opened, and inspected before without a change", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const machine = new SimDisk(runtime);
    await putOldFiles(machine);
    const before = await machine.mount().list("/data");
    expect(await inspect("/data", machine.mount())).toMatchObject({ isOld: true, problem: null });
    expect(await machine.mount().list("/data")).toEqual(before);
    const storage = await open(machine, runtime);
    expectContent(storage.load());
    await storage.close();
    expect(await machine.mount().list("/data")).toEqual(["snapshot-0000000000000014.data", "wal-0000000000000007.log"]);
  }));

/** Crashes at a disk operation while the directory is being opened. Returns false if opening finished first. */
function crashAt(operation: number, how: "losePower" | "killProcess"): Promise<boolean> {
  return simulate({ seed: SEED - 1 + operation }, async (runtime) => {
    const machine = new SimDisk(runtime, { latencyMs: [0.1, 1], blockBytes: 256 });
    await putOldFiles(machine);
    const hasCrashed = await new Promise<boolean>((resolve) => {
      machine.haltAfter(operation, how, () => resolve(true));
      void open(machine, runtime).then(() => resolve(false));
    });
    machine.killProcess();
    const storage = await open(machine, runtime);
    expectContent(storage.load());
    return hasCrashed;
  });
}

test.each(["losePower", "killProcess"] as const)("a crash while it is converted loses nothing: %s", async (how) => {
  let points = 0;
  while (await crashAt(points + 1, how)) points++;
  expect(points).toBeGreaterThan(40);
});

test("corruption in an old directory is refused", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const harms: readonly (readonly [file: string, byte: number, message: RegExp])[] = [
      ["wal-0000000000000004.log", 700, /checksum of the record/],
      ["snapshot-0000000000000024.snap", 41, /checksums do not match/],
    ];
    for (const [file, byte, message] of harms) {
      const machine = new SimDisk(runtime);
      await putOldFiles(machine);
      machine.flipBit(`/data/${file}`, byte, 0);
      await expect(open(machine, runtime)).rejects.toThrow(message);
    }
  }));
