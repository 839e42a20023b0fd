import { SnapshotBlob } from "../../../runtime/index.js";
import { simulate } from "../../../sim/index.js";
import {
  NO_CHANGE,
  openStorage,
  type DurableStorage,
  type Row,
  type StorageOptions,
  type StorageWrite,
  type StoredSnapshot,
} from "../../../storage/index.js";
import { SEED } from "../runner/depth.js";
import { track } from "../waiting.js";
import { HandDisk } from "./hand-disk.js";

export const DIRECTORY = "/data";
export const FIRST_SEGMENT = `${DIRECTORY}/wal-0000000000000001.log`;

/** The durable storage of one server on a disk that the test moves by hand. */
export class StorageStory {
  readonly disk = new HandDisk();
  storage!: DurableStorage;
  readonly #open: (disk: HandDisk) => Promise<DurableStorage>;
  readonly #settled: () => Promise<void>;

  constructor(open: (disk: HandDisk) => Promise<DurableStorage>, settled: () => Promise<void>) {
    this.#open = open;
    this.#settled = settled;
  }

  /** The server starts and reads what its disk holds. */
  async start(): Promise<DurableStorage> {
    return (this.storage = await this.#open(this.disk));
  }

  /** Resolves when nothing more can happen without the test's input. */
  settled(): Promise<void> {
    return this.#settled();
  }

  /** Submits a write as Raft would. `settled` becomes true when it is durable. */
  save(fields: Partial<StorageWrite>): { settled: boolean; error?: unknown } {
    const write = { ...NO_CHANGE, ...fields };
    return track(
      new Promise<void>((resolve, reject) =>
        this.storage.write(write, (error) => (error === null ? resolve() : reject(error))),
      ),
    );
  }

  append(firstIndex: number, ...texts: string[]): { settled: boolean; error?: unknown } {
    return this.save({ firstIndex, entries: texts.map((text) => row(text)) });
  }

  /** The entries that the last start has found. */
  get found(): string[] {
    return this.storage.load().entries.map((each) => Buffer.from(each?.[2] as Uint8Array).toString());
  }
}

/** These helpers build an entry and a snapshot in Raft's stored form. */
export const row = (text: string, term = 1): Row => [term, 0, Buffer.from(text)];
export const snapshotAt = (index: number, text: string, term = 1): StoredSnapshot => ({
  index,
  metadata: [term],
  data: new SnapshotBlob([Buffer.from(text)]),
});

export function storageStory(
  tell: (story: StorageStory) => Promise<void>,
  options: Partial<StorageOptions> = {},
): () => Promise<void> {
  return () =>
    simulate({ seed: SEED }, async (runtime) => {
      const open = (disk: HandDisk): Promise<DurableStorage> =>
        openStorage({ dir: DIRECTORY, disk: disk.mount(), runtime, ...options });
      const story = new StorageStory(open, () => runtime.clock.sleep(0));
      await story.start();
      await tell(story);
    });
}
