// Steps and checks for those of the lab tester's rule tests (rule.ts) in which the student's server leads. Its
// followers are "twins": other instances of the student's Raft, whose timers are paused.

import { APPLY_MS } from "./calibrate.js";
import { entriesOf, type Entry, lastIndexOf, type Terms } from "./messages.js";
import { ELECTION_LIMIT_MS } from "./replica.js";
import type { Script, Statement } from "./script.js";
import { checkOrder, describeApplied } from "./steps.js";
import { describeRange } from "./transcript.js";

/** Long enough for a leader that sends or steps back by one entry per heartbeat. */
const REPLICATION_LIMIT_MS = 20_000;

/** Whatever a leader sends or commits, each server is responsible for the order on its own applyCh. */
const APPLY_ORDER: Statement = {
  place: "Figure 2, rules for all servers; Figure 13, step 8",
  says: "Each server sends entries and snapshots to applyCh in the order of their indexes. If it defers one, as with a timer, later ones must wait for it.",
};

/**
 * Lets the server win its next election. `log` is what it has by then, and `followers` decides whether each of its
 * calls as leader is answered, held or lost.
 */
export async function elect(script: Script, followers: Script["followers"], log: Terms = []): Promise<Leadership> {
  script.voters = () => "answer";
  script.followers = followers;
  const isElected = await script.until(ELECTION_LIMIT_MS, () => script.isLeader);
  script.require(isElected, `${script.name} did not become the leader in 5 s, although all peers grant their votes`);
  script.voters = () => "lose";
  script.transcript.elected(script.me, script.term);
  return new Leadership(script, log);
}

/** Lets these peers answer, and loses the calls to all others. */
export function only(...peers: number[]): Script["followers"] {
  return (peer) => (peers.includes(peer) ? "answer" : "lose");
}

/**
 * One term in which the server under test leads. A leader may add a no-op, so indexes come from start(), and commits
 * are compared with the replies that the leader has received. A leader without a majority may also step down.
 */
export class Leadership {
  readonly term: number;
  /** The entries that the test knows, by index - 1. */
  readonly entries: (Entry | undefined)[];
  readonly #script: Script;
  readonly #appliedBefore: number;
  #commands = 0;

  constructor(script: Script, log: Terms) {
    this.term = script.term;
    this.entries = entriesOf(log);
    this.#script = script;
    this.#appliedBefore = script.server.appliedIndex;
  }

  /** Starts commands, and returns the index of the last. */
  startCommands(count: number): number {
    const { server, name, transcript } = this.#script;
    let last = 0;
    for (let i = 0; i < count; i++) {
      const command = `new command ${++this.#commands} of term ${this.term}`;
      const { index, isLeader } = server.raft.start(command);
      this.#script.require(isLeader, `${name} was elected in term ${this.term}, but start() returned isLeader: false`);
      this.entries[index - 1] = { term: this.term, command };
      last = index;
    }
    transcript.note(`start() on ${name} returns ${describeRange(last - count + 1, last)}`);
    return last;
  }

  /** Returns the highest index that `peer` has confirmed to the leader in this term. */
  confirmedBy(peer: number): number {
    let confirmed = 0;
    for (const { to, request, reply } of this.#script.calls) {
      if (to !== peer || request.rpc === "RequestVote" || request.term !== this.term) continue;
      if (reply?.isAccepted && reply.term === this.term) confirmed = Math.max(confirmed, lastIndexOf(request));
    }
    return confirmed;
  }

  /** The highest index that a majority is known to store, counting the leader. */
  get majorityIndex(): number {
    const { peers, size } = this.#script;
    return peers.map((peer) => this.confirmedBy(peer)).toSorted((a, b) => b - a)[Math.floor(size / 2) - 1]!;
  }

  /** Checks that the leader brings these peers up to `index`. */
  async expectReplicated(index: number, peers = this.#script.peers): Promise<void> {
    const script = this.#script;
    const findLaggard = (): number | undefined => peers.find((peer) => this.confirmedBy(peer) < index);
    await script.until(REPLICATION_LIMIT_MS, () => findLaggard() === undefined);
    const laggard = findLaggard();
    if (laggard !== undefined) script.transcript.keepOnly(laggard);
    script.check(
      laggard === undefined,
      `S${laggard} answers every call, but has not accepted index ${index} after ${REPLICATION_LIMIT_MS / 1000} s`,
    );
  }

  /** Checks that the leader applies its log up to `index`. */
  async expectCommit(index: number): Promise<void> {
    const script = this.#script;
    const { server } = script;
    await script.until(REPLICATION_LIMIT_MS, () => server.appliedIndex >= index);
    script.check(
      server.appliedIndex >= index,
      `${describeApplied(server)}, not index ${index}; ${this.#describeProgress()}`,
      // The leader may be waiting for these replies.
      ...script.peers.map((peer) => script.held.findLast(({ to }) => to === peer)),
    );
    checkOrder(script, server, this.entries, APPLY_ORDER);
  }

  /** Checks that the leader applies no more than a majority has confirmed. */
  async expectNoEarlyCommit(): Promise<void> {
    const script = this.#script;
    await script.sleep(APPLY_MS);
    const { appliedIndex } = script.server;
    script.check(
      appliedIndex <= Math.max(this.majorityIndex, this.#appliedBefore),
      `${script.name} applied index ${appliedIndex} without a majority of ${script.size} servers; ${this.#describeProgress()}`,
    );
  }

  /** Lets the twins' clocks run, and checks that they apply the leader's log up to `index`. */
  async expectFollowersToApply(index: number): Promise<void> {
    const script = this.#script;
    await this.expectReplicated(index);
    const twins = script.peers.map((peer) => script.twin(peer));
    for (const twin of twins) twin.resumeTimers();
    await script.until(ELECTION_LIMIT_MS, () => twins.every((twin) => twin.appliedIndex >= index));
    for (const twin of twins) {
      // The order is checked first. A snapshot that is applied too late lowers appliedIndex, so the next check would
      // blame the wrong rule.
      checkOrder(script, twin, this.entries, APPLY_ORDER);
      script.check(twin.appliedIndex >= index, `all servers store index ${index}, but ${describeApplied(twin)}`);
    }
  }

  #describeProgress(): string {
    const progress = this.#script.peers.map((peer) => `S${peer}: ${this.confirmedBy(peer) || "none"}`);
    return `the last indexes that its peers have confirmed in term ${this.term} are ${progress.join(", ")}`;
  }
}
