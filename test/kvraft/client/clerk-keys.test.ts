// The Clerk with keys that are not ASCII or not UTF-8, and while the order of keys changes.
import { expect, test } from "vitest";

import {
  keyFromBytes,
  keyToBytes,
  makeClerk,
  OpKind,
  startKVServer,
  StepKind,
  VERSION_GATE,
  type StoreClient,
} from "../../../kvraft/internal.js";
import type { Changes, Clerk, Entry } from "../../../kvraft/internal.js";
import { Client } from "../../../service/index.js";
import { ServiceCluster } from "../../../tools/labs/clusters/service-cluster.js";
import { clerkStory } from "../../harness/sim/clerk-story.js";
import { forSeeds } from "../../harness/sim/seeds.js";
import { Tap } from "../../harness/sim/tapped-end.js";
import { eventually } from "../../harness/waiting.js";

/** With this reply limit, a page holds one key with `VALUE`. */
const SMALL_PAGES = { config: { maxEntryBytes: 4000 } };
const VALUE = "v".repeat(2000);
const keysOf = ({ entries }: { entries: Entry[] }): string[] => entries.map(({ key }) => key);
const latin1 = (key: string): string => Buffer.from(keyToBytes(key)).toString("latin1");

test("every call can name a key that is not UTF-8", () =>
  clerkStory(1, SMALL_PAGES, async ({ clerk, cluster, runtime }) => {
    const stored = [
      "k/a",
      "k/\x80",
      "k/\xc3",
      "k/\xc3\xa9",
      "k/\xc3\xff",
      "k/\xef\xbf\xbd",
      "k/\xfe",
      "k/\xff",
      "k/\xff\xff",
    ];
    const keys = stored.map((key) => keyFromBytes(Buffer.from(key, "latin1")));
    const watch = clerk.watch("k/", { from: 1 })[Symbol.asyncIterator]();
    const client: StoreClient = new Client({
      name: "KVServer",
      servers: cluster.clientEnds(),
      runtime,
      gate: VERSION_GATE,
    });
    for (const key of stored) {
      await client.submit([OpKind.etcdTxn, [], [[StepKind.put, key, VALUE, 0, 0]], []], { name: "put" });
      expect(latin1(((await watch.next()).value as Changes).changes[0]!.key)).toBe(key);
    }
    expect(keysOf(await clerk.list("k/"))).toEqual(keys);
    expect(keysOf(await clerk.list(keys[2]!))).toEqual(keys.slice(2, 5));
    expect(keysOf(await clerk.list("k/", { after: keys[1]!, before: keys[4]! }))).toEqual(keys.slice(2, 4));
    await clerk.transaction(async (tx) => {
      tx.delete(keys[1]!);
      tx.put(keys[6]!, "changed");
      expect(keysOf(await tx.list("k/", { limit: 6 }))).toEqual(keys.toSpliced(1, 1).slice(0, 6));
    });
    expect([await clerk.get(keys[6]!), await clerk.delete(keys[2]!)]).toEqual(["changed", true]);
    expect(await clerk.deleteRange(keys[7]!)).toBe(2);
    for await (const { key } of clerk.scan("k/")) expect(await clerk.delete(key)).toBe(true);
    expect(keysOf(await clerk.list(""))).toEqual([]);
    await client.close();
  }));

test("a transaction sees its own writes in byte order", () =>
  clerkStory(1, {}, async ({ clerk }) => {
    await clerk.put("😀", "");
    await clerk.transaction(async (tx) => {
      for (const key of ["，", "😎"]) tx.put(key, "");
      expect(keysOf(await tx.list(""))).toEqual(["，", "😀", "😎"]);
      expect(keysOf(await tx.list("", { before: "😎" }))).toEqual(["，", "😀"]);
    });
  }));

test.each([1, 2])("locks and reads work with any names in cluster version %i", (maxClusterVersion) =>
  clerkStory(1, { maxClusterVersion }, async ({ clerk, runtime }) => {
    for (const name of ["a", "，", "\uffff", "😀", "\u{10feff}"]) await clerk.lock(`é，/-/${name}`);
    const held = await clerk.tryLock("é，");
    expect([held === null, await clerk.tryLock("é，")]).toEqual([false, null]);
    const waiting = clerk.lock("é，");
    await runtime.clock.sleep(100);
    await held?.release();
    expect((await waiting).token).toBe(held!.token + 1);
    expect(await clerk.transaction(async (tx) => keysOf(await tx.list("")))).toEqual(keysOf(await clerk.list("")));
    await clerk.close();
  }),
);

/** Raises the cluster version after the first page that `read` receives. */
function acrossUpgrade(read: (clerk: Clerk) => Promise<void>, keys = ["😀", "，"]): Promise<void> {
  return forSeeds(1, async (runtime) => {
    const options = { ...SMALL_PAGES, maxClusterVersion: 1 };
    const cluster = new ServiceCluster(runtime, 1, (context) =>
      startKVServer({ ...context, ...options, maxRaftState: -1, runtime }),
    );
    const tap = new Tap(cluster.clientEnds());
    const clerk = makeClerk(tap.ends, { runtime });
    for (const key of keys) await clerk.put(key, VALUE);
    const upgrade = async (): Promise<void> => {
      options.maxClusterVersion = 2;
      cluster.shutdownAll();
      cluster.startAll();
      await eventually(runtime, () => cluster.node(0).versions.cluster === 2, 20_000);
    };
    // A retry of the call gets the first reply too, so that the first page is always one of cluster version 1.
    let first: Promise<unknown> | undefined;
    let isUpgraded = false;
    tap.onReply = (reply) => (isUpgraded ? reply : (first ??= upgrade().then(() => ((isUpgraded = true), reply))));
    await read(clerk);
  });
}

test("a list starts over if the order changes between its pages", () =>
  acrossUpgrade(async (clerk) => expect(keysOf(await clerk.list(""))).toEqual(["，", "😀"])));

test("a transaction runs again if the order changes between its pages", () =>
  acrossUpgrade(async (clerk) => expect(keysOf(await clerk.transaction((tx) => tx.list("")))).toEqual(["，", "😀"])));

test("a transaction does not commit a range that it read in the old order", () =>
  acrossUpgrade(
    async (clerk) => {
      // The range has one key in both orders, so its count cannot reveal the change.
      await clerk.transaction(async (tx) => tx.put("found", keysOf(await tx.list("", { after: "\u{10ffff}" })).join()));
      expect(await clerk.get("found")).toBe("\u{10feff}");
    },
    ["，", "\u{10feff}"],
  ));
