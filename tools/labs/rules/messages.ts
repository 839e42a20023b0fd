// The messages of the Raft paper's Figures 2 and 13 as the lab tester's rule tests use them: with the paper's names,
// and with indexes from 1.

export interface Entry {
  readonly term: number;
  readonly command: unknown;
}

export interface RequestVote {
  readonly rpc: "RequestVote";
  readonly term: number;
  readonly candidateId: number;
  readonly lastLogIndex: number;
  readonly lastLogTerm: number;
}

export interface AppendEntries {
  readonly rpc: "AppendEntries";
  readonly term: number;
  readonly leaderId: number;
  readonly prevLogIndex: number;
  readonly prevLogTerm: number;
  readonly entries: readonly Entry[];
  readonly leaderCommit: number;
}

export interface InstallSnapshot {
  readonly rpc: "InstallSnapshot";
  readonly term: number;
  readonly leaderId: number;
  readonly lastIncludedIndex: number;
  readonly lastIncludedTerm: number;
  readonly data: Uint8Array;
}

export type Request = RequestVote | AppendEntries | InstallSnapshot;

export type Rpc = Request["rpc"];

export interface Reply {
  readonly term: number;
  /** `voteGranted` or `success`. The reply to InstallSnapshot has no such flag, and counts as accepted. */
  readonly isAccepted: boolean;
}

/** A message as the student's code sends it. */
export type Fields = Readonly<Record<string, unknown>>;

/** A log, given by the terms of its entries. By Log Matching, an index and a term determine the command. */
export type Terms = readonly number[];

/** Returns the term at `index`, or 0 for index 0. */
export function termAt(log: Terms, index: number): number {
  return log[index - 1] ?? 0;
}

export function entriesOf(log: Terms): Entry[] {
  return log.map((term, i) => ({ term, command: commandAt(i + 1, term) }));
}

function commandAt(index: number, term: number): string {
  return `command ${index} of term ${term}`;
}

/** Returns `count` entries of one term. */
export function repeat(term: number, count: number): number[] {
  return Array.from({ length: count }, () => term);
}

/**
 * Returns the service's snapshot at `index`. All snapshots have the same size, so a Raft that sends one of them in a
 * single chunk sends each in a single chunk.
 */
export function snapshotAt(index: number): Uint8Array {
  return new TextEncoder().encode(`state ${String(index).padStart(3, "0")}`);
}

/** The inverse of `snapshotAt`. Returns null for any other value. */
export function indexOfSnapshot(bytes: unknown): number | null {
  if (!(bytes instanceof Uint8Array)) return null;
  const [, digits] = /^state (\d{3})$/.exec(new TextDecoder().decode(bytes)) ?? [];
  return digits === undefined ? null : Number(digits);
}

/** Returns the highest index that the receiver of an accepted request shares with its sender. */
export function lastIndexOf(request: AppendEntries | InstallSnapshot): number {
  return request.rpc === "AppendEntries" ? request.prevLogIndex + request.entries.length : request.lastIncludedIndex;
}
