// @module-tag slow

import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";

import { expect, onTestFinished, test } from "vitest";

import { SnapshotWriter } from "../../etcd/index.js";
import { KvStore, OpKind, type Clerk } from "../../kvraft/internal.js";
import { openStore, startNode } from "../../server/index.js";
import { NO_LIMITS } from "../../service/internal.js";
import { Exit } from "../../tools/cli/outside.js";
import { ROOT } from "../harness/documents.js";
import { BUILT_SERVER, PROGRAM } from "../harness/process/processes.js";
import { byDepth } from "../harness/runner/depth.js";

/** Keys of more than 512 bytes are held on the heap. Longer ones fill it with fewer writes. */
const KEY_BYTES = byDepth(4000, 800);
/** Returns the number of keys that take so many megabytes. */
const keysIn = (megabytes: number): number => (megabytes * 1_000_000) / KEY_BYTES;
const WRITES = keysIn(32);
const BATCH = 200;
/** The range in which the tests look for the smallest heap that holds a snapshot. */
const MIN_HEAP_MIB = 21;
const MAX_HEAP_MIB = 48;
const keyOf = (i: number): string => String(i).padEnd(KEY_BYTES, "x");

function newPaths(): { dataDir: string; backup: string } {
  const root = mkdtempSync(join(tmpdir(), "kvraft-heap-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  return { dataDir: join(root, "data"), backup: join(root, "backup") };
}

async function fill(clerk: Clerk, writes: number, keyAt: (i: number) => string): Promise<void> {
  for (let first = 0; first < writes; first += BATCH) {
    await Promise.all(Array.from({ length: BATCH }, (_, i) => clerk.put(keyAt(first + i), "value")));
  }
}

/** Writes 32 MB to so many keys, and returns the data directory and, if the store takes snapshots, a backup. */
async function written(keys: number, maxRaftState: number): Promise<{ dataDir: string; backup: string }> {
  const paths = newPaths();
  const store = await openStore({ dataDir: paths.dataDir, maxRaftState, maxHistoryBytes: 0 });
  await fill(store, WRITES, (i) => keyOf(i % keys));
  if (maxRaftState > 0) await writeFile(paths.backup, store.backup());
  await store.close();
  return paths;
}

function inSmallHeap(...args: string[]): { status: number | null; stdout: string; stderr: string } {
  return spawnSync(process.execPath, ["--max-old-space-size=32", ...args], { encoding: "utf8", timeout: 60_000 });
}

/** Returns a value, or the code of the error. */
function readInSmallHeap(dataDir: string, heapMiB = 32): string {
  const program = `
    const { openStore } = await import(${JSON.stringify(BUILT_SERVER)});
    const store = await openStore(${JSON.stringify({ dataDir })});
    process.stdout.write(await store.get("${keyOf(0)}").catch((error) => error.code));
    await store.close();`;
  const { status, stdout, stderr } = inSmallHeap(
    `--max-old-space-size=${heapMiB}`,
    "--input-type=module",
    "--eval",
    program,
  );
  expect(status, stderr).toBe(0);
  return stdout;
}

const REFUSAL = { status: Exit.heap, stderr: expect.stringContaining("--max-old-space-size") };

test("a snapshot or a backup that cannot fit ends the command with the setting's name", async () => {
  const { dataDir, backup } = await written(WRITES, 1 << 20);
  const serve = ["serve", "--nodes", "1=127.0.0.1:0", "--myid", "1", "--data-dir", dataDir];
  expect(inSmallHeap(PROGRAM, ...serve)).toMatchObject(REFUSAL);
  const restore = ["restore", backup, "--nodes", "1=127.0.0.1:7001", "--data-dir", `${dataDir}-restored`];
  expect(inSmallHeap(PROGRAM, ...restore)).toMatchObject(REFUSAL);
});

test("a log that cannot fit fails the calls of openStore, and loses nothing", async () => {
  const { dataDir } = await written(WRITES, -1);
  expect(readInSmallHeap(dataDir)).toBe("HEAP_TOO_SMALL");
  const store = await openStore({ dataDir });
  expect(await store.get(keyOf(WRITES - 1)).finally(() => store.close())).toBe("value");
});

test.each([
  ["no log", 0, 27],
  ["a log", keysIn(3.2), 31],
])(
  "a snapshot with %s after it is refused in every heap up to the first that holds it",
  async (_, logged, likelyMiB) => {
    const { dataDir } = newPaths();
    const nodes = [{ id: 1, host: "127.0.0.1", port: 0 }];
    const node = await startNode({ nodes, myid: 1, dataDir, maxRaftState: 1 << 28, maxHistoryBytes: 0 });
    await fill(node.clerk, keysIn(11.2), keyOf);
    await node.snapshot("kv");
    await fill(node.clerk, logged, (i) => keyOf(-1 - i));
    await node.close();

    // A heap in which the process would abort lies between those that refuse and those that suffice, so a walk to that
    // boundary finds it from either side. A shallow run starts at the heap that is likely the first to suffice; a wrong
    // guess costs only time.
    const outcomes = new Map<number, string>();
    for (let heapMiB = byDepth(likelyMiB, MIN_HEAP_MIB); !outcomes.has(heapMiB);) {
      outcomes.set(heapMiB, readInSmallHeap(dataDir, heapMiB));
      if (outcomes.get(heapMiB) === "value") {
        heapMiB = Math.max(heapMiB - 1, MIN_HEAP_MIB);
      } else {
        heapMiB = Math.min(heapMiB + 1, MAX_HEAP_MIB);
      }
    }
    const byHeap = [...outcomes].sort(([a], [b]) => a - b).map(([, outcome]) => outcome);
    expect([...new Set(byHeap)]).toEqual(["HEAP_TOO_SMALL", "value"]);
  },
);

test("garbage does not count", async () => {
  const { dataDir } = await written(keysIn(3.2), -1);
  expect(readInSmallHeap(dataDir)).toBe("value");
});

test("a file of etcd whose keys cannot fit ends the restore with the setting's name", async () => {
  const { dataDir, backup } = newPaths();
  const store = new KvStore();
  for (let i = 0; i < WRITES; i++) store.apply([OpKind.put, keyOf(i), ""], { rules: 3, limits: NO_LIMITS });
  await writeFile(backup, new SnapshotWriter(store, 0).chunks());
  const restore = ["restore", backup, "--nodes", "1=127.0.0.1:7001", "--data-dir", dataDir];
  expect(inSmallHeap(PROGRAM, ...restore)).toMatchObject(REFUSAL);
});

test("a heap size that a program puts into NODE_OPTIONS for its children refuses no load", () => {
  const program = `
    process.env.NODE_OPTIONS = "--max-old-space-size=32";
    globalThis.held = Array.from({ length: 6000 }, () => new Array(1000).fill(0));
    const { guardHeap } = await import(${JSON.stringify(pathToFileURL(`${ROOT}dist/runtime/index.js`))});
    guardHeap()();`;
  const { status, stderr } = spawnSync(process.execPath, ["--input-type=module", "--eval", program]);
  expect(status, String(stderr)).toBe(0);
});
