// Runs `shards.leave` with `abandon`, which gives up a shard group that is lost for good. The other groups get its
// shards, either empty or refilled from a backup.
//
// The command's flags say what those shards begin with: `--from` names a backup, `--without-backup` leaves them empty,
// and `--above` is a number that their new revisions must exceed. The command takes these steps:
//
// 1. It checks that the group is down, and reads the backup.
// 2. It plans each shard's fate (shards/abandon/plan.ts), and chooses the floor. That is one number above all revisions
//    that the lost group can have given out, and above all epochs, which count a shard's moves.
// 3. It stores its flags in the shard map, as the intent record, and then a configuration without the group.
// 4. shards/abandon/abandoner.ts fences the shards: it raises their epochs to the floor, so that the lost group's
//    copies are outdated. It then installs the shards in other groups, where their revisions continue from the floor.
//
// The fence cannot be undone, so an interrupted command must be repeated.
//
// For example, a lost group owns shards 3 and 7. The command fences both, refills shard 3 from the backup, and dies.
// Shard 7 now belongs to no group. A repeat that forgets the backup is refused, because the intent record shows that
// the backup has shard 7. A repeat with the backup refills shard 7, and leaves shard 3 alone.
//
// In a repeated command, a new flag applies only to the remaining shards, and an earlier `--above` still holds.

import { tmpdir } from "node:os";

import {
  InvalidArgumentError,
  KvraftError,
  withDeadline,
  timeOfDay,
  type CallOptions,
} from "../../../runtime/index.js";
import { pausesOf } from "../../../runtime/index.js";
import * as retrying from "../../../runtime/retrying-fs.js";
import { groupsOf, isHalfAbandoned, MoveBlockedError, placementsAt, planAbandon } from "../../../shards/internal.js";
import { checkApplied, checkNeedsNoBackup, type Intent, type RefillFlags } from "../../../shards/internal.js";
import type { AbandonPlan, Fate, GroupReport, GroupSample, Reports } from "../../../shards/internal.js";
import type { ShardGroup, ShardMapState } from "../../../shards/internal.js";
import { nodeDisk } from "../../../storage/index.js";
import { BackupFileError } from "../../backup/errors.js";
import { revisionOfClock } from "../../backup/floor.js";
import type { BackupBytes } from "../../backup/format.js";
import { findShards, type SavedCopies } from "../../backup/saved-shards.js";
import { Spool } from "../../backup/spool.js";
import type { ShardsAccess } from "./access.js";
import { lastConfigWith } from "./last-config.js";
import { checkLost } from "./lost-group.js";
import { planOf } from "./plan.js";
import type { AbandonReport, LostShard, PlannedMove, ShardPlan, ShardProgress } from "./plan.js";
import { sampleGroups } from "./reports.js";

export interface AbandonRequest {
  readonly name: string;
  /** The backup that refills the shards, as bytes or as a file name. */
  readonly from: BackupBytes | string | undefined;
  readonly above: number | undefined;
  readonly withoutBackup: boolean;
  readonly dryRun: boolean;
  readonly onProgress: ((progress: ShardProgress) => void) | undefined;
}

/** The callbacks with which the abandoner reports its steps. */
interface ProgressHooks {
  readonly onFenced: () => void;
  readonly onPlaced: (fate: Fate) => void;
}

/** The timeout for a cluster's status, and for the groups' reports on their shards. */
const REPORT_MS = 5000;
/** The check that the group is lost is repeated if reading the backup has taken longer than this. */
const RECHECK_MS = 10_000;
/**
 * A group may use this many epochs above the one that the map has recorded for a shard. A cancelled move takes up to
 * two, and an earlier run of this command takes one.
 */
const UNRECORDED_EPOCHS = 2;

/** One run of the command. */
export class Abandoning {
  /**
   * True from the fence until all shards have been reassigned. If the call fails in between, the flag stays set, and
   * the caller tells the operator to repeat the command (`withRepeatAdvice`).
   */
  isFenced = false;
  readonly #access: ShardsAccess<unknown>;
  readonly #request: AbandonRequest;
  readonly #call: CallOptions;
  /** The shards that this call has refilled, or would. */
  readonly #lost = new Map<number, LostShard>();
  /** The newest intent record of the group: that of an earlier command, until this one has made a plan. */
  #intent: Intent | undefined;

  constructor(access: ShardsAccess<unknown>, request: AbandonRequest, call: CallOptions) {
    this.#access = access;
    this.#request = request;
    this.#call = call;
  }

