// The file in which an owner reports how far it has loaded the store. The owner has no socket yet, so the other
// processes cannot ask it. The report is only advice, so every error is ignored.

import { statSync } from "node:fs";
import { join } from "node:path";

import { poll, type DiskFile } from "../../../runtime/index.js";
import * as retrying from "../../../runtime/retrying-fs.js";
import { writeAll } from "../../../storage/index.js";
import type { Loading } from "../../protocol/loading.js";
import type { Sharing } from "./link.js";

const NAME = "lock-0-owner.sock.loading";
/** A store that loads within this time gets no file. */
const INTERVAL_MS = 250;
/** An older report is that of an owner that was killed or stopped. */
const MAX_AGE_MS = 5000;
/** Each report is padded to this length, so that it overwrites the previous one. */
const LENGTH = 64;

/** Reports `loadingOf` periodically. Returns a function that stops that, and removes the file. */
export function reportLoading({ directory, runtime }: Sharing, loadingOf: () => Loading): () => Promise<void> {
  const stop = new AbortController();
  const { signal } = stop;
  let file: DiskFile | undefined;
  const report = async (): Promise<void> => {
    await directory.remove([NAME]);
    await runtime.clock.sleep(INTERVAL_MS, signal);
    const opened = (file = await directory.disk.open(join(directory.path, NAME), "create"));
    await poll(runtime.clock, { intervalMs: INTERVAL_MS, signal }, async () => {
      await writeAll(opened, Buffer.from(JSON.stringify(loadingOf()).padEnd(LENGTH)), 0);
    });
  };
  const reporting = report().catch(() => {});
  return async () => {
    stop.abort();
    await reporting;
    if (file === undefined) return;
    await file.close().catch(() => {});
    await directory.remove([NAME]);
  };
}

/** Returns the report of the owner of `dataDir`, or null if no owner is loading the store. */
export function readLoading(dataDir: string): Loading | null {
  const path = join(dataDir, "node-1", NAME);
  try {
    if (Date.now() - statSync(path).mtimeMs > MAX_AGE_MS) return null;
    return JSON.parse(retrying.readFileSync(path).toString()) as Loading;
  } catch {
    return null;
  }
}
