// The object that `makeRaft` and `makePaxos` return: `start`, `getState`, `snapshot`, `kill` and applyCh.
//
// It decides nothing about consensus. Each call becomes an input of the core, and each effect of the core becomes a
// message, a write or an applied entry. `start` returns before anything is durable, so that many commands can share one
// sync.
//
// A command goes through core/server-core.ts to raft/core/leader.ts. core-loop.ts runs the effects, and
// apply-channel.ts delivers the command once it is committed.
//
// The public members are documented on `ReplicatedLog` (types.ts). Those with a key such as `Internal.suspend` are for
// kvraft's own modules: the keys are symbols, which keeps them out of the published API. `Q` is the type of an engine's
// requests, `A` of its replies, and `S` of its state.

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
import { blobOf, checkSnapshotIndex, collectChunks } from "./snapshot-input.js";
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

/** Returns the observer that a simulated runtime may supply for a server that was given none. */
function defaultObserverOf(
  runtime: ObserverSource,
): ReplicaObserver<RequestMessage, Message, ReplicaState> | undefined {
  return runtime[OBSERVER_SOURCE]?.();
}

/** The argument of `retainAfter` with which storage keeps no entry that a snapshot covers. */
const RETAIN_NONE = Infinity;

/**
 * Connects a core's loop (core-loop.ts) to the service above it and to the other servers: calls in, applyCh and
 * messages out.
 */
class Driver<Q extends RequestMessage, A extends Message, S extends ReplicaState> implements ReplicatedLog {
  readonly id: number;
  readonly applyCh: ApplyMessages;
  readonly service: Service;
  readonly #core: ReplicaCore<Q, A, S>;
  /** Allocates the bytes of the commands that this server proposes. */
  readonly #entryPool = new BytePool();
  readonly #maxEntryBytes: number;
  readonly #messenger: Messenger<Q, A, S>;
  readonly #storage: Storage;
  readonly #runtime: Runtime;
  readonly #channel: ApplyChannel;
  readonly #stateListeners = new Set<() => void>();
  readonly #loop: CoreLoop<Q, A, S>;
  /** Whether the term, the role or the leader has changed since `#stateListeners` were last called. */
  #stateChanged = false;
  #isKilled = false;
  readonly #lag = new LagTracker();
  readonly #reads: ReadCalls;
  /** @internal The servers that this one prefers as its successor. A node sets the list when it starts the log. */
  [Internal.preferredLeaders]: readonly number[] = [];
  readonly #transfers: TransferCalls;
  readonly #members: MemberCalls;
  /** Undoes the registration of applyCh with `runtime.describeWaiting`, which only a simulated runtime has. */
  readonly #stopDescribingWait: (() => void) | undefined;
  readonly #onFailure: ((error: Error) => void) | undefined;
  readonly #onFollowerDataLoss: ReplicaOptions<Q, A, S>["onFollowerDataLoss"];
  readonly #onBadSnapshot: ReplicaOptions<Q, A, S>["onBadSnapshot"];
  readonly #observer: ReplicaObserver<Q, A, S> | undefined;

