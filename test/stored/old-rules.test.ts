// @module-tag slow
// Each rule of an old cluster version holds for stored data as it did in 0.13.0, and is needed for that.

import { describe, expect, onTestFinished, test } from "vitest";

import { SnapshotBlob } from "../../runtime/index.js";
import { CallbackMachine } from "../../server/mypaxos/callback.js";
import { joinChunks, Sessions, SnapshotChunks } from "../../service/internal.js";
import { OLD_RULES, type OldRule } from "../../service/old/rules.js";
import { GroupStore } from "../../shards/server/group-store.js";
import { clerkOf, fixturesOf } from "./checks.js";
import { readFixture, TRANSCRIPTS } from "./fixture.js";
import { StoredWorld } from "./simulated.js";
import { outcomeOf, type Transcript } from "./transcripts.js";

const BUILD = { GroupStore, SnapshotBlob, CallbackMachine, Sessions, SnapshotChunks, joinChunks };

async function expectTranscript(rule: OldRule): Promise<void> {
  const transcript = readFixture<Transcript>(TRANSCRIPTS).find((each) => each.rule === rule)!;
  expect(await outcomeOf(BUILD, transcript)).toEqual(transcript.outcome);
}

/** The rules that do not concern the log. */
const OTHER_CHECKS: Partial<Record<OldRule, () => Promise<void>>> = {
  fixedMembers: () =>
    StoredWorld.run(readFixture(fixturesOf("held")[0]!)[0]!, async (world) => {
      const machine = world.machines[0]!;
      machine.options = { nodes: machine.stored.options.nodes!.slice(0, 2) };
      await world.start([machine]);
    }).then(
      () => expect.unreachable("a node has started without a founder in its list"),
      (error: unknown) => expect(error).toMatchObject({ code: "WRONG_DIRECTORY" }),
    ),
  largeRestoreScale: () =>
    StoredWorld.run(readFixture(fixturesOf("backups")[0]!)[0]!, async (world) => {
      await world.start();
      expect(String((await clerkOf(world).list("")).revision)).toHaveLength(16);
    }),
};

describe.each(Object.keys(OLD_RULES) as OldRule[])("the rule %s", (rule) => {
  const check = OTHER_CHECKS[rule] ?? (() => expectTranscript(rule));

  test("holds for the stored data", check);

  test("cannot be switched off", async () => {
    const until = OLD_RULES[rule];
    onTestFinished(() => void (OLD_RULES[rule] = until));
    OLD_RULES[rule] = 0;
    await expect(check()).rejects.toMatchObject({ name: "AssertionError" });
  });
});
