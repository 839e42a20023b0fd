import { expect, test } from "vitest";

import { Confirmations } from "../../shards/server/confirmations.js";
import { shardStory } from "../harness/sim/shard-story.js";

test(
  "a replica without the requested digest is worth asking again only while it may still apply the entry",
  shardStory(async ({ runtime }) => {
    const answerOf = (replica: object) => new Confirmations({ replica, runtime } as never).answer(["token", "base", 5]);
    expect(await answerOf({ lastApplied: 4, rsm: { rebuild: { isActive: false } } })).toEqual([null, true]);
    expect(await answerOf({ lastApplied: 5, rsm: { rebuild: { isActive: false } } })).toEqual([null, false]);
    expect(await answerOf({ lastApplied: 4, rsm: { rebuild: { isActive: true } } })).toEqual([null, false]);
  }),
);
