import * as fc from "fast-check";
import { expect, test } from "vitest";

import { makeEntry, MAX_SERVER_ID, resolveReplicaConfig } from "../../consensus/index.js";
import { ballotOf, nextBallot, proposerOf } from "../../paxos/core/ballots.js";
import { PaxosCore, type PaxosState } from "../../paxos/core/index.js";
import { rowsOf, votesIn } from "../../paxos/core/rows.js";
import { SnapshotBlob, SeededRandom } from "../../runtime/index.js";
import { Persister } from "../../storage/index.js";
import { acceptOf, value } from "../harness/core/paxos-cluster.js";
import { SEED } from "../harness/runner/depth.js";
import { holds } from "../properties/property.js";

const six = fc.nat(2 ** 47);

// ---- ballots

test("ballots: a total order by n, then proposer; no two proposers share one; the next is the lowest above", () => {
  const ballot = fc.record({ n: fc.nat(1e6), id: fc.nat(MAX_SERVER_ID) });
  holds(
    fc.property(ballot, ballot, (one, other) => {
      const a = ballotOf(one.n, one.id);
      const b = ballotOf(other.n, other.id);
      expect(Math.sign(a - b)).toBe(Math.sign(one.n - other.n) || Math.sign(one.id - other.id));
      expect(proposerOf(a)).toBe(one.id);
      const next = nextBallot(a, other.id);
      expect([next > a, proposerOf(next), next - a <= 2 * MAX_SERVER_ID + 1]).toEqual([true, other.id, true]);
    }),
    1000,
  );
});

// ---- the disk

test("votes come out of their rows as they went in, with the holes between them", () => {
  const entry = fc
    .tuple(six, fc.constantFrom(0, 1), fc.uint8Array({ maxLength: 20 }))
    .map((parts) => makeEntry(...parts));
  const instances = fc.uniqueArray(fc.integer({ min: 1, max: 30 }), { minLength: 1, maxLength: 5 });
  holds(
    fc.property(instances, six, entry, (drawn, ballot, value) => {
      const votes = drawn.toSorted((a, b) => a - b).map((instance) => ({ instance, ballot, entry: value }));
      expect(votesIn(votes[0]!.instance, rowsOf(votes))).toEqual(votes);
    }),
    500,
  );
});

/** Promise, votes by instance behind the snapshot, and how much is chosen. */
function mindOf({ log, term, commitIndex }: PaxosState) {
  const votes = new Map<number, number>();
  for (let i = log.lastIncludedIndex + 1; i <= log.lastIndex; i++) {
    const vote = log.voteAt(i);
    if (vote !== undefined) votes.set(i, vote.ballot);
  }
  return { term, votes, commitIndex, included: log.lastIncludedIndex };
}

test(
  "from every crash state, an acceptor recovers a promise, votes and commit index that it really had",
  { tags: "slow" },
  () => {
    const step = fc.oneof(
      fc.record({
        type: fc.constant("accept"),
        first: fc.integer({ min: 1, max: 6 }),
        count: fc.integer({ min: 1, max: 3 }),
      }),
      fc.record({ type: fc.constantFrom("learn", "compact", "higher"), first: fc.constant(0), count: fc.constant(0) }),
    );
    const startFrom = (disk: Persister): PaxosCore => {
      const config = resolveReplicaConfig();
      const random = new SeededRandom(SEED);
      return new PaxosCore({ me: 0, members: [0, 1, 2], config, random, stored: disk.load(), now: 0 });
    };
    holds(
      fc.property(fc.array(step, { maxLength: 25, size: "max" }), (steps) => {
        const disk = new Persister();
        const core = startFrom(disk);
        let ballot = 100_001;
        let seq = 0;
        for (const { count, first, type } of steps) {
          if (type === "higher") ballot += 100_000;
          const { log, commitIndex } = core.state;
          if (type === "compact") {
            core.compact(0, commitIndex, new SnapshotBlob([new Uint8Array(2)]));
          } else {
            const at = log.lastIncludedIndex + first;
            // All leaders propose the same in an instance, so that anything may be chosen.
            const entries = Array.from({ length: count }, (_, i) => value(1, `${at + i}`));
            const known = type === "learn" ? Math.min(log.lastIndex, commitIndex + 2) : 0;
            const message = acceptOf({ ballot, seq: ++seq, first: Math.max(1, at), entries, commitIndex: known });
            core.step(0, { type: "request", request: seq, message });
          }
          for (const effect of core.takeEffects()) {
            if (effect.type !== "persist") continue;
            // A crash may leave the first rows of a write.
            for (let rows = 0; rows < effect.entries.length; rows++) {
              const torn = disk.copy();
              torn.write({ ...effect, entries: effect.entries.slice(0, rows) }, () => {});
              expect(startFrom(torn).state.term).toBe(core.state.term);
            }
            disk.write(effect, () => {});
            const found = mindOf(startFrom(disk).state);
            const known = mindOf(core.state);
            expect(found).toEqual({ ...known, commitIndex: found.commitIndex });
            expect(found.commitIndex).toBeLessThanOrEqual(known.commitIndex);
            core.step(0, { type: "persisted", write: effect.write });
          }
        }
      }),
      200,
    );
  },
);
