// The lab tester's cluster for the Raft labs 2A to 2D. Method names such as `one`, `start1` and `nCommitted` are those
// of the Go tester of MIT 6.824. As there, `start1` and `crash1` start and kill one server, while `start` is Raft's
// call that proposes a command. The second argument of a `LabError` names the violated guarantee (guarantees.ts).

import type { Network } from "../../labrpc/internal.js";
import type { ApplyMsg } from "../../consensus/index.js";
import { CommitRecord, isAboutContent, snapshotHint, encodeSnapshot, type Value } from "./checks/commit-record.js";
import type { Raft } from "./contract.js";
import type { Interceptor } from "./clusters/interceptor.js";
import type { Journal } from "./journal/journal.js";
import { largest, type Stored } from "./checks/kv-checks.js";
import { type Lab, LabError, type Meter } from "./lab.js";
import { ServiceCluster, type Node, type NodeContext } from "./clusters/service-cluster.js";

/** In snapshot mode each server takes a snapshot at indices 9, 19, 29 ... */
export const SNAPSHOT_INTERVAL = 10;

export interface RaftClusterOptions {
  servers: number;
  /** Requests and replies get lost. Default: a reliable network. */
  unreliable?: boolean;
  /** Take snapshots while applying, and start from the persisted one. Default: no snapshots at all. */
  snapshots?: boolean;
  /** Lets a directed scenario delay the servers' messages and timers. */
  interceptor?: Interceptor;
}

const NOT_LEADING = { index: -1, term: 0, isLeader: false } as const;

/**
 * The labs' cluster of bare Raft servers, or of Multi-Paxos servers with the same interface. Each runs under a test
 * service that checks every message applied. All servers run and are connected at first; calls to servers that are down
 * or cut off take up to 7 s, so that a server which waits for its peers one after the other stalls.
 */
export class RaftCluster implements Meter {
  readonly servers: number;
  readonly #lab: Lab;
  readonly #snapshots: boolean;
  readonly #record: CommitRecord;
  readonly #appliers: Promise<void>[] = [];
  readonly #cluster: ServiceCluster<Node>;
  readonly #interceptor: Interceptor | undefined;
  readonly #journal: Journal | null;

  constructor(lab: Lab, options: RaftClusterOptions) {
    this.servers = options.servers;
    this.#lab = lab;
    this.#snapshots = options.snapshots ?? false;
    this.#interceptor = options.interceptor;
    this.#record = new CommitRecord(this.servers, lab.subject);
    this.#cluster = new ServiceCluster(lab.runtime, this.servers, (context) => this.#startNode(context));
    this.net.reliable(!options.unreliable);
    this.net.longDelays(true);
    lab.addMeter(this);
    this.#journal = lab.watch(this.#cluster, this.servers);
    if (this.#journal !== null) {
      // This cluster reads each applyCh itself, so the journal learns of every message on it.
      this.#journal.consumesApplyCh = true;
      this.#interceptor?.report(this.net, this.#journal);
    }
  }

  get net(): Network {
    return this.#cluster.network;
  }

  /** The numbers of the servers. */
  get all(): number[] {
    return this.#cluster.all;
  }

  // ---- servers and links

  /** (Re)starts server i from what it left on disk. Does not connect it. */
  start1(i: number): void {
    this.crash1(i);
    this.#cluster.start(i);
  }

  #startNode({ servers: peers, me, persister }: NodeContext): Node {
    // The service loads its snapshot before Raft exists: what Raft then delivers must continue right after it.
    const snapshot = this.#snapshots ? persister.readSnapshot() : null;
    const problem = this.#record.begin(me, snapshot);
    this.#failOn(problem);

