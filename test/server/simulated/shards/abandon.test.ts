// @module-tag slow

import { describe, expect, test, vi } from "vitest";

import type { KvClient } from "../../../../server/index.js";
import { Access } from "../../../../server/node/users/access.js";
import { ShardController } from "../../../../shards/controller.js";
import { Groups } from "../../../../shards/mover/groups.js";
import { InstallAt, ShardKind } from "../../../../shards/protocol.js";
import { collect } from "../../../harness/backups.js";
import { backupOfDisk, EPOCH_MS } from "../../../harness/sim/restores.js";
import type { RestorableNodes } from "../../../harness/sim/sharded-backups.js";
import { failure, folderIn } from "../../../harness/sim/sharded-nodes.js";
import { recordMovesAsFreezeFirst } from "../../../shards/moves.js";
import { limit, putUntilRefused } from "../filling.js";
import {
  ABANDON,
  EAST,
  fill,
  keyIn,
  lossStory,
  operatorOf,
  stateOf,
  valuesOf,
  WEST,
} from "../node/identity/loss-story.js";

test(
  "a lost group's shards begin empty above all its tokens, and backups, join and leave work again",
  lossStory(async (nodes, client) => {
    const { clerk, shards } = client;
    await expect(shards.leave("west", ABANDON)).rejects.toMatchObject(
      failure("GROUP_IN_USE", /is not lost: it replies/),
    );
    const lock = await clerk.lock(`${folderIn(0)}/lock`);
    const watch = clerk.watch(keyIn(0))[Symbol.asyncIterator]();
    const watched = watch.next().catch((error) => error.code);
    await nodes.sleep(100);
    await nodes.stop(WEST);
    await expect(collect(client.backup({ requestTimeoutMs: 500 }))).rejects.toThrow("shards leave west --abandon");

    const { abandoned } = await shards.leave("west", ABANDON);
    expect(abandoned!.lost).toEqual([0, 1].map((shard) => ({ shard, to: "east", keys: null, bytes: null })));
    expect(await valuesOf(client)).toEqual(["", "", "old", "old"]);
    expect([await watched, lock.signal.aborted]).toEqual(["COMPACTED", true]);
    const { token } = await clerk.lock(`${folderIn(0)}/lock`);
    expect([lock.token < abandoned!.revision, abandoned!.revision < token, token < 1e14]).toEqual([true, true, true]);

    await fill(client, "new");
    await collect(client.backup());
    expect(await shards.leave("west", ABANDON)).not.toHaveProperty("abandoned");
    await shards.join("west", await nodes.start([4]));
    await shards.leave("east");
    expect(await valuesOf(client)).toEqual(["new", "new", "new", "new"]);
  }),
);

test(
  "a backup refills the lost shards, wherever they were then, and a dry run changes nothing",
  lossStory(async (nodes, client) => {
    const from = [await collect(client.backup())];
    await client.shards.move(2, "west");
    await fill(client, "new");
    const { version } = (await client.clerk.entry(keyIn(0)))!;
    await nodes.stop(WEST);
    const before = await stateOf(client);
    const plan = await client.shards.leave("west", { ...ABANDON, from, dryRun: true });
    expect(plan.abandoned!.lost).toMatchObject([0, 1, 2].map((shard) => ({ shard, keys: 1 })));
    expect((await stateOf(client)).config).toEqual(before.config);
    expect(await client.shards.leave("west", { ...ABANDON, from })).toMatchObject({ moves: [] });
    expect(await valuesOf(client)).toEqual(["old", "old", "old", "new"]);
    expect((await client.clerk.entry(keyIn(0)))!.version).toBeGreaterThan(version);
  }),
);

test(
  "a restored store takes the backup that it was restored from",
  lossStory(async (nodes, old) => {
    const backup = await collect(old.backup());
    await nodes.stop(1, EAST, WEST);
    const { startAll } = await nodes.restore(backup, { map: [1], east: [6], west: [7] });
    await startAll();
    await nodes.stop(7);
    const client = operatorOf(nodes);
    await client.shards.leave("west", { ...ABANDON, from: [backup] });
    expect(await valuesOf(client)).toEqual(["old", "old", "old", "old"]);
  }),
);