  /** Abandons the group, which must still be in `state`. */
  async run(state: ShardMapState): Promise<ShardPlan> {
    const { name, from } = this.#request;
    const { runtime } = this.#access;
    const group = groupsOf(state).get(name) as ShardGroup;

    // This throws unless the group is down, and returns the addresses of those of its nodes that still run. The check
    // is skipped if an earlier command has fenced the group: even if the group returns, it cannot take its shards back.
    const checkIsDown = async (): Promise<string[]> =>
      isHalfAbandoned(state, name) ? [] : checkLost(this.#access, state, group, this.#call);
    let runningNodes = await checkIsDown();

    const spool = this.#makeSpool();
    try {
      const checkedAtMs = runtime.clock.now();
      const backup = from === undefined ? undefined : await this.#readBackup(from, state, spool);
      if (runtime.clock.now() - checkedAtMs > RECHECK_MS) runningNodes = await checkIsDown();

      const { revision, ...plan } = await this.#giveAway(group, backup);
      this.isFenced = false;

      this.#checkFlagsCameInTime(backup);
      const lost = [...this.#lost.values()].sort((a, b) => a.shard - b.shard);
      const abandoned: AbandonReport = { lost, revision, running: runningNodes, backup: backup?.header ?? null };
      return { ...plan, abandoned };
    } finally {
      await spool.close();
    }
  }

  /**
   * Handles a command for a group that has already left and has no shards. It throws if `--from` or `--above` asks for
   * something that the earlier command did not do, because such a flag can no longer take effect.
   */
  async checkRepeat(state: ShardMapState): Promise<void> {
    const { from } = this.#request;
    await this.#loadIntent(state);
    // Neither an ordinary leave nor release 0.3.0 writes a record, so nothing says that a flag was missed.
    if (this.#intent === undefined) return;

    const isRefilled = Object.values(this.#intent.refills).every(({ backupAtMs }) => backupAtMs !== undefined);
    // Accept an unreadable backup if all shards were already refilled from one: the operator may have deleted it.
    const ignoreIfUnneeded = (error: unknown): undefined => {
      if (isRefilled && (error instanceof BackupFileError || error instanceof InvalidArgumentError)) return undefined;
      throw error;
    };
    const spool = this.#makeSpool();
    try {
      const backup =
        from === undefined ? undefined : await this.#readBackup(from, state, spool).catch(ignoreIfUnneeded);
      this.#checkFlagsCameInTime(backup);
    } finally {
      await spool.close();
    }
  }

  /**
   * Loads the group's intent record into `#intent`. Groups can reuse a name, so a record is identified by the number of
   * the last configuration that has the group. Returns that number, which the next record needs too.
   */
  async #loadIntent({ config }: ShardMapState): Promise<number> {
    const { routes } = this.#access;
    const { name } = this.#request;
    const lastConfig = await lastConfigWith(routes.controller(), name, config, this.#call);
    this.#intent = await routes.abandonIntents().read(name, lastConfig, this.#call);
    return lastConfig;
  }

  /** Throws if `--from` or `--above` came too late for a shard that an earlier command gave away. */
  #checkFlagsCameInTime(backup: SavedCopies | undefined): void {
    const { name, above } = this.#request;
    const flags: RefillFlags = { backupAtMs: backup?.header.createdAtMs, above };
    checkApplied(name, this.#intent, flags);
  }

  /** The operator's bound on the lost group's revisions. A repeated command inherits it from the intent record. */
  get #above(): number | undefined {
    return this.#request.above ?? this.#intent?.above;
  }

  /** Returns the intent record for this plan. It carries over what an earlier command has recorded in `#intent`. */
  #nextIntent(lastConfig: number, { fates }: AbandonPlan, floor: number, backup: SavedCopies | undefined): Intent {
    const { backupAtMs, savedShards } = this.#backupToRecord(backup);

    // Keep the entries of the shards that are already given away, and rewrite those of the shards in this plan.
    const refills = { ...this.#intent?.refills };
    for (const { kind, placement } of fates) {
      if (kind === "refill") {
        refills[placement.shard] = { backupAtMs, floor };
      } else {
        delete refills[placement.shard];
      }
    }
    return { lastConfig, backupAtMs, savedShards, above: this.#above, refills };
  }

  /** Describes this command's backup, or else an earlier command's, unless `--without-backup` drops that. */
  #backupToRecord(backup: SavedCopies | undefined): Pick<Intent, "backupAtMs" | "savedShards"> {
    if (backup !== undefined) {
      return { backupAtMs: backup.header.createdAtMs, savedShards: [...backup.contents.keys()] };
    }

    const earlier = this.#request.withoutBackup ? undefined : this.#intent;
    return { backupAtMs: earlier?.backupAtMs, savedShards: [...(earlier?.savedShards ?? [])] };
  }

  /** Creates the temporary storage for the shards that are read from the backup. */
  #makeSpool(): Spool {
    const retryAdvice = "then repeat the command, or set TMPDIR to another directory";
    return new Spool({ directory: tmpdir(), disk: nodeDisk, runtime: this.#access.runtime, retryAdvice });
  }

  async #readBackup(from: BackupBytes | string, state: ShardMapState, spool: Spool): Promise<SavedCopies> {
    const shards = placementsAt(state, this.#request.name).map(({ shard }) => shard);
    const read = async (): Promise<SavedCopies> => {
      const { clusterId, clusterIdentity } = await this.#access.status(REPORT_MS);
      const bytes = typeof from === "string" ? fileBytes(from, this.#call.signal) : from;
      return findShards(bytes, shards, { state, group: this.#access.group, clusterId, clusterIdentity }, spool);
    };
    return withDeadline(this.#access.runtime.clock, "shards.leave", this.#call, read());
  }

  /** Plans, fences and reassigns the group's shards. It starts over whenever the map has changed meanwhile. */
  async #giveAway(group: ShardGroup, backup: SavedCopies | undefined): Promise<ShardPlan & { revision: number }> {
    const { name, dryRun } = this.#request;
    const controller = this.#access.routes.controller();
    const abandoner = this.#access.routes.abandoner(this.#call);
    const intents = this.#access.routes.abandonIntents();

    // The result reports the moves of the first plan, because later plans lack those that have finished.
    let firstMoves: readonly PlannedMove[] | undefined;
    let samples: GroupSample[] | undefined;
    try {
      for (;;) {
        // Make a plan from the current map.
        const state = await controller.state(this.#call);
        const lastConfig = await this.#loadIntent(state);
        // The reports must be newer than the placements that they are compared with.
        samples = await this.#sampleOthers(state, samples);
        const { plan, floor } = this.#makePlan(state, reportsByName(samples), backup);

        // Store the intent before any other change. The write fails if the configuration has changed: then plan again.
        this.#intent = this.#nextIntent(lastConfig, plan, floor, backup);
        const isPlanStale = !dryRun && !(await intents.write(name, this.#intent, state, this.#call));
        if (isPlanStale) continue;
        firstMoves ??= movesWithData(state, plan, samples);

        if (dryRun) {
          for (const fate of plan.fates) this.#noteIfLost(fate, backup);
        } else if (plan.config !== state.config) {
          // The abandoner needs the plan's configuration to be in the map. Store it, and plan again on the new map.
          await controller.propose(plan.config, this.#call);
          continue;
        } else {
          // Fence the group, and install its shards elsewhere.
          const hooks = this.#progressHooks(plan, backup);
          const isDone = await abandoner.run({ state, group, plan, floor, saved: backup?.read, ...hooks });
          // If the map has changed under the abandoner, the remaining shards need a new plan.
          if (!isDone) continue;
        }

        checkDecided(name, plan, dryRun);
        return { config: plan.config, moves: firstMoves, revision: floor };
      }
    } finally {
      await abandoner.close();
    }
  }

  /** Decides the fate of each shard, and chooses the floor. It throws if a repeated command lacks its backup. */
  #makePlan(
    state: ShardMapState,
    reports: Reports,
    backup: SavedCopies | undefined,
  ): { plan: AbandonPlan; floor: number } {
    const { name, withoutBackup } = this.#request;
    const plan = planAbandon(state, name, reports, backup?.contents ?? new Map());
    if (backup === undefined && !withoutBackup) checkNeedsNoBackup(name, this.#intent, plan.fates);
    return { plan, floor: this.#floorOf(state, reports, backup) };
  }

  /** Returns the hooks that record the abandoner's steps, and pass them on to `onProgress`. */
  #progressHooks({ fates }: AbandonPlan, backup: SavedCopies | undefined): ProgressHooks {
    const { onProgress } = this.#request;
    // The abandoner installs only these two kinds of shard in a new group.
    const total = fates.filter(({ kind }) => kind === "refill" || kind === "divert").length;
    let done = 0;
    return {
      onFenced: () => {
        this.isFenced = true;
        onProgress?.({ done, total, moving: [], problems: [] });
      },
      onPlaced: (fate) => {
        this.#noteIfLost(fate, backup);
        done++;
        onProgress?.({ done, total, moving: [], problems: [] });
      },
    };
  }

  /** Adds a shard to `#lost` if only the lost group had it. Its size is that in the backup, if there is one. */
  #noteIfLost(fate: Fate, backup: SavedCopies | undefined): void {
    if (fate.kind !== "refill") return;
    const { shard } = fate.placement;
    const { keys = null, bytes = null } = backup?.contents.get(shard) ?? {};
    this.#lost.set(shard, { shard, to: fate.to, keys, bytes });
  }

  /** Asks the other groups for reports on their shards. A group that was silent in `earlier` is not asked again. */
  async #sampleOthers(state: ShardMapState, earlier: readonly GroupSample[] = []): Promise<GroupSample[]> {
    const silent = earlier.filter(({ report }) => report === null);
    const skipped = [this.#request.name, ...silent.map(({ group }) => group.name)];
    const groups = [...groupsOf(state).values()].filter(({ name }) => !skipped.includes(name));

    const limits = { ...this.#call, timeoutMs: REPORT_MS };
    // This clock stands still while the process is paused, so that a pause here does not make a group seem silent.
    const controller = this.#access.routes.controller(pausesOf(this.#access.clock).runningClock);
    return [...silent, ...(await sampleGroups(controller, state, groups, limits))];
  }

  /**
   * Returns the first revision of the refilled shards. The lost group's last revision is unknown, so the result is
   * derived from the time of day, as in a restore. It exceeds every known revision and epoch, so that the fencing
   * tokens of locks, which are revisions, never go back.
   */
  #floorOf(state: ShardMapState, reports: Reports, backup: SavedCopies | undefined): number {
    const above = this.#above;
    const { runtime } = this.#access;
    const copies = [...reports.values()].flatMap(({ shards }) => shards);
    const numbers = [
      ...[state.revision, state.store.floor, backup?.highestNumber ?? 0],
      ...[...state.placements, ...(state.abandoned ?? [])].map(({ epoch }) => epoch),
      ...copies.map(({ epoch, revision }) => Math.max(epoch, revision)),
    ];
    const highestKnown = numbers.reduce((highest, each) => Math.max(highest, each), above ?? 0) + UNRECORDED_EPOCHS;

    const nowMs = timeOfDay(runtime);
    const clockRevision = revisionOfClock(nowMs, highestKnown);
    // A clock that is behind the known numbers is no bound for the lost group's revisions. Then only the operator's
    // `above` gives one. `highestKnown` includes it, so the next number is safe.
    const hasSafeBound = clockRevision > highestKnown || above !== undefined;
    if (hasSafeBound) return Math.max(clockRevision, highestKnown + 1);

    const what = `the store's revisions are ahead of this machine's clock (${new Date(nowMs).toISOString()}), so tokens could go back`;
    const advice = `set the clock, or set above (--above) to a number above every revision of the lost group, which may exceed ${highestKnown}`;
    throw new InvalidArgumentError(`${what}; ${advice}`, "above");
  }
}

/** Indexes the reports by the name of their group. A group that did not reply has no entry. */
function reportsByName(samples: readonly GroupSample[]): Reports {
  const reports = new Map<string, GroupReport>();
  for (const { group, report } of samples) if (report) reports.set(group.name, report);
  return reports;
}

/**
 * Returns the moves of the shards that lose nothing. If a shard has already arrived at another group, its size comes
 * from that group's report.
 */
function movesWithData(
  state: ShardMapState,
  { config, fates }: AbandonPlan,
  samples: readonly GroupSample[],
): PlannedMove[] {
  return planOf(state, config, samples).moves.flatMap((move) => {
    const fate = fates.find(({ placement }) => placement.shard === move.shard);
    // A refilled shard has lost its data.
    if (fate?.kind === "refill") return [];
    if (fate?.kind !== "complete") return move;

    // The shard was moving away from the lost group, and its target has all of it.
    const { report } = samples.find(({ group }) => group.name === fate.placement.to?.name) ?? {};
    const { keys = null, bytes = null } = report?.shards.find(({ shard }) => shard === move.shard) ?? {};
    return { ...move, keys, bytes };
  });
}

/**
 * Throws if the plan has left a shard "undecided", because a silent group may have its only copy. The command checks
 * this last, so that such a shard does not hold up the others.
 */
function checkDecided(name: string, { fates }: AbandonPlan, dryRun: boolean): void {
  const fate = fates.find((each) => each.kind === "undecided");
  if (fate === undefined) return;
  const what = `shard ${fate.placement.shard} was moving between groups ${name} and ${fate.other}`;
  const why = `${fate.other}, which may have its only copy, does not reply`;
  const advice = `start that group, or abandon it too${dryRun ? " after this one" : ""}`;
  throw new MoveBlockedError(`${what}, and ${why}; ${advice}`);
}

async function* fileBytes(file: string, signal: AbortSignal | undefined): AsyncGenerator<Uint8Array> {
  try {
    yield* retrying.createReadStream(file, { highWaterMark: 1 << 20, ...(signal && { signal }) });
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    throw new InvalidArgumentError(`the backup ${file} cannot be read (${code})`, "from");
  }
}

/**
 * Adds the advice to repeat the command to an error that has interrupted the call after the fence. BUSY gets no such
 * advice, because it means that a later command has taken over, and is finishing the work. A node's admin calls can be
 * BUSY for other reasons, but the command makes them all before the fence.
 */
export function withRepeatAdvice(error: unknown, name: string): unknown {
  if (!(error instanceof KvraftError) || error.code === "BUSY") return error;
  error.message += `. Group ${name} is given up, and some of its shards may have no owner until you repeat the command`;
  error.maybeApplied = true;
  return error;
}
