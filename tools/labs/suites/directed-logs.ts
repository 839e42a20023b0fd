// The lab tester's extra replication tests for lab 2B. Each delays chosen messages or pauses timers (directed.ts), to
// reach a situation that the course's random tests rarely do.

import { BY_MAJORITY, lostEntryHint, undecided, UP_TO_DATE } from "../reports/causes.js";
import { ELECTION_MS, type Lab, LabError } from "../lab.js";
import { DirectedCluster } from "./directed.js";

/** A deposed leader with many uncommitted entries is the only server whose election timer runs. */
export async function outdatedCandidate(lab: Lab): Promise<void> {
  const directed = new DirectedCluster(lab);
  const { cluster, interceptor } = directed;
  await cluster.one(101, 3, true);
  const old = await cluster.checkOneLeader();
  cluster.disconnect(old);
  for (let command = 201; command <= 210; command++) cluster.start(old, command);
  const index = await cluster.one(102, 2, true);
  const leader = await cluster.checkOneLeader();
  const term = directed.term(leader);
  // The third server, since the numbers 0, 1 and 2 add up to 3.
  const voter = 3 - old - leader;

  interceptor.pause(voter);
  cluster.connectOnly([old, voter]);
  if (await directed.until(() => directed.leads(old) && directed.term(old) > term)) {
    throw new LabError(`S${old} was elected although it lacks the committed entry at index ${index}`, "upToDate", {
      hint: `S${old} has the longer log, but the last entry of S${voter} has the higher term. ${UP_TO_DATE}`,
    });
  }
  interceptor.restore();
  cluster.connectOnly(cluster.all);
  await cluster.one(103, 2, true);
}

/** A follower gets old requests of its leader after a newer one, whose entry is committed. Then it takes over. */
export async function lateAppends(lab: Lab): Promise<void> {
  const directed = new DirectedCluster(lab);
  const { cluster, interceptor } = directed;
  await cluster.one(101, 3, true);
  const leader = await cluster.checkOneLeader();
  const follower = (leader + 1) % 3;
  const other = (leader + 2) % 3;
  // The third server falls behind, so that only the follower can succeed the leader.
  interceptor.pause(other);
  cluster.disconnect(other);
  await cluster.one(102, 2, true);

  interceptor.pause(follower);
  interceptor.route = (from, to) => (from === leader && to === follower ? "timeOut" : "deliver");
  cluster.start(leader, 103);
  await lab.sleep(ELECTION_MS / 5);
  interceptor.route = () => "deliver";
  interceptor.resume(follower);
  const { index, isLeader } = cluster.start(leader, 104);
  const isCommitted = isLeader && (await directed.until(() => cluster.nCommitted(index).command === 104));

  // The leader must get no chance to repair the follower's log.
  interceptor.route = (from) => (from === leader ? "holdRequest" : "deliver");
  interceptor.release();
  await lab.sleep(1);
  cluster.connectOnly([follower, other]);
  interceptor.restore();
  const successor = await cluster.checkOneLeader();
  // The cluster's own start() would report the lost entry first, without knowing the cause.
  const next = cluster.raft(successor).start(105);
  if (isCommitted && next.isLeader && next.index <= index) {
    const message = `a committed entry is lost: index ${index} was applied, but the next leader, S${successor}, puts a new command at index ${next.index}`;
    const truncated = undecided(`S${follower} got older AppendEntries after the one with that entry.`, [
      "A follower must not have truncated its log for them: delete entries only from the first one whose term conflicts with a new entry (Figure 2, steps 3 and 4).",
      BY_MAJORITY,
    ]);
    throw new LabError(message, "keepsCommitted", { hint: successor === follower ? truncated : lostEntryHint(false) });
  }
  await cluster.one(106, 2, true);
}

/** The leader gets the replies for one entry after it has appended a second, which reaches no follower. */
export async function lateReplies(lab: Lab): Promise<void> {
  const { cluster, interceptor } = new DirectedCluster(lab);
  await cluster.one(101, 3, true);
  const leader = await cluster.checkOneLeader();
  // A solution may use one-way messages, in which a follower's reply is a request of its own. Those are held too.
  interceptor.route = (from) => (from === leader ? "holdReply" : "holdRequest");
  cluster.start(leader, 102);
  await lab.sleep(ELECTION_MS / 8);

  interceptor.route = () => "holdRequest";
  const { index, isLeader } = cluster.start(leader, 103);
  interceptor.release((from, _, isReply) => isReply || from !== leader);
  await lab.sleep(ELECTION_MS / 8);
  if (isLeader && cluster.nCommitted(index).command === 103) {
    throw new LabError(`S${leader} applied index ${index}, which no follower has received`, "byMajority", {
      hint: undecided("The replies for the entry before it arrived after the log had grown.", [
        "After a successful reply, set matchIndex to the request's prevLogIndex + entries.length, not to the end of the current log.",
        BY_MAJORITY,
      ]),
    });
  }
  interceptor.restore();
  await cluster.one(104, 3, true);
}
