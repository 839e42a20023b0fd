// The administrative API of a sharded store. It stores configurations in the shard map (map.ts), and runs a mover
// (mover/mover.ts), which brings each shard to the group that the newest configuration names.

import { CALL_OPTIONS, checkOptions, integer, InvalidArgumentError, KvraftError, poll } from "../runtime/index.js";
import { within, type CallOptions } from "../runtime/index.js";
import { randomToken } from "../service/internal.js";
import { checkConfig, checkGroup, type ShardConfig, type ShardGroup } from "./config.js";
import { AlreadyShardedError, MoveBlockedError } from "./errors.js";
import { groupsOf, MAP_FOLDER, PAUSE_KEY, ShardMap, type ShardMapState } from "./map.js";
import { checkMember, Groups } from "./mover/groups.js";
import type { MoveEvent } from "./mover/move.js";
import { Mover, type MoverOptions } from "./mover/mover.js";
import { checkShardOptions, type ShardOptions } from "./options.js";
import type { GroupReport } from "./protocol.js";

/** The options of a call that moves shards. */
export interface MoveOptions extends CallOptions {
  /** Called after each step of each move, and when a move makes no progress. */
  readonly onEvent?: ((event: MoveEvent) => void) | undefined;
}

/** One group's answer to `ShardController.reports`. */
export interface GroupSample {
  readonly group: ShardGroup;
  readonly report: GroupReport | null;
  /** The reason why there is no report, or null. */
  readonly error: string | null;
}

const MOVE_OPTIONS = [...CALL_OPTIONS, "onEvent"];
const REPORT_TIMEOUT_MS = 3000;
const PAUSE_POLL_MS = 100;

/**
 * Changes the configuration of a sharded store, and moves its shards. It is a library without state: any number of
 * controllers may run at once, and any of them may die at any time. It has nothing to close.
 * @example
 * const controller = new ShardController({ map, endsOf, runtime });
 * await controller.init(firstConfig(64));
 * await controller.changeTo(joinGroups(await controller.query(), [{ name: "east", servers }]));
 */
export class ShardController {
  readonly #options: ShardOptions;
  readonly #map: ShardMap;

  /** @throws InvalidArgumentError */
  constructor(options: ShardOptions) {
    checkShardOptions("ShardController", options);
    this.#options = options;
    this.#map = new ShardMap(options.map);
  }

  /**
   * Stores the first configuration, which fixes the number of shards. It calls no group: a mover creates the shards.
   * `mapAddress` is the address of the cluster with the shard map, to which clients must connect. A client that
   * connects to a shard group by mistake gets an error with this address.
   * @throws AlreadyShardedError
   */
  async init(config: ShardConfig, options: CallOptions & { readonly mapAddress?: string } = {}): Promise<void> {
    checkOptions("init", options, [...CALL_OPTIONS, "mapAddress"]);
    const { mapAddress = "", ...limits } = options;
    const first = checkConfig(config);
    await this.#within("init", limits, async (call) => {
      if (await this.#map.create(first, randomToken(this.#options.runtime), mapAddress, call)) return;
      const { length } = (await this.#map.read(call)).config.shards;
      throw new AlreadyShardedError(`the store is already sharded, with ${length} shards; that number cannot change`);
    });
  }

