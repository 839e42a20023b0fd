// The ordinary clients of a simulated run: they make the gets, puts and other calls of the plan, and report them to the
// hub, the run's event bus. The history uses Jepsen's terms: a process has one call at a time, which ends as "ok",
// "fail" or "info" (outcome unknown).
//
// A run may have further clients, such as workers, which use locks, transactions and leases. They are checked
// separately, and their calls are not in the history.
//
// The clients also check their errors. The invariant "errorFate" is that an error tells the truth about its call.

import { AbortError, forkRandom, hashString, TimeoutError, type Clock, type Random } from "../../../runtime/index.js";
import type { KvraftError, Runtime } from "../../../runtime/index.js";
import { EntryKind } from "../../../service/internal.js";
import { Clerks, SessionExpiredError, StoreFullError, ValueTooLargeError } from "../../../kvraft/internal.js";
import type { Clerk, Transaction } from "../../../kvraft/internal.js";
import { HistoryRecorder, HistoryStepAt, MachineClock, type Host } from "../../../sim/internal.js";
import type { HistoryEvent, HistoryStep, HistoryToken, HistoryValue } from "../../../sim/internal.js";
import { HISTORY_NAMES, type ClientPlan, type Operation } from "../plan/load.js";
import { ETCD_KEYS, hasFurtherClients } from "../plan/scale.js";
import { ACCOUNTS, EPHEMERAL_KEYS } from "../plan/workers.js";
import type { ClerkMaker } from "../cluster/program.js";
import type { Invariant } from "../invariant-list.js";
import { valueOf, Values } from "../values.js";
import type { SimulatedCluster } from "../cluster/simulated-cluster.js";

/** Runs the ordinary clients, and records the history that is checked for linearizability. */
export class Load {
  readonly sim: SimulatedCluster;
  readonly history: HistoryRecorder;
  readonly clients: readonly Client[];
  readonly values: Values;
  operations = 0;
  /** The number of operations that have not succeeded: they were refused, or given up. */
  unanswered = 0;
  /** Once this resolves, no client pauses before its next operation. */
  readonly hurried: Promise<void>;
  hurry: () => void = () => {};
  #processes = 0;
  /** The index of the last entry that opened a session, and the number of such entries. */
  #lastSessionIndex = 0;
  #sessionsOpened = 0;
  #expectsLockWrites = false;
  /**
   * The manual operations, which come from interventions and not from the clients' plans. Each promise resolves when
   * its operation is done.
   */
  readonly byHand: Promise<void>[] = [];
  readonly #keysByHand = new Set<string>();
  /** Operations that were invoked and have not ended, for reports. */
  readonly inFlight = new Map<number, InFlight>();

