// The steps and checks that many of the lab tester's rule tests (see rule.ts) share. A `Script` is one test case: a
// server of the student's Raft, whose peers the test plays. A log is written as the terms of its entries.
// `script.check` reports a violation of the rule under test, and `script.require` a failed setup.
import { describeData } from "../../../sim/describe.js";
import { APPLY_MS } from "./calibrate.js";
import {
  type AppendEntries,
  entriesOf,
  type Entry,
  indexOfSnapshot,
  type InstallSnapshot,
  type Request,
  type RequestVote,
  snapshotAt,
  termAt,
  type Terms,
} from "./messages.js";
import { ELECTION_LIMIT_MS, type Replica } from "./replica.js";
import { type Answer, type Call, RuleViolation, type Script, type Statement } from "./script.js";
import { describeLog } from "./transcript.js";

/** The pause between repeated requests. It is shorter than any workable election timeout. */
const REPEAT_MS = 25;
/** The time that a server gets to act on a reply. It may do so on a timer. */
export const REACTION_MS = 200;
/**
 * The time that a leader gets to send what it has just appended. It is too short for the leader to step down for lack
 * of replies.
 */
export const SEND_MS = 20;
/** A test adds this to a term to get one that the server cannot reach through its own elections during the case. */
export const FAR_AHEAD = 20;
/** Messages shorten a command to this many characters. */
const SHOWN_COMMAND_LENGTH = 40;

/** The peer that plays the leader. */
export const leaderOf = (script: Script): number => script.peers[0]!;

/** Returns a term that is newer than the server's, even if the server starts an election before the request arrives. */
export const newTerm = (script: Script): number => script.term + 2;

/** Returns the request of a candidate that has this log. */
export function voteRequest(candidateId: number, term: number, log: Terms = []): RequestVote {
  return { rpc: "RequestVote", term, candidateId, lastLogIndex: log.length, lastLogTerm: termAt(log, log.length) };
}

export interface Slice {
  /** The request carries the entries after this index. Default: 0. */
  readonly after?: number;
  /** The index of its last entry. Default: the end of the log. */
  readonly upTo?: number;
  /** Its leaderCommit. Default: 0. */
  readonly commit?: number;
}

/** Returns the request of a leader that has this log. Without a log it is a heartbeat. */
export function appendRequest(script: Script, term: number, log: Terms = [], slice: Slice = {}): AppendEntries {
  const { after = 0, upTo = log.length, commit = 0 } = slice;
  return {
    rpc: "AppendEntries",
    term,
    leaderId: leaderOf(script),
    prevLogIndex: after,
    prevLogTerm: termAt(log, after),
    entries: entriesOf(log).slice(after, upTo),
    leaderCommit: commit,
  };
}

/** Returns the request of a leader whose snapshot covers this log up to `index`. */
export function snapshotRequest(script: Script, term: number, log: Terms, index = log.length): InstallSnapshot {
  return {
    rpc: "InstallSnapshot",
    term,
    leaderId: leaderOf(script),
    lastIncludedIndex: index,
    lastIncludedTerm: termAt(log, index),
    data: snapshotAt(index),
  };
}

export function append(script: Script, term: number, log?: Terms, slice?: Slice): Promise<Answer> {
  return script.send(appendRequest(script, term, log, slice));
}

/** Gives the server a log as a step of the setup, from a leader of `term`. */
export async function load(script: Script, term: number, log: Terms, slice?: Slice): Promise<Answer> {
  const answer = await append(script, term, log, slice);
  script.require(answer.isAccepted, `${script.name} refused entries that follow its log`);
  return answer;
}

/**
 * Gives a log to a peer's twin: the instance of the student's Raft that answers for that peer. The request names the
 * server under test as its sender, because that server will be the twin's leader.
 */
export async function loadTwin(script: Script, peer: number, log: Terms): Promise<void> {
  const request = { ...appendRequest(script, log.at(-1) ?? 1, log), leaderId: script.me };
  script.require((await script.send(request, peer)).isAccepted, `S${peer} refused entries that follow its log`);
  script.transcript.note(`S${peer} has the log ${describeLog(log)}`);
}

