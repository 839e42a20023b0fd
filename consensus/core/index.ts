export { concatBytes } from "../../runtime/index.js";
export { defaultReplicaConfig, resolveReplicaConfig, type ReplicaConfig } from "./config.js";
export { MemberHistory } from "./member-history.js";
export {
  checkMembers,
  decodeMembers,
  encodeMembers,
  firstMemberList,
  isSameList,
  isSameServer,
} from "./member-list.js";
export { MAX_SERVER_ID, packMembers, unpackMembers, voterIds } from "./member-list.js";
export type { Member, MemberList, MembersView } from "./member-list.js";
export { Members } from "./members.js";
export { BadMessageError, MembersBusyError, RefusedMessageError } from "./errors.js";
export * from "./messages.js";
export { committedIndex, jointCommittedIndex, jointVoteResult, voteResult, type VoteResult } from "./quorum.js";
export { isPaged, lengthOf, pagedOut } from "./paged-entries.js";
export { Progress } from "./progress.js";
export { ReadRounds } from "./reads.js";
export { entryOf, snapshotOf, storedOf } from "./stored-entries.js";
export type { Protocol } from "./protocol.js";
export { ServerCore } from "./server-core.js";
export { Window, type InflightRequest } from "./window.js";
export { chunkAt, IncomingSnapshot, type Chunk } from "./snapshots.js";
export { ServerState } from "./server-state.js";
export * from "./types.js";
export { HeadAt } from "./server-state.js";
