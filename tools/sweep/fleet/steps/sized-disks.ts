// The step in which repairs, moves and abandons run on disks of the size that docs/operate/sizing.md asks for.
//
// The reserve is disk space that a node sets aside. "The values" are the test data that this step writes, and "the
// programs" are the run's other clients.

import type { Clerk } from "../../../../kvraft/internal.js";
import { shardOf } from "../../../../shards/internal.js";
import { chance, pick } from "../../index.js";
import type { Fleet } from "../fleet.js";
import { nameOf, type Service, type Site } from "../inventory.js";
import { foldersOf } from "../verdict.js";
import { refusalOf, VALUE } from "./space.js";
import { wholeFleet, type Step, type StepContext } from "./step.js";

/** This many values are larger than the smallest reserve, so a surplus copy of them would not fit on the disk. */
const VALUES = 25;
const DATA_BYTES = VALUES * VALUE.length;
/** The programs add at most this much history during the step. */
const GROWTH_BYTES = 100_000;
const OVERWRITES = 5;
/** A disk gets this many times the size of the state, plus a full log for each of a node's `GROUPS` Raft groups. */
const STATE_FACTOR = 3;
const GROUPS = 2;
/** This much space holds the smallest reserve and a small state, but not the values. */
const SMALL_BYTES = 1_200_000;
/** The polling interval. The step also waits this long for a node to notice the size of its disk. */
const LOOK_MS = 500;
/** A move to disks that are too small is left to try for this long. */
const MOVE_MS = 3000;

/** Returns a step that runs one of `steps`, or a move that does not fit, and then checks that the store can write. */
export function onSizedDisks(steps: readonly Step[]): Step {
  return {
    fits: (site, fleet) => steps.some((step) => step.fits(site, fleet)),
    claims: wholeFleet,
    async run(site, context) {
      const { fleet, random } = context;
      const { store } = site;
      const folder = `${pick(random, foldersOf(store, "sized"))}/`;
      const mayReceive = site.isGroup && store.groups.length > 1;
      store.hasFullDisks = true;
      const disks = new SizedDisks(fleet);
      if (mayReceive && chance(random, 0.3)) {
        await put(fleet, site, folder, VALUES);
        await moveToSmallDisks(site, context, disks, shardOf(folder, store.plan.shards));
      } else {
        const bytes = STATE_FACTOR * stateBytesOf(fleet, site) + GROUPS * fleet.plan.maxRaftState;
        for (const { members } of store.sites) disks.limit(members, bytes);
        // A node learns the size of its disk at its next check.
        await fleet.clock.sleep(LOOK_MS);
        await put(fleet, site, folder, VALUES);
        const fitting = steps.filter((step) => step.fits(site, fleet));
        if (fitting.length > 0) await pick(random, fitting).run(site, context);
        await put(fleet, site, folder, OVERWRITES);
        await untilRoomy(fleet, site);
      }
      await withClerk(fleet, site, (clerk) =>
        fleet.within("staysWritable", () => "a delete has not finished", clerk.deleteRange(folder)),
      );
      disks.lift();
    },
  };
}

/**
 * Moves a shard to a cluster whose disks are too small for it. That cluster must stay writable while the move lacks
 * room, and the move must finish once the operator has made room.
 */
async function moveToSmallDisks(site: Site, { fleet }: StepContext, disks: SizedDisks, shard: number): Promise<void> {
  const { store, name } = site;
  const { placements } = await fleet.command(store.home, "shards", ({ shards }) => shards.controller().state());
  if ([placements[shard]?.owner?.name, placements[shard]?.to?.name].includes(name)) return;
  disks.limit(site.members, SMALL_BYTES);
  await fleet.clock.sleep(Math.max(0, fleet.calmAtMs - fleet.clock.now()) + 2 * LOOK_MS);
  const command = `shards move ${shard} ${name}`;
  await fleet.command(store.home, `${command} --no-wait`, ({ shards }) => shards.move(shard, name, { wait: false }));
  await fleet.clock.sleep(MOVE_MS);
  // The end of a `diskFull` fault lifts a limit, and a majority with room may outgrow the other nodes.
  if (site.members.every((member) => disks.isLimited(member))) await untilRoomy(fleet, site);
  disks.lift();
  await fleet.until("commandsFinish", async () => {
    await fleet.clock.sleep(LOOK_MS);
    const state = await fleet.command(store.home, "shards", ({ shards }) => shards.controller().state());
    return state.placements[shard]?.owner?.name === name ? null : `"${command}" has not finished`;
  });
}

/**
 * Returns the size of the state with the values. Any shard group may get all shards, and a shard arrives with its
 * history.
 */
