// @module-tag quick

import { expect, test } from "vitest";

import type { Member, MemberList } from "../../consensus/index.js";
import {
  hasReached,
  nextStep,
  type DesiredMember,
  type LeaderView,
  type MemberStep,
} from "../../consensus/reconciler.js";
import { SeededRandom } from "../../runtime/index.js";
import { seedsOf } from "../harness/runner/depth.js";

const voter = (id: number, more: Partial<DesiredMember> = {}): DesiredMember => ({
  id,
  incarnation: `first-${id}`,
  address: `host${id}:7001`,
  isVoter: true,
  ...more,
});
const learner = (id: number, more: Partial<Member> = {}): Member => voter(id, { isVoter: false, ...more });
const founder = (id: number): Member => voter(id, { incarnation: "", address: "" });
const listOf = (generation: number, members: readonly (number | DesiredMember)[]): MemberList => ({
  generation,
  members: members.map((each) => (typeof each === "number" ? voter(each) : each)),
});

/** Server 1 leads. The last change is at index 10, and 20 was committed an election timeout ago. */
function step(
  from: readonly (number | Member)[],
  to: readonly (number | DesiredMember)[],
  stored: Readonly<Record<number, number | "dead">> = {},
): MemberStep {
  const members = listOf(1, from);
  const followers = members.members.map(({ id }) => {
    const index = stored[id] ?? 30;
    return { id, active: index !== "dead", matchIndex: index === "dead" ? 30 : index };
  });
  return nextStep(members, listOf(2, to), { leader: 1, followers, lastChangeIndex: 10, caughtUpIndex: 20 });
}

const change = (...members: (number | Member)[]): MemberStep => ({ type: "change", members: listOf(2, members) });
const wait = (reason: string): object => ({ type: "wait", reason });

test("a new server starts as a learner, and is promoted once it has caught up", () => {
  expect(step([1], [1, 2, 3])).toEqual(change(1, learner(2), learner(3)));
  expect(step([1, learner(2)], [1, 2], { 2: 19 })).toEqual(wait("learner"));
  expect(step([1, learner(2)], [1, 2], { 2: "dead" })).toEqual(wait("learner"));
  expect(step([1, learner(2), learner(3)], [1, 2, 3], { 2: 20 })).toEqual(change(1, 2, learner(3)));
});

test("a permanent learner is never promoted, and holds nothing up", () => {
  expect(step([1, 2, learner(3)], [1, learner(3)], { 3: "dead" })).toEqual(change(1, learner(3)));
  expect(step([1, learner(3)], [1, learner(3)])).toEqual(change(1, learner(3)));
});

test("an unwanted dead voter goes first, and a living one only after its replacement votes", () => {
  expect(step([1, 2, 3], [1, 2, 4], { 3: "dead" })).toEqual(change(1, 2));
  expect(step([1, 2, 3, learner(4)], [1, 2, 4], { 4: 0 })).toEqual(wait("learner"));
  expect(step([1, 2, 3, 4], [1, 2, 4])).toEqual(change(1, 2, 4));
});

test("a living voter is removed rather than demoted", () => {
  expect(step([1, 2, 3], [1, 2, learner(3)])).toEqual(change(1, 2));
});

test("no step leaves the voters without a living majority", () => {
  expect(step([1, 2, 3], [1, 3], { 3: "dead" })).toEqual(wait("majority"));
  expect(step([1, 2, 3], [2, 3], { 3: "dead" })).toEqual(wait("majority"));
});

test("no step is taken until a majority stores the last one", () => {
  expect(step([1, 2, 3], [1, 2, 3, 4], { 2: 9, 3: 9 })).toEqual(wait("majority"));
});

test("an unwanted leader transfers leadership to the wanted voter with the longest log", () => {
  expect(step([1, 2, 3, learner(4)], [2, 3, learner(4)], { 2: 25, 4: 40 })).toEqual({ type: "transfer", to: 3 });
});

test("a new address keeps the vote, and a new incarnation loses it", () => {
  const moved = voter(3, { address: "elsewhere:7001" });
  expect(step([1, 2, 3], [1, 2, moved], { 3: "dead" })).toEqual(change(1, 2, moved));
  const wiped = { incarnation: "second" };
  expect(step([1, 2, 3], [1, 2, voter(3, wiped)], { 3: "dead" })).toEqual(change(1, 2, learner(3, wiped)));
});

test("founders get their incarnations and addresses, but a server that replaces one does not inherit its vote", () => {
  const founders = [1, 2, 3].map(founder);
  expect(step(founders, [1, 2, 3], { 3: "dead" })).toEqual(change(1, 2, 3));
  const replaced = step(founders, [1, 2, voter(3, { hasJoined: true })], { 3: "dead" });
  expect(replaced).toEqual(change(founder(1), founder(2), learner(3)));
});

