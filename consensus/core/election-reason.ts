/**
 * The reasons for which a server starts an election, as the log and the metrics name them:
 *
 * - `timeout`: the election timer has fired, even if early pre-votes had failed before. A Paxos leader that keeps
 *   failing to fetch chosen values from other servers also starts a new ballot for this reason.
 * - `leader_crashed`: a hint said that the leader's process has died (early-election.ts).
 * - `transfer`: the leader has told this server to take over.
 * - `membership`: a Paxos leader needs the promises of the new members.
 */
export const ELECTION_REASONS = ["timeout", "leader_crashed", "transfer", "membership"] as const;

export type ElectionReason = (typeof ELECTION_REASONS)[number];
