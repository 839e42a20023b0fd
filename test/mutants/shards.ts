import type { Edit, Mutant } from "./mutant.js";

const STORE = "shards/server/group-store.ts";
const SNAPSHOT = "shards/server/group-snapshot.ts";
const SERVER = "shards/server/server.ts";
const USAGE = "shards/server/usage.ts";
const ROUTER = "shards/client/router.ts";
const MOVE = "shards/mover/move.ts";
const MAP = "shards/map.ts";

const caughtBy =
  (test: string) =>
  (name: string, bug: string, ...edits: Edit[]): Mutant => ({
    name: `shard-${name}`,
    bug,
    edits,
    scripts: [`test/shards/${test}.test.ts`],
  });
const [inGroup, inMover, inClerk] = [caughtBy("group-store"), caughtBy("mover"), caughtBy("clerk")];

/** Bugs in the sharded store: in a group, in the mover and in the routing client. */
export const shardMutants: readonly Mutant[] = [
  inGroup("frozen-takes-writes", "a frozen shard applies writes that its copy lacks", [
    STORE,
    'slot?.state === "serving" && slot.epoch === epoch',
    "slot?.epoch === epoch",
  ]),
  inGroup("any-epoch", "a late copy of a write is applied after its shard has come back", [
    STORE,
    'slot?.state === "serving" && slot.epoch === epoch',
    'slot?.state === "serving"',
  ]),
  inGroup("late-install-revives", "a late install brings back a shard that was dropped", [
    STORE,
    '(slot.epoch === epoch && slot.state !== "arriving")',
    '(slot.epoch === epoch && slot.state === "serving")',
  ]),
  inGroup("drop-forgets-epoch", "a group forgets the epoch of a shard that it has dropped", [
    STORE,
    'this.#set(shard, { epoch, state: "gone" });',
    'this.#set(shard, { epoch: 0, state: "gone" });',
  ]),
  inGroup("exports-mixed", "a target joins the parts of two leaders' exports", [
    STORE,
    "arrival?.source !== source",
    "arrival === undefined",
  ]),
  inGroup("lower-attempt-wins", "a late first part discards the attempt that has replaced it", [
    STORE,
    "offset > 0 || attempt <= (arrival?.attempt ?? 0)",
    "offset > 0",
  ]),
  inMover("arrival-not-saved", "a snapshot lacks the parts of an arriving shard", [
    SNAPSHOT,
    "arrival?.parts.filter(({ length }) => length > 0) ?? []",
    "[]",
  ]),
  inGroup("lazy-snapshot", "a snapshot captures each shard only when it gets to it", [
    SNAPSHOT,
    "store?.snapshot() ??",
    "(store && { [Symbol.iterator]: () => store.snapshot()[Symbol.iterator]() }) ??",
  ]),
  inGroup("bytes-per-store", "maxStateBytes bounds each shard instead of the group", [
    USAGE,
    "limits.stateBytes - (this.bytes - own.bytes)",
    "limits.stateBytes",
  ]),
  inGroup("keys-per-store", "maxKeys bounds each shard instead of the group", [
    USAGE,
    "limits.keys - (this.keys - own.keys)",
    "limits.keys",
  ]),
  inGroup("history-per-store", "maxHistoryBytes bounds each shard instead of the group", [
    USAGE,
    "this.trimHistory(context.limits.historyBytes ?? 0);",
    "",
  ]),
  inGroup("garbage-counts", "replicas disagree on a write, because one has collected another shard's garbage", [
    USAGE,
    "for (const each of this.#counted.keys()) each.collectAll();",
    "",
  ]),
  inGroup("watches-per-store", "maxWatches bounds each shard instead of the group", [
    SERVER,
    "const totals = this.streamTotals;",
    "const totals = undefined;",
  ]),
  inGroup("frozen-leases-expire", "the old owner goes on expiring a frozen shard's leases", [
    SERVER,
    "host.close();\n      host.releaseWatches();",
    "host.releaseWatches();",
  ]),
  inGroup("frozen-watches-wait", "watches stay with the old owner of a shard", [
    SERVER,
    "host.close();\n      host.releaseWatches();",
    "host.close();",
  ]),
  inGroup("no-snapshot-after-drop", "an idle group keeps a dropped shard in its snapshot", [
    SERVER,
    'changed?.state === "gone" || ',
    "",
  ]),
  inGroup("no-snapshot-after-install", "an idle group keeps an installed shard in its log", [
    SERVER,
    "changed.epoch > 1",
    "changed.epoch < 0",
  ]),
  inClerk("export-lacks-history", "a watch that is behind cannot resume at the new owner", [
    SERVER,
    "store.snapshotWith(Infinity)",
    "store.snapshot()",
  ]),
  inClerk("lease-term-travels", "a new owner with a lower term never expires a lease", [
    "shards/server/transfer.ts",
    "restored.keyspace.leases.term = 0;",
    "",
  ]),
  inMover("mover-mixes-exports", "a mover goes on with the parts of the source's next leader", [
    MOVE,
    "part[0] !== (source ??= part[0])",
    "(source ??= part[0]) === undefined",
  ]),
  inMover("no-capacity-check", "a shard is frozen for a target that has no capacity for it", [
    MOVE,
    "if (size !== null) this.#reserve(size, target);",
    "",
  ]),
  inMover("begins-before-target-replies", "a move that cannot be cancelled begins towards a dead group", [
    MOVE,
    "    const target = await this.#at(to, groups.enroll(",
    "    if (placement.to === null && !(await map.begin(this.#state, placement, to, options))) return;\n    const target = await this.#at(to, groups.enroll(",
  ]),
  inMover("stale-config-moves", "a slow mover sends a shard to a group that has left", [
    MAP,
    "      unchanged(CONFIG_KEY, state),\n      [PAUSE_KEY",
    "      [PAUSE_KEY",
  ]),
  inMover("proposal-overwrites", "two controllers both store the next configuration", [
    MAP,
    "[unchanged(CONFIG_KEY, state)], putConfig(config)",
    "[], putConfig(config)",
  ]),
  inMover("one-move-at-a-time", "a dead group holds up the moves between other groups", [
    "shards/mover/mover.ts",
    'const pair = `${owner?.name ?? ""} ${to.name}`;',
    'const pair = "";',
  ]),
  inClerk("write-in-doubt-resent", "a write without a reply goes to the new owner, and is applied twice", [
    ROUTER,
    "!call.isCommand || !inner.wasSent",
    "true",
  ]),
  inClerk("later-write-overtakes", "a new write goes to the new owner while earlier ones await their refusal", [
    ROUTER,
    "const mayFollow = !queue.isHeld && (queue.inFlight === 0 || queue.epoch === placement?.epoch);",
    "const mayFollow = true;",
  ]),
  inClerk("in-doubt-forever", "a write waits forever for a group that has been switched off", [
    ROUTER,
    "else if (isOverdue)",
    "else if (isOverdue && false)",
  ]),
  inClerk("silence-ignored", "a client keeps calling a silent group that no longer has the shard", [
    ROUTER,
    "if (ticks > 0 && isDue) this.#directory.refresh();",
    "",
  ]),
  inClerk("folders-by-shard", "a transaction may span folders that share a shard by chance", [
    "shards/client/call-folder.ts",
    "if ((this.#folder ??= folder) === folder) return;",
    "if ((this.#folder ??= folder) !== undefined) return;",
  ]),
];
