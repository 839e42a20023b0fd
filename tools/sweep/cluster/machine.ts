// One server's machine in a simulated run. It runs either a bare server, which is a `KVServer` alone, or a `Program`,
// which is a whole node with its transport and admission. It wraps the log, the storage and the state machine, so that
// they report to the hub, the run's event bus.
//
// A boot is one run of the machine's process, and `this.boot` numbers it. Each callback first checks that its own boot
// is still the current one, so that a crashed process has no effect.

import { assert, concatBytes, getOrMake, Internal, runToEnd, type Steps } from "../../../runtime/index.js";
import { startKVServer, type KVServer, type KVServerOptions, type WriteOp } from "../../../kvraft/internal.js";
import {
  BatchAt,
  batchesIn,
  joinChunks,
  NO_LIMITS,
  stepsOfEntry,
  type LogPosition,
  type Replicated,
  type Results,
  type Sessions,
} from "../../../service/internal.js";
import { pagingOptionsOf, resolveReplicaConfig, type ReplicaState } from "../../../consensus/index.js";
import { openStorage, withWrite, type DurableStorage, type Storage } from "../../../storage/index.js";
import { WallClock } from "./wall-clock.js";
import { Machine, type KvEntry, type LinkNetwork, type Process, type SimRuntime } from "../../../sim/internal.js";
import { engineOf, type Watch } from "./engine.js";
import { hashBytes } from "../hash.js";
import { followLossAdvice, hasLossAdvice, lostPaths } from "./lost-files.js";
import type { Hub } from "./hub.js";
import { memberOptions, reconcile, type MembersContext } from "./changing-members.js";
import type { CoreState } from "../observer.js";
import type { LostPart } from "../plan/faults.js";
import type { Program, ProgramWatch } from "./program.js";
import { slowly, SlowChunks, CheckedSnapshot } from "./slow-chunks.js";
import { leavesGarbage } from "../plan/sales.js";
import { maxClusterVersionAt } from "../plan/upgrades.js";

export interface WatchedState extends Replicated<KvEntry, Results> {
  /** Returns what all replicas must agree on. Default: the whole snapshot. */
  agreedState?(): Iterable<Uint8Array>;
}

/**
 * The whole state is hashed at this interval of entries: often enough to compare servers, rarely enough to be cheap.
 */
const HASH_EVERY = 32;
const RESTART_MS = 100;
const DIRECTORY = "/data";
/** The error codes with which storage refuses to open when files are missing. */
const LOSS_CODES = ["DATA_LOST", "CORRUPT_LOG", "WRONG_DIRECTORY"];
/** Matches the message with which a node reports that no files are missing any more. */
const OPTION_NOT_NEEDED = /start this node without this setting/;

export interface MachineContext extends MembersContext {
  readonly runtime: SimRuntime;
  readonly hub: Hub;
  readonly network: LinkNetwork;
  /** The program to run, or null for the bare key/value server. */
  readonly program: Program | null;
  /**
   * When the first server began to apply each entry, by index. It is filled only if the plan applies entries in slices
   * (`applySlice`).
   */
  readonly begunAtMs: Map<number, number>;
  /** Starts the bare server in place of `startKVServer`. */
  readonly startServer?: ((options: KVServerOptions, machine: KvMachine) => KVServer) | undefined;
  /** Called when a server has created its consensus core. */
  readonly onCore: (server: number, state: CoreState) => void;
}

/** A machine that runs a server of the key/value store, and reports its events to the hub. */
export class KvMachine extends Machine {
  /** Whether the machine must never be started again. */
  isRetired = false;
  /** Records the log's progress outside the data directory, as a node does in its identity file. */
  readonly #witness = {
    newest: 0,
    note: async (newest: number): Promise<void> => void (this.#witness.newest = newest),
  };
  /** Whether some of the machine's files were removed. */
  hasLostFiles = false;
  #lostFilesSinceStart = false;
  /** Whether the next start replaces the lost files with a copy. */
  #replacesLost = false;
  /** How often the disk has been replaced. */
  wipes = 0;
  /** Names the present disk. A whole node chooses a name of its own. */
  incarnation = "disk-0";
  /** The highest cluster version that the running server supports. */
  maxClusterVersion = 1;
  readonly wallClock = new WallClock(this.number);
  /** The latest boot of the program. */
  process: Process | null = null;
  kv: KVServer | null = null;
  storage: DurableStorage | null = null;
  #service: WatchedState | null = null;
  readonly #context: MachineContext;

