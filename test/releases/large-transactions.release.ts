// A transaction of over 1,024 writes needs cluster version 6, which release 0.10.0 does not support. Its leader would
// refuse the whole batch, so the client must refuse that call alone. `deleteRangeOnCommit` needs no new version.
import { expect, test } from "vitest";

import type { Clerk } from "../../kvraft/index.js";
import type * as Server from "../../server/index.js";
import { scratch } from "../harness/process/nodes.js";
import { Build, current, RELEASE_0_10 } from "./build.js";
import { awaitClusterVersion, LIMIT, makeLeader, MixedCluster } from "./cluster.js";

const old = Build.of(RELEASE_0_10);
const MAX_SMALL = 1024;

function putMany(clerk: Clerk, prefix: string, count: number): Promise<void> {
  return clerk.transaction((tx) => {
    for (let i = 0; i < count; i++) tx.put(`${prefix}${i}`, "v");
  }, LIMIT);
}

async function expectLargeToFailAlone(clerk: Clerk, prefix: string): Promise<void> {
  const { countKeys } = current.load("kvraft/server") as typeof Server;
  const outcomes = await Promise.allSettled([
    clerk.put(`${prefix}before`, "v", LIMIT),
    putMany(clerk, `${prefix}large/`, MAX_SMALL + 1),
    putMany(clerk, `${prefix}small/`, MAX_SMALL),
    clerk.put(`${prefix}after`, "v", LIMIT),
  ]);
  const done = { status: "fulfilled" };
  const message = expect.stringContaining("below cluster version 6");
  expect(outcomes).toMatchObject([
    done,
    { reason: { code: "INVALID_ARGUMENT", message, maybeApplied: false } },
    done,
    done,
  ]);
  expect(await countKeys(clerk, prefix, LIMIT)).toBe(MAX_SMALL + 2);
}

async function expectRangeDeleteToWork(clerk: Clerk, prefix: string): Promise<void> {
  const { deleteRangeOnCommit, incrementOnCommit } = current.load("kvraft/server") as typeof Server;
  await putMany(clerk, prefix, 3);
  await clerk.transaction((tx) => {
    deleteRangeOnCommit(tx, prefix, { after: `${prefix}0` });
    incrementOnCommit(tx, `${prefix}2`, 5);
  }, LIMIT);
  expect((await clerk.list(prefix, LIMIT)).entries).toMatchObject([
    { key: `${prefix}0`, value: "v" },
    { key: `${prefix}2`, value: "5" },
  ]);
}

test("beside a node of 0.10.0, a large transaction fails alone until the upgrade, and a range delete works", async () => {
  const cluster = await MixedCluster.halfUpgraded(old);
  const client = cluster.clientOf(current);
  for (const id of cluster.ids) {
    await makeLeader(client, id);
    await expectLargeToFailAlone(client.clerk, `puts/${id}/`);
    await expectRangeDeleteToWork(client.clerk, `range/${id}/`);
  }

  await cluster.restartWith(2, current);
  await awaitClusterVersion(client);
  await putMany(client.clerk, "risen/", MAX_SMALL + 1);
  expect(await client.clerk.get(`risen/${MAX_SMALL}`, LIMIT)).toBe("v");
});

test("if 0.10.0 owns a shared store, a guest's large transaction fails alone, and its range delete works", async () => {
  const store = { dataDir: scratch(), shared: true };
  await using owner = await (old.load("kvraft/server") as typeof Server).openStore(store);
  await using guest = await (current.load("kvraft/server") as typeof Server).openStore(store);
  await expectLargeToFailAlone(guest, "puts/");
  await expectRangeDeleteToWork(guest, "range/");
  expect(await owner.get("range/2", LIMIT)).toBe("5");
});
