import { statfsSync } from "node:fs";

import { expect, test } from "vitest";

import type { Disk } from "../../../../runtime/index.js";
import { startNode } from "../../../../server/index.js";
import { nodeDisk } from "../../../../storage/index.js";
import { scratch } from "../../../harness/process/nodes.js";
import { stallFreeRuntime } from "../../../harness/process/stalls.js";

// Whole nodes with full, hanging and failed disks run in virtual time: see test/server/simulated/trouble.test.ts.

/** The real disk, except that each sync waits for the promise given to `hang`. */
function hangingDisk(hang: () => Promise<void> | undefined): Disk {
  const open: Disk["open"] = async (path, mode) => {
    const file = await nodeDisk.open(path, mode);
    return {
      size: () => file.size(),
      read: (position, length) => file.read(position, length),
      write: (bytes, position) => file.write(bytes, position),
      sync: async () => {
        await hang();
        await file.sync();
      },
      truncate: (size) => file.truncate(size),
      close: () => file.close(),
    };
  };
  return new Proxy(nodeDisk, {
    get: (inner, method: keyof Disk) => (method === "open" ? open : inner[method]?.bind(inner)),
  });
}

test("the real disk reports its free space", async () => {
  const dir = scratch();
  const { blocks, bsize } = statfsSync(dir);
  const freeBytes = await nodeDisk.freeBytes?.(dir);
  expect(freeBytes).toBeGreaterThan(1 << 20);
  expect(freeBytes).toBeLessThanOrEqual(blocks * bsize);
});

test("closing a node times out with an error if the disk hangs", async () => {
  let hung: Promise<void> | undefined;
  const options = { nodes: [{ id: 1, host: "127.0.0.1", port: 0 }], myid: 1, dataDir: scratch(), electionTimeout: 50 };
  const node = await startNode({ ...options, runtime: stallFreeRuntime(), disk: hangingDisk(() => hung) });
  await node.clerk.put("k", "a");
  let release = (): void => {};
  hung = new Promise((resolve) => {
    release = resolve;
  });
  const write = node.clerk.put("k", "b").catch((error: unknown) => error);
  await expect(node.close({ timeoutMs: 10, diskTimeoutMs: 20 })).rejects.toMatchObject({ code: "CLOSE_TIMEOUT" });
  expect(await write).toMatchObject({ code: "STOPPED", maybeApplied: true });
  await expect(startNode(options)).rejects.toMatchObject({ code: "DIRECTORY_LOCKED" });
  release();
  // The node finishes closing once its disk responds.
  await expect.poll(() => startNode(options).then((next) => next.close())).toBeUndefined();
});
