// The first step of the lab tester's rule tests (rule.ts): a run without faults, in which a student's Raft shows how it
// writes its messages. It checks nothing: if a step does not succeed, the run ends early, and a rule test finds the
// reason.
import type { Lab } from "../lab.js";
import { type Fields, snapshotAt } from "./messages.js";
import { type Level, Names } from "./names.js";
import { askNewVoter, ELECTION_LIMIT_MS, LATENCY_MS, newVoter, type Outgoing, Replica, until } from "./replica.js";
import { recorded, type Transcript } from "./transcript.js";

export const SIZE = 3;
/** Only this server's clock runs, so it becomes the leader. */
export const LEADER = 2;
export const FOLLOWER = 0;
/** In a run with snapshots, this follower misses the entries that the snapshot replaces. */
export const LAGGARD = 1;

const COMMANDS = 3;
/** So many that even a Raft which keeps a few entries behind its snapshot must send the snapshot. */
const MISSED_COMMANDS = 30;
const STEP_LIMIT_MS = 2000;

export interface Exchange extends Outgoing {
  reply?: Fields;
}

export class CalmRun {
  readonly names: Names;
  /** The term of a new server. */
  readonly firstTerm: number;
  /** The leader's calls, without the lost ones. */
  readonly exchanges: Exchange[] = [];
  /** The index that start() has returned for each command. */
  readonly commands = new Map<unknown, number>();
  /** Whether the leader has applied all commands, and has then called its followers again. */
  isCommitted = false;
  /** The follower's RequestVote at the end of the run, when it has all entries. */
  lastVoteRequest: Outgoing | undefined;
  readonly #lab: Lab;
  readonly #transcript: Transcript;
  readonly #leader: Replica;
  readonly #followers: readonly Replica[];
  #reachable = [FOLLOWER, LAGGARD];

  /** @throws Unreadable if the solution lacks a handler. */
  constructor(lab: Lab, level: Level, transcript: Transcript) {
    this.#lab = lab;
    this.#transcript = transcript;
    const follower = newVoter(lab, { me: FOLLOWER, size: SIZE, onCall: (call) => this.#onFollowerCall(call) });
    this.names = new Names(follower.raft.service, lab.subject.paperNames ?? {}, level);
    this.firstTerm = follower.raft.getState().term;
    this.#followers = [follower, newVoter(lab, { me: LAGGARD, size: SIZE })];
    this.#leader = new Replica(lab, { me: LEADER, size: SIZE, onCall: (call) => this.#onLeaderCall(call) });
  }

  async play(): Promise<void> {
    const { level } = this.names;
    const isElected = await until(this.#lab, ELECTION_LIMIT_MS, () => this.#leader.raft.getState().isLeader);
    if (isElected && (await this.#heartbeats()) && level !== "elections") {
      this.isCommitted = (await this.#commit(COMMANDS)) && (level === "log" || (await this.#sendSnapshot()));
    }
    this.#leader.stop();
    if (this.isCommitted) {
      // Lets the follower's clock run, so that it times out and sends a RequestVote.
      this.#followers[FOLLOWER]!.resumeTimers();
      await until(this.#lab, ELECTION_LIMIT_MS, () => this.lastVoteRequest !== undefined);
    }
    for (const follower of this.#followers) follower.stop();
  }

  /** Waits until each reachable follower has answered two more calls. */
  #heartbeats(): Promise<boolean> {
    const before = this.exchanges.length;
    const answered = (peer: number): Exchange[] =>
      this.exchanges.slice(before).filter(({ to, reply }) => to === peer && reply !== undefined);
    return until(this.#lab, STEP_LIMIT_MS, () => this.#reachable.every((peer) => answered(peer).length >= 2));
  }

  async #commit(count: number): Promise<boolean> {
    const leader = this.#leader;
    let command = "";
    for (let i = 0; i < count; i++) {
      command = `command ${this.commands.size + 1}`;
      this.#transcript.note(`the test calls start("${command}") on S${LEADER}`);
      const { index, isLeader } = leader.raft.start(command);
      if (!isLeader) return false;
      this.commands.set(command, index);
    }
    const isApplied = (): boolean => leader.applied.some((msg) => msg.type === "command" && msg.command === command);
    return (await until(this.#lab, ELECTION_LIMIT_MS, isApplied)) && this.#heartbeats();
  }

  async #sendSnapshot(): Promise<boolean> {
    this.#reachable = [FOLLOWER];
    if (!(await this.#commit(MISSED_COMMANDS))) return false;
    const index = this.#leader.appliedIndex;
    this.#transcript.note(`the test calls snapshot(${index}) on S${LEADER}`);
    this.#leader.raft.snapshot(index, snapshotAt(index));
    await this.#heartbeats();
    this.#reachable = [FOLLOWER, LAGGARD];
    const method = this.names.methodOf("InstallSnapshot");
    await until(this.#lab, ELECTION_LIMIT_MS, () => this.exchanges.some((call) => call.method === method));
    await this.#heartbeats();
    return true;
  }

  #onLeaderCall(call: Exchange): void {
    const isLost = !this.#reachable.includes(call.to);
    const record = this.#transcript.message(LEADER, call.to, call, isLost ? "lost" : "no reply");
    if (isLost) return call.lose();
    this.exchanges.push(call);
    void this.#lab.spawn(async () => {
      await this.#lab.clock.sleep(LATENCY_MS);
      call.reply = await recorded(this.#followers[call.to]!.handle(call.method, call.args), record);
      call.answer(structuredClone(call.reply));
    });
  }

  #onFollowerCall(call: Outgoing): void {
    if (!this.isCommitted) return call.lose();
    if (call.method === this.names.methodOf("RequestVote")) {
      this.lastVoteRequest ??= call;
    } else {
      void this.#lab.spawn(() => this.#answerPreVote(call));
    }
  }

  async #answerPreVote(call: Outgoing): Promise<void> {
    await this.#lab.clock.sleep(LATENCY_MS);
    call.answer(await askNewVoter(this.#lab, SIZE, call));
  }
}