  constructor(engine: Engine<Q, A, S>, options: ReplicaOptions<Q, A, S>) {
    const { incarnation, isJoining, sendsChecksums, runtime } = options;
    const { myId: me, ids } = idsOf(options);
    this.id = me;
    this.#runtime = runtime;
    this.#storage = options.persister;
    this.#onFailure = options.onFailure;
    this.#onFollowerDataLoss = options.onFollowerDataLoss ?? options.onAmnesia;
    this.#onBadSnapshot = options.onBadSnapshot;
    this.#observer = options.observer ?? defaultObserverOf(runtime as ObserverSource);

    // Create the core from the stored state.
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

    // A storage with `paging` can read entries back, so the log need not keep their data in memory. Both applyCh and
    // the messages to other servers then read from disk.
    const paging = this.#storage[Internal.paging];
    let readForPeer: ((run: EntryRun) => Promise<Entry[]>) | undefined;
    if (paging) {
      const read = (run: EntryRun): Promise<Entry[]> => readEntries(paging, runtime.clock, run);
      this.#channel.paged = { read, onFailed: (error) => this.#onStorageFailed(error) };
      readForPeer = (run) => this.#readForPeer(read, run);
    }

    // These hold the promises of the calls that wait for the core.
    this.#reads = new ReadCalls(runtime.clock, this.#channel);
    this.#transfers = new TransferCalls(runtime.clock);
    this.#members = new MemberCalls(state, runtime.clock, () => this.#notLeaderError());

    // Connect the core to its timer, its storage and the other servers.
    const ends = new MemberEnds(options, state);
    const pollRemoval = removalPoll({
      state,
      ends,
      serviceName: engine.name,
      intervalMs: electionTimeoutMaxMs,
      calls: this.#members,
    });
    this.#loop = new CoreLoop(this.#core, this.#storage, runtime, {
      release: (effect) => this.#release(effect),
      notify: (effect) => this.#notify(effect),
      onRequestOrTick: () => this.#sampleLag(),
      onEffectsDone: () => this.#onEffectsDone(),
      onTimer: () => pollRemoval(this.#now()),
      onBroken: (error) => this.#fail(error),
      onWriteFailed: (error) => this.#onStorageFailed(error),
    });
    this.#messenger = new Messenger(engine, state, {
      peers: ends,
      gate: new Gate(runtime.clock, options.isFull ?? (() => false)),
      readEntries: readForPeer,
      step: (event) => this.#loop.step(event),
    });
    this.service = this.#messenger.service;

    this.#stopDescribingWait = runtime.describeWaiting?.(() =>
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

    // The result is short-lived: the next encoding overwrites it. `#entryPool.own` makes the lasting copy.
    const bytes = encodeBriefly(command, "command");
    if (bytes.length > this.#maxEntryBytes) {
      const limit = `the limit for a log entry is ${this.#maxEntryBytes}`;
      throw new EncodeError(`the command takes ${bytes.length} bytes, but ${limit}; write less at a time`);
    }

    const index = this.#core.propose(this.#now(), [this.#entryPool.own(bytes)]);
    // The core returns 0 if it takes no commands, as while it hands over its leadership.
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
    this.#stateListeners.add(listener);
    return () => void this.#stateListeners.delete(listener);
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
    return { ms: this.#now() - this.#lag.currentAsOfMs, isCurrent };
  }

  /** Gives the lag tracker the leader's latest known commit index, and returns that sample. */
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

    // Disk storage offers `take`, which writes the chunks to a file as they come. Otherwise collect them in memory.
    const data = await (this.#storage.take?.(index, chunks) ?? collectChunks(chunks));
    if (!this.#isKilled) this.#compact(index, data);
  }

  #compact(index: number, data: SnapshotBlob): void {
    if (this.#core.compact(this.#now(), index, data)) this.#loop.run();
    data.release();

    // The log may retain entries that the snapshot covers, so that a lagging follower can catch up without the
    // snapshot. Storage must then keep them readable. But a snapshot that is small enough to stay in memory is cheap to
    // send, so those entries are not worth their disk space.
    const paging = this.#storage[Internal.paging];
    if (!paging) return;
    const isLarge = data.length > paging.memoryBytes;
    paging.retainAfter(isLarge ? this.#core.state.log.lastIncludedIndex : RETAIN_NONE);
  }

  /** Reads entries from disk for a message to another server. */
  async #readForPeer(read: (run: EntryRun) => Promise<Entry[]>, run: EntryRun): Promise<Entry[]> {
    try {
      return await read(run);
    } catch (error) {
      if (run.firstIndex > this.#core.state.snapshotIndex) throw error;

      // The snapshot covers the first entry, so storage was free to delete it. Drop all such entries from the log too.
      // The core then sends the snapshot to the peer instead.
      this.#core.dropRetained?.();
      throw new KvraftError("BUSY", `entry ${run.firstIndex} has just been compacted; ask again`, { cause: error });
    }
  }

  /** Stops sending snapshots up to `index` to other servers, because the service has found its state to be wrong. */
  [Internal.withholdSnapshots](index: number): void {
    this.#core.withholdSnapshots?.(index);
  }

  readBarrier(options: CallOptions = {}): Promise<void> {
    try {
      checkOptions("readBarrier", options, CALL_OPTIONS);
    } catch (error) {
      return Promise.reject(error);
    }
    return this.#startRead(this.#reads.open(options));
  }

  /** Like `readBarrier`, but does not wait until the service has applied the read index. */
  [Internal.confirmLeadership](): Promise<void> {
    return this.#startRead(this.#reads.openLeadershipCheck());
  }

  #startRead({ id, promise }: ReturnType<ReadCalls["openLeadershipCheck"]>): Promise<void> {
    // The call is already rejected if, for example, its signal was aborted before it began.
    if (!this.#reads.has(id)) return promise;

    if (this.#isKilled || !this.#core.read(this.#now(), id)) {
      this.#reads.reject(id, this.#notLeaderError());
    } else {
      this.#loop.scheduleFlush();
    }
    return promise;
  }

  async transferLeadership(target?: number, options: CallOptions = {}): Promise<void> {
    checkOptions("transferLeadership", options, CALL_OPTIONS);
    const calls = this.#transfers;
    const { id, promise } = calls.open(options);
    // The call is already rejected if, for example, its signal was aborted before it began.
    if (!calls.has(id)) return promise;

    if (this.#isKilled || !this.#core.state.isLeader()) {
      calls.reject(id, this.#notLeaderError());
    } else if (target === this.id) {
      calls.resolve(id, undefined);
    } else {
      // The wish holds the internal options of a transfer: which successors to prefer, and how long to wait.
      const wish = { ...wishOf(options), preferred: this[Internal.preferredLeaders] };
      const { keepsWaiting } = wish;
      // The core waits for a stalled target while `keepsWaiting` returns true. End that wait too once the call has been
      // aborted or has timed out.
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

  /** While it is suspended, this server is a follower that starts no election. */
  [Internal.suspend](isSuspended: boolean): void {
    if (!this.#isKilled) this.#core[Internal.suspend]?.(this.#now(), isSuspended);
    this.#loop.run();
  }

  /**
   * Hints that the process of leader `id` has died, so that an election can begin before the timeout. The hint is
   * ignored if the leader has been heard from after the time `since`.
   */
  [Internal.suspectLeader](id: number, since: number): void {
    if (!this.#isKilled) this.#core[Internal.suspectLeader]?.(this.#now(), id, since);
    this.#loop.run();
  }

  get [Internal.electionReason](): ElectionReason | undefined {
    return this.#core.state[Internal.electionReason];
  }

  /** Makes a leader tell its followers of each commit promptly for `durationMs`, so that they can serve reads. */
  announceCommits(durationMs: number): void {
    if (!this.#isKilled) this.#core.announceCommits?.(this.#now(), durationMs);
    this.#loop.run();
  }

  members(): MembersView {
    return this.#members.view();
  }

  changeMembers(next: MemberList, options: CallOptions = {}): Promise<void> {
    const begin = (): boolean => !this.#isKilled && this.#core.changeMembers(this.#now(), next);
    // The core sends a change only at a flush, as it does with commands. `flush` also runs the core's effects.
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
    this.#stopDescribingWait?.();
    this.#channel.close();

    this.#reads.rejectAll(() => this.#notLeaderError());
    this.#transfers.rejectAll(() => new KilledError(this.id));
    this.#members.close();
    this.#notifyListeners();
    this.#stateListeners.clear();
  }

  // ---- the loop's side ----------------------------------------------------------------------------------------------

  #now(): number {
    return this.#runtime.clock.now();
  }

  /** Performs an effect that had to wait until a write was durable. */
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
        // The installed snapshot replaces the older entries, so storage need retain none of them for other servers.
        this.#storage[Internal.paging]?.retainAfter(RETAIN_NONE);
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
          // A follower first starts writing the new entries that came with the commit, because the leader awaits them.
          this.#channel.wakeAtTurnEnd();
        }
        break;
      case "readReady":
        this.#reads.confirm(effect.reads, effect.index);
        break;
      case "readLost":
        for (const read of effect.reads) this.#reads.reject(read, this.#notLeaderError());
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

  /** Notifies callers and listeners, once the loop has run all effects of the core. */
  #onEffectsDone(): void {
    this.#members.update();
    if (this.#stateChanged) {
      this.#stateChanged = false;
      this.#notifyListeners();
    }
  }

  #onStorageFailed(cause: Error): void {
    // After a failed write the file's contents are unknown (fsyncgate), so only a restart is safe. After a failed read,
    // a committed entry cannot be applied, and neither can any later one.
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

  #notLeaderError(): NotLeaderError {
    return new NotLeaderError(this.leaderHint());
  }

  #notifyListeners(): void {
    for (const listener of [...this.#stateListeners]) listener();
  }
}
