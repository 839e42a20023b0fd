import {
  NO_CHANGE,
  openStorage,
  type DurableStorage,
  type StorageOptions,
  type StorageWrite,
} from "../../storage/index.js";
import { SimDisk } from "../../sim/disk/index.js";
import { simulate, type SimRuntime } from "../../sim/index.js";
import { SnapshotBlob } from "../../runtime/index.js";
import { SEED } from "../harness/runner/depth.js";

export const SEGMENT = "/data/wal-0000000000000001.log";

export const change = (fields: Partial<StorageWrite>): StorageWrite => ({ ...NO_CHANGE, ...fields });
export const write = (firstIndex: number, ...texts: string[]): StorageWrite =>
  change({ firstIndex, entries: texts.map((text) => [1, Buffer.from(text)]) });
export const snapshotAt = (index: number, bytes = 10) => ({
  index,
  metadata: [1],
  data: new SnapshotBlob([Buffer.alloc(bytes, index)]),
});

export function save(storage: DurableStorage, made: StorageWrite): Promise<void> {
  return new Promise((resolve, reject) => {
    storage.write(made, (error) => (error === null ? resolve() : reject(error)));
  });
}

/** Of the rows; "-": there is none. */
export const texts = (storage: DurableStorage): string[] =>
  Array.from(storage.load().entries, (row) => (row === undefined ? "-" : Buffer.from(row[1] as Uint8Array).toString()));

export class World {
  readonly machine: SimDisk;
  readonly runtime: SimRuntime;

  constructor(runtime: SimRuntime) {
    this.runtime = runtime;
    this.machine = new SimDisk(runtime, { latencyMs: [1, 1] });
  }

  open(options: Partial<StorageOptions> = {}): Promise<DurableStorage> {
    return openStorage({ dir: "/data", disk: this.machine.mount(), runtime: this.runtime, ...options });
  }

  reopen(options: Partial<StorageOptions> = {}): Promise<DurableStorage> {
    this.machine.losePower();
    return this.open(options);
  }
}

export const inWorld = (story: (world: World) => Promise<void>): Promise<void> =>
  simulate({ seed: SEED }, (runtime) => story(new World(runtime)));
