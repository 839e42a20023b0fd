// The lab tester's suite for the lab `lock`: a lock built on a store with versioned puts. A put is "in doubt" if it
// returned ErrMaybe, which means that it may or may not have been applied.

import type { VersionedClerk } from "../contract-2025.js";
import { within } from "../deadline.js";
import { KVSrvCluster } from "../clusters/kvsrv-cluster.js";
import { type Lab, LabError } from "../lab.js";
import { Suite } from "../test.js";

export const suiteLock = new Suite("lock");

const RUN_MS = 2000;
const HOLD_MS = 10;
/**
 * A handover on the unreliable network takes about 100 ms. If a client held the lock for only 10 ms, as in MIT's test,
 * a wrong second holder would rarely overlap with it.
 */
const LONG_HOLD_MS = 300;
/** A test fails if a lock that no client holds is not acquired within this time. */
const STALL_MS = 10_000;
/** One put in ten loses its reply, so this many handovers all but surely meet ErrMaybe in both acquire and release. */
const MIN_ACQUISITIONS = 100;

/** The test's record of one named lock. It fails the test as soon as two clients hold the lock. */
class WatchedLock {
  acquisitions = 0;
  readonly #lab: Lab;
  readonly #name: string;
  #holder: number | null = null;
  /**
   * A sentence for error messages about the latest put that returned ErrMaybe since the lock was last acquired, or "".
   */
  #doubt = "";

  constructor(lab: Lab, name: string) {
    this.#lab = lab;
    this.#name = name;
  }

