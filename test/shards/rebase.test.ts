import { expect, test } from "vitest";

import { OpKind } from "../../kvraft/internal.js";
import { GroupStore, MAP_SHARD, SavedStore, ShardKind } from "../../shards/internal.js";
import { CONFIG_KEY, CURRENT_KEY, LEFTOVERS, PLACEMENTS, STORE_KEY } from "../../shards/map.js";
import { MAP_LIMITS } from "../../shards/server/group-store.js";
import { emptySnapshot, Export } from "../../shards/server/transfer.js";

const FLOOR = 5000;
const groupAt = (name: string, host = "old") => ({ name, servers: [`${host}-${name}:1`] });
const apply = (group: GroupStore, ...op: unknown[]) => group.apply(op as never, { rules: 3, limits: MAP_LIMITS });

/**
 * Returns a store with one shard, after `steps` steps of its move from east to west. The group north has yet to be
 * admitted.
 */
function stoppedAfter(steps: number, kind: "frozen" | "live" | "cancelled" = "frozen") {
  const map = new GroupStore();
  const east = new GroupStore();
  const west = new GroupStore();
  const put = (key: string, value: unknown) =>
    apply(map, ShardKind.routed, MAP_SHARD, 1, [OpKind.put, key, JSON.stringify(value)]);
  const install = (group: GroupStore, name: string, epoch: number, chunks: Iterable<Uint8Array>, isLive = false) => {
    const [, bytes, , [, checksum]] = new Export("x", chunks).read(0, 1e6);
    apply(group, ShardKind.install, ["old", name], 0, epoch, 2, "x", 0, bytes, true, checksum, isLive);
  };
  apply(map, ShardKind.createMap);
  apply(east, ShardKind.enroll, ["old", "east"], 1, "");
  apply(west, ShardKind.enroll, ["old", "west"], 1, "");
  put(STORE_KEY, { id: "old", floor: 0, address: "old-map:1" });
  put(CURRENT_KEY, 1);
  put(CONFIG_KEY, { number: 2, shards: ["west"], groups: [groupAt("west"), groupAt("north")] });
  put(`${PLACEMENTS}0`, { owner: groupAt("east"), epoch: 1, to: groupAt("west") });
  install(east, "east", 1, emptySnapshot(0));
  apply(east, ShardKind.routed, 0, 1, [OpKind.put, "key", "value"]);
  const move = [
    () => apply(east, ShardKind.freeze, ["old", "east"], 0, 1),
    () => install(west, "west", 2, east.slots.get(0)!.store!.snapshot()),
    () => {
      put(`${PLACEMENTS}0`, { owner: groupAt("west"), epoch: 2, to: null });
      put(`${LEFTOVERS}0/1`, { shard: 0, epoch: 1, group: groupAt("east") });
    },
    () => apply(east, ShardKind.drop, ["old", "east"], 0, 1),
  ];
  const [freeze, , finish, drop] = move;
  const record = (phase: string) => () =>
    put(`${PLACEMENTS}0`, { owner: groupAt("east"), epoch: 1, to: groupAt("west"), phase });
  const copy = [
    () => apply(west, ShardKind.install, ["old", "west"], 0, 2, 1, "w", 0, new Uint8Array(1), false),
    freeze,
    () => install(west, "west", 2, east.slots.get(0)!.store!.snapshot(), true),
  ];
  const live = [
    ...copy,
    record("published"),
    () => apply(west, ShardKind.activate, ["old", "west"], 0, 2),
    finish,
    drop,
  ];
  const cancelled = [
    ...copy,
    record("cancelled"),
    () => apply(east, ShardKind.resume, ["old", "east"], 0, 1),
    () => put(`${PLACEMENTS}0`, { owner: groupAt("east"), epoch: 3, to: null }),
    () => apply(west, ShardKind.drop, ["old", "west"], 0, 2),
  ];
  for (const step of { frozen: move, live, cancelled }[kind].slice(0, steps)) step();
  return [map, east, west];
}

const OWNERS = {
  frozen: ["east", "east", "west", "west", "west"],
  live: ["east", "east", "east", "west", "west", "west", "west", "west"],
  cancelled: ["east", "east", "east", "west", "west", "east", "east", "east"],
};

test.each(
  Object.entries(OWNERS).flatMap(([kind, owners]) => owners.map((owner, steps) => [steps, kind, owner] as const)),
)("a store that stopped after %i steps of a %s move is restored with the shard in %s alone", (steps, kind, owner) => {
  const groups = stoppedAfter(steps, kind);
  const saved = SavedStore.find(groups)!;
  const addresses = new Map(["east", "west"].map((name) => [name, groupAt(name, "new")]));
  const next = {
    id: "new",
    floor: FLOOR,
    address: "new-map:1",
    groups: addresses,
    droppedFrom: () => new Set<string>(),
  };
  const restored = groups.map((group) => {
    const store = new GroupStore();
    void store.restore(saved.snapshotOf(group, next));
    return store;
  });
  const holders = restored.filter(({ slots }) => slots.get(0)?.store !== undefined);
  expect(holders.map((group) => [group.enrollment?.member, group.serving(0, FLOOR)?.query("key")])).toEqual([
    [
      ["new", owner],
      ["value", FLOOR],
    ],
  ]);
  const { state } = SavedStore.find(restored)!;
  expect(state).toMatchObject({
    config: { shards: ["west"], groups: [{ name: "west" }] },
    placements: [{ owner: { name: owner }, epoch: FLOOR, to: null }],
    leftovers: [],
  });
  expect(JSON.stringify([...restored[0]!.slots.get(MAP_SHARD)!.store!.entries()])).not.toContain("old");
});

test("a leftover does not stand in for a shard whose owner is missing", () => {
  expect(SavedStore.find(stoppedAfter(3).slice(0, 2))?.missing).toEqual([0]);
});

test("the copy of a cancelled move does not stand in for a shard whose owner is missing", () => {
  const [map, , west] = stoppedAfter(6, "cancelled");
  expect(SavedStore.find([map, west])?.missing).toEqual([0]);
});
