// A sample of everything that a store can hold. One build writes it, and another build must read the same and be able
// to use every feature on it.
import { isDeepStrictEqual } from "node:util";

import { expect } from "vitest";

import type { Changes, Clerk } from "../../kvraft/index.js";
import { SeededRandom } from "../../runtime/index.js";
import type * as Server from "../../server/index.js";
import { CLUSTER_VERSION } from "../../service/versions.js";
import { RELEASES } from "../../tools/launcher/index.js";
import { SEED } from "../harness/runner/depth.js";
import { until } from "../harness/waiting.js";
import type { Build } from "./build.js";
import { codeOf, LIMIT, WAIT_MS } from "./cluster.js";
import { contentsFor } from "./contents.js";

export const HOUR = { ...LIMIT, ttlMs: 3_600_000 };

/** A sharded store needs to know the folder of a lease's keys. */
const leaseIn = (prefix: string) => ({ ...HOUR, folder: prefix.split("/")[0] });

export interface Sample {
  /** Every key of the sample begins with this. */
  readonly prefix: string;
  /** All keys that were written by name, including the deleted ones. */
  readonly keys: readonly string[];
  /** Undefined if the release has no revisions, and thus no leases, locks or transactions. */
  readonly coordination?: {
    readonly firstRevision: number;
    readonly lastRevision: number;
    readonly liveLease: number;
    readonly releasedLease: number;
    readonly releasedToken: number;
  };
}

/**
 * `build` is that of the clerk. Without it the sample has no increments on commit, which need cluster version 2, and
 * make an embedded store rise to version 5. `clusterVersion` is the highest that the store may reach. Below 6 the
 * sample has no large transaction.
 */
export async function writeSample(
  clerk: Clerk,
  prefix: string,
  build?: Build,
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
  if (clerk.entry === undefined) return { prefix, keys: [...keys] };

  const firstRevision = (await clerk.entry(key("voucher"), LIMIT))!.created;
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
  if (build !== undefined) await writeIncrements(clerk, build, key);
  if (build !== undefined) await writeRangeDelete(clerk, build, prefix, clusterVersion);
  const live = await clerk.lease(leaseIn(prefix));
  const released = await clerk.lease(leaseIn(prefix));
  await clerk.put(key("leased"), "stays", { ...LIMIT, lease: live });
  await clerk.put(key("released"), "goes", { ...LIMIT, lease: released });
  await released.release();
  await clerk.lock(`${prefix}held`, HOUR);
  const lock = await clerk.lock(`${prefix}free`, HOUR);
  await lock.release();
  await clerk.put(key("last"), "", LIMIT);
  const lastRevision = (await clerk.entry(key("last"), LIMIT))!.modified;
  const ids = { liveLease: live.id, releasedLease: released.id, releasedToken: lock.token };
  return { prefix, keys: [...keys], coordination: { firstRevision, lastRevision, ...ids } };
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
async function writeIncrements(clerk: Clerk, build: Build, key: (name: string) => string): Promise<void> {
  const { incrementOnCommit } = build.load("kvraft/server") as Partial<typeof Server>;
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
async function writeRangeDelete(clerk: Clerk, build: Build, prefix: string, clusterVersion: number): Promise<void> {
  const { deleteRangeOnCommit, incrementOnCommit } = build.load("kvraft/server") as Partial<typeof Server>;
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

/**
 * Any release may come to hold a sample. The number in each key keeps their order the same at every cluster version.
 */
async function writeRandomContents(clerk: Clerk, prefix: string): Promise<void> {
  const contents = contentsFor(new SeededRandom(SEED), RELEASES);
  const put = (i: number) => clerk.put(`${prefix}random/${i}/${contents.key()}`, contents.value(), LIMIT);
  await Promise.all(Array.from({ length: 10 }, (_, i) => put(i)));
}

/**
 * Reads the sample in every way that its release could. The result is plain data, which can be compared across builds.
 */
export async function readSample(
  clerk: Clerk,
  { prefix, keys, coordination }: Sample,
): Promise<Record<string, unknown>> {
  const read = async (key: string) => {
    if (coordination === undefined) return await clerk.read(key, LIMIT);
    const entry = await clerk.entry(key, LIMIT);
    if (entry?.remainingMs === undefined) return entry;
    // The time left differs with each reading.
    const { remainingMs, ...lasting } = entry;
    expect(remainingMs, key).toBeGreaterThan(0);
    return lasting;
  };
  const view: Record<string, unknown> = {};
  await Promise.all(keys.map(async (key) => (view[key] = await read(key))));
  if (coordination === undefined) return view;
  const { firstRevision, lastRevision } = coordination;
  view["list"] = (await clerk.list(prefix, LIMIT)).entries;
  view["list at an earlier revision"] = (await clerk.list(prefix, { ...LIMIT, at: firstRevision + 1 })).entries;
  view["history"] = await history(clerk, prefix, firstRevision, lastRevision);
  return view;
}

/** A later build may report more fields than the release did, but no different ones. */
export async function expectSample(clerk: Clerk, sample: Sample, expected: Record<string, unknown>): Promise<void> {
  const view = await readSample(clerk, sample);
  for (const [name, value] of Object.entries(expected)) {
    // Equal values match, and Node finds that out much faster than vitest.
    if (!isDeepStrictEqual(view[name], value)) {
      expect({ value: view[name] }, `${name} has changed`).toMatchObject({ value });
    }
  }
}

export async function history(clerk: Clerk, prefix: string, from: number, to: number): Promise<Changes[]> {
  const events: Changes[] = [];
  for await (const event of clerk.watch(prefix, { from, signal: AbortSignal.timeout(WAIT_MS) })) {
    events.push(event);
    if (event.revision >= to) break;
  }
  return events;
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
  await until(WAIT_MS, "a key expires", async () => (await clerk.entry(`${prefix}empty`, LIMIT)) === null);

  const lock = await clerk.lock(`${prefix}free`, HOUR);
  expect(lock.token).toBeGreaterThan(coordination?.releasedToken ?? 0);
  expect(await clerk.tryLock(`${prefix}free`, LIMIT)).toBeNull();
  await lock.release();
  if (coordination === undefined) return;
  expect(await clerk.tryLock(`${prefix}held`, LIMIT), "the old lock is still held").toBeNull();
  const putWith = (id: number) => codeOf(clerk.put(`${prefix}leased`, "new", { ...LIMIT, lease: { id } }));
  expect(await putWith(coordination.liveLease), "the old lease is still live").toBe("ok");
  expect(await putWith(coordination.releasedLease)).toBe("LEASE_ENDED");
}
