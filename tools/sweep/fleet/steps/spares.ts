// The step that checks `failuresTolerated`, the number of voters that a cluster says it can spare.

import { chance, pick, shuffled, type Fault } from "../../index.js";
import type { Fleet } from "../fleet.js";
import { nameOf, type Service, type Site } from "../inventory.js";
import { APP_PREFIX } from "../programs/program.js";
import { foldersOf } from "../verdict.js";
import { wholeStore, type Step } from "./step.js";

const LASTING = { atMs: 0, forMs: Infinity };

/** The faults that may last through the step, so that the cluster must allow for them in `failuresTolerated`. */
const HANDICAPS: readonly Fault[] = [
  { kind: "cut", links: [[0, 1]], ...LASTING },
  { kind: "partition", groups: [[0], [1]], clients: [], ...LASTING },
  { kind: "isolateLeader", way: "both", clients: [], ...LASTING },
  { kind: "diskFull", server: 0, ...LASTING },
  { kind: "crash", servers: [0], power: true, ...LASTING },
];

/** The manual promises that a silent link counts as cut within this time. */
const NOTICE_MS = 5000;

/** Asks a cluster how many voters may fail, kills that many, and expects it to serve. */
export const killSpares: Step = {
  fits: ({ voters }) => voters.length > 2,
  claims: wholeStore,
  async run(site, { fleet, faults, random }) {
    const { clock, pool } = fleet;
    let handicap = { end: (): void => {} };
    if (chance(random, 0.5)) {
      // The end of another fault would end a handicap of the same kind too.
      await clock.sleep(Math.max(0, fleet.calmAtMs - clock.now()) + 1);
      handicap = faults.inject(pick(random, HANDICAPS), random, site);
      fleet.calmAtMs = clock.now() + NOTICE_MS;
      await clock.sleep(NOTICE_MS);
    }
    const { failuresTolerated } = await fleet.command(site, "member list", ({ members }) => members.list());
    const { voters } = site;
    const victims = shuffled(random, voters.length)
      .slice(0, failuresTolerated)
      .map((i) => voters[i] as Service);
    fleet.note(`${failuresTolerated} may fail; kill ${victims.map(nameOf).join(", ") || "none"}`);
    for (const victim of victims) pool.stop(victim, chance(random, 0.5));
    if (victims.length > 0) await awaitService(fleet, site, `${victims.map(nameOf).join(", ")} failed`);
    handicap.end();
    fleet.calmAtMs = Math.max(fleet.calmAtMs, clock.now());
    for (const victim of victims) pool.start(victim);
  },
};

/**
 * Waits until every group of the cluster has a leader, and a new client of the store has logged in and written to every
 * shard.
 */
async function awaitService(fleet: Fleet, site: Site, cause: string): Promise<void> {
  const { store } = site;
  await fleet.until("spareVoters", () => {
    const statuses = site.members.flatMap((member) => fleet.pool.machineOf(member).node?.status() ?? []);
    const leaderless = ["kv", "users"].find(
      (name) => !statuses.some(({ groups }) => groups[name]?.role === "leader" && groups[name].isSettled),
    );
    return leaderless === undefined ? null : `${cause}, and group ${leaderless} has no leader`;
  });
  const client = fleet.connect(store.home, { secret: store.secret, connectTimeoutMs: Infinity });
  const writes = Promise.all(
    // The applications' prefix is "p", so these folders begin with "probe". There is one in each shard.
    foldersOf(store, `${APP_PREFIX}robe`).map((folder) => client.clerk.put(`${folder}/key`, "")),
  );
  await fleet.within(
    "spareVoters",
    () => `${cause}, and a new client is not served; ${client.describeOutage()}`,
    writes,
  );
  void client.close();
}
