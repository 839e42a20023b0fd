// The `client.shards` API, with which an operator manages a sharded store. The store's shard map says which shard group
// owns each shard, and a configuration is one numbered assignment of shards to groups. A change checks its arguments,
// stores the next configuration by compare-and-swap, and then only watches the map: the leader of the map's group moves
// the shards, so the caller may go away at any time.
//
// Some calls here run on `runningClock` (see `PauseDetector`), which stands still while this process is frozen or its
// event loop is blocked. Such a pause then does not count towards their timeouts, and makes no group look dead.

import {
  CALL_OPTIONS,
  checkOptions,
  integer,
  InvalidArgumentError,
  KvraftError,
  mustBe,
  poll,
  number,
} from "../../../runtime/index.js";
import { pausesOf, TimeoutError, withDeadline, within, type CallOptions, type Clock } from "../../../runtime/index.js";
import { checkGroup, firstConfig, folderOf, groupsOf, GroupInUseError, joinGroups } from "../../../shards/internal.js";
import { leaveGroups, moveShard, NotShardedError, shardOf, targetOf } from "../../../shards/internal.js";
import type { ShardConfig, ShardController, ShardGroup, ShardMapState } from "../../../shards/internal.js";
import { MAX_FLOOR } from "../../backup/floor.js";
import type { BackupBytes } from "../../backup/format.js";
import { addressText } from "../../config/address-text.js";
import { resolveSeeds } from "../../config/seed-addresses.js";
import { DEFAULT_GROUP } from "../../config/settings.js";
import { UnavailableError } from "../../protocol/unavailable.js";
import { Abandoning, withRepeatAdvice } from "./abandon.js";
import type { ShardsAccess } from "./access.js";
import { hasGroup, lastConfigWith } from "./last-config.js";
import { MAP_IS_LOST } from "./lost-group.js";
import { sampleGroups } from "./reports.js";
import { sharesAddress, withoutTakenOver } from "./shared-addresses.js";
import { planOf, progressOf, type ShardPlan, type ShardProgress } from "./plan.js";
import type { Admission } from "../../protocol/shards.js";
import { statusOf, type ShardsStatus } from "./store-status.js";

/**
 * The options of a change to a sharded store. If the call ends early, the leader of the shard map (the mover) still
 * finishes a change that was stored.
 */
export interface ShardChangeOptions extends CallOptions {
  /** Runs the checks and returns the plan, but changes nothing. */
  readonly dryRun?: boolean | undefined;
  /** Whether to wait until the shards have moved. Default: true. */
  readonly wait?: boolean | undefined;
  /** Called while the call waits, whenever the progress has changed. */
  readonly onProgress?: ((progress: ShardProgress) => void) | undefined;
}

export interface ShardJoinOptions extends ShardChangeOptions {
  /** The key/value group within the joining cluster. Default: "kv". */
  readonly group?: string | undefined;
  /** The `clusterId` of the joining cluster, if it differs from that of the map's cluster. */
  readonly clusterId?: string | undefined;
}

export interface ShardLeaveOptions extends ShardChangeOptions {
  /**
   * Gives up a lost group: **its data are lost**, and the other groups get its shards empty, or as `from` has them.
   * Switch its machines off first. If the call ends early, repeat it. Default: false.
   */
  readonly abandon?: boolean | undefined;
  /** With `abandon`: a backup of the store or of the lost group, as a file name or as bytes. */
  readonly from?: BackupBytes | string | undefined;
  /**
   * With `abandon`: repeats an interrupted call that had `from`, but does without the backup. The remaining shards
   * begin empty. Default: false.
   */
  readonly withoutBackup?: boolean | undefined;
  /**
   * With `abandon`: a number above every revision of the lost group. The abandoned shards must not reuse a revision, so
   * they continue from a high one that is computed from the time of day. This option is needed only if the lost group's
   * revisions may be higher still.
   */
  readonly above?: number | undefined;
}

