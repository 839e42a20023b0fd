// A workload of the lab tester for the labs 5A and 5C: concurrent versioned puts while shards move.

import type { VersionedClerk } from "../contract-2025.js";
import type { Lab } from "../lab.js";
import { KEYS, type ShardCluster } from "./cluster-2025.js";
import { check } from "./config-checks.js";

/** The longest pause of a client between two puts. Random pauses let the requests of different clients overlap. */
const MAX_PAUSE_MS = 400;

/**
 * Runs `count` clients that race to write the same keys, for at least `ms` and until `meanwhile` has finished. Half of
 * the puts go to k0, as all do in the course. The others go to any key, so that every shard is written while it moves.
 */
export async function withRacingClients(
  lab: Lab,
  cluster: ShardCluster,
  { count, ms }: { readonly count: number; readonly ms: number },
  meanwhile: () => Promise<void>,
): Promise<void> {
  const results = { OK: 0, ErrMaybe: 0, ErrVersion: 0, ErrNoKey: 0 };
  let isOver = false;
  const race = async (client: number, clerk: VersionedClerk): Promise<void> => {
    const versions = new Map<string, number>();
    // eslint-disable-next-line no-unmodified-loop-condition -- the test's own task sets it
    for (let n = 0; !isOver; n++) {
      const key = KEYS[lab.random.next() < 0.5 ? 0 : lab.random.int(0, KEYS.length - 1)] as string;
      for (let isRefused = true, attempt = 0; isRefused; attempt++) {
        const result = await clerk.put(key, `${client}.${n}.${attempt}`, versions.get(key) ?? 0);
        results[result]++;
        versions.set(key, (await clerk.get(key)).version);
        isRefused = result === "ErrVersion" && !isOver;
      }
      await lab.sleep(lab.random.int(0, MAX_PAUSE_MS));
    }
  };
  const clients = Array.from({ length: count }, (_, client) => lab.spawn(() => race(client, cluster.makeClerk())));
  await Promise.all([lab.sleep(ms), meanwhile()]);
  isOver = true;
  await Promise.all(clients);
  // A move may have lost a write after the last client read its key. These final reads let the linearizability checker
  // see that.
  for (const key of KEYS) await cluster.clerk.get(key);
  check(results.OK > 0, `no put has succeeded in ${ms / 1000} s`);
  lab.remark(`puts: ${results.OK} OK, ${results.ErrVersion} ErrVersion, ${results.ErrMaybe} ErrMaybe`);
}
