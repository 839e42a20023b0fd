// Membership changes in Multi-Paxos, by a stop sign (Lamport, Malkhi and Zhou, "Reconfiguring a State Machine"). An
// instance belongs to the members that were chosen before it, and a ballot serves one list of members:
//
// 1. The leader proposes an entry of members when everything before it is chosen, and proposes nothing behind it.
// 2. When the entry is chosen, phase 1 runs again with the new members.
// 3. An acceptor refuses a proposer that has not learned the acceptor's newest members: see `decidePromise`.
//
// Raft's rule, to use members as soon as they are in the log, is unsafe here. A Paxos proposer may win with a short
// log, so it could get the promises of an old majority and overwrite a value that a newer majority has chosen.
import { Internal } from "../../runtime/index.js";
import { EntryType } from "../../consensus/core/index.js";
import { propose, sendAccepts, sendHeartbeat } from "./leader.js";
import { prepare } from "./prepare.js";
import type { PaxosState } from "./state.js";

/** Reserves the next instance for an entry of members. The leader accepts no command from now on. */
export function proposeMembers(state: PaxosState, data: Uint8Array): void {
  // `stopAt` is the instance of the stop sign. `heldMembers` keeps its value until all earlier instances are chosen.
  state.stopAt = state.log.lastIndex + 1;
  state.heldMembers = data;
  continueChange(state);
}

/**
 * Takes the next step of a change of members. It must run whenever the commit index of a proposer may have advanced.
 */
export function continueChange(state: PaxosState): void {
  if (state.role === "follower") return;
  // Other members have been chosen since this server began its campaign.
  if (state.membersIndex !== state.campaignMembersIndex) return restartCampaign(state);
  if (state.heldMembers === null || state.commitIndex < state.stopAt - 1) return;
  propose(state, EntryType.members, [state.heldMembers]);
  state.heldMembers = null;
  for (const acceptor of state.followers) sendAccepts(state, acceptor);
}

/** Gives up the ballot, because its promises are those of earlier members. */
function restartCampaign(state: PaxosState): void {
  const wasLeader = state.isLeader();
  // The acceptors voted for the entry in this ballot, so one last heartbeat in it saves each of them a Learn request.
  for (const acceptor of state.followers) sendHeartbeat(state, acceptor);
  state[Internal.electionReason] = "membership";
  // An earlier leader may have proposed this server's removal, which phase 1 then found.
  if (wasLeader && state.isVoter) return prepare(state);
  state.becomeFollower(state.term, null);
  state.resetElectionTimer();
}
