// The Clerk with keys that are not ASCII or not UTF-8.
import { expect, test } from "vitest";

import { keyFromBytes, keyToBytes, OpKind, StepKind, type StoreClient } from "../../../kvraft/internal.js";
import type { Changes, Entry } from "../../../kvraft/internal.js";
import { Client } from "../../../service/index.js";
import { clerkStory } from "../../harness/sim/clerk-story.js";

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

test("locks and reads work with any names", () =>
  clerkStory(1, {}, async ({ clerk, runtime }) => {
    for (const name of ["a", "，", "\uffff", "😀", "\u{10feff}"]) await clerk.lock(`é，/-/${name}`);
    const held = await clerk.tryLock("é，");
    expect([held === null, await clerk.tryLock("é，")]).toEqual([false, null]);
    const waiting = clerk.lock("é，");
    await runtime.clock.sleep(100);
    await held?.release();
    expect((await waiting).token).toBe(held!.token + 1);
    expect(await clerk.transaction(async (tx) => keysOf(await tx.list("")))).toEqual(keysOf(await clerk.list("")));
    await clerk.close();
  }));
