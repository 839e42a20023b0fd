// @module-tag slow
// A watch on the etcd port sees a Clerk's largest transaction as one revision.

import { expect, test } from "vitest";

import { Watches } from "../../../etcd/watch/index.js";
import { deleteRangeOnCommit } from "../../../kvraft/index.js";
import { Memory } from "../../../transport/index.js";
import { etcdStory } from "../../harness/sim/etcd-story.js";
import { Client } from "./harness.js";

const PUTS = 9999;
const FEED = { key: "feed/", rangeEnd: "feed0" };

test(
  "10,000 writes with a range delete arrive in one response on each node, live and from the history",
  etcdStory(async ({ clerk: makeClerk, replica, runtime }) => {
    const clerk = makeClerk();
    await clerk.put("feed/old", "v");
    await runtime.clock.sleep(500);
    const services = [0, 1, 2].map((i) => new Watches(replica(i), { memory: new Memory(256 << 20), maxWatches: 9 }));
    const watchOnEachNode = async (startRevision: number): Promise<Client[]> => {
      const clients = services.map((service) => new Client(service));
      for (const client of clients) client.create({ ...FEED, startRevision });
      await runtime.clock.sleep(1000);
      return clients;
    };
    const live = await watchOnEachNode(0);

    const keys = Array.from({ length: PUTS }, (_, i) => `feed/${i}`);
    let revision = 0;
    await clerk.transaction(
      (tx) => {
        deleteRangeOnCommit(tx, "feed/");
        for (const key of keys) tx.put(key, "v");
      },
      { onRevision: (committed) => (revision = committed) },
    );
    const replayed = await watchOnEachNode(revision);

    const expected = ["delete feed/old", ...keys.map((key) => `put ${key}`)].map((event) => `${event}@${revision}`);
    for (const client of [...live, ...replayed]) {
      const [created, changes = "", ...more] = client.lines();
      expect([created, more]).toEqual([expect.stringContaining("created"), []]);
      expect(changes.match(/(put|delete) \S+/g)?.sort()).toEqual(expected.toSorted());
    }
    for (const service of services) service.close();
  }, 16 << 20),
);