/**
 * Sends a heartbeat of `term` to a peer's twin. The server under test learns of that term only when the twin replies to
 * it.
 */
export function raiseTermOfPeer(script: Script, peer: number, term: number): Promise<Answer> {
  return script.send(appendRequest(script, term), peer);
}

/** Returns the first request for a vote in a term above `term`, among `script.calls` from index `firstCall` on. */
export function voteRequestAfter(script: Script, term: number, firstCall = 0): Call<RequestVote> | undefined {
  const isNewer = ({ request }: Call): boolean => request.rpc === "RequestVote" && request.term > term;
  return script.calls.slice(firstCall).find(isNewer) as Call<RequestVote> | undefined;
}

/**
 * Waits for the server's next election, and returns its first request. A test does so before it asks for a vote,
 * because a server with leader stickiness (§6) ignores candidates while it knows a leader.
 */
export async function campaign(script: Script): Promise<Call<RequestVote>> {
  const { term } = script;
  const firstCall = script.calls.length;
  const hasBegun = await script.until(ELECTION_LIMIT_MS, () => voteRequestAfter(script, term, firstCall) !== undefined);
  script.require(hasBegun, `${script.name} started no election in 5 s without a leader`);
  const call = voteRequestAfter(script, term, firstCall)!;
  script.transcript.note(`${script.name} times out and requests votes in term ${call.request.term}`);
  return call;
}

/**
 * Sends a request again and again for 5 s. Returns the server's request for a vote if it starts an election meanwhile.
 */
async function electionDespite(script: Script, request: Request): Promise<Call | undefined> {
  await script.send(request);
  const { term } = script;
  const firstCall = script.calls.length;
  for (let ms = 0; ms < ELECTION_LIMIT_MS; ms += REPEAT_MS) {
    await script.sleep(REPEAT_MS);
    const election = voteRequestAfter(script, term, firstCall);
    if (election) return election;
    await script.send(request);
  }
  return undefined;
}

/** Checks that a request resets the election timer. `what` describes the request. */
export async function expectTimerReset(script: Script, request: Request, what: string): Promise<void> {
  const election = await electionDespite(script, request);
  script.check(
    !election,
    `${script.name} started an election, although it got ${what} every ${REPEAT_MS} ms`,
    election,
  );
  // A server without any timer must not pass.
  await campaign(script);
}

export async function expectNoTimerReset(script: Script, request: Request, what: string): Promise<void> {
  const election = await electionDespite(script, request);
  script.check(election !== undefined, `${script.name} started no election in 5 s, in which it got only ${what}`);
}

/** Checks that the server has adopted `term`, and does not act as a leader in it. */
export async function expectFollower(script: Script, term: number): Promise<void> {
  const { name } = script;
  await script.until(REACTION_MS, () => script.term >= term);
  script.check(script.term >= term, `${name} is in term ${script.term} after a message of term ${term}`);
  script.check(!script.isLeader, `${name} claims to lead term ${script.term}, in which it was not elected`);
  await script.sleep(APPLY_MS);
  const call = script.calls.find(({ request }) => request.rpc !== "RequestVote" && request.term >= term);
  script.check(!call, `${name} sent ${call?.request.rpc} in term ${call?.request.term}, which it does not lead`, call);
}

/** Checks that a candidate which gets a request from the leader of its term no longer counts its votes. */
export async function expectToYield(script: Script, requestIn: (term: number) => Request): Promise<void> {
  script.voters = () => "hold";
  const { term } = (await campaign(script)).request;
  await script.send(requestIn(term));
  await script.release(script.held);
  const leads = await script.until(REACTION_MS, () => script.isLeader);
  script.check(!leads, `${script.name} heard from the leader of term ${term}, and then became a leader itself`);
}

/** Checks with a probe, which is an AppendEntries without entries, that the server has the last entry of `log`. */
export async function expectEntry(script: Script, log: Terms): Promise<void> {
  const { isAccepted } = await append(script, newTerm(script), log, { after: log.length });
  script.check(
    isAccepted,
    `${script.name} should have index ${log.length} of term ${log.at(-1)}, but refused a request that follows it`,
  );
}

