// One server's machine in a simulated run. It runs either a bare server, which is a `KVServer` alone, or a `Program`,
// which is a whole node as `kvraft serve` runs it. Either is wrapped (instrumentation.ts), so that it reports to the
// hub, the run's event bus.
//
// A boot is one run of the machine's process, and `this.boot` numbers it. Each callback first checks that its own boot
// is still the current one, so that a crashed process has no effect.

import { concatBytes, Internal } from "../../../runtime/index.js";
import { startKVServer, type NodeKVServer, type KVServerOptions } from "../../../kvraft/internal.js";
import { joinChunks, NO_LIMITS, type Replicated, type Results, type Sessions } from "../../../service/internal.js";
import { pagingOptionsOf, resolveReplicaConfig } from "../../../consensus/index.js";
import { openStorage, type DurableStorage } from "../../../storage/index.js";
import { WallClock } from "./wall-clock.js";
import { Machine, type KvEntry, type LinkNetwork, type Process } from "../../../sim/internal.js";
import { engineOf } from "./engine.js";
import { watchLog, watchState, watchStorage, type WatchContext, type WatchedState } from "./instrumentation.js";
import { followLossAdvice, hasLossAdvice, lostPaths } from "./lost-files.js";
import { memberOptions, reconcile, type MembersContext } from "./changing-members.js";
import type { LostPart } from "../plan/faults.js";
import type { Program, ProgramWatch } from "./program.js";
import { leavesGarbage } from "../plan/sales.js";
import { finalClusterVersion, maxClusterVersionAt } from "../plan/upgrades.js";

const RESTART_MS = 100;
const DIRECTORY = "/data";
/** The error codes with which storage refuses to open when files are missing. */
const LOSS_CODES = ["DATA_LOST", "CORRUPT_LOG", "WRONG_DIRECTORY"];
/** Matches the error of a node that is started with `--replace-lost-data`, although no files are missing any more. */
const OPTION_NOT_NEEDED = /start this node without this setting/;

export interface MachineContext extends MembersContext, WatchContext {
  readonly network: LinkNetwork;
  /** The program to run, or null for the bare key/value server. */
  readonly program: Program | null;
  /** Starts the bare server in place of `startKVServer`. */
  readonly startServer?: ((options: KVServerOptions, machine: KvMachine) => NodeKVServer) | undefined;
}

/** A machine that runs a server of the key/value store, and reports its events to the hub. */
export class KvMachine extends Machine {
  /** Whether the machine must never be started again. */
  isRetired = false;
  /**
   * A bare server's storage notes the number of its newest log segment here, outside its directory. That lets it detect
   * at its next start that the segment is lost.
   */
  readonly #witness = {
    newest: 0,
    note: async (newest: number): Promise<void> => void (this.#witness.newest = newest),
  };
  /** Whether a fault has ever removed files from the present disk, even if the server has recovered since. */
  hasLostFiles = false;
  /** Whether files are removed, and the server has not been started since, so that it cannot know that yet. */
  #isLossUndetected = false;
  /** Whether a node's next start has the option `--replace-lost-data`, with which it recovers from the others. */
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
  kv: NodeKVServer | null = null;
  storage: DurableStorage | null = null;
  #service: WatchedState | null = null;
  readonly #context: MachineContext;

  constructor(number: number, context: MachineContext) {
    const { servers, disk, processor } = context.plan;
    super(number, { ...context, servers, disk, processor });
    this.#context = context;
  }

