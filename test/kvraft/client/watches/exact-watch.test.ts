// @module-tag slow

import { expect, test } from "vitest";

import type { Clerk } from "../../../../kvraft/index.js";
import { clerkStory } from "../../../harness/sim/clerk-story.js";
import { shardStory } from "../../../harness/sim/shard-story.js";
import { track } from "../../../harness/waiting.js";

async function expectOnly(clerk: Clerk, key: string, exact = true): Promise<void> {
  const watch = clerk.watch(key, { exact })[Symbol.asyncIterator]();
  await clerk.put(`${key}0`, "");
  await clerk.compare(
    [],
    [
      ["put", `${key}/child`, ""],
      ["put", key, ""],
    ],
  );
  await clerk.delete(`${key}/child`);
  await clerk.delete(key);
  expect((await watch.next()).value).toMatchObject({ changes: [{ type: "put", key }] });
  expect((await watch.next()).value).toMatchObject({ changes: [{ type: "delete", key }] });
  await watch.return?.();
}

test("an exact watch omits longer keys", () => clerkStory(1, {}, ({ clerk }) => expectOnly(clerk, "users/1")));

test("it reports progress while only longer keys change", () =>
  clerkStory(1, {}, async ({ clerk, runtime }) => {
    const first = track(clerk.watch("k", { from: 1, exact: true, progress: true })[Symbol.asyncIterator]().next());
    for (let i = 0; i < 60; i++) {
      await clerk.put("k2", "");
      await runtime.clock.sleep(250);
    }
    expect(first.value?.value).toMatchObject({ changes: [] });
  }));

test(
  "in a sharded store, its key need not name a folder",
  shardStory(async (scene) => {
    const clerk = scene.clerk();
    for (const key of ["motd", "users/1", "theme"]) await expectOnly(clerk, key);
    await expect(clerk.watch("motd")[Symbol.asyncIterator]().next()).rejects.toMatchObject({ code: "CROSS_FOLDER" });
  }),
);

async function expectToFollowOnly(clerk: Clerk, key: string, coalesce = false): Promise<void> {
  await clerk.put(`${key}0`, "");
  await clerk.put(key, "first", { ttlMs: 600_000 });
  const items = clerk.follow(key, { exact: true, coalesce })[Symbol.asyncIterator]();
  const { value: first } = await items.next();
  expect([...first.values]).toEqual([[key, "first"]]);
  expect(Object.keys(first.changes[0].entry)).toEqual(["key", "value", "version", "created", "modified"]);
  await clerk.put(`${key}1`, "");
  await clerk.delete(key);
  expect((await items.next()).value).toMatchObject({ changes: [{ type: "delete", key }], values: new Map() });
  await items.return?.();

  const ofAbsent = clerk.follow(key, { exact: true, coalesce })[Symbol.asyncIterator]();
  expect((await ofAbsent.next()).value.changes).toEqual([]);
  await clerk.put(key, "second");
  expect([...(await ofAbsent.next()).value.values]).toEqual([[key, "second"]]);
  await ofAbsent.return?.();
}

test("an exact follow gives one key's value, then its changes", () =>
  clerkStory(1, {}, async ({ clerk }) => {
    await expectToFollowOnly(clerk, "users/1");
    await expectToFollowOnly(clerk, "users/2", true);
  }));

test(
  "in a sharded store, the key of an exact follow need not name a folder",
  shardStory(async (scene) => {
    const clerk = scene.clerk();
    for (const key of ["motd", "users/1", "theme"]) await expectToFollowOnly(clerk, key);
  }),
);