/** The place of a key in a sharded store. `to` is the target of a move that has begun. */
export interface KeyPlace {
  /** The part of the key that decides its shard. */
  readonly folder: string;
  readonly shard: number;
  readonly owner: ShardGroup | null;
  /** A number that grows with each move of the shard. */
  readonly epoch: number;
  readonly to: ShardGroup | null;
}

/** "check" changes nothing. "enroll" also makes the group a part of the store, and copies the users to its cluster. */
type AdmitMode = "check" | "enroll";

/** The state of one call of `join`. The call makes a new attempt whenever another change wins the compare-and-swap. */
interface Join {
  readonly given: ShardGroup;
  readonly mode: AdmitMode;
  /** Whether the map had a group of this name at the first attempt. */
  wasListedAtFirst?: boolean;
  /** The group with the addresses that the map should store, once it has been admitted. */
  admitted?: ShardGroup;
}

const checkSampleMs = number(0, 3_600_000);
const checkAbove = integer(0, MAX_FLOOR);

const CHANGE_OPTIONS = [...CALL_OPTIONS, "dryRun", "wait", "onProgress"];
const POLL_MS = 50;
const DEFAULT_SAMPLE_MS = 1000;
const ADMIT_TIMEOUT_MS = 90_000;
const MAP_TIMEOUT_MS = 10_000;
const MAX_LOST_REQUESTS = 3;
const RETRY_MS = 250;
const NODE_CLOSING = ["ABORTED", "CLOSED", "STOPPED"];

/**
 * Manages a sharded store through the cluster that holds its map. All users may call `status` and `where`; the other
 * methods are for operators. All but `init` throw NotShardedError if the store is not sharded.
 * @example
 * await client.shards.init();
 * await client.shards.join("east", "10.0.1.1:7001,10.0.1.2:7001,10.0.1.3:7001");
 */
export class ClusterShards<Client = unknown> {
  readonly #access: ShardsAccess<Client>;

  /** @internal */
  constructor(access: ShardsAccess<Client>) {
    this.#access = access;
  }

  /**
   * Makes an empty store sharded, for good. `count` is the number of shards: 64 by default, at most 1,024, and fixed
   * from now on. Calls of clerks wait until the first group has joined.
   * @throws AlreadyShardedError; GroupInUseError if the store has keys.
   */
  async init(options: CallOptions & { readonly count?: number | undefined } = {}): Promise<void> {
    checkOptions("shards.init", options, [...CALL_OPTIONS, "count"]);
    const { count, ...limits } = options;
    const { routes, clock, group, addresses } = this.#access;
    const config = firstConfig(count);
    await within(clock, "shards.init", limits, async (call) => {
      await routes.createMap(group, call);
      await this.controller().init(config, { ...call, mapAddress: addresses().join(",") });
    });
  }

  /**
   * Adds a key/value group of any cluster, and moves an even share of the shards to it. The group must be empty. Its
   * cluster gets the users of the store. For a name that has joined, the call updates the addresses and the users, and
   * waits for unfinished moves.
   * @throws KvraftError: GROUP_IN_USE, VERSION_TOO_LOW, or UNAVAILABLE or REFUSED if this cluster's nodes cannot
   * connect to the group.
   */
  async join(name: string, servers: string | readonly string[], options: ShardJoinOptions = {}): Promise<ShardPlan> {
    checkOptions("shards.join", options, [...CHANGE_OPTIONS, "group", "clusterId"]);
    const { group = DEFAULT_GROUP, clusterId, ...others } = options;
    const given = checkGroup({
      name,
      servers: addressesOf(servers),
      ...(group !== DEFAULT_GROUP && { group }),
      ...(clusterId !== undefined && { clusterId }),
    });

    const join: Join = { given, mode: others.dryRun === true ? "check" : "enroll" };
    const next = (state: ShardMapState, call: CallOptions): Promise<ShardConfig> =>
      this.#attemptJoin(join, state, call);
    // An operator who changed a user after the first copy did not see the group yet, and so did not send it the change.
    const copyUsersAgain = (call: CallOptions): Promise<unknown> => this.#admit(given, "enroll", call);
    return this.#change("shards.join", others, next, copyUsersAgain);
  }

