// The object that `makeRaft` and `makePaxos` return: `start`, `getState`, `snapshot`, `kill` and applyCh.
//
// It decides nothing about consensus. Each call becomes an input of the core, and each effect of the core becomes a
// message, a write or an applied entry. `start` returns before anything is durable, so that many commands can share one
// sync.
//
// A command goes through core/server-core.ts to raft/core/leader.ts. core-loop.ts runs the effects, and
// apply-channel.ts delivers the command once it is committed.

import {
  BytePool,
  CALL_OPTIONS,
  checkOptions,
  encodeBriefly,
  EncodeError,
  forkRandom,
  Internal,
  KvraftError,
  type CallOptions,
  type SnapshotBlob,
  type Runtime,
} from "../runtime/index.js";
import type { Service } from "../labrpc/internal.js";
import { ApplyChannel } from "./apply-channel.js";
import { CoreLoop, type Gated, type Notice } from "./core-loop.js";
import {
  resolveReplicaConfig,
  type ElectionReason,
  type Entry,
  type LeaderCommit,
  type MemberList,
  type MembersView,
  type Message,
  type ReplicaCore,
  type ReplicaState,
  type RequestMessage,
} from "./core/index.js";
import type { Engine, EntryRun, ReplicaOptions } from "./engine.js";
import { readEntries } from "./entry-reader.js";
import { KilledError, NotLeaderError, StorageFailedError } from "./errors.js";
import { Gate } from "./gate.js";
import { LagTracker } from "./lag.js";
import { MemberCalls } from "./member-calls.js";
import { idsOf, MemberEnds } from "./member-ends.js";
import { Messenger } from "./messenger.js";
import { ObservedCore, OBSERVER_SOURCE, type ObserverSource, type ReplicaObserver } from "./observer.js";
import { checkLogOptions } from "./options.js";
import { ReadCalls } from "./read-calls.js";
import { removalPoll } from "./removal.js";
import { blobOf, checkSnapshotIndex, collect } from "./snapshot-input.js";
import { TransferCalls, wishOf } from "./transfer-calls.js";
import type { Storage } from "../storage/index.js";
import type { ApplyMessages, Lag, ReplicatedLog, ReplicaStatus } from "./types.js";

/**
 * Starts a server of the given engine from its stored state. It runs until kill().
 * @throws InvalidArgumentError if a setting is invalid; InvariantError if the stored state is inconsistent.
 */
export function makeReplicatedLog<Q extends RequestMessage, A extends Message, S extends ReplicaState>(
  engine: Engine<Q, A, S>,
  options: ReplicaOptions<Q, A, S>,
): ReplicatedLog {
  checkLogOptions(`make${engine.name}`, options);
  return new Driver(engine, options);
}

/**
 * Connects a core's loop (core-loop.ts) to the service above it and to the other servers: calls in, applyCh and
 * messages out.
 */
class Driver<Q extends RequestMessage, A extends Message, S extends ReplicaState> implements ReplicatedLog {
  readonly id: number;
  readonly applyCh: ApplyMessages;
  readonly service: Service;
  readonly #core: ReplicaCore<Q, A, S>;
  readonly #entryBytes = new BytePool();
  readonly #maxEntryBytes: number;
  readonly #messenger: Messenger<Q, A, S>;
  readonly #storage: Storage;
  readonly #runtime: Runtime;
  readonly #channel: ApplyChannel;
  readonly #listeners = new Set<() => void>();
  readonly #loop: CoreLoop<Q, A, S>;
  #stateChanged = false;
  #isKilled = false;
  readonly #lag = new LagTracker();
  readonly #reads: ReadCalls;
  /** @internal */
  [Internal.preferredLeaders]: readonly number[] = [];
  readonly #transfers: TransferCalls;
  readonly #members: MemberCalls;
  /** Removes applyCh from the waiting operations that a stuck simulation lists. */
  readonly #removeReporter: (() => void) | undefined;
  readonly #onFailure: ((error: Error) => void) | undefined;
  readonly #onFollowerDataLoss: ReplicaOptions<Q, A, S>["onFollowerDataLoss"];
  readonly #onBadSnapshot: ReplicaOptions<Q, A, S>["onBadSnapshot"];
  readonly #observer: ReplicaObserver<Q, A, S> | undefined;