  /**
   * Returns the configuration with this number. Without a number, or if there is no such configuration, it returns the
   * newest, which the shards may not have reached yet. See also `current` and `state`.
   */
  async query(number?: number, options: CallOptions = {}): Promise<ShardConfig> {
    if (number !== undefined) integer()(number, "the number of a configuration");
    return this.#within("query", options, async (call) => {
      const found = number === undefined ? undefined : await this.#map.configAt(number, call);
      return found ?? (await this.#map.read(call)).config;
    });
  }

  /** Returns the last configuration that all shards have reached. While shards move, `query` returns a later one. */
  async current(options: CallOptions = {}): Promise<ShardConfig> {
    return this.#within("current", options, async (call) => {
      const { config, current } = await this.#map.read(call);
      return config.number === current ? config : ((await this.#map.configAt(current, call)) as ShardConfig);
    });
  }

  /**
   * Returns the whole map: the newest configuration, and each shard's owner, epoch and move. @throws NotShardedError
   */
  async state(options: CallOptions = {}): Promise<ShardMapState> {
    return this.#within("state", options, (call) => this.#map.read(call));
  }

  /**
   * Stores a configuration, whose number must follow that of the newest, and returns without moving a shard. Returns
   * false if another configuration has that number. Storing the same configuration twice succeeds twice.
   */
  async propose(config: ShardConfig, options: CallOptions = {}): Promise<boolean> {
    const next = checkConfig(config);
    return this.#within("propose", options, (call) => this.#propose(next, call));
  }

  /**
   * @internal Stores new addresses of a group that has left, but still has shards. Returns false if `state` is out of
   * date.
   */
  async readdress(state: ShardMapState, group: ShardGroup, options: CallOptions): Promise<boolean> {
    return this.#within("readdress", options, (call) => this.#map.readdress(state, group, call));
  }

  /** @internal Records the identity of a group's cluster. Returns false if `state` is out of date. */
  async identify(state: ShardMapState, group: ShardGroup, options: CallOptions): Promise<boolean> {
    return this.#within("identify", options, (call) => this.#map.identify(state, group, call));
  }

  /**
   * Stores a configuration as `propose` does, and moves the shards until it or a later one is current.
   * @throws MoveBlockedError or GroupInUseError. The configuration stays stored, and `resume` continues.
   */
  async changeTo(config: ShardConfig, options: MoveOptions = {}): Promise<boolean> {
    checkOptions("changeTo", options, MOVE_OPTIONS);
    const { onEvent, ...limits } = options;
    const next = checkConfig(config);
    return this.#within("changeTo", limits, async (call) => {
      if (!(await this.#propose(next, call))) return false;
      await new Mover({ ...this.#options, ...call, onEvent, until: next.number }).run();
      return true;
    });
  }

  /** Finishes the moves that other controllers have left, until the newest configuration or a later one is current. */
  async resume(options: MoveOptions = {}): Promise<void> {
    checkOptions("resume", options, MOVE_OPTIONS);
    const { onEvent, ...limits } = options;
    await this.#within("resume", limits, async (call) => {
      const { config } = await this.#map.read(call);
      await new Mover({ ...this.#options, ...call, onEvent, until: config.number }).run();
    });
  }

  /**
   * Runs a background mover, which follows every new configuration and retries blocked moves. Resolves when `signal` is
   * aborted.
   */
  async run(options: Omit<MoveOptions, "timeoutMs"> = {}): Promise<void> {
    checkOptions("run", options, ["signal", "onEvent"]);
    const { signal, onEvent } = options;
    await this.runMover({ signal, onEvent });
  }

  /**
   * @internal Like `run`, but also takes `onState`. A kvraft server process calls this for its built-in mover.
   */
  async runMover({ signal, onEvent, onState }: MoverOptions): Promise<void> {
    await new Mover({ ...this.#options, signal, onEvent, onState }).run().catch((error: unknown) => {
      if (signal?.aborted !== true || !(error instanceof KvraftError)) throw error;
    });
  }

  /**
   * Checks that a group replies and can join under its name, and returns its report. Unless `dryRun` is set, the group
   * then belongs to this store forever, and refuses the calls of unsharded clients. A mover does the same before it
   * gives a group its first shard.
   * @throws GroupInUseError; VersionError if the group cannot hold shards.
   */
  async admit(group: ShardGroup, options: CallOptions & { readonly dryRun?: boolean } = {}): Promise<GroupReport> {
    checkOptions("admit", options, [...CALL_OPTIONS, "dryRun"]);
    const { dryRun = false, ...limits } = options;
    const checked = checkGroup(group);
    const state = await this.state(limits);
    return this.#withGroups(async (groups) => {
      if (!dryRun) return groups.enroll(state, checked, limits);
      const report = await groups.report(checked, limits);
      checkMember(state, checked, report);
      return report;
    });
  }

  /**
   * Asks the leader of each group in a map for its shards. A group that does not reply within `timeoutMs` has an
   * `error` instead.
   */
  async reports(state: ShardMapState, options: CallOptions = {}): Promise<GroupSample[]> {
    checkOptions("reports", options, CALL_OPTIONS);
    const limits = { ...options, timeoutMs: options.timeoutMs ?? REPORT_TIMEOUT_MS };
    const sample = async (groups: Groups, group: ShardGroup): Promise<GroupSample> => {
      try {
        return { group, report: await groups.report(group, limits), error: null };
      } catch (error) {
        if (!(error instanceof KvraftError) || error.code === "ABORTED") throw error;
        return { group, report: null, error: error.message };
      }
    };
    return this.#withGroups((groups) =>
      Promise.all(Array.from(groupsOf(state).values(), (group) => sample(groups, group))),
    );
  }

  /**
   * Runs `work` while no shard moves, for example to back up all groups. It first waits for the moves that have begun,
   * and for any other pause. `timeoutMs` limits that wait. If this process dies, the pause ends when its lease in the
   * shard map expires.
   * @throws MoveBlockedError if the pause was lost and a shard has moved during `work`.
   */
  async whilePaused<T>(work: (state: ShardMapState) => Promise<T>, options: CallOptions = {}): Promise<T> {
    checkOptions("whilePaused", options, CALL_OPTIONS);
    const { map, runtime } = this.#options;
    let lease = await map.lease({ ...options, folder: MAP_FOLDER });

    const tryToPause = async (call: CallOptions): Promise<boolean> => {
      try {
        // Create the pause key, unless another pause holds it. Version 0 means that the key does not exist.
        return (await map.putIf(PAUSE_KEY, /* value */ "", /* version */ 0, { ...call, lease })).ok;
      } catch (error) {
        if (!(error instanceof KvraftError) || error.code !== "LEASE_ENDED") throw error;
        // This process was paused or partitioned during the wait. Nothing depends on the old lease yet.
        await lease.release();
        lease = await map.lease({ ...call, folder: MAP_FOLDER });
        return false;
      }
    };
    try {
      const before = await this.#within("waiting for the moves in progress", options, async (call) => {
        const polling = { intervalMs: PAUSE_POLL_MS };
        await poll(runtime.clock, polling, () => tryToPause(call));

        // Wait until no shard is moving. `poll` repeats while the result is false, and then returns the map.
        return poll(runtime.clock, polling, async () => {
          const state = await this.#map.read(call);
          const isAnyMoving = state.placements.some(({ to }) => to !== null);
          return isAnyMoving ? false : state;
        });
      });

      const result = await work(before);

      // The lease may have expired during `work`, so check that no move has begun.
      const { placements } = await this.state(options);
      const moved = placements.find(({ shard, epoch, to }) => to !== null || epoch !== before.placements[shard]?.epoch);
      if (moved === undefined) return result;
      throw new MoveBlockedError(`the pause of the mover was lost, and shard ${moved.shard} has moved; try again`);
    } finally {
      await lease.release();
    }
  }

  async #propose(config: ShardConfig, call: CallOptions): Promise<boolean> {
    for (;;) {
      const state = await this.#map.read(call);
      const { number, shards } = state.config;
      if (config.shards.length !== shards.length) {
        throw new InvalidArgumentError(
          `the store has ${shards.length} shards, not ${config.shards.length}; that cannot change`,
        );
      }
      if (config.number > number + 1) {
        throw new InvalidArgumentError(`the next configuration has the number ${number + 1}, not ${config.number}`);
      }

      // The number is taken. That counts as success if an earlier try has stored this very configuration.
      if (config.number <= number) {
        return JSON.stringify(await this.#map.configAt(config.number, call)) === JSON.stringify(config);
      }
      if (await this.#map.propose(state, config, call).catch(falseIfInDoubt)) return true;
    }
  }

  async #withGroups<T>(work: (groups: Groups) => Promise<T>): Promise<T> {
    const groups = new Groups(this.#options);
    try {
      return await work(groups);
    } finally {
      await groups.close();
    }
  }

  #within<T>(name: string, options: CallOptions, work: (call: CallOptions) => Promise<T>): Promise<T> {
    checkOptions(name, options, CALL_OPTIONS);
    return within(this.#options.runtime.clock, name, options, work);
  }
}

/** A write whose session has expired may have been applied. The caller finds out by reading. */
function falseIfInDoubt(error: unknown): false {
  if (error instanceof KvraftError && error.code === "SESSION_EXPIRED") return false;
  throw error;
}
