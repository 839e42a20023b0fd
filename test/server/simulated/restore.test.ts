// @module-tag slow

import { describe, expect, test } from "vitest";

import type { Clerk } from "../../../kvraft/index.js";
import { decode, encode } from "../../../runtime/index.js";
import type { KvClient } from "../../../server/index.js";
import type { StateMachine } from "../../../service/index.js";
import type { NodeCluster } from "../../../tools/sweep/nodes/index.js";
import { kvOf, withNodes } from "../../harness/sim/node-story.js";
import { Pool } from "../../harness/sim/pool.js";
import { backupOfDisk, collect, restoreInto } from "../../harness/sim/restores.js";

const codeOf = (call: Promise<unknown>): Promise<unknown> =>
  call.then(
    () => "no error",
    ({ code }: { code: string }) => code,
  );
const nextOf = <T>(stream: AsyncIterable<T>): Promise<T> =>
  stream[Symbol.asyncIterator]()
    .next()
    .then(({ value }) => value as T);

/** Records each command with its log index. */
class Journal implements StateMachine<string, number, null, string[]> {
  lines: string[] = [];
  apply = (command: string, { index }: { index: number }): number => this.lines.push(`${command}@${index}`);
  query = (): string[] => this.lines;
  snapshot = (): Uint8Array[] => [encode(this.lines)];
  restore = (chunks: Iterable<Uint8Array>): void =>
    void (this.lines = decode([...chunks][0] as Uint8Array) as string[]);
}

