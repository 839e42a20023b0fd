// The lab tester's extra election tests for the labs 2A and 2C. They set up situations that the course's official tests
// rarely reach, mostly by delaying chosen messages and pausing timers (directed.ts).

import { ELECTION_MS, type Lab, LabError } from "../lab.js";
import { RaftCluster } from "../raft-cluster.js";
import { DirectedCluster } from "./directed.js";

/** Long enough for a server that counts votes on a timer, and for a leader's first heartbeats. */
const SETTLE_MS = 250;

/**
 * Checks that a leader stays without failures, and that a deposed one learns the new term. The official test only warns
 * if terms change without a failure, and tolerates a deposed leader that still claims to lead.
 */
export async function stableLeader(lab: Lab): Promise<void> {
  const cluster = new RaftCluster(lab, { servers: 3 });
  const highestTerm = (): number => Math.max(...cluster.all.map((i) => cluster.raft(i).getState().term));
  await cluster.checkOneLeader();
  const before = highestTerm();
  await lab.sleep(6 * ELECTION_MS);
  // A second server may have timed out before the first heartbeat reached it.
  if (highestTerm() > before + 2) {
    throw new LabError(`the term rose from ${before} to ${highestTerm()} in 6 s without any failure`, "staysLeader");
  }
  const old = await cluster.checkOneLeader();
  cluster.disconnect(old);
  await cluster.checkOneLeader();
  const term = highestTerm();
  cluster.connect(old);
  // A leader with one call in flight per peer may wait 7 s for a call that it made during the partition.
  for (let waited = 0; waited < 8 * ELECTION_MS; waited += SETTLE_MS) {
    await lab.sleep(SETTLE_MS);
    if (cluster.raft(old).getState().term >= term) return;
  }
  throw new LabError(`S${old} has not learned of term ${term}, 8 s after it was reconnected`, "sharesTerm");
}

/**
 * Checks that a bare majority elects a leader, and that one server fewer does not. The official tests never leave a
 * large minority without a leader, and have no cluster of even size.
 */
export async function bareMajority(lab: Lab): Promise<void> {
  for (const servers of [4, 7]) {
    const cluster = new RaftCluster(lab, { servers });
    // The first servers are the missing ones, so that a loop which awaits each peer in turn stalls.
    const minority = cluster.all.slice(-Math.floor(servers / 2));
    cluster.connectOnly(minority);
    await lab.sleep(2 * ELECTION_MS);
    cluster.checkNoLeader();
    cluster.crashAll();

    const next = new RaftCluster(lab, { servers });
    next.connectOnly(next.all.slice(-minority.length - 1));
    await next.checkOneLeader();
    next.crashAll();
  }
}

/** Two candidates of one term cannot reach each other, and ask the third server one after the other. */
export async function twoCandidates(lab: Lab, voterFate: "stays up" | "restarts"): Promise<void> {
  // Server 0 gets the first vote in the last round, because only that round catches a solution that tests `!votedFor`,
  // and so takes a vote for server 0 for no vote.
  for (const first of [1, 2, 0]) {
    const second = (first + 1) % 3;
    const voter = (first + 2) % 3;
    const directed = new DirectedCluster(lab);
    const { cluster, interceptor } = directed;
    interceptor.pause(...cluster.all);
    // Pre-votes pass, because a server sends them before its term rises.
    interceptor.route = (from, to) => (directed.term(from) + directed.term(to) > 0 ? "holdRequest" : "deliver");
    for (const candidate of [first, second]) await directed.run(candidate, () => directed.term(candidate) > 0);

    await meet(lab, directed, first, voter);
    if (voterFate === "restarts") {
      cluster.start1(voter);
      cluster.connect(voter);
    }
    await meet(lab, directed, second, voter);
    const term = directed.term(first);
    if (directed.leads(first) && directed.leads(second) && directed.term(second) === term) {
      throw new LabError(`term ${term} has two leaders: S${first} and S${second}`, "oneLeader");
    }
    interceptor.restore();
    await cluster.checkOneLeader();
    cluster.crashAll();
  }
}

/** Lets only these two servers exchange messages, beginning with those that are held. */
async function meet(lab: Lab, directed: DirectedCluster, candidate: number, voter: number): Promise<void> {
  const { interceptor } = directed;
  const isBetween = (from: number, to: number): boolean => [from, to].every((i) => i === candidate || i === voter);
  interceptor.route = (from, to) => (isBetween(from, to) ? "deliver" : "holdRequest");
  interceptor.release(isBetween);
  // The vote must arrive before the candidate's overdue election timer fires.
  await lab.sleep(1);
  await directed.run(candidate, () => false, SETTLE_MS);
}

/** The votes for a candidate arrive only after it has started another election, which the voters have not heard of. */
export async function staleVotes(lab: Lab): Promise<void> {
  const directed = new DirectedCluster(lab);
  const { cluster, interceptor } = directed;
  const candidate = 0;
  const voters = [1, 2] as const;
  const asked = new Set<number>();
  interceptor.pause(...voters);
  interceptor.route = (from, to) => {
    if (from !== candidate || directed.term(candidate) === 0) return "deliver";
    if (directed.term(candidate) > 1) return "timeOut";
    // A later call in term 1 may be the pre-vote for term 2.
    if (asked.has(to)) return "deliver";
    asked.add(to);
    return "holdReply";
  };
  if (await directed.until(() => directed.term(candidate) > 1, 5 * ELECTION_MS)) {
    await lab.sleep(1);
    interceptor.release((_from, _to, isReply) => isReply);
    await lab.sleep(SETTLE_MS);
    const term = directed.term(candidate);
    if (directed.leads(candidate) && voters.every((voter) => directed.term(voter) < term)) {
      throw new LabError(`S${candidate} leads term ${term}, of which no other server has heard`, "needsMajority");
    }
  }
  interceptor.restore();
  await cluster.checkOneLeader();
}