  /** Whether the cluster has admitted the server, and its files are intact. It need not be running. */
  get isIntactMember(): boolean {
    if (this.isRetired || this.#isLossUndetected) return false;
    const { program } = this.#context;
    // A bare server needs no admission.
    return program === null || program.isLetIn(this.number);
  }

  /** Whether the server waits to be added, instead of beginning a cluster. */
  get isJoining(): boolean {
    // The cluster's founders are the machines with the lowest numbers, on their first disks.
    const founderCount = this.#context.plan.members?.first ?? Infinity;
    return this.wipes > 0 || this.number >= founderCount;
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
      [Internal.newestClusterVersion]: finalClusterVersion(plan),
      ...this.wallClock.runtimeFor(plan, runtime.clock),
    };
    this.process = process;
    this.#isLossUndetected = false;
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
          return watchStorage(inner, this, process, this.#context);
        },
        // A node types its state machine generically, but in the sweep it is always the key/value store.
        state: (state) => this.#watchService(process, state as never) as never,
        engine: () => (options) => {
          // A service needs the no-op at the start of a term, whatever the plan says.
          const config = { ...options.config, ...plan.raft, noopOnElection: true };
          if (this.boot === boot && options.incarnation) this.incarnation = options.incarnation;
          return engineOf(plan).makeLog({ ...options, config }, watchLog(this, boot, this.#context));
        },
        // The node's group has started. `kv` is null only for a custom state machine.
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
    const options = this.#serverOptions(process, storage);
    const kv = this.#context.startServer?.(options, this) ?? (startKVServer(options) as NodeKVServer);
    if (plan.kv.beginsAtFirstCall === true) kv.replica.rsm.floor.onHold = kv.replica.upgrader.takeOver();
    this.kv = kv;
    process.serve(kv.service, kv.raft.service);
    this.#reportMembers(process.boot, kv);
    if (plan.members !== undefined) reconcile(process, kv, this.#context);
  }

  #serverOptions(process: Process, storage: DurableStorage): KVServerOptions {
    const { plan } = this.#context;
    const { boot } = process;
    const { maxRaftState, maxSessions, readMode, maxPendingBytes, maxReplyBytes, historyBytes = 0 } = plan.kv;
    const ownLimits = plan.kv.limits?.[this.number] ?? NO_LIMITS;
    // A server that begins the cluster takes this list as its members. A joining one learns those from the leader.
    const servers = process.servers.slice(0, this.isJoining ? undefined : plan.members?.first);

    // The server has no option for the size of a reply, and derives that from `maxEntryBytes`. So the server and its
    // log get different values: with the small one, the log would refuse bursts of writes.
    const serverConfig = { ...plan.raft, ...(maxReplyBytes !== undefined && { maxEntryBytes: maxReplyBytes }) };
    const makeLog: KVServerOptions["engine"] = (options) => {
      const { maxEntryBytes = Number.MAX_SAFE_INTEGER } = plan.raft;
      const logConfig = { ...options.config, maxEntryBytes };
      return engineOf(plan).makeLog({ ...options, config: logConfig }, watchLog(this, boot, this.#context));
    };

    return {
      servers,
      me: this.number,
      ...(plan.members !== undefined && memberOptions(this.number, this.#context)),
      persister: watchStorage(storage, this, process, this.#context),
      runtime: process,
      config: serverConfig,
      maxClusterVersion: this.maxClusterVersion,
      engine: makeLog,
      watch: (state) => this.#watchService(process, state),
      onFailure: (error) => this.#onFailure(boot, error),
      // The sessions of departed clients must become evictable before the other clients run out of time.
      sessionIdleMs: plan.kv.sessionIdleMs ?? plan.chaosMs / 4,
      maxRaftState,
      maxSessions,
      readMode,
      ...(maxPendingBytes !== undefined && { maxPendingBytes }),
      growsWithState: plan.kv.logMemoryBytes !== undefined,
      limits: { ...ownLimits, historyBytes },
    };
  }

  /** Keeps the replicated state for `stateBytes`, and returns it wrapped. */
  #watchService(process: Process, state: WatchedState): Replicated<KvEntry, Results> {
    // A range delete may leave its keys in the store, as garbage that each replica collects at its own pace. Snapshots
    // include that garbage, so the replicas are compared by a canonical snapshot instead.
    if (leavesGarbage(this.#context.plan)) {
      const sessions = state as Sessions<unknown, unknown>;
      state.agreedState ??= () => sessions.canonicalSnapshot();
    }
    this.#service = state;
    return watchState(state, this, process, this.processor, this.#context);
  }

  #reportMembers(boot: number, { raft }: NodeKVServer): void {
    const { hub, plan } = this.#context;
    if (plan.members === undefined) return;
    const report = (): void => {
      const { latest, committed } = raft.members();
      if (this.boot === boot) hub.emit("membersChanged", { server: this.number, latest, committed });
    };
    raft.onMembers(report);
    report();
  }

  override crash(losesPower: boolean, why = "fault"): void {
    if (!this.isOn) return;
    const { boot } = this;
    this.kv = null;
    this.storage = null;
    super.crash(losesPower);
    this.#context.hub.emit("crashed", { server: this.number, boot, power: losesPower, why });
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
    // A node that has already recovered refuses `--replace-lost-data`.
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
    this.#isLossUndetected = true;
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
}
