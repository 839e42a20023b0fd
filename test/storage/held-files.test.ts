// On Windows, a backup program may keep an obsolete file open for long, and the file cannot be removed meanwhile.

import { basename } from "node:path";

import { describe, expect, test } from "vitest";

import { sleepOn, SnapshotBlob, type Disk, type Runtime } from "../../runtime/index.js";
import { simulate, SimDisk } from "../../sim/index.js";
import { segmentName, snapshotName } from "../../storage/file-names.js";
import { NO_CHANGE, openStorage, type DurableStorage, type StorageWrite } from "../../storage/index.js";
import { pretendPlatform } from "../harness/platform.js";
import { SEED } from "../harness/runner/depth.js";

const DIR = "/data";

/** A disk on which another program has the files in `held` open, and does not even share those in `hidden`. */
class Machine {
  readonly held = new Set<string>();
  readonly hidden = new Set<string>();
  readonly disk: SimDisk;
  readonly #runtime: Runtime;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
    this.disk = new SimDisk(runtime, { latencyMs: [1, 1] });
  }

  open(): Promise<DurableStorage> {
    const inner = this.disk.mount();
    const busy = (): Promise<never> => Promise.reject(Object.assign(new Error("EBUSY"), { code: "EBUSY" }));
    const disk: Disk = {
      ...inner,
      open: (path, mode) => (this.hidden.has(basename(path)) ? busy() : inner.open(path, mode)),
      remove: (path) => (this.held.has(basename(path)) ? busy() : inner.remove(path)),
    };
    return openStorage({ dir: DIR, disk, runtime: this.#runtime, segmentBytes: 1024 });
  }

  async names(): Promise<string[]> {
    await sleepOn(this.#runtime.clock, 2000);
    return (await this.disk.mount().list(DIR)).toSorted();
  }
}

const snapshot = (index: number): StorageWrite["snapshot"] => ({
  index,
  metadata: [1],
  data: new SnapshotBlob([Buffer.alloc(100, index)]),
});

/** Writes three snapshots, of which the second comes from another server, and leaves two entries after the last. */
async function live(storage: DurableStorage): Promise<void> {
  const save = (write: Partial<StorageWrite>): Promise<void> =>
    new Promise((resolve, reject) => {
      storage.write({ ...NO_CHANGE, ...write }, (error) => (error === null ? resolve() : reject(error)));
    });
  const append = async (from: number, to: number): Promise<void> => {
    for (let index = from; index <= to; index++) {
      await save({ firstIndex: index, entries: [[1, 0, Buffer.alloc(600)]] });
    }
  };
  await append(1, 5);
  await save({ snapshot: snapshot(4) });
  await append(6, 12);
  await save({ snapshot: snapshot(20), isInstalled: true, truncateFrom: 21 });
  await append(21, 28);
  await save({ snapshot: snapshot(28) });
  await append(29, 30);
}

function onWindows(run: (machine: Machine) => Promise<void>): Promise<unknown> {
  pretendPlatform("win32");
  return simulate({ seed: SEED }, (runtime) => run(new Machine(runtime)));
}

describe.each([snapshotName(4), segmentName(1), segmentName(2)])("while another program holds %s", (name) => {
  test("writes go on, and the file is removed after its release, without another write", () =>
    onWindows(async (machine) => {
      machine.held.add(name);
      const storage = await machine.open();
      await live(storage);
      expect(await machine.names()).toContain(name);
      expect(await machine.names()).not.toContain(snapshotName(20));
      machine.held.clear();
      const names = await machine.names();
      expect(names).not.toContain(name);
      expect(names).toHaveLength(storage.stats().segments + 1);
      expect(storage.health.state).toBe("ok");
      await storage.close();
    }));

  test("a start finds every entry and no gap, and removes the file after its release", () =>
    onWindows(async (machine) => {
      machine.held.add(name);
      await live(await machine.open());
      await machine.names();
      machine.disk.losePower();
      const storage = await machine.open();
      expect(storage.load().snapshot?.index).toBe(28);
      expect(storage.load().entries).toHaveLength(2);
      expect(storage.recovery.setAside).toBeUndefined();
      machine.held.clear();
      expect(await machine.names()).toHaveLength(storage.stats().segments + 1);
      await storage.close();
    }));
});

test("a start skips an old snapshot that it cannot open, and names the cause for the newest", () =>
  onWindows(async (machine) => {
    machine.held.add(snapshotName(4));
    const storage = await machine.open();
    await live(storage);
    await storage.close();
    machine.hidden.add(snapshotName(4));
    await (await machine.open()).close();
    machine.hidden.add(snapshotName(28));
    await expect(machine.open()).rejects.toThrow(/another program, such as a virus scanner/);
  }));