  constructor(number: number, context: MachineContext) {
    const { servers, disk, processor } = context.plan;
    super(number, { ...context, servers, disk, processor });
    this.#context = context;
  }

  /** Whether the cluster has admitted the server, and it still has all that it acknowledged, on disk if it is down. */
  get isWhole(): boolean {
    if (this.isRetired || this.#lostFilesSinceStart) return false;
    const { program } = this.#context;
    // A bare server needs no admission.
    return program === null || program.isLetIn(this.number);
  }

  /** Whether the server waits to be added, instead of beginning a cluster. */
  get isJoining(): boolean {
    return this.wipes > 0 || this.number >= (this.#context.plan.members?.first ?? Infinity);
  }

  /** Returns the service's state, serialized, as far as all replicas must agree on it. */
  stateBytes(): Uint8Array {
    if (this.#service === null) return new Uint8Array(0);
    return concatBytes(joinChunks(this.#service.agreedState?.() ?? this.#service.snapshot()));
  }

  override start(): void {
    if (!this.isRetired) super.start();
  }

  protected override run(booted: Process): void {
    const { plan, program, runtime } = this.#context;
    const process = {
      ...booted,
      [Internal.applySlice]: plan.applySlice,
      ...this.wallClock.runtimeFor(plan, runtime.clock),
    };
    this.process = process;
    this.#lostFilesSinceStart = false;
    this.maxClusterVersion = maxClusterVersionAt(plan, this.number, runtime.clock.now());
    if (program === null) {
      void this.#runBareServer(process);
    } else {
      void this.#runProgram(process, program);
    }
  }

  async #runProgram(process: Process, program: Program): Promise<void> {
    const { plan, hub } = this.#context;
    const { boot } = process;
    const { number: server } = this;
    const failed = (error: Error): void => this.#onFailure(boot, error);
    try {
      const watch: ProgramWatch = {
        failed,
        removed: () => {
          if (this.boot !== boot) return;
          this.crash(false, "removed");
          this.isRetired = true;
        },
        storage: (inner, durable) => {
          if (this.boot !== boot) return inner;
          this.storage = durable;
          const tornBytes = durable?.recovery.cut?.bytes ?? 0;
          hub.emit("started", { server, boot, stored: inner.load(), tornBytes });
          return this.#watchStorage(process, inner);
        },
        // A node types its state machine generically, but in the sweep it is always the key/value store.
        state: (state) => this.#watchService(process, state as never) as never,
        engine: () => (options) => {
          // A service needs the no-op at the start of a term, whatever the plan says.
          const config = { ...options.config, ...plan.raft, noopOnElection: true };
          if (this.boot === boot && options.incarnation) this.incarnation = options.incarnation;
          return engineOf(plan).makeLog({ ...options, config }, this.#watchLog(boot));
        },
        begun: (kv) => {
          if (this.boot !== boot) return;
          this.kv = kv;
          if (kv !== null) this.#reportMembers(boot, kv);
        },
      };

      const { isJoining, maxClusterVersion } = this;
      const replacesLost = this.#replacesLost;
      this.#replacesLost = false;
      await program.start(process, watch, { replacesLost, isJoining, maxClusterVersion });
    } catch (error) {
      failed(error as Error);
    }
  }

  async #runBareServer(process: Process): Promise<void> {
    const { plan, hub } = this.#context;
    const { boot, disk } = process;
    const { logMemoryBytes: memoryBytes } = plan.kv;
    try {
      const storage = await openStorage({
        dir: DIRECTORY,
        disk,
        runtime: process,
        witness: this.#witness,
        onHealth: ({ state }) => {
          if (this.boot === boot) hub.emit("diskHealth", { server: this.number, health: state });
        },
        ...plan.storage,
        paging: memoryBytes === undefined ? undefined : pagingOptionsOf(memoryBytes, true),
      });
      if (this.boot !== boot) return;

      this.storage = storage;
      const stored = storage.load();
      const tornBytes = storage.recovery.cut?.bytes ?? 0;
      hub.emit("started", { server: this.number, boot, stored, tornBytes });
      if (this.boot === boot) this.#serve(process, storage);
    } catch (error) {
      this.#onFailure(boot, error as Error);
    }
  }

  #serve(process: Process, storage: DurableStorage): void {
    const { plan } = this.#context;
    const { boot } = process;
    const { limits = [], historyBytes = 0, maxReplyBytes, snapshotPartMs: _, logMemoryBytes, ...settings } = plan.kv;
    const ownLimits = limits[this.number] ?? NO_LIMITS;
    // A server that begins the cluster takes this list as its members. A joining one learns those from the leader.
    const servers = process.servers.slice(0, this.isJoining ? undefined : plan.members?.first);
    // The server derives its bound on replies from `config.maxEntryBytes`, so `maxReplyBytes` is passed as that. With
    // so low a limit the log would refuse bursts of writes, so `makeLog` restores the plan's value.
    const config = { ...plan.raft, ...(maxReplyBytes !== undefined && { maxEntryBytes: maxReplyBytes }) };
    const makeLog: KVServerOptions["engine"] = (options) => {
      const { maxEntryBytes = Number.MAX_SAFE_INTEGER } = plan.raft;
      return engineOf(plan).makeLog({ ...options, config: { ...options.config, maxEntryBytes } }, this.#watchLog(boot));
    };

    const serverOptions: KVServerOptions = {
      servers,
      me: this.number,
      ...(plan.members !== undefined && memberOptions(this.number, this.#context)),
      persister: this.#watchStorage(process, storage),
      runtime: process,
      config,
      maxClusterVersion: this.maxClusterVersion,
      engine: makeLog,
      watch: (state) => this.#watchService(process, state),
      onFailure: (error) => this.#onFailure(boot, error),
      // The sessions of departed clients must become evictable before the other clients run out of time.
      sessionIdleMs: plan.chaosMs / 4,
      ...settings,
      growsWithState: logMemoryBytes !== undefined,
      limits: { ...ownLimits, historyBytes },
    };

    const kv = this.#context.startServer?.(serverOptions, this) ?? startKVServer(serverOptions);
    this.kv = kv;
    process.serve(kv.service, kv.raft.service);
    this.#reportMembers(boot, kv);
    if (plan.members !== undefined) reconcile(process, kv, this.#context);
  }

  #reportMembers(boot: number, { raft }: KVServer): void {
    const { hub, plan } = this.#context;
    if (plan.members === undefined) return;
    const report = (): void => {
      const { latest, committed } = raft.members();
      if (this.boot === boot) hub.emit("membersChanged", { server: this.number, latest, committed });
    };
    raft.onMembers(report);
    report();
  }

  override crash(power: boolean, why = "fault"): void {
    if (!this.isOn) return;
    const { boot } = this;
    this.kv = null;
    this.storage = null;
    super.crash(power);
    this.#context.hub.emit("crashed", { server: this.number, boot, power, why });
  }

  override pause(): void {
    const wasPaused = this.isPaused;
    super.pause();
    if (this.isPaused && !wasPaused) this.#context.hub.emit("paused", { server: this.number });
  }

  override resume(): void {
    const wasPaused = this.isPaused;
    super.resume();
    if (wasPaused && !this.isPaused) this.#context.hub.emit("resumed", { server: this.number });
  }

  /** Advances the machine's clock by the longest election timeout, so that a running one fires immediately. */
  endElectionTimeout(): void {
    const { electionTimeoutMaxMs } = resolveReplicaConfig(this.#context.plan.raft);
    if (this.kv?.raft.getState().isLeader === false) this.clock.change(this.clock.rate, electionTimeoutMaxMs);
  }

  /**
   * Stops a server that has failed, and acts as its supervisor would. A failure without a known cause is a violation.
   */
  #onFailure(boot: number, error: Error): void {
    if (this.boot !== boot) return;
    const { hub, onError, program } = this.#context;
    const codes = [error, error.cause].map((one) => (one as { code?: string } | undefined)?.code);
    const isDiskFault = codes.includes("DISK_FAILED") || codes.includes("DISK_FULL");
    // A server that has lost files must refuse to start, and a whole node must also say how to recover.
    const hasLossCode = this.hasLostFiles && LOSS_CODES.some((code) => codes.includes(code));
    const reportsLoss = hasLossCode && (program === null || hasLossAdvice(error));
    // A node that has recovered refuses the option that replaces lost files.
    const refusesOption = this.hasLostFiles && OPTION_NOT_NEEDED.test(error.message);
    const isExpected = isDiskFault || reportsLoss || refusesOption;
    if (!isExpected) return onError(this.number, error);

    hub.emit("failed", { server: this.number, error });
    if (this.boot !== boot) return;
    this.crash(false, isDiskFault ? "disk" : "lost files");

    if (reportsLoss) {
      // A bare server has no way to recover.
      if (program === null) {
        this.isRetired = true;
        return;
      }
      followLossAdvice(this.disk, error);
      this.#replacesLost = true;
    }
    this.#startSoon();
  }

  #startSoon(): void {
    const { runtime } = this.#context;
    const ended = this.boot;
    runtime.clock.setTimeout(() => {
      if (this.boot === ended) this.start();
    }, RESTART_MS);
  }

  // ---- files --------------------------------------------------------------------------------------------------------

  get #directory(): string {
    return this.#context.program?.pathsOf(this.number).directory ?? DIRECTORY;
  }

  /** The names of the snapshots on its disk. */
  get snapshotFiles(): readonly string[] {
    return this.disk.names(this.#directory).filter((name) => name.startsWith("snapshot-"));
  }

  /** Removes files permanently, while the program is not running. */
  loseFiles(what: LostPart): void {
    const paths = this.#pathsOf(what);
    for (const path of paths) this.disk.lose(path);
    if (paths.length === 0) return;
    this.hasLostFiles = true;
    this.#lostFilesSinceStart = true;
  }

  /** Gives the machine an empty disk, and starts it as a new incarnation. */
  wipe(): void {
    this.crash(true, "lost disk");
    for (const path of this.#pathsOf("everything")) this.disk.lose(path);
    this.#context.hub.emit("wiped", { server: this.number, incarnation: this.incarnation });

    this.wipes++;
    this.incarnation = `disk-${this.wipes}`;
    this.#witness.newest = 0;
    this.isRetired = false;
    this.hasLostFiles = false;
    this.start();
  }

  #pathsOf(what: LostPart): string[] {
    const bare = { everything: DIRECTORY, directory: DIRECTORY, identity: DIRECTORY };
    return lostPaths(this.disk, this.#context.program?.pathsOf(this.number) ?? bare, what);
  }

  // ---- instrumentation ----------------------------------------------------------------------------------------------

  /**
   * Reports each step of the consensus core, and each effect that leaves it. Raft and Paxos have different event types
   * for these, so the engine passes its own.
   */
  #watchLog(boot: number): Watch {
    const { hub, onCore, runtime } = this.#context;
    const { number: server } = this;
    const { clock } = runtime;
    return (stepType, releaseType) => {
      const stepListeners = hub.listeners(stepType);
      const releaseListeners = hub.listeners(releaseType);
      return {
        begins: (state) => {
          if (this.boot === boot) onCore(server, state as unknown as CoreState);
        },
        stepped: (input, effects, state: ReplicaState) => {
          if (this.boot !== boot) return;
          const seq = hub.next();
          // Mixes the term and the commit index into the hash by which runs are compared for determinism.
          runtime.note(state.term * 4096 + state.commitIndex);
          if (stepListeners.length === 0) return;
          const event = { type: stepType, seq, atMs: clock.now(), server, input, effects, state };
          for (const listener of stepListeners) listener(event as never);
        },
        released: (effect, state: ReplicaState) => {
          if (this.boot !== boot) return;
          const seq = hub.next();
          if (releaseListeners.length === 0) return;
          const event = { type: releaseType, seq, atMs: clock.now(), server, effect, state };
          for (const listener of releaseListeners) listener(event as never);
        },
      };
    };
  }

  #watchStorage({ clock, boot }: Process, storage: Storage): Storage {
    const { hub, plan } = this.#context;
    const { number: server } = this;
    const { snapshotPartMs = 0 } = plan.kv;
    const watched = withWrite(storage, (write, done) => {
      if (this.boot !== boot) return;
      hub.emit("writing", { server, write });
      if (this.boot !== boot) return;
      storage.write(write, (error) => {
        if (this.boot !== boot) return;
        if (error === null) hub.emit("durable", { server, write });
        // A listener may have crashed this boot. In that case no further listener is notified.
        if (this.boot === boot) done(error);
      });
    });
    const take = storage.take?.bind(storage);
    if (take === undefined || snapshotPartMs === 0) return watched;
    return { ...watched, take: (index, pieces) => take(index, slowly(pieces, clock, snapshotPartMs)) };
  }

  /** Wraps the replicated state, to report each entry that it applies, and each snapshot that it takes or restores. */
  #watchService(process: Process, state: WatchedState): Replicated<KvEntry, Results> {
    const { begunAtMs, hub, plan, runtime } = this.#context;
    const { number: server, processor } = this;
    const { boot } = process;
    const entryMs = plan.processor?.entryMs ?? 0;
    const { snapshotPartMs = 0 } = plan.kv;

    // A range delete may leave its keys in the store, as garbage that each replica collects at its own pace. Snapshots
    // include that garbage, so the replicas are compared by a canonical snapshot instead.
    if (leavesGarbage(plan)) state.agreedState ??= () => (state as Sessions<unknown, unknown>).canonicalSnapshot();
    this.#service = state;

    let index = this.storage?.load().snapshot?.index ?? 0;
    let snapshotInProgress: CheckedSnapshot | null = null;
    let isApplying = false;

    const onApplied = (entry: KvEntry, place: LogPosition, answers: Results): void => {
      index = place.index;
      if (entryMs > 0) this.#chargeProcessor(entryMs, entry);
      if (this.boot !== boot) return;
      runtime.note(index);
      hub.emit("applied", { server, index, term: place.term, entry, answers, begunAtMs: begunAtMs.get(index) });
      if (index % HASH_EVERY === 0) hub.emit("stateHash", { server, index, hash: hashBytes(this.stateBytes()) });
    };

    function* applyInSteps(entry: KvEntry, place: LogPosition): Steps<Results> {
      snapshotInProgress?.beforeChange();
      if (plan.applySlice !== undefined) getOrMake(begunAtMs, place.index, () => runtime.clock.now());
      isApplying = true;
      const answers = yield* stepsOfEntry(state, entry, place);
      isApplying = false;
      onApplied(entry, place, answers);
      return answers;
    }

    // A snapshot is read in chunks, while further entries are applied. To prove that none of those leaks into it
    // (`isWhole`), its bytes are compared with a reference snapshot, which `beforeChange` takes in one piece.
    const takeSnapshot = (): CheckedSnapshot => {
      assert(!isApplying, "a snapshot began while an entry was half applied");
      const at = index;
      const stateBytes = state.agreedState === undefined ? undefined : this.stateBytes();
      const snapshot = new CheckedSnapshot(state, processor, (bytes, isWhole) => {
        if (snapshotInProgress === snapshot) snapshotInProgress = null;
        if (this.boot === boot) hub.emit("snapshotTaken", { server, index: at, bytes, stateBytes, isWhole });
      });
      // If a snapshot holds more than the agreed state, it may depend on the garbage or on the free disk space. Those
      // change without any entry, so the reference must be taken now.
      if (stateBytes !== undefined) snapshot.beforeChange();
      snapshotInProgress = snapshot;
      return snapshot;
    };

    return {
      apply: (entry, place) => runToEnd(applyInSteps(entry, place)),
      [Internal.applyInSteps]: applyInSteps,
      snapshot: takeSnapshot,
      get hasStableSnapshots() {
        return state.hasStableSnapshots ?? false;
      },
      // The server gathers chunks until it has `pieceBytes`. With 1, it writes each chunk alone, as for a large
      // snapshot.
      ...(snapshotPartMs > 0 && { pieceBytes: 1 }),
      restore: (parts, at) => {
        snapshotInProgress?.beforeChange();
        index = at;
        const bytes = concatBytes(joinChunks(parts));
        if (this.boot === boot) hub.emit("snapshotRestored", { server, index, bytes });
        return state.restore(new SlowChunks(bytes, process, processor, snapshotPartMs), at);
      },
    };
  }

  /** Charges the simulated processor for applying an entry: a fixed time, and more for the size of its values. */
  #chargeProcessor(entryMs: number, entry: KvEntry): void {
    let length = 0;
    for (const batch of batchesIn<WriteOp>(entry)) {
      for (const slot of batch[BatchAt.slots]) length += slot === null ? 0 : lengthOf(slot);
    }
    this.processor?.work(entryMs);
    // `code` spends the time that it takes to encode or decode this many bytes.
    this.processor?.code(length);
  }
}

/** Returns the length of the string or bytes that a write carries. */
const lengthOf = ([, , value]: WriteOp): number =>
  typeof value === "object" || typeof value === "string" ? value.length : 0;