const NORTH = 4;
const NAMES: Record<number, string> = { [EAST]: "east", [WEST]: "west", [NORTH]: "north" };

async function shardsAt(nodes: RestorableNodes, client: KvClient, id: number) {
  const state = await stateOf(client);
  const groups = [{ name: NAMES[id]!, servers: nodes.addresses([id]) }];
  const alone = { ...state, config: { ...state.config, groups }, placements: [], identities: new Map() };
  return (await client.shards.controller().reports(alone))[0]!.report!.shards;
}

const servingAt = async (nodes: RestorableNodes, client: KvClient, id: number) =>
  (await shardsAt(nodes, client, id)).flatMap(({ shard, state }) => (state === "serving" ? shard : []));

/**
 * Calls `listener` after each command that a mover or an operator has sent to a group. Returns the function that ends
 * this.
 */
function afterCommands(listener: (command: readonly unknown[]) => unknown): () => void {
  const { submit } = Groups.prototype;
  const spy = vi.spyOn(Groups.prototype, "submit").mockImplementation(async function (this: Groups, ...args) {
    const result = await submit.apply(this, args);
    await listener(args[1]);
    return result;
  });
  return () => spy.mockRestore();
}

const isFreeze = (command: readonly unknown[]) => command[0] === ShardKind.freeze;
const isLastPart = (command: readonly unknown[]) => command[0] === ShardKind.install && command[InstallAt.isLast];

/** Begins a move, and stops a node as soon as the mover has the reply to a command. */
async function stopDuringMove(
  nodes: RestorableNodes,
  client: KvClient,
  { shard, to, after, victim }: { shard: number; to: string; after: typeof isLastPart; victim: number },
) {
  await client.shards.move(shard, to, { wait: false });
  await new Promise((resolve) => {
    const end = afterCommands((command) => after(command) && (end(), nodes.stop(victim).then(resolve)));
  });
  await nodes.sleep(100);
}

/** Joins a third group, which gets shard 1. */
async function addNorth(nodes: RestorableNodes, client: KvClient) {
  await client.shards.join("north", await nodes.start([NORTH]));
  for (const [shard, name] of ["west", "north", "east", "east"].entries()) await client.shards.move(shard, name);
}