  /** Creates the handle of one client, with the subject's `makeLock`. */
  handle(client: number, clerk: VersionedClerk): { acquire(): Promise<void>; release(): Promise<void> } {
    const { subject, runtime } = this.#lab;
    const lock = subject.solutions.makeLock(this.#observed(client, clerk), this.#name, { runtime });
    return {
      acquire: async () => {
        await lock.acquire();
        if (this.#holder !== null) {
          const message = `client ${client} acquired the lock "${this.#name}" while client ${this.#holder} holds it`;
          throw new LabError(`${message}${this.#doubt}`, "excludes");
        }
        this.#holder = client;
        this.#doubt = "";
        this.acquisitions++;
      },
      release: () => {
        this.#holder = null;
        const complain = (): string =>
          `release() of client ${client} has not returned in ${STALL_MS / 1000} s${this.#doubt}`;
        return within(this.#lab, STALL_MS, lock.release(), complain, "handsOver");
      },
    };
  }

  /** Awaits `acquiring`, which must succeed because the lock is free. */
  whileFree(acquiring: Promise<void>): Promise<void> {
    return within(this.#lab, STALL_MS, acquiring, () => this.stalled(), "handsOver");
  }

  stalled(): string {
    return `no acquire() has returned in ${STALL_MS / 1000} s, although no client holds the lock "${this.#name}"${this.#doubt}`;
  }

  #observed(client: number, clerk: VersionedClerk): VersionedClerk {
    return {
      get: (key) => clerk.get(key),
      put: async (key, value, version) => {
        const result = await clerk.put(key, value, version);
        if (result === "ErrMaybe") {
          const call = `put(${key}, ${JSON.stringify(value)}, ${version})`;
          this.#doubt = `. The ${call} of client ${client} returned ErrMaybe: read the key to learn whether it was applied`;
        }
        return result;
      },
    };
  }
}

suiteLock.test("acquire and release (lock)", async (lab) => {
  const cluster = new KVSrvCluster(lab);
  const lock = new WatchedLock(lab, "l");
  const first = lock.handle(0, cluster.makeClerk());
  const second = lock.handle(1, cluster.makeClerk());
  await lock.whileFree(first.acquire());
  const waiting = lab.spawn(() => second.acquire());
  await lab.sleep(200);
  await first.release();
  await lock.whileFree(waiting);
  await second.release();
});

suiteLock.test("one client holds two locks (lock)", async (lab) => {
  const cluster = new KVSrvCluster(lab);
  const a = new WatchedLock(lab, "a");
  const b = new WatchedLock(lab, "b");
  const clerk = cluster.makeClerk();
  const ownA = a.handle(0, clerk);
  const ownB = b.handle(0, clerk);
  await a.whileFree(ownA.acquire());
  await b.whileFree(ownB.acquire());
  const waitingForA = lab.spawn(() => a.handle(1, cluster.makeClerk()).acquire());
  const waitingForB = lab.spawn(() => b.handle(2, cluster.makeClerk()).acquire());
  await ownB.release();
  await b.whileFree(waitingForB);
  // Releasing one lock must not release the other.
  await lab.sleep(200);
  await ownA.release();
  await a.whileFree(waitingForA);
});

/**
 * Returns a clerk whose puts all seem to have been resent. `before` and `after` run around each, as if messages were
 * slow.
 */
function doubting(
  clerk: VersionedClerk,
  { before, after }: { before?: () => Promise<void>; after?: () => Promise<void> },
): VersionedClerk {
  return {
    get: (key) => clerk.get(key),
    put: async (key, value, version) => {
      await before?.();
      const result = await clerk.put(key, value, version);
      await after?.();
      return result === "ErrNoKey" ? result : "ErrMaybe";
    },
  };
}

suiteLock.test("rule: an acquire in doubt that took effect holds the lock (lock)", async (lab) => {
  const lock = new WatchedLock(lab, "l");
  await lock.whileFree(lock.handle(0, doubting(new KVSrvCluster(lab).makeClerk(), {})).acquire());
});

suiteLock.test("rule: an acquire in doubt that was refused waits (lock)", async (lab) => {
  const cluster = new KVSrvCluster(lab);
  const lock = new WatchedLock(lab, "l");
  const rival = lock.handle(1, cluster.makeClerk());
  let overtaken: Promise<void> | undefined;
  const before = (): Promise<void> => (overtaken ??= lock.whileFree(rival.acquire()));
  const waiting = lab.spawn(() => lock.handle(0, doubting(cluster.makeClerk(), { before })).acquire());
  await lab.sleep(1000);
  await before();
  await rival.release();
  await lock.whileFree(waiting);
});

suiteLock.test("rule: a release in doubt does not free the next holder's lock (lock)", async (lab) => {
  const cluster = new KVSrvCluster(lab);
  const lock = new WatchedLock(lab, "l");
  const first = lock.handle(0, doubting(cluster.makeClerk(), { after: () => lab.sleep(1000) }));
  await lock.whileFree(first.acquire());
  // The second client acquires the lock before the first learns the outcome of its release.
  const acquired = lab.spawn(() => lock.handle(1, cluster.makeClerk()).acquire());
  await first.release();
  await lock.whileFree(acquired);
  void lab.spawn(() => lock.handle(2, cluster.makeClerk()).acquire());
  await lab.sleep(2000);
});

function contentionTest(clients: number, unreliable: boolean): void {
  const title = `${unreliable ? "unreliable net, " : ""}${clients === 1 ? "one lock client" : `${clients} lock clients`}`;
  suiteLock.test(`${title} (lock)`, async (lab) => {
    const cluster = new KVSrvCluster(lab, { unreliable });
    const lock = new WatchedLock(lab, "l");
    const end = lab.clock.now() + RUN_MS;
    const minAcquisitions = unreliable ? MIN_ACQUISITIONS : 0;
    const finished = new Set<number>();
    for (let client = 0; client < clients; client++) {
      const handle = lock.handle(client, cluster.makeClerk());
      void lab.spawn(async () => {
        while (lab.clock.now() < end || lock.acquisitions < minAcquisitions) {
          await handle.acquire();
          await lab.sleep(unreliable ? lab.random.int(HOLD_MS, LONG_HOLD_MS) : HOLD_MS);
          await handle.release();
          // Reliable calls take no time, so without a pause this client would always win the lock back.
          await lab.sleep(lab.random.int(0, HOLD_MS));
        }
        finished.add(client);
      });
    }
    for (let seen = 0, since = lab.clock.now(); finished.size < clients; await lab.sleep(100)) {
      if (lock.acquisitions > seen) {
        seen = lock.acquisitions;
        since = lab.clock.now();
      } else if (lab.clock.now() - since > STALL_MS + 1000) {
        // The extra second lets a release that hangs report itself first.
        throw new LabError(lock.stalled(), "handsOver");
      }
    }
  });
}

for (const unreliable of [false, true]) for (const clients of [1, 10]) contentionTest(clients, unreliable);
