import { describe, expect, test } from "vitest";

import { makeClerk, SessionExpiredError } from "../../kvraft/index.js";
import { clerkStory } from "../harness/sim/clerk-story.js";
import { eventually, track } from "../harness/waiting.js";

describe("clerk: exactly once", () => {
  test("a retry across a restart of all servers, from snapshots", () =>
    clerkStory(10, { maxRaftState: 200 }, async ({ cluster, clerk, tap }) => {
      for (let i = 0; i < 20; i++) await clerk.append("x", "a");
      tap.onReply = () => {
        tap.onReply = (later) => later;
        cluster.shutdownAll();
        cluster.startAll();
        return null;
      };
      await clerk.append("x", "b");
      expect(cluster.persisters.some((persister) => persister.snapshotSize() > 0)).toBe(true);
      expect(await clerk.get("x")).toBe("a".repeat(20) + "b");
    }));

  test("a retry at a server that knows the session only from InstallSnapshot", () =>
    clerkStory(10, { maxRaftState: 200 }, async ({ runtime, cluster, clerk, tap }) => {
      const leader = await cluster.leader();
      const late = (leader + 1) % 3;
      const third = (leader + 2) % 3;
      cluster.partition([leader, third], [late]);
      for (let i = 0; i < 40; i++) await clerk.append("x", "a");
      tap.onReply = () => {
        // Two servers have applied it. The lagging one now gets their state, and is then the only one that can lead.
        cluster.heal();
        return null;
      };
      const append = track(clerk.append("x", "b"));
      await eventually(runtime, () => cluster.node(late).status().revision === 41);
      expect(cluster.persisters[late]!.snapshotSize()).toBeGreaterThan(0);
      cluster.shutdown(leader);
      await cluster
        .node(third)
        .raft.transferLeadership(late, { timeoutMs: 5000 })
        .catch(() => {});
      tap.onReply = (reply) => reply;
      await eventually(runtime, () => append.settled, 10_000);
      expect(append.error).toBeUndefined();
      expect(await clerk.get("x")).toBe("a".repeat(40) + "b");
    }));
});

describe("clerk: sessions", () => {
  test("more clients than sessions: errors that say so, and nothing happens twice", () =>
    clerkStory(5, { maxSessions: 1 }, async ({ runtime, cluster }) => {
      cluster.network.reliable(false);
      const clerks = [0, 1, 2].map(() => makeClerk(cluster.clientEnds(), { runtime }));
      const done: string[] = [];
      const unknown: string[] = [];
      await Promise.all(
        clerks.map(async (clerk, who) => {
          for (let i = 0; i < 10; i++) {
            const marker = `[${who} ${i}]`;
            try {
              await clerk.append("x", marker);
              done.push(marker);
            } catch (error) {
              if (!(error instanceof SessionExpiredError)) throw error;
              unknown.push(marker);
            }
          }
        }),
      );
      const found = (await clerks[0]!.get("x")).match(/\[\d \d\]/g) ?? [];
      expect(new Set(found).size).toBe(found.length);
      expect(found).toEqual(expect.arrayContaining(done));
      for (const marker of found) expect([...done, ...unknown]).toContain(marker);
    }));
});