/** Checks that the server's log ends like `log`, by what it claims in its next election. */
export async function expectLastEntry(script: Script, log: Terms): Promise<void> {
  const call = await campaign(script);
  const { lastLogIndex, lastLogTerm } = call.request;
  const term = termAt(log, log.length);
  script.check(
    lastLogIndex === log.length && lastLogTerm === term,
    `${script.name}'s log should end at index ${log.length} of term ${term}, but its RequestVote says index ${lastLogIndex} of term ${lastLogTerm}`,
    call,
  );
}

export async function expectLog(script: Script, log: Terms): Promise<void> {
  await expectEntry(script, log);
  await expectLastEntry(script, log);
}

/**
 * Checks that the server applies `log` up to `index`, and no further. Afterwards it may be a candidate of a later term.
 */
export async function expectApplied(script: Script, log: Terms, index: number): Promise<void> {
  await script.until(ELECTION_LIMIT_MS, () => script.server.appliedIndex >= index);
  await expectAppliedAtMost(script, log, index);
  const { appliedIndex } = script.server;
  script.check(appliedIndex === index, `index ${index} is committed, but ${describeApplied(script.server)}`);
}

/** Checks that the server applies nothing beyond `index`, and that what it has applied matches `log`, in order. */
export async function expectAppliedAtMost(script: Script, log: Terms, index: number): Promise<void> {
  await script.sleep(APPLY_MS);
  const excess = script.server.applied.find((msg) => msg.index > index);
  const known = index === 0 ? "no entry is" : `only entries up to index ${index} are`;
  script.check(!excess, `${script.name} applied index ${excess?.index}, but ${known} known to be committed`);
  checkOrder(script, script.server, entriesOf(log));
}

export function describeApplied({ me, appliedIndex }: Replica): string {
  return appliedIndex === 0 ? `S${me} has applied nothing` : `S${me} has applied only up to index ${appliedIndex}`;
}

/**
 * Checks that a server has applied each entry once, in order, and with the content that it has in `entries`. An entry
 * that is undefined there, such as a leader's no-op, may have any content.
 *
 * A wrong content violates the rule under test. So does a wrong order, unless the caller names another `orderRule`.
 */
export function checkOrder(
  script: Script,
  server: Replica,
  entries: readonly (Entry | undefined)[],
  orderRule?: Statement,
): void {
  const name = `S${server.me}`;
  const checkInOrder = (holds: boolean, message: string): void => {
    if (!holds) throw new RuleViolation(message, orderRule);
  };

  let position = server.restoredIndex;
  for (const msg of server.applied) {
    const { index } = msg;
    const entry = entries[index - 1];
    if (msg.type === "snapshot") {
      // A server may begin with its stored snapshot, although the service has restored that already.
      const isStored = msg === server.applied[0] && index === position;
      checkInOrder(
        index > position || isStored,
        `${name} applied a snapshot at index ${index} after index ${position}`,
      );
      script.check(
        indexOfSnapshot(msg.snapshot) === index,
        `${name} applied other bytes than those of the snapshot at index ${index}`,
      );
    } else {
      checkInOrder(index === position + 1, `${name} applied index ${index} when index ${position + 1} was next`);
      const command = describeData(msg.command, SHOWN_COMMAND_LENGTH);
      script.check(
        !entry || msg.command === entry.command,
        `${name} applied ${command} at index ${index}, which holds "${String(entry?.command)}"`,
      );
    }
    script.check(
      !entry || msg.term === entry.term,
      `${name} applied index ${index} with term ${msg.term}, but the entry has term ${entry?.term}`,
    );
    position = index;
  }
}

/** Restarts the server with what it had stored when it sent `message`, and checks that it knows `term`. */
export async function expectTermAfterRestart(script: Script, message: Answer | Call, term: number): Promise<void> {
  script.restart(message.disk);
  // A server may load its state asynchronously, so the test asks it instead of reading getState(). The request has an
  // older term, because one of `term` would teach that term to a server which has forgotten it.
  const reply = await append(script, term - 1);
  script.check(
    reply.term >= term,
    `${script.name} sent a message of term ${term}, and was in term ${reply.term} after a restart`,
  );
}
