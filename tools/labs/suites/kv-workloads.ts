// The clients' workloads in the lab tester's key/value tests (kv-generic.ts and kv-directed.ts): appends in the labs 3A
// and 3B, and versioned puts in the lab `kv`.

import { forkRandom } from "../../../runtime/index.js";
import { chance } from "../../sweep/plan/random.js";
import { checkAppends, marker } from "../checks/kv-checks.js";
import { KVCluster, type KVClusterOptions, type StoreCluster, VersionedCluster } from "../clusters/kv-cluster.js";
import type { LabClerk } from "../clusters/lab-clerk.js";
import type { Lab } from "../lab.js";
import { Race } from "../checks/racing.js";
import type { RecordedClerk } from "../checks/versioned-history.js";

/** The parameters of the labs' GenericTest. */
export interface GenericTest {
  clients: number;
  servers: number;
  unreliable?: boolean;
  crash?: boolean;
  partitions?: boolean;
  maxRaftState?: number;
  randomKeys?: boolean;
  /** The longest pause of a client between two operations. THINK_MS explains the default. */
  thinkMs?: number;
}

/** The calls that the clerks of both kinds of store share. */
export interface Reader {
  get(key: string): Promise<unknown>;
  /** Reads `key`, which must hold `expected`. */
  check(key: string, expected: string): Promise<void>;
}

/** A running store, and what its clients do in the scenarios. */
export interface Store<C extends Reader> {
  readonly cluster: StoreCluster<C>;
  /** Stores `value` whatever the key holds. */
  write(this: void, clerk: C, key: string, value: string): Promise<void>;
  /** Makes the i-th write of the speed test, in a single operation. */
  writeNext(clerk: C, i: number): Promise<void>;
  /** Checks the outcome of `count` calls of `writeNext`. */
  checkWrites(clerk: C, count: number): Promise<void>;
  /** Runs the clients of one round of `test` until `stopped`, and resolves to the check of their results. */
  runClients(test: GenericTest, stopped: () => boolean): Promise<(clerk: C) => Promise<void>>;
}

/** One kind of store under the scenarios that 3A, 3B and `kv` share. */
export interface Workload<C extends Reader> {
  /** The duration of each round of a generic test. */
  readonly roundMs: number;
  start(lab: Lab, options: KVClusterOptions & Pick<GenericTest, "randomKeys">): Store<C>;
}

/**
 * The clients of MIT's tester never pause. Only the CPU time of the servers and the test slows them down. In
 * virtual time computing takes none, and on a reliable network neither does a call. So each client thinks for a random
 * time up to this after each operation, such that a test makes about as many operations as the labs' figures say, or
 * more: one client about a hundred a second, several about as many in all.
 */
const THINK_MS = 20;

function thinkMsOf(test: GenericTest): number {
  return test.thinkMs ?? (test.unreliable ? THINK_MS : THINK_MS * Math.min(test.clients, 5));
}

/**
 * Writes and reads one key of its own, or a random one of all, until told to stop. Returns the number of its writes.
 */
async function appender(
  lab: Lab,
  test: GenericTest,
  number: number,
  clerk: LabClerk,
  stopped: () => boolean,
): Promise<number> {
  const random = forkRandom(lab.runtime.random, `client ${number}`);
  const thinkMs = thinkMsOf(test);
  let writes = 0;
  let key = String(number);
  let last = "";
  if (!test.randomKeys) await clerk.put(key, last);
  while (!stopped()) {
    if (test.randomKeys) key = String(random.int(0, test.clients - 1));
    const text = marker(number, writes);
    if (chance(random, 0.5)) {
      await clerk.append(key, text);
      last += text;
      writes++;
    } else if (test.randomKeys && chance(random, 0.1)) {
      await clerk.put(key, text);
      writes++;
    } else if (test.randomKeys) {
      await clerk.get(key);
    } else {
      await clerk.check(key, last);
    }
    await lab.sleep(random.int(0, thinkMs));
  }
  return writes;
}

/** The workload of 3A and 3B: each client appends markers, which must all appear exactly once and in order. */
export const APPENDS: Workload<LabClerk> = {
  roundMs: 5000,
  start(lab, options) {
    const cluster = new KVCluster(lab, options);
    return {
      cluster,
      write: (clerk, key, value) => clerk.put(key, value),
      writeNext: (clerk, i) => clerk.append("x", marker(0, i)),
      checkWrites: async (clerk, count) => checkAppends(0, await clerk.get("x"), count),
      async runClients(test, stopped) {
        const counts = await cluster.withClients(test.clients, (number, own) =>
          appender(lab, test, number, own, stopped),
        );
        return async (clerk) => {
          for (const [number, writes] of counts.entries()) {
            const value = await clerk.get(String(number));
            if (!test.randomKeys) checkAppends(number, value, writes);
          }
        };
      },
    };
  },
};

/** The workload of `kv`: the clients race with versioned puts on one key, or on a hundred. */
export const VERSIONED_PUTS: Workload<RecordedClerk> = {
  // The course's rounds of one second end before a second partition begins.
  roundMs: 2000,
  start(lab, options) {
    const cluster = new VersionedCluster(lab, options);
    const race = new Race(lab, options.randomKeys ? Array.from({ length: 100 }, (_, i) => `k${i}`) : ["k"]);
    return {
      cluster,
      write: (clerk, key, value) => clerk.overwrite(key, value, cluster.history.latest(key)),
      writeNext: async (clerk, i) => void (await clerk.expectPut("x", marker(0, i), i, "OK")),
      checkWrites: (clerk, count) => clerk.check("x", marker(0, count - 1), count),
      async runClients(test, stopped) {
        // A step is two operations, and the course's figures for this lab show half as many operations as those for 3A.
        const thinkMs = 4 * thinkMsOf(test);
        await cluster.withClients(test.clients, (number, own) => race.run(number, own, thinkMs, stopped));
        return async (clerk) => {
          await race.checkCount(clerk, !test.unreliable && !test.crash && !test.partitions);
          await clerk.expectPut("missing", "never stored", 1, "ErrNoKey");
        };
      },
    };
  },
};