describe.each([
  ["raft", "paxos"],
  ["paxos", "raft"],
] as const)("a restore of %s as %s", (from, engine) => {
  const story = (tell: (cluster: NodeCluster, client: KvClient, clerk: Clerk) => Promise<void>) => () =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const client = cluster.connect();
        await client.clerk.put("config/a", "first");
        await tell(cluster, client, client.clerk);
        expect(cluster.failures).toEqual([]);
      },
      { spares: 2, settings: { engine: from } },
    );

  test(
    "never lets revisions, versions or tokens go back, also the second time and at another size",
    story(async (cluster, client, clerk) => {
      const before = await clerk.entry("config/a");
      const backup = await collect(client.backup());
      for (const ids of [[3, 4, 5], [2]]) {
        for (let i = 0; i < 3; i++) await clerk.put("config/a", "lost");
        await clerk.put("new", "lost");
        const a = await clerk.entry("config/a");
        const added = await clerk.entry("new");
        const { token } = await clerk.lock("job");
        const report = await restoreInto(cluster, backup, { ids, engine });
        expect(report.revision).toBeLessThan(1e14);
        ({ clerk } = cluster.connect({ nodes: ids.map((id) => cluster.addressOf(id)) }));
        expect(await clerk.entry("config/a")).toEqual({ ...before, version: report.revision });
        expect(report.revision).toBeGreaterThan(a?.version as number);
        expect(await clerk.entry("new")).toBeNull();
        expect((await clerk.putIf("new", "again", 0)).version).toBeGreaterThan(added?.version as number);
        expect(await clerk.withLock("job", {}, (lock) => lock.token)).toBeGreaterThan(token);
      }
    }),
  );

  test(
    "ends old watches, tells holders at once, and lets the client go on",
    story(async (cluster, client, clerk) => {
      const lease = await clerk.lease({ ttlMs: 60_000 });
      const known = await clerk.lock("known", { ttlMs: 60_000 });
      const backup = await collect(client.backup());
      const unknown = await client.makeClerk().lock("unknown", { ttlMs: 60_000 });
      const waiter = clerk.lock("unknown");
      const watch = codeOf(nextOf(clerk.watch("config/")));
      await cluster.runtime.clock.sleep(100);
      const { revision } = await restoreInto(cluster, backup, { engine });
      expect(await watch).toBe("COMPACTED");
      const reasons = [lease, known, unknown].map(({ signal }) => (signal.reason as { code?: string })?.code);
      expect(reasons).toEqual(["LEASE_ENDED", "LOCK_LOST", "LOCK_LOST"]);
      expect((await waiter).token).toBeGreaterThan(revision);
      // The holder may still be finishing its work, so its key stays until it lets go.
      expect(await clerk.tryLock("known")).toBeNull();
      await known.release();
      expect(await clerk.tryLock("known")).not.toBeNull();
      const fresh = nextOf(clerk.watch("config/"));
      await clerk.transaction(async (tx) => tx.put("config/b", `${(await tx.list("config/")).entries.length}`));
      expect((await fresh).changes).toMatchObject([{ entry: { key: "config/b", value: "1" } }]);
    }),
  );

  test(
    "fails a write in doubt, and repeats a transaction that has read lost writes",
    story(async (cluster, client, clerk) => {
      const other = cluster.connect().clerk;
      await other.put("other", "x");
      const backup = await collect(client.backup());
      await clerk.put("config/a", "lost");
      let inDoubt: Promise<unknown> | undefined;
      await clerk.transaction(async (tx) => {
        tx.put("copy", String((await tx.list("config/")).entries[0]?.value));
        if (inDoubt !== undefined) return;
        for (const id of cluster.ids) cluster.crash(id);
        inDoubt = other.append("other", "y").catch((error: unknown) => error);
        await restoreInto(cluster, backup, { engine });
        await client.makeClerk().get("other");
      });
      expect(await inDoubt).toMatchObject({ code: "SESSION_EXPIRED", maybeApplied: true });
      expect([await clerk.get("other"), await clerk.get("copy")]).toEqual(["x", "first"]);
    }),
  );

  test(
    "keeps leases, which still expire, and reports jobs and users",
    story(async (cluster, client, clerk) => {
      await clerk.put("brief", "x", { ttlMs: 3000 });
      await clerk.put("every/mail/daily/.last", "1000");
      await client.users.set("web");
      // The old cluster reaches a term that the new one does not.
      for (let i = 0; i < 3; i++) await client.transferLeadership();
      await cluster.runtime.clock.sleep(100);
      const backup = await collect(client.backup());
      const skipMissedJobs = engine === "raft";
      expect(await restoreInto(cluster, backup, { engine, skipMissedJobs })).toMatchObject({
        stores: [{ group: "kv", keys: 3, leases: 1 }],
        jobs: [{ group: "kv", name: "mail/daily", lastRunMs: 1000 }],
        users: expect.arrayContaining(["web"]),
      });
      expect(await clerk.get("every/mail/daily/.last")).toBe(skipMissedJobs ? "" : "1000");
      expect((await client.users.list()).map(({ name }) => name)).toContain("web");
      expect(await clerk.get("brief")).toBe("x");
      await cluster.runtime.clock.sleep(4000);
      expect(await clerk.get("brief")).toBe("");
    }),
  );

  test(
    "is not harmed by a returning old node, nor is a client drawn back to the old cluster",
    story(async (cluster, client, clerk) => {
      await new Pool(cluster).named(...cluster.ids);
      const backup = await collect(client.backup());
      await clerk.put("config/a", "lost");
      const { settings } = await restoreInto(cluster, backup, { engine: from });
      expect(await clerk.get("config/a")).toBe("first");
      await clerk.put("config/a", "restored");
      for (const id of cluster.ids) cluster.crash(id);
      await Promise.all([cluster.start(1, settings), cluster.start(2, settings), cluster.start(3).catch(() => {})]);
      await cluster.runtime.clock.sleep(1500);
      expect(await clerk.get("config/a")).toBe("restored");
      expect(await cluster.connect().clerk.get("config/a")).toBe("restored");
      expect(cluster.failures.splice(0).filter(({ id }) => id !== 3)).toEqual([]);
      for (const id of cluster.ids) cluster.crash(id);
      await cluster.startAll();
      await cluster.leader();
      await expect(clerk.get("config/a", { timeoutMs: 3000 })).rejects.toThrow(
        /before a restore; stop that node, and keep its data/,
      );
    }),
  );

  test("keeps the snapshot and the log of a program's own group, and ends its sessions", () =>
    withNodes(
      async (cluster) => {
        const own = () => ({ stateMachines: { journal: new Journal() } });
        await Promise.all(cluster.ids.map((id) => cluster.start(id, own())));
        const journal = cluster.node(1).rsm<string, number, null, string[]>("journal");
        await journal.submit("a");
        await cluster.node(1).snapshot("journal");
        await journal.submit("b");
        const lines = await journal.query(null);
        await cluster.until(() => cluster.node(1).groupOf("journal").service.lastApplied >= Number(lines[1]?.slice(2)));
        cluster.crash(1);
        const backup = await backupOfDisk(cluster, 1, from, { kv: "kv", journal: "custom" });
        const report = await restoreInto(cluster, backup, { ids: [2, 3], engine }, own);
        expect(report.customGroups).toEqual(["journal"]);
        expect(await cluster.node(2).rsm("journal").query(null)).toEqual(lines);
        expect((await cluster.leader("journal")).groupOf("journal").service.state.size).toBe(0);
        expect(kvOf(cluster, 2).store?.revision).toBe(report.revision);
      },
      { settings: { engine: from } },
    ));
});