  /** Admits a joining group, unless an earlier attempt has, and returns the configuration that has the group. */
  async #attemptJoin(join: Join, state: ShardMapState, call: CallOptions): Promise<ShardConfig> {
    const { given } = join;
    const listed = state.config.groups.find(({ name }) => name === given.name);
    join.wasListedAtFirst ??= listed !== undefined;

    // If the name has appeared since the first attempt, a concurrent join has taken it. That is harmless only if it was
    // a join of the same group, which shows in a common address.
    const hasJustJoined = listed !== undefined && !join.wasListedAtFirst;
    if (hasJustJoined && !listed.servers.some((each) => join.admitted?.servers.includes(each))) {
      throw new GroupInUseError(`another group has just joined as "${given.name}", at ${listed.servers.join(",")}`);
    }

    // The map may still list one of the given addresses for another group. A successful check shows which cluster is at
    // that address now. Without one, the other group keeps the address, and `configWith` throws.
    const checked = sharesAddress(state.config, given)
      ? await this.#admit(given, "check", call).catch(() => null)
      : null;

    // This call only validates: an invalid configuration must throw before the group is enrolled.
    configWith(state, given, checked);
    if (join.admitted === undefined) {
      const admission = await this.#admit(given, join.mode, call);
      join.admitted = admission.group;
    }
    return configWith(state, join.admitted, checked);
  }

  /**
   * Moves all shards of a group to the other groups, and takes the group out of the store. Keep it running for another
   * 30 seconds, so that its clients get their last replies.
   * @throws InvalidArgumentError if the group is unknown, or is the last one. With `abandon`: GroupInUseError if it is
   * not lost; BackupFileError; MoveBlockedError if no group can take a shard; InvalidArgumentError if a repeated call
   * lacks the backup of the first, or if `from` or `above` comes too late for a shard.
   * @example
   * const { abandoned } = await client.shards.leave("west", { abandon: true, from: "kv.backup", dryRun: true });
   */
  async leave(name: string, options: ShardLeaveOptions = {}): Promise<ShardPlan> {
    // This comes before the checks, because a stream can fail even if they throw.
    muteErrorEvents(options?.from);
    checkOptions("shards.leave", options, [...CHANGE_OPTIONS, "abandon", "from", "above", "withoutBackup"]);
    const { abandon = false, from, above, withoutBackup = false, ...others } = options;
    if (typeof abandon !== "boolean") throw mustBe("abandon", "true or false", abandon);
    if (typeof withoutBackup !== "boolean") throw mustBe("withoutBackup", "true or false", withoutBackup);
    if (withoutBackup && (!abandon || from !== undefined)) {
      throw new InvalidArgumentError(
        "withoutBackup (--without-backup) needs abandon, and excludes from",
        "withoutBackup",
      );
    }

    if (abandon) return this.#abandon(name, options);
    if (from !== undefined || above !== undefined) {
      throw new InvalidArgumentError("from and above need abandon; a group that replies takes its data along");
    }
    return this.#leave(name, others);
  }

  #leave(name: string, options: ShardChangeOptions): Promise<ShardPlan> {
    return this.#change("shards.leave", options, async ({ config }, call) => {
      // If the group is gone but an earlier configuration had it, this call is a repeat, and changes nothing. For a
      // name that no configuration has had, `leaveGroups` throws.
      if (!hasGroup(config, name) && (await lastConfigWith(this.controller(), name, config, call)) > 0) return config;
      const next = leaveGroups(config, [name]);
      if (next.groups.length > 0) return next;
      throw new InvalidArgumentError(
        `group "${name}" is the last one, and its shards need an owner; join another first`,
      );
    });
  }

  /** Gives up a lost group. abandon.ts has the steps. */
  async #abandon(name: string, options: ShardLeaveOptions): Promise<ShardPlan> {
    checkChangeOptions(options);
    const {
      abandon: _,
      from,
      above,
      withoutBackup = false,
      dryRun = false,
      wait = true,
      onProgress,
      ...limits
    } = options;
    if (above !== undefined) checkAbove(above, "above");
    const { runtime } = this.#access;

    /** Undefined until the shard map has replied. */
    let abandoning: Abandoning | undefined;
    const work = async (call: CallOptions): Promise<ShardPlan> => {
      const controller = this.controller(pausesOf(runtime.clock).runningClock);
      const state = await controller.state({ ...call, timeoutMs: MAP_TIMEOUT_MS });
      abandoning = new Abandoning(this.#access, { name, from, above, withoutBackup, dryRun, onProgress }, call);

      if (!groupsOf(state).has(name)) {
        // The group is gone already. `#leave` rejects a mistyped name, and otherwise only waits for the moves.
        // `checkRepeat` then throws if this call's `from` or `above` comes too late for the shards.
        const left = await this.#leave(name, { ...call, dryRun, wait, onProgress });
        await abandoning.checkRepeat(state);
        return left;
      }

      const plan = await abandoning.run(state);
      if (!dryRun && wait) await this.#untilSettled(plan, call, onProgress);
      return plan;
    };

    return within(this.#access.clock, "shards.leave", limits, work).catch((error: unknown) => {
      // Fencing takes the shards from the lost group for good. If the call fails after that, some shards may have no
      // owner until the operator repeats it.
      if (abandoning?.isFenced) throw withRepeatAdvice(error, name);
      if (abandoning === undefined && error instanceof KvraftError && ["TIMEOUT", "UNAVAILABLE"].includes(error.code)) {
        error.message = `the shard map does not reply (${error.message}); ${MAP_IS_LOST}`;
      }
      throw error;
    });
  }

  /** Moves one shard to a group. The next `join` or `leave` may move it again. @throws InvalidArgumentError */
  async move(shard: number, name: string, options: ShardChangeOptions = {}): Promise<ShardPlan> {
    checkOptions("shards.move", options, CHANGE_OPTIONS);
    if (typeof name !== "string") throw mustBe("the name of the group", "a string", name);
    return this.#change("shards.move", options, ({ config }) => {
      const next = moveShard(config, shard, name);
      return config.shards[shard] === name ? config : next;
    });
  }

  /**
   * Returns the owners, sizes and moves of all shards. The rates are measured over `sampleMs` (default 1000); with 0
   * they are null.
   */
  async status(options: CallOptions & { readonly sampleMs?: number | undefined } = {}): Promise<ShardsStatus> {
    checkOptions("shards.status", options, [...CALL_OPTIONS, "sampleMs"]);
    const { sampleMs = DEFAULT_SAMPLE_MS, ...limits } = options;
    checkSampleMs(sampleMs, "sampleMs");
    const { clock } = this.#access;
    return within(clock, "shards.status", limits, async (call) => {
      const state = await this.controller().state(call);
      const controller = this.controller(pausesOf(clock).runningClock);
      const startedAtMs = clock.now();
      const first = await controller.reports(state, call);
      if (sampleMs === 0) return statusOf(state, first, null, 0);

      // The rates need a second round of reports, from the groups that replied in the first.
      await this.#sleep(startedAtMs + sampleMs - clock.now(), call);
      const elapsedMs = clock.now() - startedAtMs;
      const groups = first.flatMap(({ group, report }) => (report === null ? [] : group));
      const second = await sampleGroups(controller, state, groups, call);
      return statusOf(state, first, second, elapsedMs);
    });
  }

  /** Returns the shard and the group of a key, which need not exist. */
  async where(key: string, options: CallOptions = {}): Promise<KeyPlace> {
    checkOptions("shards.where", options, CALL_OPTIONS);
    if (typeof key !== "string") throw mustBe("the key", "a string", key);
    const { placements } = await this.controller().state(options);
    const { shard, owner, epoch, to } = placements[shardOf(key, placements.length)] as (typeof placements)[number];
    return { folder: folderOf(key), shard, owner, epoch, to };
  }

  /** @internal */
  controller(clock?: Clock): ShardController {
    return this.#access.routes.controller(clock);
  }

  /** @internal Returns whether the client's group holds a shard map with a configuration. */
  async isSharded(options: CallOptions = {}): Promise<boolean> {
    try {
      await this.controller().state(options);
      return true;
    } catch (error) {
      if (error instanceof NotShardedError) return false;
      throw error;
    }
  }

  /** @internal Returns the groups that are in the newest configuration, or still own or receive a shard. */
  async groups(options: CallOptions): Promise<{ store: string; groups: ShardGroup[] }> {
    const state = await this.controller().state(options);
    return { store: state.store.id, groups: [...groupsOf(state).values()] };
  }

  /** @internal Returns a new client of a group's cluster, with this client's credentials. The caller must close it. */
  connectTo(group: ShardGroup, clock?: Clock): Client {
    return this.#access.connectTo(group, clock);
  }

  /**
   * Stores a change, and waits for its moves. `next` returns the configuration that should follow the newest, or the
   * newest itself if it already has the change.
   */
  #change(
    name: string,
    { dryRun = false, wait = true, onProgress, ...limits }: ShardChangeOptions,
    next: (state: ShardMapState, call: CallOptions) => ShardConfig | Promise<ShardConfig>,
    afterStoring?: (call: CallOptions) => Promise<unknown>,
  ): Promise<ShardPlan> {
    checkChangeOptions({ dryRun, wait, onProgress });

    let last: ShardProgress | undefined;
    const work = async (call: CallOptions): Promise<ShardPlan> => {
      const plan = await this.#proposeUntilStored(next, dryRun, call, afterStoring);
      if (dryRun || !wait) return plan;
      await this.#untilSettled(plan, call, (progress) => {
        last = progress;
        onProgress?.(progress);
      });
      return plan;
    };

    return within(this.#access.clock, name, limits, work).catch((error: unknown) => {
      if (last === undefined || !(error instanceof KvraftError) || error.code !== "TIMEOUT") throw error;
      const what = `${name}: ${last.done} of ${last.total} shards have moved within ${limits.timeoutMs} ms`;
      const advice = "the change is stored, and the mover continues; repeat the call to wait again";
      throw new TimeoutError([what, ...last.problems, advice].join("; "), true);
    });
  }

  /** Waits until the shards have reached a plan's configuration, or a later one. */
  async #untilSettled(plan: ShardPlan, call: CallOptions, onProgress: ShardChangeOptions["onProgress"]): Promise<void> {
    let reportedJson: string | undefined;
    await poll(this.#access.clock, { intervalMs: POLL_MS, ...(call.signal && { signal: call.signal }) }, async () => {
      const state = await this.controller().state(call);
      const progress = progressOf(state, plan);
      const json = JSON.stringify(progress);
      if (json !== reportedJson) {
        reportedJson = json;
        onProgress?.(progress);
      }

      // `current` is the newest configuration that all shards have reached. If a later change has been stored, the
      // remaining moves are those of that change, and this call does not wait for them.
      const hasReachedPlan = state.current >= plan.config.number;
      const hasNoMoves = state.placements.every((placement) => targetOf(state, placement) === null);
      const isSuperseded = state.config.number > plan.config.number;
      return hasReachedPlan && (hasNoMoves || isSuperseded);
    });
  }

  /** Stores the configuration that `next` returns by compare-and-swap, and starts over if another change came first. */
  async #proposeUntilStored(
    next: (state: ShardMapState, call: CallOptions) => ShardConfig | Promise<ShardConfig>,
    dryRun: boolean,
    call: CallOptions,
    afterStoring?: (call: CallOptions) => Promise<unknown>,
  ): Promise<ShardPlan> {
    const controller = this.controller(pausesOf(this.#access.clock).runningClock);
    for (;;) {
      const state = await this.controller().state(call);
      const config = await next(state, call);

      // The plan needs the sizes of the shards that move. Ask only the sources of the moves, so that a dead group
      // delays no change that does not involve it.
      const sources = new Set(planOf(state, config, []).moves.map(({ from }) => from));
      const groups = [...groupsOf(state).values()].filter((group) => sources.has(group.name));
      const samples = await sampleGroups(controller, state, groups, call);
      const plan = planOf(state, config, samples);

      if (dryRun || config === state.config) return plan;
      const isStored = await controller.propose(config, call);
      if (!isStored) continue;
      await afterStoring?.(call);
      return plan;
    }
  }

  /** Has a node of the map's cluster check or enroll a joining group (../../node/shards/join-check.ts). */
  async #admit(given: ShardGroup, mode: AdmitMode, call: CallOptions): Promise<Admission> {
    const dryRun = mode === "check";
    const { admit, clock, group: mapGroup } = this.#access;
    let lostRequests = 0;
    for (;;) {
      try {
        const reply = admit([mapGroup, given, dryRun], ADMIT_TIMEOUT_MS);
        const admission = await withDeadline(clock, "shards.join", call, reply);
        // Copying the users may take several requests, so an incomplete admission is repeated.
        if (admission.isComplete) return admission;
      } catch (error) {
        // If the node that ran the checks has died or closed, another one repeats them. A failed check is a
        // RequestRefusedError, and is not retried.
        const isClosing = error instanceof KvraftError && NODE_CLOSING.includes(error.code) && !call.signal?.aborted;
        const isRequestLost = error instanceof UnavailableError || isClosing;
        if (!isRequestLost || lostRequests >= MAX_LOST_REQUESTS) throw error;
        lostRequests++;
        await this.#sleep(RETRY_MS, call);
      }
    }
  }

  /** Sleeps, and leaves no timer behind if the call is aborted. */
  async #sleep(ms: number, call: CallOptions): Promise<void> {
    const { clock } = this.#access;
    await withDeadline(clock, "shards", call, clock.sleep(Math.max(0, ms), call.signal));
  }
}

