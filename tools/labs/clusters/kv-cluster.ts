// The lab tester's simulated clusters for the replicated key/value labs: 3A and 3B (`KVCluster`), and `kv`
// (`VersionedCluster`).

import type { ClientEnd, Network } from "../../../labrpc/internal.js";
import { forkRandom, type Random } from "../../../runtime/index.js";
import { HistoryRecorder } from "../../../sim/history.js";
import type { Persister } from "../../../storage/index.js";
import { shuffled } from "../../sweep/plan/random.js";
import { ClerkLink } from "./clerk-link.js";
import type { VersionedClerk } from "../contract-2025.js";
import type { KVServer } from "../contract.js";
import { rejectNeedlessErrMaybe } from "./doubts.js";
import { journalApplied } from "./journal-applied.js";
import { LabClerk } from "./lab-clerk.js";
import { type Lab, LabError, type Meter } from "../lab.js";
import { assertLinearizable } from "../checks/linearizable.js";
import { ServiceCluster } from "./service-cluster.js";
import type { Sizes, Subject } from "../subject.js";
import { type RecordedClerk, VersionedHistory } from "../checks/versioned-history.js";

export interface KVClusterOptions {
  servers: number;
  /** Requests and replies get lost. Default: a reliable network. */
  unreliable?: boolean;
  /** Bytes of Raft state at which a server takes a snapshot; -1, the default: never. */
  maxRaftState?: number;
}

/**
 * The labs' cluster of KV servers with its clerks. All servers run and reach each other at first. Partitions cut
 * servers from servers only: a clerk reaches both sides unless it was made for some servers only. Calls to servers that
 * are down or cut off fail within 0.1 s. Everything that the clerks do is checked for linearizability when the
 * simulation has ended.
 */
export abstract class StoreCluster<C> implements Meter {
  readonly servers: number;
  protected readonly lab: Lab;
  /** Whether a message may have been lost so far. */
  protected hasFaults: boolean;
  readonly #random: Random;
  readonly #cluster: ServiceCluster<KVServer>;

