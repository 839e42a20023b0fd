// The lab tester's rule tests (see rule.ts) of lab 2B for the receiver of AppendEntries and RequestVote. A log is
// written as the terms of its entries. `append(script, term, log)` sends the server under test an AppendEntries from a
// leader of that term with that log. It carries the entries after index `after`, up to index `upTo`. `load` does the
// same, and requires that the server accepts it.
import { repeat, type Terms } from "./messages.js";
import type { Begin, Rule } from "./rule.js";
import type { Script } from "./script.js";
import {
  append,
  appendRequest,
  campaign,
  expectApplied,
  expectAppliedAtMost,
  expectEntry,
  expectLastEntry,
  expectLog,
  expectNoTimerReset,
  expectTimerReset,
  load,
  newTerm,
  voteRequest,
} from "./steps.js";
import { describeLog } from "./transcript.js";

/** The rules run in the order in which this file adds them. */
export const FOLLOWER_RULES: Rule[] = [];

FOLLOWER_RULES.push({
  title: "a follower appends entries that follow its log",
  place: "Figure 2, AppendEntries RPC, steps 2 and 4",
  says: "If the follower has an entry of prevLogTerm at prevLogIndex, it appends the new entries and replies true. Index 0 always matches.",
  async play(begin) {
    const script = begin();
    const log = [1, 1, 2, 3];
    for (const [after, upTo] of [
      [0, 0],
      [0, 1],
      [1, 3],
      [3, 4],
      [4, 4],
    ] as const) {
      const { isAccepted } = await append(script, 3, log, { after, upTo });
      script.check(isAccepted, `${script.name} refused a request with prevLogIndex ${after}, where its log should end`);
    }
  },
});

FOLLOWER_RULES.push({
  title: "a follower refuses entries that do not follow its log",
  place: "Figure 2, AppendEntries RPC, step 2; §5.3",
  says: "If the follower has no entry of prevLogTerm at prevLogIndex, it replies false. That also holds for a heartbeat.",
  async play(begin) {
    // `prefix` is the leader's log up to prevLogIndex.
    const cases = [
      // The follower's log ends before prevLogIndex.
      { own: [], prefix: [1] },
      { own: [1, 1], prefix: [1, 1, 1] },
      { own: [1, 1], prefix: [1, 1, 1, 1, 1] },
      // Its last entry is at prevLogIndex, but has an older or a newer term.
      { own: [1], prefix: [2] },
      { own: [1, 1, 2], prefix: [1, 1, 3] },
      { own: [1, 1, 3], prefix: [1, 1, 2] },
      // The mismatch is in the middle of its log.
      { own: [1, 2, 2], prefix: [1, 3] },
    ];
    for (const { own, prefix } of cases) {
      // Each case runs with one new entry, and as a heartbeat.
      for (const entries of [[5], []]) {
        const script = begin();
        await load(script, own.at(-1) ?? 1, own);
        const { isAccepted } = await append(script, 5, [...prefix, ...entries], { after: prefix.length });
        const previous = `index ${prefix.length} of term ${prefix.at(-1)}`;
        script.check(
          !isAccepted,
          `${script.name} has the log ${describeLog(own)}, and accepted a request that follows ${previous}`,
        );
      }
    }
  },
});

FOLLOWER_RULES.push({
  title: "a candidate reports its last entry",
  place: "Figure 2, RequestVote RPC, arguments",
  says: "lastLogIndex and lastLogTerm describe the last entry of the candidate's log, whether or not it is committed.",
  async play(begin) {
    const script = begin();
    const log = [1, 1, 1, 2, 3];
    await load(script, 7, log);
    await expectLastEntry(script, log);
  },
});

FOLLOWER_RULES.push({
  title: "a late request removes no entries",
  place: "Figure 2, AppendEntries RPC, step 3; §5.3",
  says: "A follower deletes entries only if one conflicts with a new entry. The leader may already have counted those that follow a late request.",
  async play(begin) {
    const log = [1, 2, 2, 2];
    for (const [after, upTo] of [
      [0, 2],
      [1, 3],
      [2, 2],
      [0, 0],
    ] as const) {
      const script = begin();
      await load(script, 2, log);
      await append(script, 2, log, { after, upTo });
      await expectLog(script, log);
    }
  },
});

