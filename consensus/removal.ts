// How a server learns that it was removed from the cluster. The leader stops replicating to it at once, so the removal
// never reaches its own log. While a server knows no leader, it therefore asks the members that it knows for their
// committed list.
import { isCount } from "../runtime/index.js";
import { packMembers, unpackMembers, type MemberList, type ReplicaState } from "./core/index.js";
import type { MemberCalls } from "./member-calls.js";
import type { MemberEnds } from "./member-ends.js";

export const MEMBERS_METHOD = "Members";

/**
 * The reply to `MEMBERS_METHOD`: the commit index and the list that holds there, or no list if it has never changed.
 */
export function reportMembers({ commitIndex, memberHistory }: ReplicaState): readonly unknown[] {
  const list = memberHistory.at(commitIndex);
  return list.generation === 0 ? [commitIndex] : [commitIndex, packMembers(list)];
}

/** Returns the function to call whenever a timer of the core has fired. */
export function removalPoll(
  state: ReplicaState,
  ends: MemberEnds,
  service: string,
  intervalMs: number,
  calls: MemberCalls,
): (now: number) => void {
  let nextAt = -Infinity;
  return (now) => {
    const { leader, me, members } = state;
    // Do not poll if the members are fixed: there are no endpoints but the first peers', and no change has happened.
    // That is so in MIT's labs, whose tests count messages.
    if (leader !== null || now < nextAt || !(ends.isOpen || members.list.generation > 0)) return;
    nextAt = now + intervalMs;
    for (const { id } of members.list.members) if (id !== me) void ask(id);
  };

  async function ask(id: number): Promise<void> {
    let report: readonly [MemberList, number];
    try {
      const reply = await ends.get(id)?.call(`${service}.${MEMBERS_METHOD}`, []);
      if (!Array.isArray(reply) || reply.length < 2) return;
      const [commitIndex, members] = reply as unknown[];
      if (!isCount(commitIndex)) return;
      report = [unpackMembers(members), commitIndex];
    } catch {
      // A server of cluster version 1 lacks the method, and a malformed reply counts as a lost one.
      return;
    }
    calls.hear(...report);
  }
}
