import { afterEach, expect, test, vi } from "vitest";

import { Abandoner } from "../../shards/abandon/abandoner.js";
import { Records } from "../../shards/abandon/records.js";
import { ShardMap } from "../../shards/map.js";
import { shardStory } from "../harness/sim/shard-story.js";

afterEach(() => void vi.restoreAllMocks());

test(
  "an abandon asks for a new plan if a shard's epoch is not that of its fence",
  shardStory(async (scene) => {
    const state = await scene.controller().state();
    const [placement] = state.placements;
    vi.spyOn(Records.prototype, "fence").mockResolvedValue(true);
    vi.spyOn(ShardMap.prototype, "read").mockResolvedValue(state);

    const abandoner = new Abandoner({ runtime: scene.runtime } as never, {});
    const onPlaced = vi.fn<() => void>();
    const plan = { config: state.config, fates: [{ kind: "refill", placement, to: "b" }] } as const;
    const run = { state, group: placement.owner, plan, floor: 1000, saved: undefined, onFenced: () => {}, onPlaced };
    expect(await abandoner.run(run)).toBe(false);
    expect(onPlaced).not.toHaveBeenCalled();
    await abandoner.close();
  }),
);