describe.each(["freezes first", "is live"])("if each move %s", (kind) => {
  const freezesFirst = kind === "freezes first";
  const story = (tell: Parameters<typeof lossStory>[0]) =>
    lossStory((...args) => {
      if (freezesFirst) recordMovesAsFreezeFirst();
      return tell(...args);
    });

  test(
    "a group that returns is frozen and keeps its data, and a client with the old map moves on",
    story(async (nodes, client) => {
      const idle = nodes.connect([1]);
      await valuesOf(idle);
      await nodes.stop(WEST);
      await client.shards.leave("west", ABANDON);
      await nodes.stop(1);
      await Promise.all([nodes.start([1]), nodes.start([WEST])]);
      await nodes.sleep(8000);
      expect(await shardsAt(nodes, client, WEST)).toMatchObject(
        [0, 1].map((shard) => ({ shard, state: "frozen", keys: 1 })),
      );
      expect(nodes.log.join("\n")).toContain("abandoned group west has returned");
      expect([await valuesOf(idle), (await stateOf(client)).abandoned]).toEqual([["", "", "old", "old"], undefined]);
      await client.shards.join("west", nodes.addresses([WEST]));
      expect(await valuesOf(client)).toEqual(["", "", "old", "old"]);
    }),
  );

  test(
    "a group that has come back without its data is lost, and its machine can join again",
    story(async (nodes, client) => {
      await nodes.stop(WEST);
      await nodes.start([WEST], { dataDir: "/empty" });
      await client.shards.leave("west", ABANDON);
      await fill(client, "new");
      await client.shards.join("west", nodes.addresses([WEST]));
      await nodes.sleep(8000);
      expect([await valuesOf(client), (await servingAt(nodes, client, WEST)).length]).toEqual([
        ["new", "new", "new", "new"],
        2,
      ]);
    }),
  );

  test(
    "a shard that had reached its target loses nothing",
    story(async (nodes, client) => {
      // The mover dies with the map's node before it can end the move.
      await stopDuringMove(nodes, client, { shard: 0, to: "east", after: isLastPart, victim: 1 });
      await nodes.stop(WEST);
      await nodes.start([1]);
      expect((await stateOf(client)).placements[0]).toMatchObject({ owner: { name: "west" }, to: { name: "east" } });
      expect(await client.shards.leave("west", ABANDON)).toMatchObject({
        abandoned: { lost: [{ shard: 1 }] },
        moves: [{ shard: 0, keys: 1 }],
      });
      expect(await valuesOf(client)).toEqual(["old", "", "old", "old"]);
    }),
  );

  test(
    "a shard that was frozen for a move to the lost group loses nothing",
    story(async (nodes, client) => {
      await stopDuringMove(nodes, client, {
        shard: 2,
        to: "west",
        after: freezesFirst ? isFreeze : isLastPart,
        victim: WEST,
      });
      expect((await stateOf(client)).placements[2]).toMatchObject({ to: { name: "west" } });
      if (freezesFirst) {
        await expect(client.shards.leave("west", ABANDON)).rejects.toThrow(/cannot return to group east.*--no-wait/);
        await client.shards.join("north", await nodes.start([NORTH]), { wait: false });
      }
      await client.shards.leave("west", ABANDON);
      expect(await valuesOf(client)).toEqual(["", "", "old", "old"]);
    }),
  );

  test(
    "two groups with a move between them can both be given up",
    story(async (nodes, client) => {
      await stopDuringMove(nodes, client, { shard: 2, to: "west", after: isFreeze, victim: EAST });
      await nodes.stop(WEST);
      await client.shards.join("north", await nodes.start([NORTH]), { wait: false });
      const first = client.shards.leave("east", { ...ABANDON, wait: false });
      await first.catch((error) => expect(error).toMatchObject(failure("MOVE_BLOCKED", /or abandon it too/)));
      await client.shards.leave("west", { ...ABANDON, wait: false }).catch(() => {});
      await client.shards.leave("east", ABANDON);
      expect([await valuesOf(client), await servingAt(nodes, client, NORTH)]).toEqual([
        Array(4).fill(""),
        [0, 1, 2, 3],
      ]);
    }),
  );
});

test("a command that is killed after any of its requests can be repeated, also if the group has returned", async () => {
  for (const requests of [1, 2]) {
    await lossStory(async (nodes, client) => {
      const from = [await collect(client.backup())];
      await nodes.stop(WEST);
      const kill = new AbortController();
      let sent = 0;
      const end = afterCommands(() => ++sent === requests && kill.abort());
      const killed = client.shards.leave("west", { ...ABANDON, from, signal: kill.signal });
      await expect(killed.finally(end)).rejects.toThrow("repeat the command");
      await nodes.start([WEST]);
      const { groups } = await client.shards.status({ sampleMs: 0 });
      expect(groups.find(({ name }) => name === "west")!.error).toContain("it is being abandoned");
      await client.shards.join("north", await nodes.start([NORTH]), { wait: false });
      await client.shards.leave("west", { ...ABANDON, from });
      await nodes.sleep(8000);
      expect(await valuesOf(client)).toEqual(Array(4).fill("old"));
      const serving = await Promise.all([EAST, WEST, NORTH].map((id) => servingAt(nodes, client, id)));
      expect(serving.flat().sort()).toEqual([0, 1, 2, 3]);
    })();
  }
});

test(
  "a node whose users fall behind after the fence is not BUSY, so the operator is told to repeat the command",
  lossStory(async (nodes, client) => {
    const secret = await client.users.set("ops", { role: "operator" });
    const operator = operatorOf(nodes, EPOCH_MS, { secret });
    await nodes.stop(WEST);

    // The command's check that the group is lost passes through the `Access` of the map's node.
    using operate = vi.spyOn(Access.prototype, "operate");
    let catchUp = (): void => {};
    const onProgress = ({ done }: { done: number }): void => {
      if (done > 0) return;
      const { users } = operate.mock.contexts[0] as Access;
      const isCurrent = vi.spyOn(users, "isCurrent").mockReturnValue(false);
      catchUp = () => isCurrent.mockRestore();
    };
    const interrupted = operator.shards.leave("west", { ...ABANDON, onProgress, timeoutMs: 30_000 });
    await expect(interrupted).rejects.toMatchObject(failure("TIMEOUT", /until you repeat the command/));
    // An admin call is what such a node refuses with BUSY. The command makes none after the fence.
    await expect(operator.users.list()).rejects.toMatchObject({ code: "BUSY" });

    catchUp();
    await operator.shards.leave("west", ABANDON);
    expect(await valuesOf(client)).toEqual(["", "", "old", "old"]);
  }),
);

