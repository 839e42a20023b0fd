import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { afterAll, expect, test, vi } from "vitest";

import { SeededRandom } from "../../runtime/index.js";
import { SEED } from "../harness/runner/depth.js";

type Write = typeof import("node:fs").write;

const disk = vi.hoisted(() => ({ fails: false }));

/** Preallocation is the slowest operation here, and may hit a bad block. */
vi.mock("node:fs", async (load) => {
  const real = await load<typeof import("node:fs")>();
  const write = (fd: number, bytes: Uint8Array, ...rest: unknown[]): void => {
    const go = (): void => (real.write as (...all: unknown[]) => void)(fd, bytes, ...rest);
    if (bytes.some((byte) => byte !== 0)) {
      go();
    } else if (disk.fails) {
      (rest.at(-1) as (error: Error) => void)(Object.assign(new Error("i/o error"), { code: "EIO" }));
    } else {
      setTimeout(go, 3);
    }
  };
  return { ...real, write: write as unknown as Write };
});

// Another test file may have loaded it with the real file system, in the same worker.
vi.resetModules();
const { nodeDisk } = await import("../../storage/node-disk.js");
afterAll(() => void vi.resetModules());

test("preallocation never overwrites data, whatever its size", { tags: "slow" }, async () => {
  const random = new SeededRandom(SEED);
  const directory = mkdtempSync(join(tmpdir(), "kvraft-zeros-"));
  const path = join(directory, "file");
  const file = await nodeDisk.open(path, "create");
  const written: Uint8Array[] = [];
  let end = 0;
  try {
    for (let i = 1; i <= 200; i++) {
      const length = random.int(0, 9) === 0 && i < 200 ? random.int(1, 900_000) : random.int(1, 5000);
      const piece = new Uint8Array(length).fill(1 + (i % 255));
      await (file.writeSynced ?? file.write).call(file, piece, end);
      written.push(piece);
      end += length;
      if (i % 70 === 0) await file.truncate(end);
    }
    await file.close();
    const whole = readFileSync(path);
    expect(whole.subarray(0, end).equals(Buffer.concat(written))).toBe(true);
    if (process.platform === "linux") expect(whole.length).toBeGreaterThan(end);
    expect(whole.subarray(end).every((byte) => byte === 0)).toBe(true);
  } finally {
    rmSync(directory, { recursive: true });
  }
});

test("large writes preallocate nothing, and the next small write does again", async ({ skip }) => {
  skip(process.platform !== "linux", "only Linux preallocates");
  const directory = mkdtempSync(join(tmpdir(), "kvraft-zeros-"));
  const path = join(directory, "file");
  const zerosAfter = async (lengths: readonly number[]): Promise<number> => {
    const file = await nodeDisk.open(path, "create");
    let end = 0;
    for (const length of lengths) end += await file.writeSynced!(new Uint8Array(length).fill(1), end);
    await file.close();
    return readFileSync(path).length - end;
  };
  try {
    expect(await zerosAfter([100_000, 1_000_000])).toBe(0);
    expect(await zerosAfter([100_000, 1_000_000, 24])).toBe(512 << 10);
    // These large writes fit into the zeros, and use up more than half of them.
    expect(await zerosAfter([1_000_000, 24, 200_000, 200_000])).toBe((512 << 10) - 400_000);
  } finally {
    rmSync(directory, { recursive: true });
  }
});

test("after an I/O error during preallocation, no further records are written", async () => {
  const directory = mkdtempSync(join(tmpdir(), "kvraft-zeros-"));
  const file = await nodeDisk.open(join(directory, "file"), "create");
  const write = (position: number): Promise<number> =>
    (file.writeSynced ?? file.write).call(file, new Uint8Array(8).fill(1), position);
  disk.fails = true;
  try {
    await write(0);
    // The second one finds no zeros yet, and waits for those that fail.
    if (process.platform === "linux") await expect(write(8)).rejects.toMatchObject({ code: "EIO" });
  } finally {
    disk.fails = false;
    await file.close();
    rmSync(directory, { recursive: true });
  }
});
