// The step in which disks run full, and the operator frees nothing. Only the nodes' own compaction and a client's
// deletes make room.
//
// The reserve is disk space that a node sets aside, so that it can still compact its log on a full disk. Each wait and
// check below reports a failure under the invariant `spaceReturns`.

import type { Clerk } from "../../../../kvraft/internal.js";
import { chance, pick } from "../../index.js";
import { codeOf, type Fleet } from "../fleet.js";
import { nameOf, type Service } from "../inventory.js";
import { isHome, wholeStore, type Step } from "./step.js";

/** The range of the space that a disk has left when the step begins. A node's minimal reserve takes about half. */
const ROOM_BYTES = [900_000, 1_300_000] as const;
const MIN_RESERVE_BYTES = 512 << 10;
export const VALUE = "v".repeat(30_000);
/** This many values exceed the room. */
const VALUES = 45;
const FOLDER = "bulk/";

export const fillDisks: Step = {
  // It runs on the cluster to which the clients connect, and no other step may change that store meanwhile.
  fits: isHome,
  claims: wholeStore,
  async run({ store }, { fleet, random, involved }) {
    const { clock, pool } = fleet;
    const all = store.sites.flatMap(({ members }) => members);
    const members = chance(random, 0.7) ? all : [pick(random, all)];
    // Random faults also hit the store's other clusters.
    involved.push(...store.sites.slice(1));
    store.hasFullDisks = true;
    // The step limits each disk's capacity below. A random `diskFull` fault that ends meanwhile removes that limit.
    const isLimited = (member: Service): boolean => pool.machineOf(member).disk.faults.capacityBytes < Infinity;
    const disks = members.map((member) => pool.machineOf(member).disk);
    for (const disk of disks) disk.faults.capacityBytes = disk.usedBytes + random.int(...ROOM_BYTES);
    fleet.note(`the disks of ${members.map(nameOf).join(", ")} are nearly full`);
    // These disks had no fixed size until now, so their nodes have yet to make a reserve. `until` repeats its function
    // until that returns null instead of a problem.
    await fleet.until("spaceReturns", () => {
      const bare = members
        .filter(isLimited)
        .find((member) => (pool.machineOf(member).node?.status().reserveBytes ?? 0) < MIN_RESERVE_BYTES);
      return bare === undefined ? null : `${nameOf(bare)} has no reserve`;
    });
    const client = fleet.connect(store.home, { connectTimeoutMs: Infinity });
    const { clerk } = client;
    const within = <T>(what: string, work: Promise<T>): Promise<T> =>
      fleet.within("spaceReturns", () => `${what} has not finished; ${client.describeOutage()}`, work);

    // Overwrite one key, retrying each refused put. The log outgrows the disk, while the state does not.
    for (let i = 0; i < VALUES; i++) await fleet.until("spaceReturns", () => refusalOf(clerk, `${FOLDER}same`));
    // In half of the runs, the state then outgrows the disks too.
    const grows = chance(random, 0.5);
    if (grows) {
      const refused = await within("a put", fillStore(fleet, clerk));
      if (chance(random, 0.5)) await clock.sleep(random.int(0, 5000));
      if (chance(random, 0.3)) restart(fleet, pick(random, members), chance(random, 0.5));
      const value = await within("a read", clerk.get(refused ?? `${FOLDER}same`));
      if (value !== (refused === null ? VALUE : "")) fleet.fail("spaceReturns", `${refused} has a wrong value`);
    }
    await within("a delete", clerk.deleteRange(FOLDER));
    await fleet.until("spaceReturns", () => {
      const short = members.find((member) => {
        const status = pool.machineOf(member).node?.status();
        // A node whose disk filled up while the others kept writing need not recover, because it cannot receive the
        // deletes. kvraft's manual states that exception.
        const isOutgrown = grows && member.site.members.length > 1 && status?.groups["kv"]?.disk?.health === "full";
        return status?.diskSpace !== "ok" && !isOutgrown;
      });
      return short === undefined ? refusalOf(clerk, `${FOLDER}last`, "") : `${nameOf(short)} is still short of space`;
    });
    for (const disk of disks) disk.faults.capacityBytes = Infinity;
    void client.close();
  },
};

/** Tries one put. Resolves to null if the key was written, or to the reason why the disks have no room for it. */
export async function refusalOf(clerk: Clerk, key: string, value = VALUE): Promise<string | null> {
  try {
    await clerk.put(key, value);
    return null;
  } catch (error) {
    if (codeOf(error) !== "DISK_FULL") throw error;
    return (error as Error).message;
  }
}

/** Puts new keys until the state outgrows the disks. Resolves to a key that was certainly refused, or to null. */
async function fillStore(fleet: Fleet, clerk: Clerk): Promise<string | null> {
  for (let i = 0; i < VALUES; i++) {
    try {
      await clerk.put(FOLDER + i, VALUE);
    } catch (error) {
      if (codeOf(error) !== "DISK_FULL") throw error;
      fleet.note(`put ${i} is refused`);
      return (error as { maybeApplied: boolean }).maybeApplied ? null : FOLDER + i;
    }
  }
  return null;
}

function restart(fleet: Fleet, member: Service, power: boolean): void {
  const machine = fleet.pool.machineOf(member);
  machine.crash(power);
  machine.start();
}