function checkChangeOptions({ dryRun = false, wait = true, onProgress }: ShardChangeOptions): void {
  for (const [field, value] of Object.entries({ dryRun, wait })) {
    if (typeof value !== "boolean") throw mustBe(field, "true or false", value);
  }
  if (onProgress !== undefined && typeof onProgress !== "function") {
    throw mustBe("onProgress", "a function", onProgress);
  }
}

/**
 * Keeps a stream's "error" event from crashing the process. A file's read stream emits it if the file cannot be opened,
 * which may be before anything reads the stream. Any other value is left alone.
 */
function muteErrorEvents(value: unknown): void {
  const emitter = value as Partial<NodeJS.EventEmitter> | undefined;
  emitter?.on?.("error", () => {});
}

/**
 * Returns the configuration that adds the group `joining`, or updates its addresses. That is the map's own
 * configuration if nothing changes. `checked` is the result of checking the group, if it shares an address.
 */
function configWith(state: ShardMapState, joining: ShardGroup, checked: Admission | null): ShardConfig {
  const { config } = state;
  const listed = config.groups.find(({ name }) => name === joining.name);
  const freed = withoutTakenOver(state, joining, checked);
  if (listed === undefined) return joinGroups(freed, [joining]);
  if (comparisonKey(listed) === comparisonKey(joining)) return config;

  const groups = freed.groups.map((each) => (each === listed ? joining : each));
  return { ...config, number: config.number + 1, groups };
}

/** Returns a text that is equal for groups that differ only in the order of their addresses. */
const comparisonKey = ({ servers, group, clusterId }: ShardGroup): string =>
  JSON.stringify([servers.toSorted(), group, clusterId]);

/** Returns the addresses without node ids, because another node may take over an address. */
function addressesOf(servers: unknown): string[] {
  try {
    return resolveSeeds(servers).map(addressText);
  } catch (error) {
    throw new InvalidArgumentError((error as Error).message.replaceAll("nodes", "servers"), "servers");
  }
}