test(
  "two commands at once leave each shard with one owner",
  lossStory(async (nodes, client) => {
    await nodes.stop(WEST);
    const results = await Promise.allSettled(
      [client, operatorOf(nodes)].map(({ shards }) => shards.leave("west", ABANDON)),
    );
    for (const result of results) if (result.status === "rejected") expect(result.reason.code).toBe("BUSY");
    expect(await valuesOf(client)).toEqual(["", "", "old", "old"]);
  }),
);

test(
  "a write in doubt fails as soon as its group is given up",
  lossStory(async (nodes, client) => {
    const writing = client.clerk.put(keyIn(0), "new").catch((error) => error);
    await nodes.sleep(0);
    await nodes.stop(WEST);
    await client.shards.leave("west", ABANDON);
    expect(await Promise.race([writing, nodes.sleep(3000)])).toMatchObject({ code: "GROUP_LEFT", maybeApplied: true });
  }),
);

test(
  "a group without a majority is refilled from its last node's directory, and that node is named while it runs",
  lossStory(async (nodes, client) => {
    await client.shards.join("north", await nodes.start([4, 5, 6]));
    await client.shards.move(0, "north");
    await client.clerk.put(keyIn(0), "new");
    await nodes.sleep(500);
    await nodes.stop(4);
    await expect(client.shards.leave("north", ABANDON)).rejects.toMatchObject({ code: "GROUP_IN_USE" });
    await nodes.stop(5);
    const { abandoned } = await client.shards.leave("north", { ...ABANDON, dryRun: true });
    expect(abandoned!.running).toEqual(nodes.addresses([6]));
    await nodes.stop(6);
    const from = await backupOfDisk(nodes.machines, 6, "raft", { kv: "kv" });
    await client.shards.leave("north", { ...ABANDON, from });
    expect(await valuesOf(client)).toEqual(["new", "old", "old", "old"]);
  }),
);

test(
  "a restored store keeps its scale, takes the backup that it was restored from, and needs above if the clock is behind",
  lossStory(async (nodes, old) => {
    const backup = await collect(old.backup());
    await nodes.stop(1, EAST, WEST);
    const { report, startAll } = await nodes.restore(backup, { map: [1], east: [6], west: [7] }, { above: 1e14 });
    await startAll();
    const client = operatorOf(nodes);
    const { token } = await client.clerk.lock(`${folderIn(0)}/lock`);
    await nodes.stop(7);
    const behind = operatorOf(nodes, EPOCH_MS - 3_600_000).shards;
    await expect(behind.leave("west", ABANDON)).rejects.toMatchObject(failure("INVALID_ARGUMENT", /set the clock/));
    const dry = await behind.leave("west", { ...ABANDON, above: 7e15, dryRun: true });
    expect(dry.abandoned!.revision).toBeGreaterThan(7e15);
    const { abandoned } = await client.shards.leave("west", { ...ABANDON, from: [backup] });
    expect(abandoned!.revision).toBeGreaterThan(Math.max(token, report.revision));
    expect(await valuesOf(client)).toEqual(Array(4).fill("old"));
  }),
);

function* endlessZeros(): Generator<Uint8Array> {
  for (;;) yield new Uint8Array(1 << 20);
}

