// @module-tag slow

import { expect, test } from "vitest";

import { auditingAtAnyLevel } from "../../../server/node/audit/any-level.js";
import { jsonLogger } from "../../../tools/cli/json-logger.js";
import { silentLogger } from "../../../transport/index.js";
import { withNodes } from "../../harness/sim/node-story.js";
import { connectThrough } from "../../harness/sim/one-address.js";
import { shardedStory } from "../../harness/sim/sharded-nodes.js";
import { auditTrail } from "../../security/audit-trail.js";

const LOGIN = "log in on the native port";
const withoutLogins = (lines: string[]): string[] => lines.filter((line) => line !== LOGIN);

test("changes of shards are logged with their operator, and an idle store logs nothing", () => {
  const trail = auditTrail();
  return shardedStory(async (nodes) => {
    const [, east, west] = await Promise.all([1, 2, 3].map((id) => nodes.start([id], { logger: trail.logger })));
    const secret = (await nodes.connect([1]).users.set("olga", { role: "operator" }))!;
    const { shards } = nodes.connect([1], { secret });
    await shards.init({ count: 4 });
    await shards.join("east", east!);
    await shards.join("west", west!);
    await shards.move(2, "west");
    await shards.controller().whilePaused(async () => {});
    await shards.leave("west");
    const inMap = (text: string): string => `${text} (in group kv)`;
    expect(withoutLogins(trail.of("olga")).filter((line) => !line.includes("admit"))).toEqual(
      [
        "create the shard map",
        "store shard configuration 0: 4 shards",
        "store shard configuration 1: group east joins at s1:7000; group east gets shards 0,1,2,3",
        "store shard configuration 2: group west joins at s2:7000; group west gets shards 0,1",
        "store shard configuration 3: group west gets shard 2",
        "open a lease in the shard map",
        "pause the moves of shards",
        "end a lease in the shard map, and any pause that it holds",
        "store shard configuration 4: group west leaves; group east gets shards 0,1,2",
      ].map(inMap),
    );

    await nodes.sleep(3000);
    trail.clear();
    await nodes.sleep(10_000);
    expect(trail.lines).toEqual([]);
  })();
});

test("no login or change is lost to a rate limit, and a poll has one line", () => {
  const trail = auditTrail();
  return withNodes(
    async (cluster) => {
      await cluster.start(1);
      const secret = (await cluster.connect().users.set("olga", { role: "operator" }))!;
      const web = cluster.connect({ secret: (await cluster.connect().users.set("web", {}))! });
      for (let i = 0; i < 15; i++) {
        const olga = cluster.connect({ secret });
        await olga.users.set("ann", { read: ["a/"] });
        for (let poll = 0; poll < 5; poll++) await olga.users.list();
        await olga.close();
        await web.clerk.get("k").catch(() => {});
      }
      const count = (text: string): number => trail.of("olga").filter((line) => line.startsWith(text)).length;
      expect([LOGIN, 'make "ann"', "list the users"].map(count)).toEqual([15, 15, 15]);

      await cluster.runtime.clock.sleep(61_000);
      const denials = [...Array<string>(10).fill('denied: read "k"'), "denied: read: 5 more times within a minute"];
      expect(trail.of("web")).toEqual(denials);
    },
    { nodes: 1, settings: { logger: trail.logger } },
  );
});

test("a change of members that keeps waiting writes a few lines", () => {
  const trail = auditTrail();
  return withNodes(
    async (cluster) => {
      await cluster.startAll();
      const olga = cluster.connect({ secret: (await cluster.connect().users.set("olga", { role: "operator" }))! });
      await cluster.join(4);
      const stop = new AbortController();
      const waiting = olga.members.add(cluster.addressOf(4), {
        signal: stop.signal,
        onProgress: () => cluster.isolate(4),
      });
      await cluster.runtime.clock.sleep(10_000);
      stop.abort();
      await expect(waiting).rejects.toMatchObject({ code: "ABORTED" });
      expect(trail.of("olga").length).toBeLessThan(12);
    },
    { spares: 1, settings: { logger: trail.logger } },
  );
});

test("a forwarded action is logged by the node that runs it, and its login by the node that was called", () => {
  const trail = auditTrail();
  return withNodes(
    async (cluster) => {
      await cluster.startAll();
      const secret = (await cluster.connect().users.set("olga", { role: "operator" }))!;
      await connectThrough(cluster, { secret, pick: () => 2 }).snapshot(1);
      const lines = trail.lines.filter(({ user }) => user === "olga");
      const forwarded = lines.filter(({ address }) => address?.endsWith(" via node 2"));
      expect(forwarded.map(({ text }) => text)).toEqual(['take a snapshot of group "kv"']);
      expect(trail.of("olga")).toContain(LOGIN);
    },
    { settings: { logger: trail.logger } },
  );
});

test("kvraft serve writes audit lines at any log level", () => {
  const lines: string[] = [];
  const logger = jsonLogger("silent", {}, (line) => void lines.push(line));
  logger.error({}, "hidden");
  logger.info({ audit: true, user: "olga" }, "shown");
  expect(lines.map((line) => JSON.parse(line) as object)).toMatchObject([{ level: 30, user: "olga", msg: "shown" }]);
});

test("a pino logger writes audit lines at any level, through a child", () => {
  const trail = auditTrail();
  const child = (_: object, { level }: { level: string }) => (level === "info" ? trail.logger : silentLogger);
  const pino = { ...silentLogger, levels: { values: { info: 30 } }, child };
  auditingAtAnyLevel(pino).info({ audit: true, user: "olga" }, "shown");
  expect(trail.of("olga")).toEqual(["shown"]);
  expect(auditingAtAnyLevel(silentLogger)).toBe(silentLogger);
});
