// The lab tester's randomized tests of a key/value store, and its speed test, for the labs 3A, 3B and `kv`.

import { forkRandom } from "../../../runtime/index.js";
import { chance } from "../../sweep/plan/random.js";
import { checkSizes } from "../checks/kv-checks.js";
import type { StoreCluster } from "../clusters/kv-cluster.js";
import { ELECTION_MS, type Lab, LabError } from "../lab.js";
import type { Suite } from "../test.js";
import type { GenericTest, Reader, Store, Workload } from "./kv-workloads.js";

const ROUNDS = 3;
const ALL_FAULTS = { unreliable: true, crash: true, partitions: true };

/** A title as the labs compose it. */
function titleOf(test: GenericTest, part: string): string {
  const parts = [
    test.unreliable && "unreliable net",
    test.crash && "restarts",
    test.partitions && "partitions",
    (test.maxRaftState ?? -1) > 0 && "snapshots",
    test.randomKeys && "random keys",
    test.clients > 1 ? "many clients" : "one client",
  ];
  return `${parts.filter(Boolean).join(", ")} (${part})`;
}

/** Divides the servers at random, again and again, until told to stop. */
async function partitioner(lab: Lab, cluster: StoreCluster<unknown>, stopped: () => boolean): Promise<void> {
  const random = forkRandom(lab.runtime.random, "partitioner");
  while (!stopped()) {
    const side = cluster.all.map(() => chance(random, 0.5));
    cluster.partition(
      cluster.all.filter((i) => side[i]),
      cluster.all.filter((i) => !side[i]),
    );
    await lab.sleep(ELECTION_MS + random.int(0, 199));
  }
}

async function round<C extends Reader>(
  lab: Lab,
  test: GenericTest,
  store: Store<C>,
  clerk: C,
  ms: number,
): Promise<void> {
  const { cluster } = store;
  let stop = false;
  const stopped = (): boolean => stop;
  const clients = lab.spawn(() => store.runClients(test, stopped));
  let partitions = Promise.resolve();
  if (test.partitions) {
    // The clients get a second to begin without interruption.
    await lab.sleep(ELECTION_MS);
    partitions = lab.spawn(() => partitioner(lab, cluster, stopped));
  }
  await lab.sleep(ms);
  stop = true;
  if (test.partitions) {
    await partitions;
    // Clients may wait for an answer that no minority can give: only a healed network lets them end.
    cluster.connectAll();
    await lab.sleep(ELECTION_MS);
  }
  if (test.crash) {
    for (const i of cluster.all) cluster.shutdownServer(i);
    await lab.sleep(ELECTION_MS);
    for (const i of cluster.all) cluster.startServer(i);
    cluster.connectAll();
  }
  const checkResults = await clients;
  await checkResults(clerk);
  checkSizes(cluster, test.maxRaftState ?? -1);
}

/** Adds the labs' GenericTest: clients write and read under the given faults, for three rounds on the same servers. */
export function genericTest<C extends Reader>(suite: Suite, workload: Workload<C>, test: GenericTest): void {
  suite.test(titleOf(test, suite.part), async (lab) => {
    const store = workload.start(lab, test);
    const clerk = store.cluster.makeClerk();
    for (let i = 0; i < ROUNDS; i++) await round(lab, test, store, clerk, workload.roundMs);
  });
}

/** Adds the eight generic tests with partitions and restarts, without snapshots. */
export function faultTests<C extends Reader>(suite: Suite, workload: Workload<C>): void {
  genericTest(suite, workload, { clients: 1, servers: 5, partitions: true });
  genericTest(suite, workload, { clients: 5, servers: 5, partitions: true });
  genericTest(suite, workload, { clients: 1, servers: 5, crash: true });
  genericTest(suite, workload, { clients: 5, servers: 5, crash: true });
  genericTest(suite, workload, { clients: 5, servers: 5, unreliable: true, crash: true });
  genericTest(suite, workload, { clients: 5, servers: 5, crash: true, partitions: true });
  genericTest(suite, workload, { clients: 5, servers: 5, ...ALL_FAULTS });
  genericTest(suite, workload, { clients: 15, servers: 7, ...ALL_FAULTS, randomKeys: true });
}

/** Adds the six generic tests with snapshots. */
export function snapshotFaultTests<C extends Reader>(suite: Suite, workload: Workload<C>, maxRaftState: number): void {
  // In MIT's tester, the one client of this test makes about 400 operations a second. The short `thinkMs` matches that.
  genericTest(suite, workload, { clients: 1, servers: 5, crash: true, maxRaftState, thinkMs: 5 });
  genericTest(suite, workload, { clients: 20, servers: 5, crash: true, maxRaftState });
  genericTest(suite, workload, { clients: 5, servers: 5, unreliable: true, maxRaftState });
  genericTest(suite, workload, { clients: 5, servers: 5, unreliable: true, crash: true, maxRaftState });
  genericTest(suite, workload, { clients: 5, servers: 5, ...ALL_FAULTS, maxRaftState });
  genericTest(suite, workload, { clients: 15, servers: 7, ...ALL_FAULTS, maxRaftState, randomKeys: true });
}

/**
 * Adds a test that a client's consecutive writes do not wait for heartbeats: at least three must fit into one interval.
 */
export function speedTest<C extends Reader>(
  suite: Suite,
  workload: Workload<C>,
  name: string,
  maxRaftState: number,
): void {
  const operations = 1000;
  const limitMs = 100 / 3;
  suite.test(`${name} (${suite.part})`, async (lab) => {
    const store = workload.start(lab, { servers: 3, maxRaftState });
    const clerk = store.cluster.makeClerk();
    // The first operation waits for a leader.
    await clerk.get("first");
    const started = lab.clock.now();
    for (let i = 0; i < operations; i++) await store.writeNext(clerk, i);
    const each = (lab.clock.now() - started) / operations;
    await store.checkWrites(clerk, operations);
    if (each > limitMs) {
      throw new LabError(`an operation took ${each.toFixed(1)} ms, expected at most ${limitMs.toFixed(1)} ms`);
    }
  });
}
