// The Clerk's leases, locks and jobs. Each call releases what it has acquired. The TTLs are so long that no keep-alive
// is due, and that a slow machine loses no lock.

import type { Clerk, Entry, HeldLock, JobRun, Lock, LockOptions } from "../../../../kvraft/index.js";
import { HOUR_MS, job, solo, type Methods, type Targets } from "./method.js";
import { itemsAround } from "./watches.js";

const LASTING = { ttlMs: HOUR_MS };
const PERIOD_MS = 50;

type Held = Pick<Lock, "token" | "signal" | "release">;

const claimsIn = (entries: Entry[]): Entry[] => entries.filter(({ key }) => key.startsWith("locks/"));

/** Waits until the store has `count` holders and waiters, and returns their entries, oldest first. */
async function claims({ until }: Targets, count: number): Promise<Entry[]> {
  const found = claimsIn(await until((entries) => claimsIn(entries).length >= count));
  return found.toSorted((a, b) => a.created - b.created);
}

/** Releases a lock, and describes it. */
async function release(lock: Held | null): Promise<object | null> {
  if (lock === null) return null;
  const wasAborted = lock.signal.aborted;
  await lock.release();
  return { token: lock.token, wasAborted, signal: lock.signal };
}

/** Acquires all permits, queues one more caller, and releases them in turn. */
async function contend(targets: Targets, permits: number, acquire: () => Promise<Held>): Promise<object> {
  const holders: Held[] = [];
  while (holders.length < permits) holders.push(await acquire());
  let isWaiting = true;
  const waiter = acquire().finally(() => (isWaiting = false));
  // The waiter may fail before it is awaited.
  waiter.catch(() => {});
  const queue = await claims(targets, permits + 1);
  await targets.linger();
  const hasWaited = isWaiting;
  const released = [await release(holders[0])];
  try {
    released.push(await release(await waiter));
  } finally {
    for (const lock of holders.slice(1)) released.push(await release(lock));
  }
  return { queue, hasWaited, released };
}

/** Acquires a lock through `withLock`, whose function runs until the lock is released. */
function heldByWork(clerk: Clerk, key: string, options: LockOptions): Promise<Held> {
  return new Promise((resolve, reject) => {
    const work = ({ token, signal }: HeldLock): Promise<void> =>
      new Promise((finish) => {
        const release = (): Promise<void> => {
          finish();
          return working;
        };
        resolve({ token, signal, release });
      });
    const working = clerk.withLock(key, options, work);
    working.catch(reject);
  });
}

export const COORDINATION_METHODS: Methods = {
  "clerk.lease": solo(async ({ clerk }, { key, value, options }) => {
    const lease = await clerk.lease({ ...options, ...LASTING });
    const attached = await clerk
      .put(key, value, { lease })
      .then(() => clerk.entry(key))
      .finally(() => lease.release());
    const late = await clerk.put(key, value, { lease }).catch((error: unknown) => error);
    return { attached, late, signal: lease.signal, left: await clerk.entry(key) };
  }),

  "clerk.lock": solo((targets, { key, options }) =>
    contend(targets, 1, () => targets.clerk.lock(key, { ...options, ...LASTING })),
  ),
  "clerk.semaphore": solo((targets, { key, options }) =>
    contend(targets, 2, () => targets.clerk.semaphore(key, 2, { ...options, ...LASTING })),
  ),
  "clerk.elect": solo((targets, { key, value, options }) =>
    contend(targets, 1, () => targets.clerk.elect(key, value, { ...options, ...LASTING })),
  ),
  "clerk.tryLock": solo(async (targets, { key, value, options }) => {
    const first = await targets.clerk.tryLock(key, { ...options, ...LASTING, value });
    const queue = await claims(targets, 1);
    const second = await targets.clerk.tryLock(key, LASTING);
    return { queue, second: await release(second), first: await release(first) };
  }),
  "clerk.withLock": solo((targets, { key, options }) =>
    targets.clerk.withLock(key, { ...options, ...LASTING }, async ({ token, signal }) => ({
      token,
      signal,
      queue: await claims(targets, 1),
    })),
  ),
  "clerk.withLock that waits": solo((targets, { key, options }) =>
    contend(targets, 1, () => heldByWork(targets.clerk, key, { ...options, ...LASTING })),
  ),
  "clerk.withLock that throws": solo(({ clerk }, { key }) =>
    clerk.withLock(key, LASTING, () => Promise.reject(new RangeError("the work has failed"))),
  ),
  "clerk.observe": solo(({ clerk, linger }, { key, value }) => {
    let leadership: Lock;
    const elect = async () => (leadership = await clerk.elect(key, value, LASTING));
    return itemsAround(clerk.observe(key), [elect, () => leadership.release()], linger);
  }),

  "clerk.every": job(async ({ clerk, linger }, { key }) => {
    const runs: JobRun[] = [];
    let finish: (error?: unknown) => void;
    const finished = new Promise((resolve) => (finish = resolve));
    const run = async (each: JobRun): Promise<void> => {
      if (runs.length === 0) await linger();
      if (runs.push(each) === 2) finish();
    };
    const running = clerk.every(key, PERIOD_MS, run, { ...LASTING, offsetMs: 7, onError: (error) => finish(error) });
    const error = await finished;
    await running.close();
    const [first, second] = runs;
    return error ?? { offsetMs: first.dueMs % PERIOD_MS, periodMs: second.dueMs - first.dueMs, token: first.token };
  }),
};
