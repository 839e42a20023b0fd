import type { Mutant } from "../mutant.js";

/** Bugs in the sharded store: in a group, in the mover and in the routing client. */
export const shardMutants: readonly Mutant[] = [
  {
    name: "shard-frozen-takes-writes",
    bug: "a frozen shard applies writes that its copy lacks",
    edits: [
      ["shards/server/group-store.ts", 'slot?.state === "serving" && slot.epoch === epoch', "slot?.epoch === epoch"],
    ],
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
    scripts: ["test/shards/group-store.test.ts"],
  },
  {
    name: "shard-late-install-revives",
    bug: "a late install brings back a shard that was dropped",
    edits: [
      [
        "shards/server/group-store.ts",
        '(slot.epoch === epoch && slot.state !== "arriving")',
        '(slot.epoch === epoch && slot.state === "serving")',
      ],
    ],
    scripts: ["test/shards/group-store.test.ts"],
  },
  {
    name: "shard-drop-forgets-epoch",
    bug: "a group forgets the epoch of a shard that it has dropped",
    edits: [
      [
        "shards/server/group-store.ts",
        'this.#set(shard, { epoch, state: "gone" });',
        'this.#set(shard, { epoch: 0, state: "gone" });',
      ],
    ],
    scripts: ["test/shards/group-store.test.ts"],
  },
  {
    name: "shard-exports-mixed",
    bug: "a target joins the parts of two leaders' exports",
    edits: [["shards/server/group-store.ts", "arrival?.source !== source", "arrival === undefined"]],
    scripts: ["test/shards/group-store.test.ts"],
  },
  {
    name: "shard-arrival-not-saved",
    bug: "a snapshot lacks the parts of an arriving shard",
    edits: [["shards/server/group-snapshot.ts", "arrival?.parts.filter(({ length }) => length > 0) ?? []", "[]"]],
    scripts: ["test/shards/mover.test.ts"],
  },
  {
    name: "shard-export-lacks-history",
    bug: "a watch that is behind cannot resume at the new owner",
    edits: [["shards/server/server.ts", "store.snapshotWith(Infinity)", "store.snapshot()"]],
    scripts: ["test/shards/clerk.test.ts"],
  },
  {
    name: "shard-lease-term-travels",
    bug: "a new owner with a lower term never expires a lease",
    edits: [["shards/server/transfer.ts", "restored.keyspace.leases.term = 0;", ""]],
    scripts: ["test/shards/clerk.test.ts"],
  },
  {
    name: "shard-stale-config-moves",
    bug: "a slow mover sends a shard to a group that has left",
    edits: [["shards/map.ts", "      unchanged(CONFIG_KEY, state),\n      [PAUSE_KEY", "      [PAUSE_KEY"]],
    scripts: ["test/shards/mover.test.ts"],
  },
  {
    name: "shard-write-in-doubt-resent",
    bug: "a write without a reply goes to the new owner, and is applied twice",
    edits: [["shards/client/router.ts", "!call.isCommand || !inner.wasSent", "true"]],
    scripts: ["test/shards/clerk.test.ts"],
  },
  {
    name: "shard-later-write-overtakes",
    bug: "a new write goes to the new owner while earlier ones await their refusal",
    edits: [
      [
        "shards/client/router.ts",
        "const mayFollow = !queue.isHeld && (queue.inFlight === 0 || queue.epoch === placement?.epoch);",
        "const mayFollow = true;",
      ],
    ],
    scripts: ["test/shards/clerk.test.ts"],
  },
  {
    name: "shard-in-doubt-forever",
    bug: "a write waits forever for a group that has been switched off",
    edits: [["shards/client/router.ts", "else if (isOverdue)", "else if (isOverdue && false)"]],
    scripts: ["test/shards/clerk.test.ts"],
  },
];
