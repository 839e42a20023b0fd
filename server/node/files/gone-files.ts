// A running node's reaction when another program deletes, moves or changes its data files, which
// storage/directory/file-watch.ts detects. There are two cases:
//
// - The files are "gone" if an open log segment or a directory's lock is missing. The node then suspends its groups. It
//   keeps running, because its memory may be the last copy of the data.
// - A change to any other data file, such as a snapshot, starts a scrub, which reads the files back. The node then
//   rewrites damaged ones from memory. The watch's `inventory` tracks these files, and exists only on the real disk.
//
// A closing node tries such a repair once within its timeout, and warns if the repair fails.

import { dirname } from "node:path";

import { emitWarning, poll, withDeadline, type CallOptions } from "../../../runtime/index.js";
import { FilesGoneError, isRealDisk, type ChangedFile } from "../../../storage/index.js";
import { reportTo } from "../../../transport/index.js";
import { canElect, healthOf } from "../../health/health.js";
import type { NodeParts } from "../parts.js";
import { clusterStatus } from "../status.js";
import { scrubIdentity } from "./repair.js";

export const FILE_CHECK_MS = 1000;
/**
 * With `replaceLostData`, a node without files stops for a fresh copy if a majority is healthy. It first waits this
 * long, because the peers may have lost their files at the same moment, and not have noticed yet.
 */
const REPLACE_AFTER_MS = 5000;
/** A close without a timeout waits this long for a repair. */
const REPAIR_MS = 30_000;
const REPAIR_POLL_MS = 20;
const REPLACEMENT = "a majority has the data, so start this node again, and it will get a fresh copy";

export class GoneFiles {
  readonly #node: NodeParts;
  readonly #stop: (error: Error) => void;
  #goneAtMs = 0;
  /** The paths that the last check has found changed. */
  #suspects = new Set<string>();
  #scrubbing: Promise<void> | undefined;
  /** Set once a repair at closing has timed out or was aborted, so that it is not tried again. */
  #hasGivenUp = false;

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

    // `error` is set while the files are gone, and null while they are in place.
    if (error !== before) this.#onChange(error);
    if (error === null && files.watch.inventory !== undefined) await this.#scrubLastingChanges();
    if (error === null) return;

    const wantsFreshCopy = config.replaceLostData && runtime.clock.now() >= this.#goneAtMs + REPLACE_AFTER_MS;
    if (!wantsFreshCopy) return;
    if (await this.#isMajorityHealthy()) this.#stop(new FilesGoneError(error.file, REPLACEMENT));
  }

  /** Tries once to leave files that the next start can open. It never rejects, and `warnAtClose` reports a failure. */
  async repairAtClose(limits: CallOptions): Promise<void> {
    const { files, runtime } = this.#node;
    const { inventory, error } = files.watch;
    if (inventory === undefined || error !== null || this.#hasGivenUp) return;

    const ended = new AbortController();
    const { signal } = ended;
    const repair = async (): Promise<void> => {
      // Take lost locks again. If a segment or a lock is still missing after that, nothing can be repaired.
      const stillMissingPath = await files.watch.relock();
      const isUnrepairable = typeof stillMissingPath === "string";
      if (isUnrepairable) return;

      await this.#scrubbing;
      const changed = await files.watch.findChanged();
      if (signal.aborted) return;
      await this.#scrub(changed);
      await poll(runtime.clock, { intervalMs: REPAIR_POLL_MS, signal }, () => !this.#isRepairing);
    };

    const timeoutMs = Number.isFinite(limits.timeoutMs) ? (limits.timeoutMs as number) : REPAIR_MS;
    const repairing = repair().catch(
      reportTo({ logger: this.#node.logger }, "a repair before closing has failed", signal),
    );
    await withDeadline(runtime.clock, "repair", { ...limits, timeoutMs }, repairing).catch(
      () => (this.#hasGivenUp = true),
    );
    ended.abort();
  }

  /** Whether a group that still runs has damaged files to replace. */
  get #isRepairing(): boolean {
    const { files, groups } = this.#node;
    const running = [...groups.values()].filter(({ failure }) => failure === null);
    return running.some(({ name }) => files.storageOf(name)?.durable.stats().damagedFiles);
  }

  /** Closing never fails over missing files, because tests often delete a folder first. */
  async warnAtClose(): Promise<void> {
    const { files } = this.#node;
    const file = await files.missingFile();
    if (file !== undefined) {
      this.#report("warn", `${file} was deleted, moved or replaced before closing, so the next start may lack data`);
    } else if (await files.hasUnrepaired()) {
      const what = `files in ${files.identity.directory} were changed or damaged, and not repaired before closing`;
      this.#report("warn", `${what}; if the next start fails, follow its error message`);
    }
  }

  /**
   * Scrubs the data files that two checks in a row have found changed. It does not await the scrub, which could
   * deadlock: if the files go missing meanwhile, the scrub's disk operations wait until a later `check` sees them back.
   */
  async #scrubLastingChanges(): Promise<void> {
    if (this.#scrubbing !== undefined) return;
    const changed = await this.#node.files.watch.findChanged();
    const lasting = changed.filter(({ path }) => this.#suspects.has(path));
    this.#suspects = new Set(changed.map(({ path }) => path));
    if (lasting.length === 0 || this.#node.isClosing) return;
    this.#scrubbing = this.#scrub(lasting)
      .catch(reportTo({ logger: this.#node.logger }, "a scrub of changed files has failed; retrying"))
      .finally(() => (this.#scrubbing = undefined));
  }

  async #scrub(changed: readonly ChangedFile[]): Promise<void> {
    const { files, groups } = this.#node;
    for (const directory of new Set(changed.map(({ path }) => dirname(path)))) {
      const within = changed.filter(({ path }) => dirname(path) === directory);
      const paths = within.map(({ path }) => path);
      const group = [...groups.values()].find(({ name }) => files.realDirectoryOf(name) === directory);
      // A directory of no group is the node's own, which holds its identity file, node.json.
      const damagedCount = await (group === undefined ? scrubIdentity(this.#node) : group.integrity.scrubNow());

      // Make the watch accept each file as it is now, so that it does not report the same change again.
      for (const file of within) file.accept();
      if (damagedCount === 0) continue;
      const what = `${paths.join(", ")} was deleted or changed, and this node writes its data anew from memory`;
      this.#report("warn", `${what}; keep other programs out of its directory`);
    }
  }

  #onChange(error: FilesGoneError | null): void {
    const { groups, logger, runtime } = this.#node;
    this.#goneAtMs = runtime.clock.now();
    if (error === null) {
      logger.warn({}, "the files are back, and this node resumes");
    } else {
      this.#report("error", error.message);
    }
    for (const group of groups.values()) group.suspension.set(error);
  }

  /** A program without a logger gets a process warning, unless the files are only on a simulated disk. */
  #report(level: "warn" | "error", message: string): void {
    const { logger, options } = this.#node;
    const isOnRealDisk = options.disk === undefined || isRealDisk(options.disk);
    if (options.logger === undefined && isOnRealDisk) {
      emitWarning(message);
    } else {
      logger[level]({}, message);
    }
  }

  /** Whether every group has a leader, and its voters could elect one without this node. */
  async #isMajorityHealthy(): Promise<boolean> {
    const { electorates, leaderless } = healthOf(await clusterStatus(this.#node));
    return (
      leaderless.length === 0 && electorates.every((electorate) => canElect(electorate, /* lost */ [this.#node.id]))
    );
  }
}
