// @module-tag slow

import { describe, expect, test } from "vitest";

import { pinned } from "../harness/runner/variants.js";
import { clerkOf, expectAnswers, fixturesOf, forEachImage, testEachKind } from "./checks.js";
import { FIXTURES, readFixture, type Answers } from "./fixture.js";
import { useSample } from "./sample.js";
import { DATA_DIR, StoredWorld } from "./simulated.js";
import { LIMIT, readContents, readView } from "./view.js";

/** Only a leader answers reads, so each node leads in turn. */
async function expectOnEveryNode(world: StoredWorld, answers = world.image.answers): Promise<void> {
  if (world.image.program !== "startNode" || world.home.length === 1) return expectAnswers(world, answers);
  for (const { stored } of world.home) {
    const { id } = stored.address;
    for (const group of stored.options.groups ?? ["kv"]) {
      expect(await world.connect({ group }).transferLeadership(id, LIMIT)).toBe(id);
    }
    await expectAnswers(world, answers);
  }
}

/**
 * Uses every feature on the stored samples, writes to a restored store and to a program's state machines, and returns
 * the answers that hold afterwards.
 */
async function useEverything(world: StoredWorld): Promise<Answers> {
  const { answers } = world.image;
  const views = [];
  for (const { group, scope } of answers.views ?? []) {
    const clerk = clerkOf(world, group);
    if ("coordination" in scope) await useSample(clerk, scope);
    views.push({ group, scope, view: await readView(clerk, scope) });
  }
  if (world.image.program !== "startNode") return { ...answers, views };

  const items: Record<string, string[]> = {};
  for (const [group, before] of Object.entries(answers.items ?? {})) {
    await world.home[0]!.node.rsm(group).submit("new");
    items[group] = [...before, "new"];
  }
  if (answers.contents === undefined) return { ...answers, views, items };
  const clerk = clerkOf(world);
  await clerk.append("log/appended", "new", LIMIT);
  expect(await clerk.get("log/appended", LIMIT)).toBe("0,1,2,3,4,new");
  return { ...answers, items, contents: await readContents(clerk) };
}

/** The first of several nodes keeps the release's snapshot, followed by log entries of both builds. */
async function takeSnapshots(world: StoredWorld): Promise<void> {
  if (world.image.program !== "startNode") return;
  for (const { node } of world.machines.slice(world.home.length > 1 ? 1 : 0)) {
    const groups = () => node.status().groups;
    for (const group of Object.keys(groups())) await node.snapshot(group);
    await world.until(() => Object.values(groups()).every(({ disk }) => disk?.isSavingSnapshot !== true));
  }
}

async function expectWhole(world: StoredWorld): Promise<void> {
  await world.start();
  await world.untilUpgraded();
  await expectOnEveryNode(world);

  const used = await useEverything(world);
  await takeSnapshots(world);
  for (const machine of world.machines) machine.crash(/* power */ true);
  await world.start();
  await expectOnEveryNode(world, used);
}

const INTACT = FIXTURES.filter(({ kind }) => kind !== "damaged-text");

// Every run opens every fixture, so this is no matrix.
test.each(INTACT)("$name opens, and gives its answers", (fixture) =>
  forEachImage(fixture, (image) =>
    StoredWorld.run(image, async (world) => {
      await world.start();
      await world.untilUpgraded();
      await expectOnEveryNode(world);
    }),
  ),
);

testEachKind(
  INTACT,
  "$name stays whole through its use and a power loss",
  (fixture) => forEachImage(fixture, (image) => StoredWorld.run(image, expectWhole)),
  // The oldest and the newest data together reach nearly all the code that the releases between them do.
  (ofKind) => pinned(ofKind[0].name, ofKind.at(-1).name),
);

const CLUSTERS = fixturesOf("cluster-raft", "cluster-paxos", "held", "members", "callbacks");

testEachKind(
  CLUSTERS,
  "$name rises and opens whole while a node is dead",
  (fixture) =>
    forEachImage(fixture, async (image) => {
      // The first node has a snapshot, and the last one has the whole log.
      for (const dead of [0, 2]) {
        await StoredWorld.run(image, async (world) => {
          const living = world.machines.toSpliced(dead, 1);
          await world.start(living);
          await world.until(() => living.every(({ isUpgraded }) => isUpgraded));
          await expectAnswers(world);
          await world.start();
          await world.untilUpgraded();
          await expectAnswers(world);
        });
      }
    }),
  // The oldest data has the furthest to rise.
  ([oldest]) => (oldest.kind === "cluster-raft" ? pinned(oldest.name) : {}),
);

testEachKind(
  fixturesOf("cluster-raft", "cluster-paxos", "held"),
  "$name fills a node that has lost its disk",
  (fixture) =>
    forEachImage(fixture, (image) =>
      StoredWorld.run(image, async (world) => {
        const wiped = world.machines[2]!;
        wiped.disk.lose(DATA_DIR);
        wiped.options = { replaceLostData: true };
        await world.start();
        await world.untilUpgraded();
        await world.until(() => wiped.node.status().isAdmitted);
        await expectOnEveryNode(world);
      }),
    ),
);

describe("the check fails", () => {
  const [image] = readFixture(fixturesOf("cluster-raft").at(-1)!);
  const afterDamage = (damage: (world: StoredWorld) => Promise<unknown>): Promise<void> =>
    StoredWorld.run(image!, async (world) => {
      await world.start();
      await damage(world);
      await expectWhole(world);
    });

  test("if a key is lost", () =>
    expect(afterDamage((world) => clerkOf(world).delete("snapshot/large"))).rejects.toThrow(
      "snapshot/large has changed",
    ));

  test("if a lock is lost", () =>
    expect(afterDamage((world) => clerkOf(world).deleteRange("locks/"))).rejects.toThrow("the old lock is still held"));
});
