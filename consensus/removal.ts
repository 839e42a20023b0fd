// How a server learns that it was removed from the cluster. The leader stops replicating to it at once, so the removal
// never reaches its own log. While a server knows no leader, it therefore asks the members that it knows for their
// committed list.

import { isCount } from "../runtime/index.js";
import { packMembers, unpackMembers, type MemberList, type ReplicaState } from "./core/index.js";
import type { MemberEnds } from "./member-ends.js";

export const MEMBERS_METHOD = "Members";

/**
 * Returns the reply to `MEMBERS_METHOD`: the commit index, and the member list as of that index. The list is left out
 * if the members have never changed, which its generation 0 shows.
 */
export function reportMembers({ commitIndex, memberHistory }: ReplicaState): readonly unknown[] {
  const committedList = memberHistory.at(commitIndex);
  return committedList.generation === 0 ? [commitIndex] : [commitIndex, packMembers(committedList)];
}

interface MembersReport {
  readonly list: MemberList;
  readonly commitIndex: number;
}

/** The inverse of `reportMembers`. Returns null if the reply has no list. Throws if the list is malformed. */
function parseReport(reply: unknown): MembersReport | null {
  if (!Array.isArray(reply) || reply.length < 2) return null;
  const [commitIndex, members] = reply as unknown[];
  return isCount(commitIndex) ? { list: unpackMembers(members), commitIndex } : null;
}

interface RemovalPollOptions {
  readonly state: ReplicaState;
  readonly ends: MemberEnds;
  /** The name of the engine's RPC service, such as "Raft". */
  readonly serviceName: string;
  /** The least time between two polls. */
  readonly intervalMs: number;
  /** Receives each reported list, and decides whether it proves that this server was removed. */
  readonly onReport: (list: MemberList, commitIndex: number) => void;
}

/**
 * Returns a function that asks the other members for their committed list, if this server knows no leader and a poll is
 * due. The driver calls it whenever the core's timer has fired.
 */
export function removalPoll(options: RemovalPollOptions): (now: number) => void {
  const { state, ends, serviceName, intervalMs, onReport } = options;

  async function ask(id: number): Promise<void> {
    let report: MembersReport | null;
    try {
      report = parseReport(await ends.get(id)?.call(`${serviceName}.${MEMBERS_METHOD}`, []));
    } catch {
      // Ignore a failed call and a malformed reply, because the next poll asks again.
      return;
    }
    if (report !== null) onReport(report.list, report.commitIndex);
  }

  let nextAt = -Infinity;
  return (now) => {
    const { leader, me, members } = state;
    if (leader !== null || now < nextAt) return;

    // The members are fixed if no endpoints but the first ones can exist, and the log holds no change. Such a cluster
    // must send no poll, because the tests of MIT's labs count the messages.
    const mayHaveChanged = ends.isDynamic || members.list.generation > 0;
    if (!mayHaveChanged) return;

    nextAt = now + intervalMs;
    for (const { id } of members.list.members) if (id !== me) void ask(id);
  };
}
