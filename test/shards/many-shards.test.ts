// @module-tag slow

import { expect, test } from "vitest";

import { firstConfig, moveShard, shardOf } from "../../shards/index.js";
import { forSeeds } from "../harness/sim/seeds.js";
import { ShardScene } from "../harness/sim/shard-story.js";

const COUNT = 1024;

test("a scan of 1,024 shards holds a page of each, so it gets smaller pages than a list of one folder", () =>
  forSeeds(1, async (runtime) => {
    const scene = new ShardScene(runtime, () => ({ maxRaftState: -1 }));
    const config = { ...firstConfig(COUNT), groups: [{ name: "a", servers: ["a"] }] };
    await scene.controller().init(moveShard(config, shardOf("acme", COUNT), "a"));
    await scene.controller().resume();
    const rows = [];
    const clerk = scene.clerk(async (_group, _method, _args, send) => {
      const reply = await send();
      rows.push(JSON.stringify(reply).split('"acme/').length - 1);
      return reply;
    });
    await Promise.all(Array.from({ length: 100 }, (_, i) => clerk.put(`acme/${i}`, "x".repeat(1000))));
    await clerk.list("acme/");
    expect(Math.max(...rows.splice(0))).toBe(100);
    // Only one shard has been created, so the scan waits for the others after its first page.
    await expect(clerk.scan("acme", { timeoutMs: 50 })[Symbol.asyncIterator]().next()).rejects.toThrow("scan");
    expect(Math.max(...rows)).toBeGreaterThan(0);
    expect(Math.max(...rows)).toBeLessThanOrEqual(16);
  }));
