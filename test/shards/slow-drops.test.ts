// @module-tag slow

// After a move, the mover drops the copy of the shard that its former owner still has.

import { expect, test } from "vitest";

import { ShardKind } from "../../shards/internal.js";
import { shardStory, type ShardScene, type Tap } from "../harness/sim/shard-story.js";

const story = (tell: (scene: ShardScene) => Promise<void>) => shardStory(tell, undefined, 1);
const isDrop = (method: string, args): boolean => method.endsWith("Request") && args[3][0]?.[0] === ShardKind.drop;
const leftoversOf = async (scene: ShardScene) => (await scene.controller().state()).leftovers;

test(
  "a move waits for a drop that takes 12 s",
  story(async (scene) => {
    await scene.move("acme", "b", async (_group, method, args, send) => {
      if (isDrop(method, args)) await scene.runtime.clock.sleep(12_000);
      return send();
    });
    expect(await leftoversOf(scene)).toEqual([]);
  }),
);

test(
  "a background mover drops a leftover in a group whose reads take 3 s",
  story(async (scene) => {
    const { clock } = scene.runtime;
    await scene.move("acme", "b", async (_group, method, args, send) => (isDrop(method, args) ? null : send()));
    expect(await leftoversOf(scene)).toHaveLength(1);
    const slow: Tap = async (group, _method, _args, send) => {
      if (group === "a") await clock.sleep(3000);
      return send();
    };
    const stop = new AbortController();
    const running = scene.controller(slow).run({ signal: stop.signal });
    await clock.sleep(45_000);
    stop.abort();
    await running;
    expect(await leftoversOf(scene)).toEqual([]);
  }),
);