test("a new leader with an empty log finds out who is alive before it removes a voter", () => {
  const followers = [2, 3].map((id) => ({ id, active: true, matchIndex: 0 }));
  const view = { leader: 1, followers, lastChangeIndex: 0, caughtUpIndex: 0 };
  expect(nextStep(listOf(0, [1, 2, 3]), listOf(2, [1, 3]), view)).toEqual(change(1, 2, 3));
});

test("a target older than the group's members is ignored", () => {
  const view = { leader: 1, followers: [], lastChangeIndex: 1, caughtUpIndex: 1 };
  expect(nextStep(listOf(3, [1]), listOf(2, [1, 2]), view)).toEqual(wait("stale"));
  expect(hasReached(listOf(1, [1]), listOf(2, [1]))).toBe(false);
  expect(hasReached(listOf(2, [1, learner(2)]), listOf(2, [1, 2]))).toBe(false);
});

test(
  "from any members to any target, the steps end, change one voter each, and keep a living majority",
  { tags: "slow" },
  () => {
    let finished = 0;
    for (const seed of seedsOf(1500)) {
      const random = new SeededRandom(seed);
      const chance = (probability: number): boolean => random.next() < probability;
      const ids = [1, 2, 3, 4, 5, 6, 7];
      const isBootstrapped = chance(0.3);
      const first = ids.filter((id) => id === 1 || chance(0.5));
      let members = isBootstrapped
        ? listOf(0, first.map(founder))
        : listOf(
            1,
            first.map((id) => voter(id, { isVoter: id === 1 || chance(0.8) })),
          );
      // A group needs one voter that stays while the others are replaced under their ids.
      const anchor = 1 + Math.floor(random.next() * ids.length);
      const wanted = ids
        .filter((id) => id === anchor || chance(0.5))
        .map((id) =>
          voter(id, {
            isVoter: id === anchor || chance(0.8),
            ...(chance(0.2) && { address: "elsewhere:7001" }),
            ...(id !== anchor && chance(0.25) && { incarnation: "second", hasJoined: true }),
          }),
        );
      const desired = listOf(2, wanted);
      const nameOf = ({ id, incarnation }: Member): string => (incarnation === "second" ? `${id}'` : `${id}`);
      const dead = new Set(ids.filter((id) => id !== 1 && chance(0.15)).map(String));
      const votersOf = (list: MemberList): string[] => list.members.filter((each) => each.isVoter).map(nameOf);
      const isLiving = (names: readonly string[]): boolean =>
        names.filter((name) => !dead.has(name)).length * 2 > names.length;
      const canFinish = isLiving(votersOf(members)) && votersOf(desired).every((name) => !dead.has(name));
      const check = (holds: boolean, what: string): void => {
        if (!holds) expect.fail(`seed ${seed}: ${what}`);
      };

      let leader = 1;
      for (let steps = 0; ; steps++) {
        check(steps <= 3 * ids.length, "the steps do not end");
        const followers = members.members.map((each) => ({
          id: each.id,
          active: !dead.has(nameOf(each)),
          matchIndex: 5,
        }));
        const view: LeaderView = { leader, followers, lastChangeIndex: 5, caughtUpIndex: 5 };
        const next = nextStep(members, desired, view);
        if (next.type === "wait") {
          check(!canFinish, `waits for a ${next.reason} although all wanted voters live`);
          break;
        }
        if (next.type === "done") {
          const sorted = members.members.toSorted((a, b) => a.id - b.id);
          expect(sorted).toEqual(wanted.map((member) => ({ ...member, hasJoined: undefined })));
          finished++;
          break;
        }
        if (next.type === "transfer") {
          leader = next.to;
          continue;
        }
        const before = votersOf(members);
        const after = votersOf(next.members);
        const added = after.filter((name) => !before.includes(name));
        const removed = before.filter((name) => !after.includes(name));
        check(added.length + removed.length <= 1, "changes several voters");
        check(isLiving(after), "leaves no living majority");
        check(!removed.some((name) => Number.parseInt(name) === leader), "the leader removes itself");
        check(
          added.every((name) => members.members.map(nameOf).includes(name)),
          "a voter was never a learner",
        );
        check(!removed.some((name) => next.members.members.map(nameOf).includes(name)), "demotes a voter");
        check(!removed.some((name) => votersOf(desired).includes(name)), "removes a wanted voter");
        members = next.members;
      }
    }
    expect(finished).toBeGreaterThan(800);
  },
);
