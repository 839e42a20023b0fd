// A sample of everything that a store can hold. One build writes it, and another build must read the same and be able
// to use every feature on it.
import { expect } from "vitest";

import type { Clerk } from "../../kvraft/index.js";
import { SeededRandom } from "../../runtime/index.js";
import type * as Server from "../../server/index.js";
import { CLUSTER_VERSION } from "../../service/versions.js";
import { randomKey, randomValue } from "../harness/contents.js";
import { SEED } from "../harness/runner/depth.js";
import { codeOf, history, LIMIT, untilGone, type Scope } from "./view.js";

export const HOUR = { ...LIMIT, ttlMs: 3_600_000 };

/** A sharded store needs to know the folder of a lease's keys. */
const leaseIn = (prefix: string) => ({ ...HOUR, folder: prefix.split("/")[0] });

export interface Sample extends Scope {
  /** Null if the release has no leases and locks, or if they have ended with their process. */
  readonly coordination: {
    readonly liveLease: number;
    readonly releasedLease: number;
    readonly releasedToken: number;
  } | null;
}

/** The exports of "kvraft/server". An earlier release lacks some of them. */
export type Library = typeof Server;

/** `library` is that of the clerk. `clusterVersion` is the highest that the store may reach. */
export async function writeSample(
  clerk: Clerk,
  prefix: string,
  library: Library,
  clusterVersion = CLUSTER_VERSION,
): Promise<Sample> {
  const keys = new Set<string>();
  const key = (name: string): string => {
    keys.add(prefix + name);
    return prefix + name;
  };
  await Promise.all([
    ...["voucher", "compared", "swapped", "doomed"].map((name) => clerk.put(key(name), "old", LIMIT)),
    clerk.put(key("empty"), "", LIMIT),
    clerk.put(key("ключ 鍵 🔑"), "a\0b\r\n\u2028 é 😀", LIMIT),
    clerk.put(key("large"), "0123456789".repeat(12_000), LIMIT),
    ...Array.from({ length: 30 }, (_, i) => clerk.put(key(`many/${i % 10}`), `value ${i}`, LIMIT)),
    ...Array.from({ length: 5 }, (_, i) => clerk.append(key("appended"), `${i},`, LIMIT)),
  ]);
  await clerk.putIf(key("guarded"), "won", 0, LIMIT);
  await clerk.putIf(key("guarded"), "lost", 0, LIMIT);
  for (const name of ["deleted", "recreated"]) {
    await clerk.put(key(name), "first", LIMIT);
    await clerk.delete(key(name), LIMIT);
  }
  await clerk.put(key("recreated"), "second", LIMIT);
  if (clerk.entry === undefined) return { prefix, keys: [...keys], coordination: null };

  const first = (await clerk.entry(key("voucher"), LIMIT))!.created;
  await clerk.put(
    key("bytes"),
    Uint8Array.from({ length: 256 }, (_, i) => i),
    LIMIT,
  );
  await clerk.deleteRange(`${prefix}many/9`, LIMIT);
  await clerk.transaction(async (tx) => tx.put(key("copy"), await tx.get(key("guarded"))), LIMIT);
  await clerk.compare(
    [[key("copy"), "value", "=", "lost"]],
    [["put", key("then"), "1"]],
    [["append", key("else"), "1"]],
    LIMIT,
  );
  await clerk.put(key("ttl"), "stays", HOUR);
  await writePages(clerk, prefix, key);
  await writeRandomContents(clerk, prefix);
  if (clusterVersion >= 3) await writeIncrements(clerk, library, key);
  if (clusterVersion >= 3) await writeRangeDelete(clerk, library, prefix, clusterVersion);
  const live = await clerk.lease(leaseIn(prefix));
  const released = await clerk.lease(leaseIn(prefix));
  await clerk.put(key("leased"), "stays", { ...LIMIT, lease: live });
  await clerk.put(key("released"), "goes", { ...LIMIT, lease: released });
  await released.release();
  await clerk.lock(`${prefix}held`, HOUR);
  const lock = await clerk.lock(`${prefix}free`, HOUR);
  await lock.release();
  await clerk.put(key("last"), "", LIMIT);
  const last = (await clerk.entry(key("last"), LIMIT))!.modified;
  const coordination = { liveLease: live.id, releasedLease: released.id, releasedToken: lock.token };
  return { prefix, keys: [...keys], revisions: { first, last }, coordination };
}

