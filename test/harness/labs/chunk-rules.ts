// Steps 2 to 4 of Figure 13. The labs let a student send a snapshot whole, so only the shipped Raft takes these tests.

import { APPLY_MS } from "../../../tools/labs/rules/calibrate.js";
import { repeat, snapshotAt } from "../../../tools/labs/rules/messages.js";
import { type Rule, ruleTests } from "../../../tools/labs/rules/rule.js";
import type { Script } from "../../../tools/labs/rules/script.js";
import { expectApplied, leaderOf } from "../../../tools/labs/rules/steps.js";
import type { LabTest } from "../../../tools/labs/test.js";

const INDEX = 120;
const LOG = repeat(1, INDEX);
const SIZE = snapshotAt(INDEX).length;

/** Sends the bytes from `offset` up to `end` of the snapshot at `index`. */
async function sendChunk(script: Script, offset: number, end: number, { term = 3, index = INDEX } = {}): Promise<void> {
  script.transcript.note(`the leader of term ${term} sends bytes ${offset} to ${end - 1} of its snapshot at ${index}`);
  await script.server.handle("Raft.InstallSnapshot", {
    term,
    leader: leaderOf(script),
    seq: 1,
    lastIncludedIndex: index,
    lastIncludedTerm: 1,
    members: [0, 1, 2],
    size: SIZE,
    offset,
    data: snapshotAt(index).slice(offset, end),
  });
}

const waitsForLastChunk: Rule = {
  title: "a follower waits for the last chunk of a snapshot",
  place: "Figure 13, step 4",
  says: "While a chunk is missing, the follower replies and installs nothing.",
  async play(begin) {
    const script = begin();
    await sendChunk(script, 0, SIZE - 1);
    await script.sleep(APPLY_MS);
    script.check(script.server.appliedIndex === 0, `${script.name} applied a snapshot that lacks its last byte`);
    script.check(script.server.persister.readSnapshot() === null, `${script.name} saved an incomplete snapshot`);
  },
};

const writesAtOffset: Rule = {
  title: "each chunk of a snapshot goes to its offset",
  place: "Figure 13, step 3",
  says: "Chunks can arrive twice or out of order, so only the offset says where their bytes belong.",
  async play(begin) {
    const length = SIZE / 3;
    for (const order of [
      [0, 1, 2],
      [0, 0, 1, 2],
      [0, 2, 1, 2],
    ]) {
      const script = begin();
      for (const chunk of order) await sendChunk(script, chunk * length, (chunk + 1) * length);
      await expectApplied(script, LOG, INDEX);
    }
  },
};

const startsAfresh: Rule = {
  title: "the first chunk of another snapshot starts a new one",
  place: "Figure 13, step 2",
  says: "The follower discards an unfinished snapshot when another one begins, so it never mixes their bytes.",
  async play(begin) {
    for (const term of [2, 3]) {
      const script = begin();
      await sendChunk(script, 0, SIZE - 1, { term, index: INDEX / 2 });
      await sendChunk(script, 0, SIZE - 1);
      await sendChunk(script, SIZE - 1, SIZE);
      await expectApplied(script, LOG, INDEX);
    }
  },
};

export const CHUNK_RULES: readonly LabTest[] = ruleTests("2D", "log", [
  waitsForLastChunk,
  writesAtOffset,
  startsAfresh,
]);