  constructor(engine: Engine<Q, A, S>, options: ReplicaOptions<Q, A, S>) {
    const { incarnation, isJoining, sendsChecksums, runtime } = options;
    const { me, ids } = idsOf(options);
    this.id = me;
    this.#runtime = runtime;
    this.#storage = options.persister;
    this.#onFailure = options.onFailure;
    this.#onFollowerDataLoss = options.onFollowerDataLoss ?? options.onAmnesia;
    this.#onBadSnapshot = options.onBadSnapshot;
    this.#observer = options.observer ?? (runtime as ObserverSource)[OBSERVER_SOURCE]?.();
    const coreOptions = {
      me,
      members: ids,
      incarnation,
      isJoining,
      sendsChecksums,
      config: resolveReplicaConfig(options.config),
      random: forkRandom(runtime.random, `${engine.name.toLowerCase()} ${me}`),
      stored: this.#storage.load(),
      memoryBytes: this.#storage[Internal.paging]?.memoryBytes,
      maxLogEntries: options.maxLogEntries,
      now: runtime.clock.now(),
    };
    const { electionTimeoutMaxMs, maxEntryBytes } = coreOptions.config;
    this.#maxEntryBytes = maxEntryBytes;
    const core = engine.makeCore(coreOptions);
    this.#core = this.#observer === undefined ? core : new ObservedCore(core, this.#observer);
    const { state } = this.#core;
    // applyCh starts at the snapshot, not at the commit index: Paxos restores a commit index that the service has yet
    // to reach.
    this.#channel = new ApplyChannel(state, state.snapshotIndex, runtime);
    this.applyCh = this.#channel;
    const paging = this.#storage[Internal.paging];
    // A storage with `paging` can read entries back, so the log need not keep their data in memory.
    const read = paging && ((run: EntryRun) => readEntries(paging, runtime.clock, run));
    this.#channel.paged = read && { read, onFailed: (error) => this.#onStorageFailed(error) };
    this.#reads = new ReadCalls(runtime.clock, this.#channel);
    this.#transfers = new TransferCalls(runtime.clock);
    this.#members = new MemberCalls(state, runtime.clock, () => this.#notLeader());
    const ends = new MemberEnds(options, state);
    const pollRemoval = removalPoll(state, ends, engine.name, electionTimeoutMaxMs, this.#members);
    this.#loop = new CoreLoop(this.#core, this.#storage, runtime, {
      release: (effect) => this.#release(effect),
      notify: (effect) => this.#notify(effect),
      onProgress: () => this.#sampleLag(),
      onSettled: () => this.#onSettled(),
      onTimer: () => pollRemoval(this.#now()),
      onBroken: (error) => this.#fail(error),
      onWriteFailed: (error) => this.#onStorageFailed(error),
    });
    this.#messenger = new Messenger(engine, state, {
      peers: ends,
      gate: new Gate(runtime.clock, options.isFull ?? (() => false)),
      readEntries: read && ((run) => this.#readForPeer(read, run)),
      step: (event) => this.#loop.step(event),
    });
    this.service = this.#messenger.service;
    this.#removeReporter = runtime.describeWaiting?.(() =>
      this.#channel.isWaiting
        ? [`applyCh of ${engine.name} server ${me} after index ${this.#channel.appliedIndex}`]
        : [],
    );
    this.#loop.start();
  }

  // ---- the service's side -------------------------------------------------------------------------------------------

  start(command: unknown): { index: number; term: number; isLeader: boolean } {
    const { state } = this.#core;
    if (this.#isKilled || !state.isLeader()) return { index: -1, term: state.term, isLeader: false };
    const bytes = encodeBriefly(command, "command");
    if (bytes.length > this.#maxEntryBytes) {
      const limit = `the limit for a log entry is ${this.#maxEntryBytes}`;
      throw new EncodeError(`the command takes ${bytes.length} bytes, but ${limit}; write less at a time`);
    }
    const index = this.#core.propose(this.#now(), [this.#entryBytes.own(bytes)]);
    if (index === 0) return { index: -1, term: state.term, isLeader: false };
    const { term } = state;
    this.#loop.run();
    this.#loop.scheduleFlush();
    return { index, term, isLeader: true };
  }

  getState(): { term: number; isLeader: boolean } {
    const { state } = this.#core;
    return { term: state.term, isLeader: !this.#isKilled && state.isLeader() };
  }

  leaderHint(): number | null {
    return this.#isKilled ? null : this.#core.state.leader;
  }

  onStateChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  stateSize(): number {
    return this.#storage.stateSize();
  }

  status(): ReplicaStatus {
    return { ...this.#core.describe(), appliedIndex: this.#channel.appliedIndex, killed: this.#isKilled };
  }

  lag(): Lag {
    const latest = this.#sampleLag();
    const isCurrent = !this.#isKilled && latest !== null && this.#channel.appliedIndex >= latest.index;
    return { ms: this.#now() - this.#lag.appliedUpTo, isCurrent };
  }

  #sampleLag(): LeaderCommit | null {
    const latest = this.#core.leaderCommit?.() ?? null;
    this.#lag.update(latest, this.#channel.appliedIndex);
    return latest;
  }

  snapshot(index: number, snapshot: Uint8Array | readonly Uint8Array[]): void {
    if (this.#isKilled) return;
    checkSnapshotIndex(index, this.#channel.takenIndex);
    this.#compact(index, blobOf(snapshot));
  }

  async saveSnapshot(index: number, chunks: AsyncIterable<Uint8Array>): Promise<void> {
    if (this.#isKilled) return;
    checkSnapshotIndex(index, this.#channel.takenIndex);
    const data = await (this.#storage.take?.(index, chunks) ?? collect(chunks));
    if (!this.#isKilled) this.#compact(index, data);
  }

  #compact(index: number, data: SnapshotBlob): void {
    if (this.#core.compact(this.#now(), index, data)) this.#loop.run();
    data.release();
    // For followers that lag, storage may keep entries that the snapshot covers. A small snapshot is cheap to send, so
    // those entries are then not worth their disk space. `Infinity` keeps none.
    const paging = this.#storage[Internal.paging];
    paging?.retainAfter(data.length > paging.memoryBytes ? this.#core.state.log.lastIncludedIndex : Infinity);
  }

  async #readForPeer(read: (run: EntryRun) => Promise<Entry[]>, run: EntryRun): Promise<Entry[]> {
    try {
      return await read(run);
    } catch (error) {
      if (run.firstIndex > this.#core.state.snapshotIndex) throw error;
      // Storage need not keep the entries that the snapshot covers. Without them in the log, the peer gets the
      // snapshot.
      this.#core.dropRetained?.();
      throw new KvraftError("BUSY", `entry ${run.firstIndex} has just been compacted; ask again`, { cause: error });
    }
  }

  [Internal.withholdSnapshots](index: number): void {
    this.#core.withholdSnapshots?.(index);
  }

  readBarrier(options: CallOptions = {}): Promise<void> {
    try {
      checkOptions("readBarrier", options, CALL_OPTIONS);
    } catch (error) {
      return Promise.reject(error);
    }
    return this.#read(this.#reads.open(options));
  }

  [Internal.confirmLeadership](): Promise<void> {
    return this.#read(this.#reads.openUnapplied());
  }

  #read({ id, promise }: ReturnType<ReadCalls["openUnapplied"]>): Promise<void> {
    if (!this.#reads.has(id)) return promise;
    if (this.#isKilled || !this.#core.read(this.#now(), id)) {
      this.#reads.reject(id, this.#notLeader());
    } else {
      this.#loop.scheduleFlush();
    }
    return promise;
  }

  async transferLeadership(target?: number, options: CallOptions = {}): Promise<void> {
    checkOptions("transferLeadership", options, CALL_OPTIONS);
    const calls = this.#transfers;
    const { id, promise } = calls.open(options);
    if (!calls.has(id)) return promise;
    if (this.#isKilled || !this.#core.state.isLeader()) {
      calls.reject(id, this.#notLeader());
    } else if (target === this.id) {
      calls.resolve(id, undefined);
    } else {
      const wish = { ...wishOf(options), preferred: this[Internal.preferredLeaders] };
      const { keepsWaiting } = wish;
      // A caller that has aborted or timed out waits no longer.
      if (keepsWaiting !== undefined) wish.keepsWaiting = () => calls.has(id) && keepsWaiting();
      calls.begin(id, () => {
        if (!this.#core.transfer(this.#now(), target, wish)) return false;
        this.#loop.run();
        return true;
      });
    }
    return promise;
  }

  stepDown(): void {
    if (!this.#isKilled) this.#core.stepDown(this.#now());
    this.#loop.run();
  }

  [Internal.suspend](isSuspended: boolean): void {
    if (!this.#isKilled) this.#core[Internal.suspend]?.(this.#now(), isSuspended);
    this.#loop.run();
  }

  [Internal.suspectLeader](id: number, since: number): void {
    if (!this.#isKilled) this.#core[Internal.suspectLeader]?.(this.#now(), id, since);
    this.#loop.run();
  }

  get [Internal.electionReason](): ElectionReason | undefined {
    return this.#core.state[Internal.electionReason];
  }

  announceCommits(durationMs: number): void {
    if (!this.#isKilled) this.#core.announceCommits?.(this.#now(), durationMs);
    this.#loop.run();
  }

  members(): MembersView {
    return this.#members.view();
  }

  changeMembers(next: MemberList, options: CallOptions = {}): Promise<void> {
    const begin = (): boolean => !this.#isKilled && this.#core.changeMembers(this.#now(), next);
    return this.#members.change(next, options, begin, this.#loop.flush);
  }

  setFirstMembers(list: MemberList): void {
    if (!this.#isKilled) this.#core.setFirstMembers?.(this.#now(), list);
    this.#loop.run();
  }

  onMembers(listener: () => void): () => void {
    return this.#members.subscribe(listener);
  }

  kill(): void {
    if (this.#isKilled) return;
    this.#isKilled = true;
    this.#loop.stop();
    this.#messenger.close();
    this.#removeReporter?.();
    this.#channel.close();
    this.#reads.rejectAll(() => this.#notLeader());
    this.#transfers.rejectAll(() => new KilledError(this.id));
    this.#members.close();
    this.#notifyListeners();
    this.#listeners.clear();
  }

  // ---- the loop's side ----------------------------------------------------------------------------------------------

  #now(): number {
    return this.#runtime.clock.now();
  }

  #release(effect: Gated<Q, A>): void {
    this.#observer?.released(effect, this.#core.state);
    switch (effect.type) {
      case "send":
        this.#messenger.send(effect.to, effect.message, effect.slice, effect.member);
        break;
      case "reply":
        this.#messenger.reply(effect.request, effect.message, effect.slice);
        break;
      case "restore":
        this.#storage[Internal.paging]?.retainAfter(Infinity);
        this.#channel.restore(effect.snapshot);
        break;
    }
  }

  #notify(effect: Notice<Q, A>): void {
    switch (effect.type) {
      case "commit":
        if (this.#core.state.isLeader()) {
          this.#channel.wake();
        } else {
          this.#channel.wakeLast();
        }
        break;
      case "readReady":
        this.#reads.confirm(effect.reads, effect.index);
        break;
      case "readLost":
        for (const read of effect.reads) this.#reads.reject(read, this.#notLeader());
        break;
      case "state":
        this.#stateChanged = true;
        break;
      case "transfer":
        this.#transfers.end(effect.ok);
        break;
      case "amnesia":
        this.#onFollowerDataLoss?.(effect.server, effect.index);
        break;
      case "badSnapshot":
        this.#onBadSnapshot?.(effect.server, effect.index);
        break;
    }
  }

  #onSettled(): void {
    this.#members.update();
    if (this.#stateChanged) {
      this.#stateChanged = false;
      this.#notifyListeners();
    }
  }

  #onStorageFailed(cause: Error): void {
    // After a failed write the file's contents are unknown (fsyncgate), so only a restart is safe. A failed read leaves
    // a gap.
    const failure = new StorageFailedError(this.id, cause);
    this.#fail(failure);
    // Without a failure handler, raise an unhandled rejection so that the server does not stop silently.
    if (this.#onFailure === undefined) void Promise.reject(failure);
  }

  #fail(error: Error): void {
    if (this.#isKilled) return;
    this.kill();
    this.#onFailure?.(error);
  }

  #notLeader(): NotLeaderError {
    return new NotLeaderError(this.leaderHint());
  }

  #notifyListeners(): void {
    for (const listener of [...this.#listeners]) listener();
  }
}
