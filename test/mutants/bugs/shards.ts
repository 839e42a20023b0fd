import type { Mutant } from "../mutant.js";

/** Bugs in moving shards, which the sharded sweep must find. */
export const shardMutants: readonly Mutant[] = [
  {
    name: "shard-frozen-takes-writes",
    bug: "a frozen shard applies writes that its copy lacks",
    edits: [
      ["shards/server/group-store.ts", 'slot?.state === "serving" && slot.epoch === epoch', "slot?.epoch === epoch"],
    ],
    scenario: "shards",
    sweep: 300,
    scripts: ["test/shards/group-store.test.ts"],
  },
  {
    name: "shard-any-epoch",
    bug: "a late copy of a write is applied after its shard has come back",
    edits: [
      [
        "shards/server/group-store.ts",
        'slot?.state === "serving" && slot.epoch === epoch',
        'slot?.state === "serving"',
      ],
    ],
    scenario: "shards",
    sweep: 300,
    scripts: ["test/shards/group-store.test.ts"],
  },
  {
    name: "shard-stale-config-moves",
    bug: "a slow mover sends a shard to a group that has left",
    edits: [["shards/map.ts", "      unchanged(CONFIG_KEY, state),\n      [PAUSE_KEY", "      [PAUSE_KEY"]],
    scenario: "shards",
    sweep: 300,
    scripts: ["test/shards/mover.test.ts"],
  },
];