  constructor(lab: Lab, options: KVClusterOptions, start: Subject["startKVServer"]) {
    const { servers: size, unreliable, maxRaftState = -1 } = options;
    const { runtime } = lab;
    const onFailure = (error: Error): void => lab.fail(error);
    this.servers = size;
    this.lab = lab;
    this.hasFaults = unreliable === true;
    this.#random = forkRandom(runtime.random, "clerk ends");
    this.#cluster = new ServiceCluster(runtime, size, (context) => {
      const kv = start({ ...context, maxRaftState, runtime, onFailure });
      // This is called only when Raft applies a message. It is false once the server has been shut down or replaced.
      const isCurrent = (): boolean => this.#cluster.nodes[context.me] === kv;
      journalApplied(lab, context.me, kv.raft, isCurrent);
      return kv;
    });
    this.#cluster.network.reliable(!unreliable);
    lab.addMeter(this);
    lab.watch(this.#cluster, this.servers);
  }

  /** Creates the subject's clerk on `ends`, and wraps it so that its operations are counted and recorded. */
  protected abstract clerkOn(ends: readonly ClientEnd[]): C;

  abstract operations(): number;

  get net(): Network {
    return this.#cluster.network;
  }

  get all(): number[] {
    return this.#cluster.all;
  }

  protected get highestTerm(): number {
    return Math.max(...this.#cluster.nodes.map((node) => node?.raft.getState().term ?? 0));
  }

  // ---- servers and links

  /** Starts server i from what it left on disk. Does not connect it. */
  startServer(i: number): void {
    this.#cluster.start(i);
  }

  shutdownServer(i: number): void {
    this.hasFaults = true;
    this.#cluster.connect(i, false);
    this.#cluster.shutdown(i);
  }

  connectAll(): void {
    this.#cluster.heal();
  }

  /** Splits the servers into two sides that cannot reach each other. Each server must be in one of the lists. */
  partition(one: readonly number[], other: readonly number[]): void {
    this.hasFaults = true;
    this.#cluster.partition(one, other);
  }

  /**
   * Chooses the sides for `partition`: a majority without the leader, and a minority whose last member is the leader.
   */
  chooseSides(): { majority: number[]; minority: number[] } {
    const leader = this.all.find((i) => this.#cluster.nodes[i]?.raft.getState().isLeader);
    if (leader === undefined) throw new LabError("there is no leader to put into the minority");
    const rest = this.all.filter((i) => i !== leader);
    const size = Math.floor(this.servers / 2) + 1;
    return { majority: rest.slice(0, size), minority: [...rest.slice(size), leader] };
  }

  // ---- clerks

  /**
   * Creates a clerk with its own endpoints to every server, in random order. Only those to `reachable` work. A test
   * passes `link`, a proxy in front of those endpoints, in order to lose or repeat the clerk's messages.
   */
  makeClerk(reachable: readonly number[] = this.all, link?: ClerkLink): C {
    if (link !== undefined) this.hasFaults = true;
    // The order is shuffled, so that a clerk cannot assume that `ends[i]` leads to server i.
    const ends = this.#cluster.clientEnds(shuffled(this.#random, this.servers), reachable);
    return this.clerkOn(link?.wrap(ends) ?? ends);
  }

  /** Lets all clerks reach every server. */
  connectClerks(): void {
    this.#cluster.connectClients();
  }

  /** Runs `count` clients with a clerk each, until all have ended. */
  async withClients<T>(count: number, client: (number: number, clerk: C) => Promise<T>): Promise<T[]> {
    return Promise.all(
      Array.from({ length: count }, (_, number) => this.lab.spawn(() => client(number, this.makeClerk()))),
    );
  }

  // ---- figures

  /** The limits on what the servers persist. */
  get sizes(): Sizes {
    return this.lab.subject.sizes;
  }

  get persisters(): readonly Persister[] {
    return this.#cluster.persisters;
  }

  shutdown(): Promise<void> {
    for (const kv of this.#cluster.nodes) kv?.kill();
    this.net.cleanup();
    return Promise.resolve();
  }
}

/** The store of 3A and 3B, with get, put and append. */
export class KVCluster extends StoreCluster<LabClerk> {
  readonly #history: HistoryRecorder;
  #operations = 0;
  #clerks = 0;

  constructor(lab: Lab, options: KVClusterOptions) {
    super(lab, options, (server) => lab.subject.startKVServer(server));
    this.#history = new HistoryRecorder(lab.clock);
    lab.afterwards.push(() => assertLinearizable(this.#history.events));
  }

  protected clerkOn(ends: readonly ClientEnd[]): LabClerk {
    const { subject, runtime, journal } = this.lab;
    const clerk = subject.makeClerk(ends, { runtime });
    return new LabClerk(clerk, this.#history, this.#clerks++, () => this.#operations++, journal);
  }

  operations(): number {
    return this.#operations;
  }
}

/** The store of the lab `kv`, with get and versioned put. */
export class VersionedCluster extends StoreCluster<RecordedClerk> {
  readonly history: VersionedHistory;

  constructor(lab: Lab, options: KVClusterOptions) {
    super(lab, options, (server) => lab.subject.solutions.startKVRsm(server));
    this.history = new VersionedHistory(lab);
  }

  protected clerkOn(ends: readonly ClientEnd[]): RecordedClerk {
    const { subject, runtime } = this.lab;
    const link = new ClerkLink(runtime.clock);
    const clerk = subject.solutions.makeKVRsmClerk(link.wrap(ends), { runtime });

    // A put may return ErrMaybe only if the clerk had to resend it. The clerk has no reason to resend if no message is
    // lost and it knows the leader. It knows the leader from its last get, unless a new term has begun since.
    let termOfLastGet: number | undefined;
    const get: VersionedClerk["get"] = async (key) => {
      const term = this.highestTerm;
      const result = await clerk.get(key);
      termOfLastGet = term;
      return result;
    };
    const needsNoResend = (): boolean => !this.hasFaults && termOfLastGet === this.highestTerm;
    const { put } = rejectNeedlessErrMaybe(clerk, link, needsNoResend);
    return this.history.record({ get, put });
  }

  operations(): number {
    return this.history.operations;
  }
}