function stateBytesOf({ pool }: Fleet, { store }: Site): number {
  const bytesOf = (member: Service): number => {
    const { bytes = 0, historyBytes = 0 } = pool.machineOf(member).node?.status().groups["kv"]?.store ?? {};
    return bytes + (store.isSharded ? historyBytes : 0);
  };
  const total = store.sites.reduce((sum, { members }) => sum + Math.max(...members.map(bytesOf)), 0);
  return total + DATA_BYTES + (store.isSharded ? GROWTH_BYTES : 0);
}

function untilRoomy(fleet: Fleet, { store }: Site): Promise<void> {
  return fleet.until("staysWritable", () => {
    const short = store.sites
      .flatMap(({ members }) => members)
      .find((member) => fleet.pool.machineOf(member).node?.status().diskSpace !== "ok");
    return short === undefined ? null : `${nameOf(short)} is still short of space`;
  });
}

function put(fleet: Fleet, site: Site, folder: string, count: number): Promise<void> {
  return withClerk(fleet, site, async (clerk) => {
    for (let i = 0; i < count; i++) await fleet.until("staysWritable", () => refusalOf(clerk, folder + i));
  });
}

async function withClerk(fleet: Fleet, { store }: Site, use: (clerk: Clerk) => Promise<unknown>): Promise<void> {
  const client = fleet.connect(store.home, { connectTimeoutMs: Infinity });
  await use(client.clerk);
  void client.close();
}

/**
 * Limits the disks of members. As the manual asks, the operator makes room for the damaged files that a node has set
 * aside, and that only an operator may delete.
 */
class SizedDisks {
  readonly #fleet: Fleet;
  readonly #limited = new Set<Service>();

  constructor(fleet: Fleet) {
    this.#fleet = fleet;
  }

  /**
   * Leaves each member's disk `bytes` of free space. The space in use does not count, because most of it belongs to
   * earlier nodes.
   */
  limit(members: readonly Service[], bytes: number): void {
    this.#fleet.note(`the disks of ${members.map(nameOf).join(", ")} have ${bytes} bytes`);
    for (const member of members) void this.#keepLimit(member, bytes);
  }

  isLimited(member: Service): boolean {
    return this.#limited.has(member);
  }

  lift(): void {
    for (const member of this.#limited) this.#fleet.pool.machineOf(member).disk.faults.capacityBytes = Infinity;
    this.#limited.clear();
  }

  /**
   * Returns twice the size of the peers' largest snapshot, if that exceeds `bytes`, and otherwise 0. A peer that has
   * freed earlier data has a larger disk in effect, and may keep a long history in its snapshot. The disk of a replaced
   * node must hold that snapshot (docs/operate/members.md).
   */
  #roomForLargerPeers({ site }: Service, bytes: number): number {
    const statuses = site.members.map((peer) => this.#fleet.pool.machineOf(peer).node?.status());
    const neededBytes = 2 * Math.max(...statuses.map((status) => status?.groups["kv"]?.snapshotBytes ?? 0));
    return neededBytes > bytes ? neededBytes : 0;
  }

  /**
   * Keeps a disk limited until `lift`. The limit grows by the files that await the operator (`keptBytes`), and by the
   * room that a damaged node needs for its peers' snapshots (`peerBytes`).
   */
  async #keepLimit(member: Service, bytes: number): Promise<void> {
    const machine = this.#fleet.pool.machineOf(member);
    const { faults } = machine.disk;
    const baseBytes = machine.disk.usedBytes + bytes;
    let keptBytes = 0;
    let peerBytes = 0;
    this.#limited.add(member);
    while (this.#limited.has(member)) {
      const { isDamaged = false, keptFiles, reserveBytes = 0 } = machine.node?.status() ?? {};
      // A damaged node has yet to set its files aside, so `keptFiles` does not count them.
      const waitingBytes = isDamaged ? machine.disk.usedBytes - reserveBytes : 0;
      keptBytes = Math.max(keptBytes, waitingBytes, keptFiles?.operatorBytes ?? 0);
      if (isDamaged) peerBytes = Math.max(peerBytes, this.#roomForLargerPeers(member, bytes));
      // A retired member's machine may serve another store.
      const capacityBytes = member.site.members.includes(member) ? baseBytes + keptBytes + peerBytes : Infinity;
      faults.capacityBytes = capacityBytes;
      if (capacityBytes < Infinity) await this.#fleet.clock.sleep(LOOK_MS);
      if (capacityBytes === Infinity || faults.capacityBytes !== capacityBytes) this.#limited.delete(member);
    }
  }
}