test(
  "nothing changes for an ordinary user, a wrong backup, a full group, a wrong name, or a lost map",
  lossStory(async (nodes, client) => {
    const secret = await client.users.set("app", { read: [""], write: [""], newSecret: true });
    const backup = await collect(client.backup());
    await nodes.start([8]);
    const foreign = await collect(nodes.connect([8]).backup());
    await nodes.stop(WEST, EAST);
    await nodes.start([EAST], { maxKeys: 3 });
    const { config } = await stateOf(client);
    const refusals: [KvClient, string, object, object][] = [
      [operatorOf(nodes, EPOCH_MS, { secret }), "west", ABANDON, { code: "NOT_PERMITTED" }],
      [client, "west", { ...ABANDON, from: [backup.subarray(0, -1)] }, { code: "BACKUP_TRUNCATED" }],
      [client, "west", { ...ABANDON, from: endlessZeros() }, { code: "NOT_A_BACKUP" }],
      [client, "west", { ...ABANDON, from: [foreign] }, failure("BACKUP_INCOMPLETE", /no group of this sharded store/)],
      [client, "west", { ...ABANDON, from: [backup] }, failure("MOVE_BLOCKED", /no group has capacity/)],
      [client, "west", { from: [backup] }, failure("INVALID_ARGUMENT", /need abandon/)],
      [client, "wets", ABANDON, failure("INVALID_ARGUMENT", /there is no group "wets"/)],
    ];
    for (const [{ shards }, name, options, error] of refusals) {
      await expect(shards.leave(name, options)).rejects.toMatchObject(error);
    }
    expect(await stateOf(client)).toMatchObject({ config, placements: [{ epoch: 2 }, { epoch: 2 }, {}, {}] });
    await nodes.stop(1);
    await expect(client.shards.leave("west", ABANDON)).rejects.toThrow(/map cannot be abandoned.*--shard-dirs/);
  }),
);

test(
  "spreading the lost group's shards does not cancel the move of one that has reached its target",
  lossStory(async (nodes, client) => {
    await addNorth(nodes, client);
    await stopDuringMove(nodes, client, { shard: 0, to: "east", after: isLastPart, victim: 1 });
    await nodes.stop(WEST);
    await nodes.start([1]);
    // The mover sees the new configuration long before the command goes on.
    const { propose } = ShardController.prototype;
    const spy = vi.spyOn(ShardController.prototype, "propose");
    spy.mockImplementation(function (this: ShardController, ...args) {
      return propose.apply(this, args).finally(() => nodes.sleep(1000));
    });
    await client.shards.leave("west", ABANDON).finally(() => spy.mockRestore());
    expect(await valuesOf(client)).toEqual(Array(4).fill("old"));
  }),
);

test(
  "the copy that a killed command has left does not take the capacity that its repetition needs",
  lossStory(
    async (nodes, client) => {
      const from = [await collect(client.backup())];
      await nodes.stop(WEST);
      const kill = new AbortController();
      const end = afterCommands((command) => isLastPart(command) && kill.abort());
      const killed = client.shards.leave("west", { ...ABANDON, from, signal: kill.signal });
      await expect(killed.finally(end)).rejects.toThrow("repeat the command");
      await client.shards.leave("west", { ...ABANDON, from });
      expect(await valuesOf(client)).toEqual(Array(4).fill("old"));
    },
    { maxKeys: 4 },
  ),
);

test(
  "a half abandoned group that returns keeps its data, also if it was down when another was abandoned",
  lossStory(async (nodes, client) => {
    await addNorth(nodes, client);
    await nodes.stop(WEST, NORTH);
    await client.shards.leave("north", { ...ABANDON, wait: false });
    const kill = new AbortController();
    const killed = client.shards.leave("west", { ...ABANDON, signal: kill.signal, onProgress: () => kill.abort() });
    await expect(killed).rejects.toThrow("repeat the command");
    await nodes.sleep(6000);
    await nodes.start([WEST]);
    await nodes.sleep(8000);
    expect((await shardsAt(nodes, client, WEST))[0]).toMatchObject({ shard: 0, state: "frozen", keys: 1 });
  }),
);

test(
  "a group whose disk is full gets no lost shard",
  lossStory(async (nodes, client) => {
    limit(nodes.machines, [NORTH]);
    await addNorth(nodes, client);
    await putUntilRefused(client.clerk, folderIn(1));
    await nodes.stop(WEST);
    const { abandoned } = await client.shards.leave("west", ABANDON);
    expect(abandoned!.lost).toMatchObject([{ shard: 0, to: "east" }]);
  }),
);
