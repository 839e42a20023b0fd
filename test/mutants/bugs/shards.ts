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
    name: "shard-serves-unpublished",
    bug: "the target of a live move serves before the map has published it",
    edits: [["shards/server/group-store.ts", 'isLive ? "installed" : "serving"', '"serving"']],
    scenario: "shards",
    sweep: 50,
    scripts: ["test/shards/live-moves.test.ts"],
  },
  {
    name: "shard-copy-unchecked",
    bug: "the target installs a part that fails its checksum",
    edits: [["shards/server/group-store.ts", "arrival.addInSteps(bytes, checksum)", "arrival.addInSteps(bytes)"]],
    scenario: "shards",
    sweep: 1000,
    scripts: ["test/shards/live-moves.test.ts"],
  },
  {
    name: "shard-decided-twice",
    bug: "a slow mover publishes a move that another has cancelled",
    edits: [["shards/map.ts", 'stored.phase === "copying" ?', "stored.phase !== undefined ?"]],
    scenario: "shards",
    sweep: 1000,
  },
  {
    name: "shard-stale-config-moves",
    bug: "a slow mover sends a shard to a group that has left",
    edits: [["shards/map.ts", "      unchanged(CONFIG_KEY, state),\n      [PAUSE_KEY", "      [PAUSE_KEY"]],
    scripts: ["test/shards/mover.test.ts"],
  },
];