FOLLOWER_RULES.push({
  title: "a follower appends only the entries that it lacks",
  place: "Figure 2, AppendEntries RPC, step 4",
  says: "A request can arrive twice, or overlap an earlier one. The follower accepts it, and appends only what is not in its log yet.",
  async play(begin) {
    const log = [1, 1, 2, 2, 2];
    for (const [after, upTo] of [
      [0, 3],
      [0, 5],
      [1, 4],
      [2, 5],
    ] as const) {
      const script = begin();
      await load(script, 2, log, { upTo: 3 });
      const { isAccepted } = await append(script, 2, log, { after, upTo });
      script.check(isAccepted, `${script.name} refused a request that overlaps its log without a conflict`);
      await expectLog(script, log.slice(0, upTo));
    }
  },
});

FOLLOWER_RULES.push({
  title: "a conflict removes the entry and all that follow it",
  place: "Figure 2, AppendEntries RPC, steps 3 and 4; §5.3",
  says: "If a new entry has the index of an existing one but another term, the follower deletes that entry and all after it, and then appends.",
  async play(begin) {
    const cases = [
      { own: [1, 1, 2, 2, 2], leader: [1, 1, 3], after: 2 }, // The log shrinks.
      { own: [1, 1, 2, 2, 2], leader: [1, 1, 3], after: 0 }, // Matching entries precede the conflict.
      { own: [1, 2, 2], leader: [1, 3, 3, 3], after: 1 }, // The log grows.
      { own: [1, 1], leader: [2, 2], after: 0 }, // The whole log is replaced.
      { own: [1, 3, 3], leader: [1, 2, 4], after: 1 }, // The new entry has the older term.
    ];
    for (const { own, leader, after } of cases) {
      const script = begin();
      await load(script, own.at(-1)!, own);
      const { isAccepted } = await append(script, 4, leader, { after });
      script.check(isAccepted, `${script.name} refused a request whose previous entry it has`);
      // The follower must now have each of the leader's entries, and none after them.
      for (let index = leader.length; index > 0; index--) await expectEntry(script, leader.slice(0, index));
      await expectLastEntry(script, leader);
    }
  },
});

FOLLOWER_RULES.push({
  title: "a refused request adds no entries",
  place: "Figure 2, AppendEntries RPC, steps 1 and 2",
  says: "A follower that replies false, for an older term or for a missing entry, neither stores the request's entries nor commits.",
  async play(begin) {
    const own = [1, 3];
    for (const { term, leader, after } of [
      { term: 2, leader: [1, 2, 2], after: 1 }, // The term is too old.
      { term: 4, leader: [1, 3, 3, 4], after: 3 }, // The follower lacks index 3.
    ]) {
      const script = begin();
      await load(script, 3, own);
      await append(script, term, leader, { after });
      await expectLog(script, own);
    }

    // The leaderCommit of a refused request must not commit the follower's conflicting entries.
    const script = begin();
    await load(script, 1, [1, 1]);
    const conflictingLog = [2, 2];
    await append(script, 2, conflictingLog, { after: 2, commit: 2 });
    await expectAppliedAtMost(script, conflictingLog, 0);
  },
});

FOLLOWER_RULES.push({
  title: "the leader resets the timer of a follower that is behind",
  place: "Figure 2, rules for followers; §5.2",
  says: "Every AppendEntries from the current leader resets the election timer, also one that fails the consistency check.",
  async play(begin) {
    const script = begin();
    await expectTimerReset(script, appendRequest(script, 2, [1, 2], { after: 2 }), "a request from its leader");
  },
});

