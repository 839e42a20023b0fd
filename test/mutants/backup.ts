import type { Edit, Mutant } from "./mutant.js";

// Bugs in taking a backup and in reading its file, and in the restore of a sharded store.

const FORMAT = "server/backup/format.ts";
const SENDER = "server/backup/sender.ts";
const SHARDED = "server/backup/sharded.ts";
const REBASE = "shards/server/rebase.ts";
const DIRECTORY = "server/backup/directory.ts";

const caughtBy =
  (test: string) =>
  (name: string, bug: string, ...edits: readonly Edit[]): Mutant => ({
    name: `backup-${name}`,
    bug,
    edits,
    scripts: [`test/server/backup/${test}.test.ts`],
  });
const ofFormat = caughtBy("format");
const ofOnline = caughtBy("online");
const ofCommands = caughtBy("commands");
const ofShards = caughtBy("sharded");

export const backupMutants: readonly Mutant[] = [
  ofFormat("parts-not-chained", "a part of another backup passes its checksum", [
    FORMAT,
    "crc32(payload, crc)",
    "crc32(payload)",
  ]),
  ofFormat("group-missing", "a file that lacks a group is accepted", [FORMAT, "!order.isComplete", "false"]),
  ofOnline("without-barrier", "a deposed leader sends its stale state", [
    SENDER,
    "group.service.read(capture, { timeoutMs: BARRIER_TIMEOUT_MS })",
    "Promise.resolve(capture())",
  ]),
  ofOnline("for-every-user", "any user may begin a backup", [SENDER, "await access.checkOperator(caller, WHAT);", ""]),
  ofOnline("copies-the-state", "the leader encodes the whole state at once", [
    "server/backup/capture.ts",
    "state.hasStableSnapshots ?",
    "false ?",
  ]),
  ofOnline("retry-skips-a-piece", "a repeated pull gets the next piece", [
    SENDER,
    "if (number === transfer.number) return transfer.piece as Piece;",
    "if (number === transfer.number) transfer.number--;",
  ]),
  ofOnline("capture-kept-forever", "a vanished client pins its capture", [
    SENDER,
    "() => this.#release(key), IDLE_MS",
    "() => {}, IDLE_MS",
  ]),
  ofCommands("past-a-hole", "Paxos entries behind a hole are taken", [
    DIRECTORY,
    "rows.slice(0, hole)",
    "rows.filter(Boolean)",
  ]),
  ofCommands("of-a-running-node", "a running node's directory is read", [
    "storage/directory-lock.ts",
    "pid !== undefined && (await",
    "false && (await",
  ]),
  ofCommands("not-of-a-restored-node", "the directory of a restored node is refused", [
    DIRECTORY,
    "= [1, 2];",
    "= [1];",
  ]),
  ofCommands("file-is-public", "other users can read the file", [
    "tools/cli/backup/files.ts",
    '"wx", PRIVATE_FILE',
    '"wx"',
  ]),
  ofShards("mover-not-paused", "the mover is not paused during a backup", [
    SHARDED,
    "this.#controller.whilePaused(work, this.#limits)",
    "this.#controller.state(this.#limits).then(work)",
  ]),
  ofShards("without-lost-shards", "a group that has lost its shards is backed up as it is", [
    SHARDED,
    "if (this.has(group)) return;",
    "if (group) return;",
  ]),
  ofShards("shard-floor-not-raised", "a restore does not raise the floor of a shard's store", [
    REBASE,
    "rebasedSnapshot(store, floor, next.droppedFrom(store))",
    "rebasedSnapshot(store, highestNumberOf(store), next.droppedFrom(store))",
  ]),
  ofShards("new-shards-begin-low", "shards that are created after a restore begin at the old floor", [
    REBASE,
    "put(STORE_KEY, { id, floor, address });",
    "put(STORE_KEY, { id, floor: this.state.store.floor, address });",
  ]),
  ofShards("old-placements-kept", "a client keeps its placements after the map was restored", [
    "shards/client/router.ts",
    "this.#directory.view = null;\n      this.#directory.refresh();",
    "",
  ]),
];
