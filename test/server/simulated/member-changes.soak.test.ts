import { describe, expect, test } from "vitest";

import type { KvClient } from "../../../server/index.js";
import type { NodeCluster } from "../../../tools/sweep/nodes/index.js";
import { ENGINES, rolesOf, story } from "./member-changes.shared.js";

/** Appends, watches and holds a lock until the returned function is called, which checks that none of them noticed anything. */
async function startLoad({ runtime }: NodeCluster, { clerk }: KvClient): Promise<() => Promise<void>> {
  const lock = await clerk.lock("held");
  const from = (await clerk.list("")).revision + 1;
  const written: string[] = [];
  const watched: unknown[] = [];
  const end = new AbortController();
  const writing = (async () => {
    for (let text = ""; !end.signal.aborted; await runtime.clock.sleep(150)) {
      await clerk.append("log", `${written.length},`);
      written.push((text += `${written.length},`));
    }
    await clerk.delete("log");
  })();
  const watching = (async () => {
    for await (const { changes } of clerk.watch("log", { from })) {
      for (const change of changes) {
        if (change.type === "delete") return;
        watched.push(change.entry.value);
      }
    }
  })();
  return async () => {
    end.abort();
    await Promise.all([writing, watching]);
    expect(written.length).toBeGreaterThan(10);
    expect(watched).toEqual(written);
    expect(lock.signal.aborted).toBe(false);
  };
}

describe.each(ENGINES)("%s", (engine) => {
  const settings = { engine };

  test("a client with one address notices nothing while the cluster grows, is replaced and shrinks", () =>
    story(
      async (cluster, client) => {
        const finish = await startLoad(cluster, client);
        const { members } = client;
        for (const id of [2, 3, 4, 5]) {
          await cluster.join(id);
          await members.add(cluster.addressOf(id));
        }
        expect(await members.list()).toMatchObject({ generation: 4, isChanging: false, failuresTolerated: 2 });

        // The leader dies right after it has accepted the change.
        await cluster.join(6);
        const replacing = members.replace(1, cluster.addressOf(6));
        await cluster.until(() => cluster.node(2).status().desired?.generation === 5);
        cluster.crash(1, true);
        await replacing;

        cluster.crash(2);
        await cluster.join(2, { dataDir: "/new" }, [3]);
        await members.replace(2);

        // With Raft and this seed, the system group drops the leader of the other groups before that has applied the change.
        const leader = (await cluster.leader("kv", [2, 3, 4, 5, 6])).id;
        const removed = [leader, leader === 3 ? 4 : 3];
        await Promise.all(removed.map((id) => members.remove(id)));
        await cluster.until(() => removed.every((id) => cluster.node(id).status().isRemoved));
        const left = [2, 3, 4, 5, 6].filter((id) => !removed.includes(id));
        expect(await rolesOf(client)).toBe(left.map((id) => `${id} voter`).join(", "));
        await finish();
        expect(cluster.failures).toEqual([]);
      },
      { nodes: 1, spares: 5, settings: { ...settings, groups: ["kv", "other"], maxRaftState: 2000 } },
    ));
});