FOLLOWER_RULES.push({
  title: "a follower applies committed entries once and in order",
  place: "Figure 2, AppendEntries RPC, step 5, and rules for all servers",
  says: "commitIndex follows leaderCommit upwards, never downwards. Each entry up to it goes to applyCh once, with its index and its own term.",
  async play(begin) {
    const script = begin();
    const log = [1, 1, 2, 2, 2];
    await load(script, 2, log, { upTo: 4 });
    await expectApplied(script, log, 0);
    // A new leader may know of fewer commits than its predecessor.
    for (const [commit, applied] of [
      [1, 1],
      [3, 3],
      [2, 3],
      [3, 3],
    ] as const) {
      await load(script, newTerm(script), log, { after: 4, upTo: 4, commit });
      await expectApplied(script, log, applied);
    }
    await load(script, newTerm(script), log, { after: 4, commit: 5 });
    await expectApplied(script, log, 5);
  },
});

FOLLOWER_RULES.push({
  title: "a follower commits no further than the request reaches",
  place: "Figure 2, AppendEntries RPC, step 5",
  says: "commitIndex becomes min(leaderCommit, index of the last new entry). The follower's entries after that may differ from the leader's.",
  async play(begin) {
    const leader = [1, 1, 2, 2];
    for (const own of [
      [1, 1, 1, 1],
      [1, 1],
    ]) {
      for (const after of [2, 1]) {
        const script = begin();
        await load(script, 1, own);

        // The leader has committed index 4, but its request shows only that the logs match up to index 2.
        await load(script, 2, leader, { after, upTo: 2, commit: 4 });
        await expectAppliedAtMost(script, leader, 2);

        // The next request brings the rest.
        await load(script, newTerm(script), leader, { after: 2, commit: 4 });
        await expectApplied(script, leader, 4);
      }
    }
  },
});

/**
 * Checks the vote for candidates whose last index and last term are each lower, equal or higher than those of `own`.
 * `prepare` gives a new server that log.
 */
export async function expectVotesByLog(
  begin: Begin,
  own: Terms,
  prepare: (script: Script) => Promise<unknown>,
): Promise<void> {
  for (const termStep of [0, 1, -1]) {
    for (const indexStep of [0, 1, -1]) {
      const script = begin();
      await prepare(script);
      // A server may ignore candidates while it knows a leader (§6), so let it time out first.
      await campaign(script);
      const log = repeat(own.at(-1)! + termStep, own.length + indexStep);
      const isUpToDate = termStep > 0 || (termStep === 0 && indexStep >= 0);
      const term = newTerm(script);
      const { isAccepted } = await script.send(voteRequest(0, term, log));
      const describe = (terms: Terms): string => `index ${terms.length} of term ${terms.at(-1)}`;
      const verdict = `${isAccepted ? "voted for" : "refused"} a candidate whose log ends at ${describe(log)}`;
      script.check(isAccepted === isUpToDate, `${script.name}'s log ends at ${describe(own)}, and it ${verdict}`);
    }
  }
}

const OWN_LOG = [1, 1, 3, 3];

FOLLOWER_RULES.push({
  title: "only a candidate with an up-to-date log gets the vote",
  place: "Figure 2, RequestVote RPC, step 2; §5.4.1",
  says: "The log whose last entry has the later term is more up-to-date. With equal terms, the longer one is. A log that is as good as the voter's suffices.",
  play: (begin) => expectVotesByLog(begin, OWN_LOG, (script) => load(script, 5, OWN_LOG)),
});

FOLLOWER_RULES.push({
  title: "an outdated candidate changes only the term",
  place: "Figure 2, RequestVote RPC, and rules for all servers and for followers",
  says: "A server that refuses a candidate for its log adopts the newer term. It keeps its vote free, and its election timer runs on.",
  async play(begin) {
    for (const next of ["a better candidate", "nobody else"]) {
      const script = begin();
      const { name } = script;
      await load(script, 3, OWN_LOG);
      await campaign(script);
      const term = newTerm(script);
      const outdated = voteRequest(0, term, [1]);
      const reply = await script.send(outdated);
      script.check(reply.term === term, `${name} answered a request of term ${term} with term ${reply.term}`);
      if (next === "a better candidate") {
        const { isAccepted } = await script.send(voteRequest(2, term, OWN_LOG));
        script.check(isAccepted, `${name} refused S2, although it had granted no vote in term ${term}`);
      } else {
        await expectNoTimerReset(script, outdated, "RequestVotes that it refused");
      }
    }
  },
});