/**
 * From cluster version 4 on, a snapshot holds short entries and their TTLs in pages of 16 KiB, and long ones beside the
 * pages. This fills several pages, leaves a hole in one, and writes keys and values on both sides of the limits of a
 * short entry.
 */
async function writePages(clerk: Clerk, prefix: string, key: (name: string) => string): Promise<void> {
  // The sample's lists cover these keys, so they need not be read by name.
  const puts = Array.from(
    { length: 20 },
    (_, i) => ["put", `${prefix}paged/${i}`, String(i).padEnd(1000, ".")] as const,
  );
  await clerk.compare([], puts, [], LIMIT);
  await Promise.all([
    clerk.delete(key("paged/7"), LIMIT),
    clerk.put(key("paged/short"), "s".repeat(1023), HOUR),
    clerk.put(key("paged/long"), "l".repeat(1024), HOUR),
    clerk.put(key(`paged/${"k".repeat(513)}`), "long key", HOUR),
    clerk.put(key("paged/bytes"), new Uint8Array(1024).fill(0xfe), HOUR),
  ]);
}

/**
 * From cluster version 5 on, a log holds increments within transactions. These change a key, create one with a TTL, and
 * break each bound, which a replay must refuse again.
 */
async function writeIncrements(clerk: Clerk, library: Library, key: (name: string) => string): Promise<void> {
  const { incrementOnCommit } = library as Partial<Library>;
  if (incrementOnCommit === undefined) return;
  const order = (count: number): Promise<void> =>
    clerk.transaction((tx) => {
      tx.put(key(`orders/${count}`), "lamp");
      incrementOnCommit(tx, key("stock"), -count, { atLeast: 0, atMost: 3 });
    }, LIMIT);
  await clerk.put(key("stock"), "3", LIMIT);
  await order(2);
  for (const count of [5, -5]) expect(await codeOf(order(count))).toBe("OUT_OF_BOUNDS");
  await clerk.transaction((tx) => incrementOnCommit(tx, key("revenue"), 1000, { ttlMs: HOUR.ttlMs }), LIMIT);
}

/**
 * Since 0.11.0, a transaction can delete a range between its other writes. From cluster version 6 on, it can have over
 * 1,024 writes, which the history then holds as one revision.
 */
async function writeRangeDelete(clerk: Clerk, library: Library, prefix: string, clusterVersion: number): Promise<void> {
  const { deleteRangeOnCommit, incrementOnCommit } = library as Partial<Library>;
  if (deleteRangeOnCommit === undefined) return;

  // The sample's lists cover these keys, so they need not be read by name.
  const folder = `${prefix}bulk/`;
  const count = clusterVersion >= 6 ? 1025 : 10;
  await clerk.transaction((tx) => {
    for (let i = 0; i < count; i++) tx.put(folder + i, "7");
  }, LIMIT);

  await clerk.transaction((tx) => {
    deleteRangeOnCommit(tx, folder, { after: `${folder}0` });
    incrementOnCommit(tx, `${folder}1`);
  }, LIMIT);
  expect((await clerk.list(folder, LIMIT)).entries.map(({ value }) => value)).toEqual(["7", "1"]);
}

async function writeRandomContents(clerk: Clerk, prefix: string): Promise<void> {
  const random = new SeededRandom(SEED);
  const put = (i: number) => clerk.put(`${prefix}random/${i}/${randomKey(random)}`, randomValue(random), LIMIT);
  await Promise.all(Array.from({ length: 10 }, (_, i) => put(i)));
}

