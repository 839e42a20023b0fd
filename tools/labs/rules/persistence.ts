// The lab tester's rule tests (see rule.ts) of lab 2C, on persistence. A server restarts with what it had stored when
// its last message left, so a later save does not help it. Each call and reply has that stored state as its `disk`. A
// log is written as the terms of its entries.
import { elect, only } from "./leadership.js";
import { ELECTION_LIMIT_MS } from "./replica.js";
import type { Rule } from "./rule.js";
import type { Script } from "./script.js";
import {
  append,
  campaign,
  expectApplied,
  expectAppliedAtMost,
  expectEntry,
  expectLog,
  expectTermAfterRestart,
  FAR_AHEAD,
  load,
  newTerm,
  REACTION_MS,
  voteRequest,
} from "./steps.js";

/** The rules run in the order in which this file adds them. */
export const PERSISTENCE_RULES: Rule[] = [];

const PLACE = "Figure 2, persistent state";

PERSISTENCE_RULES.push({
  title: "the term of a request survives a restart",
  place: PLACE,
  says: "A server saves currentTerm before it replies, also if it refuses the request, and restores it when it starts.",
  async play(begin) {
    for (const after of [0, 1]) {
      const script = begin();
      await expectTermAfterRestart(script, await append(script, 5, [1], { after, upTo: after }), 5);
    }
    const script = begin();
    await load(script, 2, [1]);
    await campaign(script);
    const term = newTerm(script);
    await expectTermAfterRestart(script, await script.send(voteRequest(0, term)), term);
  },
});

PERSISTENCE_RULES.push({
  title: "the term of a reply survives a restart",
  place: PLACE,
  says: "A server that adopts the term of a reply saves it before it answers any request in that term.",
  async play(begin) {
    for (const role of ["candidate", "leader"]) {
      const script = begin();
      if (role === "leader") {
        await elect(script, () => "hold");
      } else {
        script.voters = () => "hold";
      }
      await script.until(ELECTION_LIMIT_MS, () => script.held.length > 0);
      const term = script.term + FAR_AHEAD;
      await script.release(script.held.slice(-1), { term, isAccepted: false });
      script.require(
        await script.until(REACTION_MS, () => script.term >= term),
        `${script.name} did not adopt term ${term}`,
      );
      await expectTermAfterRestart(script, await append(script, term), term);
    }
  },
});

async function expectVoteKept(script: Script, term: number, chosen: string): Promise<void> {
  const { isAccepted } = await script.send(voteRequest(2, term, [1]));
  script.check(!isAccepted, `${script.name} voted for ${chosen} in term ${term}, and for S2 after a restart`);
}

PERSISTENCE_RULES.push({
  title: "a vote survives a restart",
  place: PLACE,
  says: "A server saves votedFor before it grants a vote, and restores it when it starts. A votedFor of 0 is falsy, but still a vote.",
  async play(begin) {
    for (const knowsTerm of [false, true]) {
      const script = begin({ size: 5 });
      await load(script, 2, [1]);
      await campaign(script);
      const term = newTerm(script);
      if (knowsTerm) await script.send(voteRequest(3, term));
      const vote = await script.send(voteRequest(0, term, [1]));
      script.require(vote.isAccepted, `${script.name} refused the first candidate with an up-to-date log`);
      script.restart(vote.disk);
      await expectVoteKept(script, term, "S0");
    }
  },
});

PERSISTENCE_RULES.push({
  title: "a candidate's term and own vote survive a restart",
  place: `${PLACE}, and rules for candidates`,
  says: "A candidate saves its new term and its vote for itself when it starts an election.",
  async play(begin) {
    const script = begin();
    await append(script, 2);
    const call = await campaign(script);
    await expectTermAfterRestart(script, call, call.request.term);
    await expectVoteKept(script, call.request.term, "itself");
  },
});

PERSISTENCE_RULES.push({
  title: "a follower's log survives a restart",
  place: PLACE,
  says: "A follower saves its log before it confirms entries, also if the log has not grown, and restores it when it starts.",
  async play(begin) {
    const own = [1, 1, 1];
    for (const [log, after] of [
      [[1, 1, 1, 2, 2], 3],
      [[1, 1, 2], 2],
      [[1, 2], 1],
    ] as const) {
      const script = begin();
      await load(script, 1, own);
      // The term changes first, so that saving the term does not save the entries too.
      await load(script, 2, log, { after, upTo: after });
      script.restart((await load(script, 2, log, { after })).disk);
      // Starting must not overwrite the state.
      script.restart();
      await expectLog(script, log);
    }
  },
});

PERSISTENCE_RULES.push({
  title: "a leader's log survives a restart",
  place: PLACE,
  says: "A leader saves a new entry before it counts its own copy. After a restart it is a follower.",
  async play(begin) {
    const script = begin();
    const leader = await elect(script, only(0));
    const index = leader.startCommands(2);
    await leader.expectCommit(index);
    script.restart();
    script.check(!script.isLeader, `${script.name} claims to be the leader after a restart`);
    await expectEntry(
      script,
      Array.from({ length: index }, () => leader.term),
    );
  },
});

PERSISTENCE_RULES.push({
  title: "a restarted server applies its log again",
  place: "Figure 2, volatile state on all servers",
  says: "The service loses its state in a crash. So lastApplied starts at 0, and the server applies the committed entries again, and only those.",
  async play(begin) {
    const script = begin();
    const log = [1, 1, 2, 2];
    await load(script, 2, log, { upTo: 3, commit: 2 });
    await expectApplied(script, log, 2);
    script.restart((await load(script, newTerm(script), log, { after: 3, commit: 2 })).disk);
    await expectAppliedAtMost(script, log, 2);
    await load(script, newTerm(script), log, { after: 4, commit: 3 });
    await expectApplied(script, log, 3);
  },
});
