// While its files are gone (storage/file-watch.ts), a node suspends its groups. It keeps running, because
// its memory may be the last copy of the data.

import { emitWarning } from "../../runtime/index.js";
import { FilesGoneError } from "../../storage/index.js";
import { canElect, healthOf } from "../monitoring/health.js";
import type { NodeParts } from "../parts/node-parts.js";
import { clusterStatus } from "../parts/node-status.js";

export const FILE_CHECK_MS = 1000;
/**
 * The peers may have lost their files at the same moment, so their health counts only after they would have noticed.
 */
const REPLACE_AFTER_MS = 5000;
const REPLACEMENT = "a majority has the data, so start this node again, and it will get a fresh copy";

export class GoneFiles {
  readonly #node: NodeParts;
  readonly #stop: (error: Error) => void;
  #goneAtMs = 0;

  /** `stop` fails the node, so that its supervisor starts it again. */
  constructor(node: NodeParts, stop: (error: Error) => void) {
    this.#node = node;
    this.#stop = stop;
  }

  /** Call it every `FILE_CHECK_MS`. */
  async check(): Promise<void> {
    const { config, files, runtime } = this.#node;
    const before = files.watch.error;
    await files.watch.check();
    const { error } = files.watch;
    if (this.#node.isClosing) return;
    if (error !== before) this.#onChange(error);
    if (error === null || !config.replaceLostData || runtime.clock.now() < this.#goneAtMs + REPLACE_AFTER_MS) return;
    if (await this.#isMajorityHealthy()) this.#stop(new FilesGoneError(error.file, REPLACEMENT));
  }

  /** Closing never fails over missing files, because tests often delete a folder first. */
  async warnAtClose(): Promise<void> {
    const file = await this.#node.files.missingFile();
    if (file === undefined) return;
    this.#report("warn", `${file} was deleted, moved or replaced before closing, so the next start will lack its data`);
  }

  #onChange(error: FilesGoneError | null): void {
    const { groups, logger, runtime } = this.#node;
    this.#goneAtMs = runtime.clock.now();
    if (error === null) logger.warn({}, "the files are back, and this node resumes");
    else this.#report("error", error.message);
    for (const group of groups.values()) group.suspension.set(error);
  }

  /** A program without a logger must hear of lost files too. */
  #report(level: "warn" | "error", message: string): void {
    const { logger, options } = this.#node;
    if (options.logger === undefined && options.disk === undefined) emitWarning(message);
    else logger[level]({}, message);
  }

  async #isMajorityHealthy(): Promise<boolean> {
    const { electorates, leaderless } = healthOf(await clusterStatus(this.#node));
    return leaderless.length === 0 && electorates.every((electorate) => canElect(electorate, [this.#node.id]));
  }
}
