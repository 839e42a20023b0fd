/**
 * Measures the rate and latency of durable log writes, and of a bare write and fdatasync for comparison. Each writer
 * waits for its write before it starts the next, and each write is one entry of 256 bytes. The files go into the
 * directory that is given as the argument, or else into the system's temporary directory.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { open } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { EntryType, makeEntry } from "../consensus/index.js";
import { NO_CHANGE, openStorage } from "../storage/index.js";
import { grouped, rateOf } from "./lib/figures.js";

const SECONDS = 2;
const DATA = Buffer.alloc(256, 7);

async function measure(what: string, writers: number, write: () => Promise<void>): Promise<void> {
  const { perSecond, p50Ms, p99Ms } = await rateOf(writers, SECONDS * 1000, write);
  const rate = grouped(perSecond);
  console.log(`storage, ${what}: ${rate} writes/s, p50 ${p50Ms.toFixed(3)} ms, p99 ${p99Ms.toFixed(3)} ms`);
}

async function measureStorage(root: string, writers: number): Promise<void> {
  const storage = await openStorage({ dir: join(root, `batch-${writers}`) });
  let next = 1;
  await measure(`${writers} at a time`, writers, () => {
    const write = { ...NO_CHANGE, firstIndex: next++, entries: [makeEntry(1, EntryType.command, DATA)] };
    return new Promise((resolve, reject) => {
      storage.write(write, (error) => (error === null ? resolve() : reject(error)));
    });
  });
  const { syncs, writes, largestGroup, slowestSyncMs } = storage.stats();
  const perSync = (writes / syncs).toFixed(1);
  console.log(`  ${perSync} writes a sync, at most ${largestGroup}; slowest sync ${slowestSyncMs.toFixed(2)} ms`);
  await storage.close();
}

async function measureBare(root: string): Promise<void> {
  const file = await open(join(root, "bare"), "w");
  await measure("bare write and fdatasync", 1, async () => {
    await file.write(DATA);
    await file.datasync();
  });
  await file.close();
}

const root = mkdtempSync(join(process.argv[2] ?? tmpdir(), "kvraft-bench-"));
try {
  for (let round = 1; round <= 2; round++) {
    await measureBare(root);
    for (const writers of [1, 64]) {
      await measureStorage(root, writers);
      rmSync(join(root, `batch-${writers}`), { recursive: true });
    }
  }
} finally {
  rmSync(root, { recursive: true, force: true });
}
