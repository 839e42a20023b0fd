// Checks that the current code gives the answers that a fixture has stored.

import { expect, type TestOptions } from "vitest";

import type { Clerk } from "../../kvraft/index.js";
import type { Store } from "../../server/index.js";
import { testVariants, variantsOf } from "../harness/runner/variants.js";
import { FIXTURES, readFixture, type Answers, type Fixture, type Image, type Kind } from "./fixture.js";
import { ETCD_RANGE, submitAll } from "./raw-commands.js";
import { HOUR } from "./sample.js";
import type { StoredWorld } from "./simulated.js";
import { codeOf, expectView, LIMIT, plain, readContents, untilGone } from "./view.js";

export function fixturesOf(...kinds: readonly Kind[]): Fixture[] {
  return FIXTURES.filter(({ kind }) => kinds.includes(kind));
}

/** Declares a test for each kind among the fixtures. Its variants are the releases. */
export function testEachKind(
  fixtures: readonly Fixture[],
  title: string,
  check: (fixture: Fixture) => Promise<void>,
  optionsOf: (ofKind: readonly Fixture[]) => TestOptions = () => ({}),
): void {
  for (const kind of new Set(fixtures.map((fixture) => fixture.kind))) {
    const ofKind = fixtures.filter((fixture) => fixture.kind === kind);
    testVariants(ofKind)(title, optionsOf(ofKind), check);
  }
}

/** Runs `check` on each image that this run takes, and names the image in its error. */
export async function forEachImage(fixture: Fixture, check: (image: Image) => Promise<unknown>): Promise<void> {
  for (const image of variantsOf(readFixture(fixture), ({ name }) => name)) {
    await check(image).catch((error: Error) => {
      throw Object.assign(error, { message: `in the image "${image.name}": ${error.message}` });
    });
  }
}

export function clerkOf(world: StoredWorld, group = "kv"): Clerk {
  return world.image.program === "openStore" ? (world.home[0]!.running as Store) : world.connect({ group }).clerk;
}

/** Checks all that the image knows. It changes no key. */
export async function expectAnswers(world: StoredWorld, answers: Answers = world.image.answers): Promise<void> {
  const { views = [], contents, etcdRange, users, appends, hasExpiringKey, items = {}, members, move } = answers;
  if (move !== undefined) await expectMoved(world, move);
  for (const { group, scope, view } of views) {
    const clerk = clerkOf(world, group);
    await expectView(clerk, scope, view);
    if ("coordination" in scope && scope.coordination !== null) await expectLocked(clerk, scope.prefix);
  }
  if (contents !== undefined) await expectRestored(clerkOf(world), contents);
  if (etcdRange !== undefined) expect(plain(await submitAll(world.target(), [ETCD_RANGE]))).toEqual(etcdRange);
  if (users !== undefined) await expectUsers(world, users);
  if (appends !== undefined) await expectStream(clerkOf(world), appends);
  if (hasExpiringKey === true) await untilGone(clerkOf(world), "expiring");
  for (const [group, expected] of Object.entries(items)) await expectItems(world, group, expected);
  if (members !== undefined) {
    expect((await world.connect().members.list(LIMIT)).members.map(({ id }) => id)).toEqual(members);
  }
}

async function expectLocked(clerk: Clerk, prefix: string): Promise<void> {
  const { entries } = await clerk.list(`locks/${prefix}held/`, LIMIT);
  expect(entries, "the old lock is still held").toHaveLength(1);
}

async function expectRestored(clerk: Clerk, contents: unknown): Promise<void> {
  expect(await readContents(clerk)).toEqual(contents);
  expect(await clerk.entry("log/ttl", LIMIT)).toMatchObject({ ttlMs: HOUR.ttlMs });
  expect(await clerk.entry("log/leased", LIMIT)).toMatchObject({ lease: { id: expect.any(Number) } });
}

async function expectMoved(world: StoredWorld, { folder, to }: NonNullable<Answers["move"]>): Promise<void> {
  const { shards } = world.connect();
  await world.until(async () => (await shards.where(folder, LIMIT)).owner?.name === to);
}

async function expectUsers(world: StoredWorld, { list, restricted, removed }: NonNullable<Answers["users"]>) {
  expect(plain(await world.connect().users.list(LIMIT))).toMatchObject(list as object);
  const { clerk } = world.connect({ secret: restricted });
  expect(await clerk.get("log/recreated", LIMIT)).toBe("second");
  expect(await codeOf(clerk.get("snapshot/recreated", LIMIT))).toBe("NOT_PERMITTED");
  expect(await codeOf(world.connect({ secret: removed }).clerk.get("log/recreated", LIMIT))).toBe("REFUSED");
}

async function expectStream(clerk: Clerk, acknowledged: number): Promise<void> {
  const streamOf = (length: number): string => Array.from({ length }, (_, i) => `${i},`).join("");
  // The append that was in flight may have been committed too.
  expect(await clerk.get("stream", LIMIT)).toBeOneOf([streamOf(acknowledged), streamOf(acknowledged + 1)]);
}

async function expectItems(world: StoredWorld, group: string, expected: readonly string[]): Promise<void> {
  const lists = () => world.machines.filter(({ isOn }) => isOn).map((machine) => machine.lists[group]!.items);
  await world.until(() => lists().every((items) => items.at(-1) === expected.at(-1)));
  for (const items of lists()) expect(items, `the items of the group ${group}`).toEqual(expected);
}
