// The operator of a simulated sharded store. It makes the joins, leaves and moves of the plan. The movers (mover.ts)
// then copy the shards.

import { createMap, firstConfig, groupsOf, joinGroups, leaveGroups, moveShard } from "../../../shards/internal.js";
import { ShardController, targetOf } from "../../../shards/internal.js";
import type { ShardConfig, ShardGroup, ShardMapState, ShardOptions } from "../../../shards/internal.js";
import { ClientProcess } from "../workload/client-process.js";
import { describeShardChange } from "./generate.js";
import { groupName, type ShardChange } from "../plan/shards.js";
import type { ShardedStore } from "./store.js";

const POLL_MS = 150;

const groupOf = (number: number): ShardGroup => ({ name: groupName(number), servers: [groupName(number)] });

/**
 * Creates the sharded store, stores the planned configurations, and switches groups off and on. The movers do the rest.
 */
export class ShardOperator {
  /** Describes what kept the store from being settled when the operator last looked, or is null. */
  missing: string | null = "the operator has not made all its changes";
  readonly #store: ShardedStore;
  readonly #options: ShardOptions;
  readonly #controller: ShardController;
  #config: ShardConfig;
  /** The groups to switch off once the map no longer names them. */
  readonly #leaving = new Set<number>();
  /** The group that has been destroyed and has left. It never joins again. */
  #lost: number | undefined;

  constructor(store: ShardedStore, client: number) {
    this.#store = store;
    this.#options = store.optionsOf(client, new ClientProcess(store.home, client, 1).runtime);
    this.#controller = new ShardController(this.#options);
    this.#config = joinGroups(firstConfig(store.plan.count), [...new Set(store.plan.first)].map(groupOf));
  }

  async init(): Promise<void> {
    if (this.#store.plan.map !== "plain") await createMap(groupOf(0), this.#options, {});
    await this.#controller.init(this.#config);
  }

  /** Resolves when all changes are made and all moves have ended. */
  async run(): Promise<void> {
    const store = this.#store;
    const { clock } = store.home;
    const begunMs = clock.now();
    for (const change of store.plan.changes) {
      for (let leftMs; (leftMs = begunMs + change.atMs - clock.now()) > 0 && !store.isCalm;) {
        await clock.sleep(Math.min(Math.ceil(leftMs), POLL_MS));
        if (this.#isWatching) await this.#look();
      }
      await this.#make(change);
    }
    for (; ; await clock.sleep(POLL_MS)) {
      if (!store.isCalm && !this.#isWatching) continue;
      this.missing = this.#unfinished(await this.#look());
      if (store.isCalm && this.missing === null) return this.#options.map.close();
    }
  }

  /** Whether the operator must poll the map, because a leaving or destroyed group waits to be dealt with. */
  get #isWatching(): boolean {
    return this.#leaving.size > 0 || this.#store.destroyed !== undefined;
  }

  async #make(change: ShardChange): Promise<void> {
    const store = this.#store;
    const config = this.#config;
    const name = groupName(change.group);
    const isMember = config.groups.some((group) => group.name === name);
    if (isMember === (change.type === "join") || (change.type === "leave" && config.groups.length === 1)) return;
    if (change.type === "join" && (change.group === store.destroyed || change.group === this.#lost)) return;
    store.note(`operator: ${describeShardChange(change)}`);
    if (change.type === "join") {
      this.#leaving.delete(change.group);
      store.setOff(change.group, false);
      this.#config = joinGroups(config, [groupOf(change.group)]);
    } else if (change.type === "leave") {
      store.hasRemovalBegun = true;
      // Group 0 holds the map, so it stays on.
      if (change.switchesOff === true && change.group > 0) this.#leaving.add(change.group);
      this.#config = leaveGroups(config, [name]);
    } else {
      this.#config = moveShard(config, change.shard, name);
    }
    if (!(await this.#controller.propose(this.#config))) {
      store.home.fail("errorFate", `configuration ${this.#config.number} has lost, although it had no rival`);
    }
  }

  /** Reads the map, and switches off the groups that have left. */
  async #look(): Promise<ShardMapState> {
    const state = await this.#controller.state();
    const { destroyed } = this.#store;
    if (destroyed !== undefined) await this.#giveUp(destroyed, state);
    const named = groupsOf(state);
    for (const group of this.#leaving) {
      if (named.has(groupName(group))) continue;
      this.#leaving.delete(group);
      this.#store.setOff(group, true);
    }
    return state;
  }

  /**
   * Takes a destroyed group out of the store. A move without a `phase` freezes the shard before it copies it, and
   * cannot be cancelled. The target of such a move is switched on again instead.
   */
  async #giveUp(group: number, { placements }: ShardMapState): Promise<void> {
    const store = this.#store;
    const name = groupName(group);
    const moves = placements.filter(({ to }) => to?.name === name);
    const isMember = this.#config.groups.some((each) => each.name === name);
    if (moves.some(({ phase }) => phase === undefined)) {
      store.destroyed = undefined;
      return store.setOff(group, false);
    }
    if (moves.length > 0 && (store.plan.destruction?.waits === true || !isMember)) return;
    if (isMember) {
      const heir = store.groups.findLastIndex((_, number) => number !== group);
      if (this.#config.groups.length === 1) await this.#make({ type: "join", atMs: 0, group: heir });
      return this.#make({ type: "leave", atMs: 0, group });
    }
    this.#leaving.delete(group);
    this.#lost = group;
    store.destroyed = undefined;
    store.mark("targetDestroyed");
  }

  /** Describes a move that has not ended, or a copy that a member of the store still holds without serving it. */
  #unfinished(state: ShardMapState): string | null {
    const { groups, oracle } = this.#store;
    if (this.#store.destroyed !== undefined) return `the moves to ${groupName(this.#store.destroyed)} have not ended`;
    const members = groupsOf(state);
    for (const placement of state.placements) {
      const { shard, owner, epoch, problem } = placement;
      const target = targetOf(state, placement);
      const where = `${oracle.describe(shard)}${problem === null ? "" : `; ${problem}`}`;
      if (target !== null) return `shard ${shard} has not reached ${target.name}; ${where}`;
      for (const [number, { name }] of groups.entries()) {
        const slot = oracle.slotsOf(number).get(shard);
        if (name === owner?.name) {
          if (slot?.state !== "serving" || slot.epoch !== epoch) {
            return `the map has shard ${shard} in ${name} at epoch ${epoch}, but ${where}`;
          }
        } else if (members.has(name) && slot !== undefined && slot.state !== "gone") {
          return `${name} still holds shard ${shard}; ${where}`;
        }
      }
    }
    const leftover = state.leftovers.find(({ group }) => members.has(group.name));
    if (leftover !== undefined) {
      return `the map still lists shard ${leftover.shard} as left over in ${leftover.group.name}`;
    }
    return state.current === state.config.number ? null : `configuration ${state.config.number} has not become current`;
  }
}
