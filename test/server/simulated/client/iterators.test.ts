// Every public iterator that can wait ends at once when its consumer leaves, as a stream does that is destroyed while
// it reads.
import { readFileSync } from "node:fs";

import { expect, test } from "vitest";

import { KeyvKvraft } from "../../../../adapters/keyv.js";
import { Persister } from "../../../../raft/index.js";
import { Channel } from "../../../../tools/labs/index.js";
import { makeRaft } from "../../../../tools/labs/shipped/rsm.js";
import { kvOf, nodeStory } from "../../../harness/sim/node-story.js";

/** Some wait only while the cluster has no majority. */
const ITERATORS: Record<string, { open: (world) => AsyncIterable<unknown>; needsOutage?: true }> = {
  watch: { open: ({ clerk }) => clerk.watch("quiet/") },
  follow: { open: ({ clerk }) => clerk.follow("quiet/") },
  "follow with coalesce": { open: ({ clerk }) => clerk.follow("quiet/", { coalesce: true }) },
  "follow before its list": { open: ({ clerk }) => clerk.follow("quiet/"), needsOutage: true },
  observe: { open: ({ clerk }) => clerk.observe("quiet") },
  scan: { open: ({ clerk }) => clerk.scan(""), needsOutage: true },
  backup: { open: ({ client }) => client.backup(), needsOutage: true },
  "backup of a node": { open: ({ node }) => node.backup({ format: "etcd" }), needsOutage: true },
  iterator: { open: ({ clerk }) => new KeyvKvraft(clerk, { prefix: "keyv/" }).iterator(), needsOutage: true },
  "applyCh of the labs' shipped Raft": {
    open: ({ runtime }) =>
      makeRaft({ me: 0, peers: [{ call: async () => null }], persister: new Persister(), runtime }).applyCh,
  },
  "[asyncIterator]": { open: () => new Channel() },
};

test("the table has every call of the API reference that returns an iterator", () => {
  const pages = ["keyv", "kvraft", "labs", "server", "shards", "testing"];
  const text = pages.map((page) => readFileSync(`docs/reference/api/${page}.md`, "utf8")).join("\n");
  const calls = [...text.matchAll(/^(?:function )?([\w[\]]+)\((?:(?!```)[\s\S])*?\): Async(?:Iterable|Generator)</gm)];
  // A backup from a directory waits for nothing but its disk.
  const missing = calls.map(([, name]) => name!).filter((name) => !(name in ITERATORS));
  expect([calls.length > 5, missing]).toEqual([true, ["backupFromDirectory"]]);
});

const LEAVES = {
  "return()": (iterator) => iterator.return(),
  "throw()": (iterator) => (iterator.throw ?? iterator.return).call(iterator, new Error("closed")).catch(() => {}),
};

test.each(Object.entries(LEAVES))("%s ends each iterator at once, and frees its watch", { tags: "slow" }, (_, leave) =>
  nodeStory(async (cluster, leader) => {
    const { clock } = cluster.runtime;
    const client = cluster.connect();
    const world = { client, clerk: client.clerk, node: cluster.node(leader), runtime: cluster.runtime };
    const watches = () => kvOf(cluster, leader).store!.watches;
    const leaveWhileWaiting = async (name: string): Promise<void> => {
      const iterator = ITERATORS[name]!.open(world)[Symbol.asyncIterator]();
      let next = iterator.next();
      for (; await Promise.race([next, clock.sleep(500)]); next = iterator.next()) {
        expect((await next).done, name).toBe(false);
      }
      const ended = Promise.all([leave(iterator), next]).then(([, { done }]) => done);
      expect(await Promise.race([ended, clock.sleep(1)]), name).toBe(true);
    };
    const names = Object.keys(ITERATORS);
    for (const name of names.filter((each) => !ITERATORS[each]!.needsOutage)) {
      await leaveWhileWaiting(name);
      await clock.sleep(100);
      expect(watches(), name).toBe(0);
    }
    client.clerk.watch("quiet/");
    await cluster.until(() => watches() === 1);
    for (const { id } of cluster.running) if (id !== leader) cluster.crash(id);
    for (const name of names.filter((each) => ITERATORS[each]!.needsOutage)) await leaveWhileWaiting(name);
  })(),
);