    const onFailure = (error: Error): void => this.#lab.fail(error);
    const environment = this.#interceptor?.wrap(me, peers) ?? { peers, runtime: this.#lab.runtime };
    const raft = this.#lab.subject.make({ ...environment, me, persister, onFailure });
    this.#appliers.push(this.#lab.spawn(() => this.#consumeApplyCh(me, raft)));
    return { raft, kill: () => raft.kill() };
  }

  /** Kills server i; its disk stays. */
  crash1(i: number): void {
    this.disconnect(i);
    this.#cluster.shutdown(i);
  }

  isRunning(i: number): boolean {
    return this.#cluster.nodes[i] !== undefined;
  }

  /** The Raft of a running server. */
  raft(i: number): Raft {
    return this.#cluster.node(i).raft;
  }

  /** Links server i with every server that is connected. */
  connect(i: number): void {
    this.#cluster.connect(i, true);
  }

  disconnect(i: number): void {
    this.#cluster.connect(i, false);
  }

  /** Connects these servers, and disconnects all others. */
  connectOnly(members: readonly number[]): void {
    for (const i of this.all) this.#cluster.connect(i, members.includes(i));
  }

  isConnected(i: number): boolean {
    return this.#cluster.isConnected(i);
  }

  // ---- the test service

  async #consumeApplyCh(i: number, raft: Raft): Promise<void> {
    for await (const msg of raft.applyCh) {
      const isAlive = this.#cluster.nodes[i]?.raft === raft;
      if (isAlive) {
        this.#journal?.applied(i, msg);
        this.#failOn(this.#applyMessage(i, raft, msg));
      } else if (msg.type === "command") {
        // One message may be in flight while its server is killed; it must still match what the others have committed.
        this.#failOn(this.#record.findConflict(i, msg));
      }
    }
  }

  /** Records a message, and takes a snapshot if one is due. Returns what is wrong with the message, or null. */
  #applyMessage(i: number, raft: Raft, msg: ApplyMsg): string | null {
    if (msg.type === "snapshot") {
      return this.#snapshots ? this.#record.snapshot(i, msg) : `server ${i}: nobody ever took a snapshot`;
    }
    const problem = this.#record.command(i, msg);
    if (!problem && this.#snapshots && (msg.index + 1) % SNAPSHOT_INTERVAL === 0) {
      raft.snapshot(msg.index, encodeSnapshot(msg.index, this.#record.prefix(msg.index)));
    }
    return problem;
  }

  /** Ends the run if an applied message has a problem, because going on would hide the corruption that follows. */
  #failOn(problem: string | null): void {
    if (!problem) return;
    const guarantee = isAboutContent(problem) ? "sameLogs" : "inOrder";
    const hint = snapshotHint(problem);
    this.#lab.fail(new LabError(`apply error: ${problem}`, guarantee, hint === null ? {} : { hint }));
  }

  // ---- what the tests ask

  /** Returns the leader's number. Fails if there is no leader within about five seconds, or a term has two. */
  async checkOneLeader(): Promise<number> {
    for (let round = 0; round < 10; round++) {
      await this.#lab.sleep(450 + this.#lab.random.int(0, 99));
      const leaders = new Map<number, number>();
      for (const i of this.all) {
        if (!this.isConnected(i)) continue;
        const { term, isLeader } = this.raft(i).getState();
        if (!isLeader) continue;
        if (leaders.has(term)) {
          throw new LabError(`term ${term} has two leaders: ${leaders.get(term)} and ${i}`, "oneLeader");
        }
        leaders.set(term, i);
      }
      if (leaders.size > 0) return leaders.get(Math.max(...leaders.keys()))!;
    }
    throw new LabError("expected one leader, got none in 5 s", "elects");
  }

  /** The term on which all connected servers agree. */
  checkTerms(): number {
    const terms = new Set(this.all.filter((i) => this.isConnected(i)).map((i) => this.raft(i).getState().term));
    if (terms.size !== 1) throw new LabError(`servers disagree on the term: ${[...terms].join(", ")}`, "sharesTerm");
    return [...terms][0]!;
  }

  /** No connected server takes itself for the leader. */
  checkNoLeader(): void {
    const leader = this.all.find((i) => this.isConnected(i) && this.raft(i).getState().isLeader);
    if (leader !== undefined) {
      throw new LabError(`expected no leader, but server ${leader} claims to be one`, "needsMajority");
    }
  }

  /** How many servers have ever applied `index`, and the command there. */
  nCommitted(index: number): { count: number; command: Value | undefined } {
    return { count: this.#record.count(index), command: this.#record.at(index) };
  }

  /** Proposes to server i; one that is down accepts nothing. */
  start(i: number, command: Value): { index: number; term: number; isLeader: boolean } {
    const started = this.#cluster.nodes[i]?.raft.start(command) ?? NOT_LEADING;
    if (started.isLeader) this.#journal?.accepted(i, started.index);
    return started;
  }

  /**
   * Waits until at least `count` servers have applied `index`, about 25 s at most, and returns the command there; null
   * if a server has left `startTerm` meanwhile.
   */
  async wait(index: number, count: number, startTerm: number | null = null): Promise<Value | null> {
    let pause = 10;
    for (let poll = 0; poll < 30; poll++) {
      if (this.#record.count(index) >= count) break;
      await this.#lab.sleep(pause);
      if (pause < 1000) pause *= 2;
      if (startTerm === null) continue;
      if (this.#cluster.nodes.some((node) => (node?.raft.getState().term ?? 0) > startTerm)) return null;
    }
    const committed = this.nCommitted(index);
    if (committed.count < count || committed.command === undefined) {
      throw new LabError(`only ${committed.count} servers decided index ${index}; wanted ${count}`, "agrees");
    }
    return committed.command;
  }

  /**
   * Reaches agreement on `command` among at least `expected` servers within 10 s and returns its index. With `retry` it
   * is proposed again if a proposal is not committed in 2 s, so it may be committed more than once.
   */
  async one(command: Value, expected: number, retry: boolean): Promise<number> {
    const { clock } = this.#lab;
    const deadline = clock.now() + 10_000;
    let next = 0;
    while (clock.now() < deadline) {
      let index = -1;
      for (let tried = 0; tried < this.servers && index === -1; tried++) {
        next = (next + 1) % this.servers;
        if (!this.isConnected(next)) continue;
        const started = this.start(next, command);
        if (started.isLeader) index = started.index;
      }

      if (index === -1) {
        await this.#lab.sleep(50);
        continue;
      }

      const until = clock.now() + 2000;
      while (clock.now() < until) {
        const committed = this.nCommitted(index);
        if (committed.count >= expected && committed.command === command) return index;
        await this.#lab.sleep(20);
      }
      if (!retry) break;
    }
    throw new LabError(
      `one(${String(command).slice(0, 20)}) failed to reach agreement of ${expected} servers`,
      "agrees",
    );
  }

  // ---- figures

  /** Requests that reached a handler of server i since its last start. */
  rpcCount(i: number): number {
    return this.net.getCount(`server-${i}`);
  }

  /** The number of committed entries, which a test's summary prints as its operations. */
  operations(): number {
    return this.#record.maxIndex;
  }

  /** Bytes that server i has persisted, without its snapshot. */
  stateSize(i: number): number {
    return this.#cluster.persisters[i]!.raftStateSize();
  }

  largestLog(): Stored {
    return largest(this.#cluster.persisters, "raftStateSize");
  }

  /** Crashes all servers, so that a test can go on with another cluster. */
  crashAll(): void {
    for (const i of this.all) this.crash1(i);
  }

  async shutdown(): Promise<void> {
    for (const node of this.#cluster.nodes) node?.kill();
    this.net.cleanup();
    await Promise.all(this.#appliers);
  }
}
