import type { ApplyMsg } from "../../consensus/index.js";
import type { Network } from "../../labrpc/internal.js";
import { forkRandom, type Random } from "../../runtime/index.js";
import { HistoryRecorder } from "../../sim/internal.js";
import { shuffled } from "../sweep/index.js";
import { Channel } from "./channel.js";
import type { Clerk, KVServer } from "./contract.js";
import type { Journal } from "./journal.js";
import { checkValue } from "./kv-checks.js";
import { type Lab, LabError, type Meter } from "./lab.js";
import { assertLinearizable } from "./linearizable.js";
import { ServiceCluster } from "./service-cluster.js";
import type { Sizes } from "./subjects.js";

export interface KVClusterOptions {
  servers: number;
  /** Requests and replies get lost. Default: a reliable network. */
  unreliable?: boolean;
  /** Bytes of Raft state at which a server takes a snapshot; -1, the default: never. */
  maxRaftState?: number;
}

/** A clerk whose operations are counted and written into the history of the run. */
export class LabClerk {
  /** The clerk itself, for operations that are to be neither. */
  readonly clerk: Clerk;
  readonly #history: HistoryRecorder;
  readonly #process: number;
  readonly #count: () => void;
  readonly #journal: Journal | null;

  constructor(
    clerk: Clerk,
    history: HistoryRecorder,
    process: number,
    count: () => void,
    journal: Journal | null = null,
  ) {
    this.clerk = clerk;
    this.#journal = journal;
    this.#history = history;
    this.#process = process;
    this.#count = count;
  }

  async get(key: string): Promise<string> {
    return (await this.#noted("get", key, undefined, () => this.clerk.get(key))) as string;
  }

  async put(key: string, value: string): Promise<void> {
    await this.#noted("put", key, value, () => this.clerk.put(key, value));
  }

  async append(key: string, value: string): Promise<void> {
    await this.#noted("append", key, value, () => this.clerk.append(key, value));
  }

  async #noted(f: "get" | "put" | "append", key: string, value: string | undefined, call: () => Promise<unknown>) {
    this.#count();
    const token = this.#history.invoke(this.#process, f, key, value);
    const invoked = this.#journal?.invoked(this.#process, f, key, value ?? "");
    const result = (await call()) as string | undefined;
    this.#history.ok(token, f === "get" ? result : undefined);
    if (invoked) this.#journal?.returned(invoked, result ?? "");
    return result;
  }

  /** Reads `key`, which must hold `expected`. */
  async check(key: string, expected: string): Promise<void> {
    checkValue(key, await this.get(key), expected);
  }
}

/**
 * The labs' cluster of KV servers with its clerks. All servers run and reach each other at first. Partitions cut servers
 * from servers only: a clerk reaches both sides unless it was made for some servers only. Calls to servers that are down
 * or cut off fail within 0.1 s. Everything that the clerks do is checked for linearizability when the simulation has ended.
 */
export class KVCluster implements Meter {
  readonly servers: number;
  readonly #lab: Lab;
  readonly #random: Random;
  readonly #history: HistoryRecorder;
  readonly #cluster: ServiceCluster<KVServer>;
  #operations = 0;
  #clerks = 0;

  constructor(lab: Lab, { servers: size, unreliable, maxRaftState = -1 }: KVClusterOptions) {
    const { runtime, subject } = lab;
    const onFailure = (error: Error): void => lab.fail(error);
    this.servers = size;
    this.#lab = lab;
    this.#random = forkRandom(runtime.random, "clerk ends");
    this.#history = new HistoryRecorder(lab.clock);
    this.#cluster = new ServiceCluster(runtime, size, (context) => {
      const kv = subject.startKVServer({ ...context, maxRaftState, runtime, onFailure });
      this.#listen(context.me, kv);
      return kv;
    });
    this.#cluster.network.reliable(!unreliable);
    lab.addMeter(this);
    lab.watch(this.#cluster, this.servers);
    lab.afterwards.push(() => assertLinearizable(this.#history.events));
  }

  /** The service takes what its Raft applies; the journal learns of it on the way. */
  #listen(server: number, kv: KVServer): void {
    const { applyCh } = kv.raft;
    if (!(applyCh instanceof Channel)) return;
    (applyCh as Channel<ApplyMsg>).onSend = (msg) => {
      if (this.#cluster.nodes[server] === kv) this.#lab.journal?.applied(server, msg);
    };
  }

  get net(): Network {
    return this.#cluster.network;
  }

  get all(): number[] {
    return this.#cluster.all;
  }

  // ---- servers and links

  /** Starts server i from what it left on disk. Does not connect it. */
  startServer(i: number): void {
    this.#cluster.start(i);
  }

  shutdownServer(i: number): void {
    this.#cluster.connect(i, false);
    this.#cluster.shutdown(i);
  }

  connectAll(): void {
    this.#cluster.heal();
  }

  /** Servers reach those on their own side only. Each server is on one of the two. */
  partition(one: readonly number[], other: readonly number[]): void {
    this.#cluster.partition(one, other);
  }

  /** A majority without the leader, and a minority whose last member it is. */
  makePartition(): { majority: number[]; minority: number[] } {
    const leader = this.all.find((i) => this.#cluster.nodes[i]?.raft.getState().isLeader);
    if (leader === undefined) throw new LabError("there is no leader to put into the minority");
    const rest = this.all.filter((i) => i !== leader);
    const size = Math.floor(this.servers / 2) + 1;
    return { majority: rest.slice(0, size), minority: [...rest.slice(size), leader] };
  }

  // ---- clerks

  /** A clerk with ends of its own to every server, in random order, of which those to `reachable` work. */
  makeClerk(reachable: readonly number[] = this.all): LabClerk {
    const number = this.#clerks++;
    // Shuffled, so that no clerk can take a position for the number of a server.
    const ends = this.#cluster.clientEnds(shuffled(this.#random, this.servers), reachable);
    const clerk = this.#lab.subject.makeClerk(ends, { runtime: this.#lab.runtime });
    return new LabClerk(clerk, this.#history, number, () => this.#operations++, this.#lab.journal);
  }

  /** Lets all clerks reach every server. */
  connectClerks(): void {
    this.#cluster.connectClients();
  }

  /** Runs `count` clients with a clerk each, until all have ended. */
  async withClients<T>(count: number, client: (number: number, clerk: LabClerk) => Promise<T>): Promise<T[]> {
    return Promise.all(
      Array.from({ length: count }, (_, number) => this.#lab.spawn(() => client(number, this.makeClerk()))),
    );
  }

  // ---- figures

  /** What the servers may keep. */
  get sizes(): Sizes {
    return this.#lab.subject.sizes;
  }

  operations(): number {
    return this.#operations;
  }

  /** The largest persisted Raft state, in bytes, without the snapshot. */
  logSize(): number {
    return this.#cluster.logSize();
  }

  /** The largest snapshot, in bytes. */
  snapshotSize(): number {
    return Math.max(...this.#cluster.persisters.map((persister) => persister.snapshotSize()));
  }

  shutdown(): Promise<void> {
    for (const kv of this.#cluster.nodes) kv?.kill();
    this.net.cleanup();
    return Promise.resolve();
  }
}