/** Uses every feature on the keys of the sample, which changes them. */
export async function useSample(clerk: Clerk, sample: Sample): Promise<void> {
  const { prefix } = sample;
  const { entries, revision } = await clerk.list(prefix, LIMIT);
  expect(entries.filter(({ created, modified }) => created < 1 || modified < created)).toEqual([]);
  const entryOf = (name: string) => entries.find(({ key }) => key === prefix + name)!;

  const swapped = entryOf("swapped");
  expect(await clerk.putIf(swapped.key, "wrong", 0, LIMIT)).toMatchObject({ ok: false });
  expect(await clerk.putIf(swapped.key, "new", swapped.version, LIMIT)).toMatchObject({ ok: true });
  await clerk.append(`${prefix}appended`, "new", LIMIT);
  expect(await clerk.get(`${prefix}appended`, LIMIT)).toBe("0,1,2,3,4,new");
  expect(await clerk.delete(`${prefix}doomed`, LIMIT)).toBe(true);

  const { key, version, created, modified } = entryOf("compared");
  for (const field of ["version", "created", "modified"] as const) {
    const { ok } = await clerk.compare([[key, field, "=", 0]], [], [], LIMIT);
    expect(ok, `${key} compares as absent by ${field}`).toBe(false);
  }
  const unchanged = [
    [key, "value", "=", "old"],
    [key, "version", "=", version],
    [key, "created", "=", created],
    [key, "modified", "=", modified],
  ] as const;
  const outcome = await clerk.compare(unchanged, [["put", key, "new"]], [], LIMIT);
  expect(outcome.ok).toBe(true);

  expect(await history(clerk, prefix, revision + 1, outcome.revision)).toMatchObject([
    { changes: [{ type: "put", entry: { key: swapped.key, value: "new", created: swapped.created } }] },
    { changes: [{ type: "put", entry: { key: `${prefix}appended` } }] },
    { changes: [{ type: "delete", key: `${prefix}doomed` }] },
    { changes: [{ type: "put", entry: { key, value: "new" } }] },
  ]);
  expect((await clerk.list(prefix, { ...LIMIT, at: revision })).entries).toEqual(entries);

  await spendVoucherOnce(clerk, `${prefix}voucher`);
  const many = entries.filter((entry) => entry.key.startsWith(`${prefix}many/`));
  expect(await clerk.deleteRange(`${prefix}many/`, LIMIT)).toBe(many.length);
  await useLeasesAndLocks(clerk, sample);
}

/** A second transaction deletes the key between the read and the commit of the first one, which must then run again. */
async function spendVoucherOnce(clerk: Clerk, key: string): Promise<void> {
  const spend = (meanwhile?: () => Promise<unknown>): Promise<boolean> =>
    clerk.transaction(async (tx) => {
      if ((await tx.get(key)) === "") return false;
      await meanwhile?.();
      tx.delete(key);
      return true;
    }, LIMIT);
  let second: Promise<boolean> | undefined;
  const first = await spend(() => (second ??= spend()));
  expect([first, await second], `exactly one transaction spends ${key}`).toEqual([false, true]);
}

async function useLeasesAndLocks(clerk: Clerk, { prefix, coordination }: Sample): Promise<void> {
  const lease = await clerk.lease(leaseIn(prefix));
  await clerk.put(`${prefix}guarded`, "leased", { ...LIMIT, lease });
  await lease.release();
  expect(await clerk.entry(`${prefix}guarded`, LIMIT)).toBeNull();
  await clerk.put(`${prefix}empty`, "expires", { ...LIMIT, ttlMs: 100 });
  await untilGone(clerk, `${prefix}empty`);

  const lock = await clerk.lock(`${prefix}free`, HOUR);
  expect(lock.token).toBeGreaterThan(coordination?.releasedToken ?? 0);
  expect(await clerk.tryLock(`${prefix}free`, LIMIT)).toBeNull();
  await lock.release();
  if (coordination === null) return;
  expect(await clerk.tryLock(`${prefix}held`, LIMIT), "the old lock is still held").toBeNull();
  const putWith = (id: number) => codeOf(clerk.put(`${prefix}leased`, "new", { ...LIMIT, lease: { id } }));
  expect(await putWith(coordination.liveLease), "the old lease is still live").toBe("ok");
  expect(await putWith(coordination.releasedLease)).toBe("LEASE_ENDED");
}