  constructor(sim: SimulatedCluster) {
    this.sim = sim;
    this.hurried = new Promise((resolve) => {
      this.hurry = resolve;
    });
    this.history = new HistoryRecorder(sim.clock);
    this.values = new Values(sim.plan.clients);
    sim.hub.add({
      applied: ({ entry, index }) => {
        if (entry[0] !== EntryKind.open || index <= this.#lastSessionIndex) return;
        this.#lastSessionIndex = index;
        this.#sessionsOpened++;
      },
    });
    if (sim.plan.hasRevisions === true && hasFurtherClients(sim.plan)) {
      const prefixes = sim.plan.etcdLoad === undefined ? WORKER_PREFIXES : [...WORKER_PREFIXES, ETCD_KEYS];
      for (const prefix of prefixes) this.#expectUnrecordedWrites(prefix);
    }
    this.clients = sim.plan.clients.map((plan, number) => new Client(this, number, plan));
    sim.interventions.onOperation = (client, operation) => {
      this.#keysByHand.add(operation.key);
      this.byHand.push((this.clients[client] as Client).operate(operation));
    };
  }

  /** Resolves when all clients have done what they had to do. */
  async run(): Promise<void> {
    await Promise.all(this.clients.map((client) => client.run()));
  }

  /** Whether a manual operation used the key. If so, the plan does not predict its values or their order. */
  isByHand(key: string): boolean {
    return this.#keysByHand.has(key);
  }

  /** Reads every key once, with a dedicated client. */
  async readAll(): Promise<void> {
    const planned = this.sim.plan.clients.flatMap(({ operations }) => operations.flatMap(keysNamedBy));
    const keys = new Set([...planned, ...this.#keysByHand]);
    const operations = [...keys].map((key): Operation => ({ key, ...READ }));
    await new Client(this, this.clients.length, { operations }).run();
  }

  /** When the oldest operation in flight began, or Infinity. */
  get oldestCallAtMs(): number {
    const [oldest] = this.inFlight.values();
    return oldest?.atMs ?? Infinity;
  }

  /** Whether enough sessions were opened to force an eviction. */
  get hasExceededMaxSessions(): boolean {
    return this.#sessionsOpened > this.sim.plan.kv.maxSessions;
  }

  /** Ends the run. For each operation in flight, the history records what it may have done. */
  end(): readonly HistoryEvent[] {
    for (const { token, steps = [] } of this.inFlight.values()) if (token.f === "txn") this.history.info(token, steps);
    this.inFlight.clear();
    return this.history.events;
  }

  /**
   * Tells the checker to expect unrecorded writes under "locks/". A transaction that has lost a conflict may join a
   * wait queue there, which uses up revisions.
   */
  expectLockWrites(): void {
    if (!this.#expectsLockWrites) this.#expectUnrecordedWrites("locks/");
    this.#expectsLockWrites = true;
  }

  /** Tells the checker that clients outside the history write under this prefix. The pseudo-call "others" says that. */
  #expectUnrecordedWrites(prefix: string): void {
    this.history.invoke(this.nextProcess(), "others", prefix);
  }

  nextProcess(): number {
    return this.#processes++;
  }
}

const WORKER_PREFIXES = ["locks/", ACCOUNTS, EPHEMERAL_KEYS];

/** Returns an operation's key, or a transaction's destination. An operation on a range names no key. */
const keysNamedBy = ({ kind, key, to }: Operation): string[] =>
  kind === "list" || kind === "deleteRange" ? [] : [to ?? key];

const READ = { kind: "read", value: "", thinkMs: 0, timeoutMs: 0, byAbort: false, pipelined: true } as const;

/** The number of Clerks in one client program. */
const CLERKS = 2;

interface InFlight {
  readonly id: number;
  readonly client: number;
  readonly process: number;
  readonly token: HistoryToken;
  readonly operation: Operation;
  readonly atMs: number;
  isEnded: boolean;
  /** The store's revision as of the result. */
  revision?: number;
  /** What a transaction has done, or tries to do. */
  steps?: readonly HistoryStep[];
}

/** One client, which runs its operations and records their results. */
class Client {
  readonly #load: Load;
  readonly #number: number;
  readonly #plan: ClientPlan;
  readonly #host: Host;
  readonly #random: Random;
  readonly #machineClock: MachineClock;
  #clock: Clock;
  #maker!: ClerkMaker;
  /** Keys are partitioned among the Clerks, so that writes to one key keep their order. */
  #clerks: readonly Clerk[] = [];
  #process: number;
  /** The version of each key that this client has last seen. A putIf expects it. */
  readonly #versions = new Map<string, number>();
  #invoked: InFlight[] = [];
  #pipelined: Promise<void>[] = [];

  constructor(load: Load, number: number, plan: ClientPlan) {
    const { sim } = load;
    this.#load = load;
    this.#number = number;
    this.#plan = plan;
    this.#host = sim.cluster.client(number);
    this.#random = forkRandom(sim.runtime.random, `client ${number}`);
    // These clients never pause, so their timers fire without delay.
    this.#machineClock = new MachineClock(sim.clock, (fire) => fire());
    this.#process = load.nextProcess();
    // Each run of the client's program gets a new clock, which ends the timers of the previous run.
    this.#clock = this.#machineClock.boot();
    this.#makeClerks();
  }

  #makeClerks(): void {
    const runtime = { clock: this.#clock, random: forkRandom(this.#random, "clerk") };
    this.#maker = this.#newClerkMaker(runtime);
    this.#clerks = Array.from({ length: CLERKS }, () => this.#maker.make());
  }

  /** A sharded store, whole nodes and bare servers each have their own kind of client. */
  #newClerkMaker(runtime: Runtime): ClerkMaker {
    const { cluster, program, sharding } = this.#load.sim;
    if (sharding !== null) return sharding.makeClerks(this.#number, runtime);
    if (program !== null) return program.makeClerks(this.#host, runtime);
    return new Clerks(cluster.clientEnds(this.#number), { runtime });
  }

  /** A transaction writes its value to `to`, so it uses the Clerk of that key. */
  #clerkOf({ key, to = key }: Operation): Clerk {
    return this.#clerks[hashString(to) % CLERKS] as Clerk;
  }

  async run(): Promise<void> {
    const load = this.#load;
    const { clock } = load.sim;
    const { operations, untilMs = Infinity } = this.#plan;
    for (const operation of operations) {
      const pauseMs = Math.max(operation.thinkMs, (operation.notBeforeMs ?? 0) - clock.now());
      if (pauseMs > 0) await Promise.race([load.hurried, clock.sleep(pauseMs)]);
      if (clock.now() > untilMs) break;
      if (operation.kind === "renew") {
        this.#renew();
        continue;
      }
      if (operation.kind === "close") {
        await this.#close();
        continue;
      }
      const done = this.operate(operation);
      if (operation.pipelined) {
        this.#pipelined.push(done);
      } else {
        await done;
      }
    }
    await Promise.all(this.#pipelined);
  }

  /** Abandons this client and starts a new one. Its operations in flight may or may not take effect. */
  #renew(): void {
    this.#host.crash();
    this.#clock = this.#machineClock.boot();
    for (const call of this.#invoked) if (!call.isEnded) this.#end(call, "info");
    this.#invoked = [];
    this.#pipelined = [];
    this.#process = this.#load.nextProcess();
    this.#makeClerks();
  }

  /** Replaces this client after it has finished its operations and closed its session. */
  async #close(): Promise<void> {
    for (const clerk of this.#clerks) {
      await clerk.close();
      const error = await clerk.put("", "").catch((reason: { code?: string }) => reason);
      if (error?.code !== "CLOSED") this.#load.sim.fail("errorFate", `a closed client answers ${String(error)}`);
    }
    await this.#maker.close();
    this.#makeClerks();
  }

  async operate(operation: Operation): Promise<void> {
    const load = this.#load;
    const { key, pipelined } = operation;
    // A process of the history has one operation at a time.
    const process = pipelined ? load.nextProcess() : this.#process;
    const version = this.#versions.get(key) ?? 0;
    const name = HISTORY_NAMES[operation.kind];
    // A transaction has no single key. Its steps name its keys when it ends.
    const recordedKey = name === "txn" ? "" : key;
    const token = load.history.invoke(process, name, recordedKey, inputOf(operation, version));
    const atMs = load.sim.clock.now();
    load.operations++;
    const call: InFlight = {
      id: load.operations,
      client: this.#number,
      process,
      token,
      operation,
      atMs,
      isEnded: false,
    };
    load.inFlight.set(call.id, call);
    this.#invoked.push(call);
    load.sim.hub.emit("invoked", { id: call.id, client: this.#number, process, operation });

    const clock = this.#clock;
    try {
      const result = await this.#call(call, version, clock);
      if (!call.isEnded) this.#end(call, "ok", result);
    } catch (error) {
      if (!call.isEnded) this.#onError(call, error);
    }
  }

  async #call(call: InFlight, version: number, clock: Clock): Promise<HistoryValue | undefined> {
    const { operation } = call;
    const { kind, key, before = "", ttlMs = 0 } = operation;
    const clerk = this.#clerkOf(operation);
    const timeLimit = timeLimitOf(operation, clock);
    const onRevision = (revision: number): void => void (call.revision = revision);
    const options = this.#load.sim.plan.hasRevisions === true ? { ...timeLimit, onRevision } : timeLimit;

    switch (kind) {
      case "get":
        // No client writes an empty text: "" means that there is no such key.
        return this.#check(key, await clerk.get(key, options)) || null;
      case "read": {
        // Unlike `get`, `read` also returns the key's version.
        const found = await clerk.read(key, options);
        this.#versions.set(key, found?.version ?? 0);
        return found && { value: this.#check(key, found.value), version: found.version };
      }
      case "put":
        await clerk.put(key, valueOf(operation), options);
        return undefined;
      case "append":
        await clerk.append(key, valueOf(operation), options);
        return undefined;
      case "putIf": {
        const result = await clerk.putIf(key, valueOf(operation), version, options);
        this.#versions.set(key, result.version);
        return result;
      }
      case "delete":
        return clerk.delete(key, options);
      case "putFor":
        await clerk.put(key, valueOf(operation), { ...options, ttlMs });
        return undefined;
      case "deleteRange":
        return clerk.deleteRange(key, { ...options, ...(before && { before }) });
      case "list": {
        const { entries, more, revision } = await clerk.list(key, { ...timeLimit, before });
        onRevision(revision);
        const found = entries.map((one) => [one.key, this.#check(one.key, one.value as string), one.version] as const);
        return { entries: found, more };
      }
      case "transaction":
        return clerk.transaction((tx) => this.#transactionBody(tx, call), options);
      case "renew":
      case "close":
        return undefined;
    }
  }

  /**
   * The body of a transaction: it reads `key` and `to`, writes `to`, and deletes `key` if that is another key. It notes
   * these steps ("r" for read, "w" for write) before committing, in case the outcome is unknown.
   */
  async #transactionBody(tx: Transaction, call: InFlight): Promise<readonly HistoryStep[]> {
    const { key, value, to = key } = call.operation;
    // The body has run before, so this is a retry after a conflict.
    if (call.steps !== undefined) this.#load.expectLockWrites();
    call.steps = [];
    const read = async (one: string): Promise<HistoryStep> => ["r", one, this.#check(one, await tx.get(one)) || null];
    const source = await read(key);
    const reads = to === key ? [source] : [source, await read(to)];

    const sourceExists = source[HistoryStepAt.value] !== null;
    const writes: HistoryStep[] = [["w", to, value]];
    tx.put(to, valueOf(call.operation));
    if (to !== key && sourceExists) {
      writes.push(["w", key, null]);
      tx.delete(key);
    }
    call.steps = [...reads, ...writes];
    return call.steps;
  }

  /** Checks a value, and returns it without padding, as the history records it. */
  #check(key: string, value: string): string {
    const { values, sim } = this.#load;
    if (this.#load.isByHand(key)) {
      // A user may have written anything, so this only removes the padding.
      const ignoreProblem = (): void => {};
      return values.plain(value, ignoreProblem);
    }
    return values.read(value, (rule, message) => {
      sim.fail(rule, `client ${this.#number} reads ${key} = ${message}`);
    });
  }

  /** Ends a call that has failed. The error must have a cause in the run, and tell the truth about the call. */
  #onError(call: InFlight, error: unknown): void {
    const { sim, hasExceededMaxSessions } = this.#load;
    // A sharded store explains refusals by the limits of any of its groups, and calls to a group that has left.
    const isDueToShards = sim.sharding?.explains(error) === true;
    if (isRefusal(error) && (sim.plan.kv.limits !== undefined || isDueToShards)) {
      if (error.maybeApplied) sim.fail("errorFate", `client ${this.#number}: a refused write may have happened`);
      return this.#end(call, "fail");
    }

    const lacksSpace = ADDS_DATA.has(call.operation.kind) && sim.fullDisks.explains(error, call.atMs);
    if (isDueToShards || lacksSpace) return this.#endWithError(call, error as KvraftError);

    if (error instanceof TimeoutError || error instanceof AbortError) {
      const problem = timeoutProblem(call.operation, sim.clock.now() - call.atMs, error.maybeApplied);
      if (problem !== null) sim.fail("errorFate", `client ${this.#number}: ${problem}`);
      return this.#endWithError(call, error);
    }

    if (error instanceof SessionExpiredError) {
      const rule = violationByExpiry(error, hasExceededMaxSessions);
      if (rule !== null) sim.fail(rule, `client ${this.#number}: no more than maxSessions were ever opened`);
      return this.#endWithError(call, error);
    }

    sim.failBy(`client ${this.#number}`, error);
  }

  #endWithError(call: InFlight, { maybeApplied }: KvraftError): void {
    this.#end(call, maybeApplied ? "info" : "fail");
  }

  #end(call: InFlight, type: "ok" | "info" | "fail", result?: HistoryValue): void {
    const load = this.#load;
    call.isEnded = true;
    load.inFlight.delete(call.id);
    if (type === "ok") {
      load.history.ok(call.token, result, call.revision);
    } else {
      load.unanswered++;
      if (type === "fail") {
        load.history.fail(call.token);
      } else {
        load.history.info(call.token, call.token.f === "txn" ? (call.steps ?? []) : undefined);
      }
    }
    const end = load.history.events.at(-1)!;
    load.sim.hub.emit("returned", { id: call.id, client: this.#number, process: call.process, end });
  }
}

/** Returns an operation's input as the history records it. `version` is the one that a putIf expects. */
function inputOf({ kind, value, ttlMs = 0, before }: Operation, version: number): HistoryValue | undefined {
  if (kind === "putIf") return { value, version };
  if (kind === "putFor") return { value, ttlMs };
  if (kind === "put" || kind === "append") return value;
  return before === undefined ? undefined : { before };
}

/** The operations that a full disk may refuse. Reads and deletes must go on. */
const ADDS_DATA: ReadonlySet<Operation["kind"]> = new Set(["put", "append", "putIf", "putFor", "transaction"]);

/** Whether the store rejected a write because of a size limit. */
export function isRefusal(error: unknown): error is StoreFullError | ValueTooLargeError {
  return error instanceof StoreFullError || error instanceof ValueTooLargeError;
}

/** Returns the invariant that an expired session violates, or null. A session may expire only by eviction. */
export function violationByExpiry(error: Error, hasExceededMaxSessions: boolean): Invariant | null {
  return error instanceof SessionExpiredError && !hasExceededMaxSessions ? "sessionRoom" : null;
}

/**
 * Checks a timeout or abort error, and returns the problem or null. The linearizability check later verifies that a
 * write which "certainly did not happen" had no effect.
 */
export function timeoutProblem(operation: Operation, tookMs: number, maybeApplied: boolean): string | null {
  const { kind, timeoutMs } = operation;
  const isRead = kind === "get" || kind === "read" || kind === "list";
  const isOnTime = timeoutMs > 0 && Math.abs(tookMs - timeoutMs) < 1;
  const claimsReadHadEffect = isRead && maybeApplied;
  if (isOnTime && !claimsReadHadEffect) return null;

  const outcome = maybeApplied ? "may have happened" : "has not happened";
  return `${kind} with a timeout of ${timeoutMs} ms ended after ${tookMs} ms; it ${outcome}`;
}

/**
 * Returns the options that limit a call's time. A `timeoutMs` of 0 means no limit. With `byAbort`, a signal enforces
 * it.
 */
function timeLimitOf(
  { timeoutMs, byAbort }: Operation,
  clock: Clock,
): { timeoutMs: number } | { signal: AbortSignal } | undefined {
  if (timeoutMs === 0) return undefined;
  if (!byAbort) return { timeoutMs };
  const controller = new AbortController();
  clock.setTimeout(() => controller.abort(), timeoutMs);
  return { signal: controller.signal };
}
