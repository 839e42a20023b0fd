// Helps the user save the data if the directory of a running `kvraft cluster` is deleted. The nodes' memory is then the
// last copy, and this class prints the backup command that saves it.
//
// The cluster's secret is deleted together with the data, and a backup cannot connect without it. So the command
// remembers the secret, and writes it to a private temporary directory when it is needed. The data directory is not
// made anew, because the user may yet move it back.

import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { shell } from "../../../runtime/index.js";
import * as retrying from "../../../runtime/retrying-fs.js";
import { CLUSTER_FILE } from "../../../server/config/find-cluster.js";
import { LAST_COPY } from "../../../server/protocol/status.js";
import { writePrivately } from "../private-files.js";
import type { Report } from "./cluster-supervisor.js";
import { addressesOf, SECRET_FILE, type Plan } from "./plan.js";

const REPEAT_MS = 60_000;

export class Rescue {
  readonly #secretFile: string;
  readonly #report: Report;
  #secret = "";
  #directory: string | undefined;
  #lastText = "";
  #lastAtMs = 0;

  constructor(dataDir: string, report: Report) {
    this.#secretFile = join(dataDir, SECRET_FILE);
    this.#report = report;
    this.readSecret();
  }

  /** Call it whenever the nodes read their secret. */
  readSecret(): void {
    try {
      this.#secret = retrying.readFileSync(this.#secretFile).toString();
    } catch {
      // The nodes keep their last secret too.
    }
  }

  /** Prints the command that saves the nodes' memory. It never throws, because an error would stop the nodes. */
  offer(plan: Plan): void {
    let config: string | undefined;
    let advice: string;
    try {
      config = join((this.#directory ??= this.#write(plan)), CLUSTER_FILE);
      advice = `move the same files back, or run: ${shell`npx kvraft backup rescue.backup --config ${config}`}`;
    } catch (error) {
      advice = `a backup needs the secret, so make ${tmpdir()} writable (${(error as NodeJS.ErrnoException).code})`;
    }
    const text = `${LAST_COPY}\ndo not press Ctrl-C; ${advice}`;
    if (text === this.#lastText && performance.now() < this.#lastAtMs + REPEAT_MS) return;
    this.#lastAtMs = performance.now();
    this.#report({ event: "lastCopy", config }, text);
    this.#lastText = text;
  }

  /** Removes the copy of the secret. */
  close(): void {
    if (this.#directory !== undefined) retrying.rmSync(this.#directory, { recursive: true, force: true });
  }

  #write(plan: Plan): string {
    const directory = mkdtempSync(join(tmpdir(), "kvraft-rescue-"));
    try {
      writePrivately(join(directory, SECRET_FILE), this.#secret);
      writePrivately(
        join(directory, CLUSTER_FILE),
        JSON.stringify({ nodes: addressesOf(plan), secretFile: SECRET_FILE }),
      );
      return directory;
    } catch (error) {
      retrying.rmSync(directory, { recursive: true, force: true });
      throw error;
    }
  }
}
