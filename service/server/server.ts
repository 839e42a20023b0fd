// The RPC handlers of a replicated service. Followers only redirect clients to the leader.
//
// The leader validates and authorizes commands, batches them (proposal-batcher.ts) and proposes them (proposer.ts) to the log
// (rsm.ts). Client sessions (registrar.ts, sessions.ts) deduplicate retries when the entries are applied. Queries pass a read barrier
// and then read the local state (queries.ts). The leader also writes versions, its clock and its size limits into the log, so that
// all replicas agree.

import { RingMap, timeOfDay, type CallOptions } from "../../runtime/index.js";
import { makeService, type Caller, type Service } from "../../labrpc/internal.js";
import { resolveReplicaConfig, type ReplicatedLog } from "../../consensus/index.js";
import { ProposalBatcher } from "./proposal-batcher.js";
import { needsUniqueIndexes } from "../deprecated-machine.js";
import { clusterTag, END_SESSION, EntryKind, NO_SESSION, REGISTER, RequestArgsAt } from "../entries.js";
import { parseFields, parseList, parseRequest } from "../entries.js";
import type { Check, Entry, Proof, RequestArgs, Slot } from "../entries.js";
import { Method, Status, type Denial, type InFlightRequest, type Reply } from "../messages.js";
import { otherEnds } from "./member-ends.js";
import { checkServiceOptions, maxVersionsOf, type Guard, type ServiceOptions } from "./options.js";
import { Proposer } from "./proposer.js";
import { QueryHandler } from "./queries.js";
import { authorize, refuseTooNew, replyToError } from "./refusals.js";
import { Registrar } from "./registrar.js";
import type { RebuildSource } from "./rebuild.js";
import { Rsm } from "./rsm.js";
import { SESSION_IDLE_MS, Sessions, type Results } from "./sessions.js";
import { NO_LIMITS } from "../state-machine.js";
import type { StateLimits, StateMachine } from "../state-machine.js";
import { CLUSTER_VERSION, FIRST_CLUSTER_VERSION, FIRST_RULES, Upgrader } from "../versions.js";
import type { Versions } from "../versions.js";
import { supports } from "../features.js";

export const DEFAULT_MAX_SESSIONS = 10_000;
/** A healthy server answers a version poll within this time, or within an election timeout if that is longer. */
const MIN_POLL_TIMEOUT_MS = 1000;
/** A server has caught up if its lag is below this, or below an election timeout if that is longer. */
const MIN_LAG_LIMIT_MS = 1000;
const ANYTHING: Check = () => true;

type StateView = "snapshot" | "hasStableSnapshots" | "canonicalSnapshot" | "isComparable" | "onCompare";

/** One server of a replicated service. */
export class ReplicatedService<C, R, Q, A> {
  /** The consensus log. The caller must register the log's own RPC service in addition to `service`. */
  readonly raft: ReplicatedLog;
  /** The RPC service that clients and the other servers call. */
  readonly service: Service;
  readonly #machine: StateMachine<C, R, Q, A>;
  readonly #guard: Guard<C, Q> | undefined;
  readonly #state: Sessions<C, R>;
  readonly #rsm: Rsm<Entry<C>, Results>;
  readonly #newestVersion: number;
  readonly #upgrader: Upgrader;
  readonly #lagLimitMs: number;
  /** The request in flight for each session id. */
  readonly #inFlight = new RingMap<InFlightRequest>();
  readonly #registrar: Registrar<C, R>;
  readonly #batcher: ProposalBatcher<C>;
  /** @internal Whether commands may share a log entry. */
  readonly isBatching: boolean;

  constructor(options: ServiceOptions<C, R, Q, A>) {
    checkServiceOptions(options, new.target !== ReplicatedService);
    const { name, stateMachine, readMode = "barrier", maxSessions = DEFAULT_MAX_SESSIONS } = options;
    const {
      isCommand = ANYTHING,
      isQuery = options.isQuestion ?? ANYTHING,
      guard,
      rules: newestRules = FIRST_RULES,
      old,
      watch,
    } = options;
    const { sessionIdleMs: idleMs = SESSION_IDLE_MS, limits = NO_LIMITS, runtime } = options;
    const max = maxVersionsOf(options);
    this.#machine = stateMachine;
    this.#guard = guard;
    this.#newestVersion = stateMachine.followsClusterVersion ? CLUSTER_VERSION : newestRules;
    this.#state = new Sessions<C, R>(stateMachine, { newestRules, idleMs, ...(old && { old }) });
    // §8: the no-op at the start of a term lets a new leader answer reads, and commit what it inherits, at once.
    const config = { ...options.config, noopOnElection: true };
    const sendsChecksums = (): boolean => supports(this.#state.clusterVersion, "transferChecksums");
    this.#rsm = new Rsm(watch?.(this.#state) ?? this.#state, { ...options, config, sendsChecksums });
    this.raft = this.#rsm.log;
    const { electionTimeoutMaxMs } = resolveReplicaConfig(config);
    this.#lagLimitMs = Math.max(electionTimeoutMaxMs, MIN_LAG_LIMIT_MS);
    const wasEmpty = this.raft.status().lastIndex === 0;
    this.#upgrader = new Upgrader({
      clock: runtime.clock,
      log: this.raft,
      peers: () => otherEnds(options, this.raft),
      method: `${name}.${Method.rules}`,
      pollTimeoutMs: Math.max(electionTimeoutMaxMs, MIN_POLL_TIMEOUT_MS),
      max,
      view: options.clusterView ?? { isNew: () => wasEmpty, reachedVersion: () => FIRST_CLUSTER_VERSION },
      inForce: () => this.versions,
      isEmpty: () => this.lastApplied === 0,
      readBarrier: () => this.#rsm.read(() => null),
      propose: ({ cluster, rules }) => this.#rsm.submit([EntryKind.rules, ...clusterTag(cluster), rules]),
    });
    const shared = { state: this.#state, clock: runtime.clock, idleMs };
    const proposer = new Proposer({ ...shared, rsm: this.#rsm, upgrader: this.#upgrader, limits });
    this.#registrar = new Registrar({ ...shared, proposer, maxSessions });
    this.raft.onStateChange(() => this.#registrar.queue.callAll());
    this.isBatching = !needsUniqueIndexes(stateMachine);
    const ticks = this.isBatching ? runtime : {};
    this.#batcher = new ProposalBatcher(
      ticks,
      (entry, onResults) => proposer.proposeCommands(entry, onResults),
      proposer.replyTo,
    );
    const queryHandler = new QueryHandler<Q, A>({
      id: this.raft.id,
      runtime,
      isReady: () => !this.#rsm.isRestoring && this.#rsm.failure === null,
      isApplying: () => this.#rsm.applying !== null,
      afterEntry: (reply) => this.#afterEntry(reply),
      confirm: () => (readMode === "log" ? proposer.propose([EntryKind.pass], () => null) : proposer.passBarrier()),
      confirmLeadership: () => this.raft.confirmLeadership?.(),
      queryEarly: (query) => this.answerEarly?.(query),
      prepare: (queries) => this.prepare?.(queries) ?? null,
      query: (query, caller) => this.answerQuery(query, caller),
      isHistorical: (query) => this.isHistoricalQuery(query),
      isUrgent: (query) => this.isUrgent?.(query) === true,
      authorize: (queries, caller) => this.#authorize(queries, caller, false),
    });
    const write = (args: unknown, caller: Caller | undefined): Reply | Promise<Reply> => {
      if (this.#guardMustWait) return this.#afterEntry(() => write(args, caller));
      const request = parseRequest<C>(args, isCommand);
      // Only the leader authorizes commands: a follower may not have applied the caller's latest permissions.
      const refusal = proposer.refuseUnlessLeader() ?? this.#authorize(request[RequestArgsAt.slots], caller, true);
      if (refusal !== null) return refusal;
      const [session, token, firstSeq, sent] = request;
      const onError = (error: unknown): Reply => replyToError(this.raft, error);
      const held = this.admit?.(sent)?.then(() => write(args, caller), onError);
      if (held !== undefined) return held;
      this.#registrar.shares.note(session, token, caller?.name ?? "");
      const slots = this.annotate?.(sent, caller) ?? sent;
      const propose = (): Promise<Reply> => this.#request([session, token, firstSeq, slots]);
      const submit = (): Promise<Reply> => this.throttle?.(slots)?.then(propose) ?? propose();
      return this.#tooNew(slots) === null ? submit() : this.#withVersions(() => this.#tooNew(slots) ?? submit());
    };
    const ask = (queries: readonly Q[], isLongPoll: boolean, caller: Caller | undefined): Reply | Promise<Reply> => {
      if (this.#guardMustWait) return this.#afterEntry(() => ask(queries, isLongPoll, caller));
      const refusal = proposer.refuseUnlessLeader() ?? this.#authorize(queries, caller, false);
      return refusal ?? queryHandler.handle(queries, isLongPoll, caller);
    };
    this.service = makeService(name, {
      [Method.register]: (args, caller) => {
        const [token] = parseFields(args, REGISTER) as [string];
        return proposer.refuseUnlessLeader() ?? this.#registrar.register(token, caller?.name ?? "");
      },
      [Method.request]: write,
      [Method.endSession]: async (args) => {
        const [session, token] = parseFields(args, END_SESSION) as [number, string];
        // A client's probe for the leader needs no log entry: see failover.ts.
        if (session === NO_SESSION[0]) {
          return proposer.refuseUnlessLeader() ?? (await proposer.passBarrier()) ?? proposer.replyTo(null);
        }
        const reply = await proposer.propose([EntryKind.end, session, this.#proofOf(session, token)], proposer.replyTo);
        this.#registrar.queue.callNext();
        return reply;
      },
      [Method.ask]: (args, caller) => {
        const [list, flag] = Array.isArray(args) ? (args as unknown[]) : [];
        const queries = parseList(list, isQuery) as readonly Q[];
        const isLongPoll = flag === true;
        const mayBeEarly = this.#rsm.isBacklogged && proposer.refuseUnlessLeader() === null;
        const early = mayBeEarly ? queryHandler.handleEarly(queries, isLongPoll, caller) : null;
        return early?.then((reply) => reply ?? ask(queries, isLongPoll, caller)) ?? ask(queries, isLongPoll, caller);
      },
      [Method.clock]: (): Reply => [Status.ok, this.raft.id, [runtime.timeOfDay ? timeOfDay(runtime) : null]],
      [Method.rules]: (args) => {
        const report = (): Reply => [Status.ok, this.raft.id, this.#upgrader.report()];
        return Array.isArray(args) && args[0] === true ? this.#withVersions(report) : report();
      },
    });
  }

  /** The number of open client sessions. */
  get sessions(): number {
    return this.#state.size;
  }

  /** The size limits recorded in the log, which apply to the next command. */
  get limits(): StateLimits {
    return this.#state.limits;
  }

  /** The versions in this server's state. `rules` is 0 before the log's first version entry. */
  get versions(): Versions {
    return { cluster: this.#state.clusterVersion, rules: this.#state.rules };
  }

  /** Whether this server lags the leader's commit index by at most one second, or one election timeout if that is longer. */
  get isCaughtUp(): boolean {
    return !this.isRestoring && (this.raft.lag?.().ms ?? 0) <= this.#lagLimitMs;
  }

  /** Stricter than `isCaughtUp`: a leader is known, and this server has applied up to the leader's last reported commit. */
  get isCurrent(): boolean {
    const { isCurrent = true, ms = 0 } = this.raft.lag?.() ?? {};
    return isCurrent && ms <= this.#lagLimitMs && !this.isRestoring;
  }

  /** The index of the last applied log entry. */
  get lastApplied(): number {
    return this.#rsm.lastApplied;
  }

  /** Whether the state is still being read from a snapshot. */
  get isRestoring(): boolean {
    return this.#rsm.isRestoring;
  }

  /** @internal Whether the state may be read: no snapshot is being restored, and no entry is half applied. */
  get isReadable(): boolean {
    return !this.#rsm.isRestoring && this.#rsm.applying === null;
  }

  /** @internal See `ApplySlices.isBacklogged`. */
  get isBacklogged(): boolean {
    return this.#rsm.isBacklogged;
  }

  /** @internal If an entry is half applied, returns true and calls `resume` after it, unless the server stops first. */
  defersWhileApplying(resume: () => void): boolean {
    this.#rsm.applying?.then(resume, () => {});
    return this.#rsm.applying !== null;
  }

  /** Entries that were submitted here and are not applied yet, and their bytes. */
  get pending(): { readonly entries: number; readonly bytes: number } {
    return this.#rsm.pending;
  }

  /** @internal The replicated state. A backup takes its snapshot inside `read`, without writing it to disk. */
  get state(): Pick<Sessions<C, R>, StateView> {
    return this.#state;
  }

  /** @internal Makes every replica hash its state, and resolves to the index of that log entry. Rejects as `Rsm.submit` does. */
  async compare(isUrgent: boolean): Promise<number> {
    const [index] = (await this.#rsm.submit([EntryKind.compare, isUrgent])) as [number];
    return index;
  }

  /** @internal See `Rsm.rebuild`. */
  get isRebuilding(): boolean {
    return this.#rsm.isRebuilding;
  }

  /** @internal See `Rsm.rebuild`. */
  rebuild(source: RebuildSource): Promise<void> {
    return this.#rsm.rebuild(source);
  }

  /** @internal See `Rsm.onApplied`. */
  set onApplied(listener: (() => void) | undefined) {
    this.#rsm.onApplied = listener;
  }

  /** See `Rsm.read`. */
  read<T>(query: () => T, options?: CallOptions): Promise<T> {
    return this.#rsm.read(query, options);
  }

  /** Takes a snapshot now, whatever the size of the log. See `Rsm.snapshot`. */
  snapshot(): Promise<void> {
    return this.#rsm.snapshot();
  }

  /** Proposes a command of the server itself, if it is the leader. This is fire-and-forget: errors are ignored. */
  protected propose(command: C): void {
    this.#rsm.submit([EntryKind.plain, command]).catch(() => {});
  }

  /** @internal Like `propose`, but resolves once the command is applied. Rejects as `Rsm.submit` does. */
  protected commit(command: C): Promise<unknown> {
    return this.#rsm.submit([EntryKind.plain, command]);
  }

  /** @internal A hook that the leader calls before it answers queries. If it returns a promise, they are retried after that. */
  protected prepare?(queries: readonly Q[]): Promise<unknown> | null;

  /** @internal A subclass can answer queries from state that is not replicated. */
  protected answerQuery(query: Q, _caller: Caller | undefined): A | Promise<A> {
    return this.#machine.query(query);
  }

  /** @internal */
  protected isHistoricalQuery(query: Q): boolean {
    return (this.#machine.isHistorical?.(query) ?? this.#machine.isTimeless?.(query)) === true;
  }

  /** @internal Tries to write the log's first version entry, and resolves even if that fails. Returns null if there is one. */
  protected beginLog(): Promise<void> | null {
    return this.#state.rules < FIRST_RULES ? this.#upgrader.begin().catch(() => {}) : null;
  }

  /** @internal Returns whether a query overtakes others when the leader has a backlog, as a keep-alive must. */
  protected isUrgent?(query: Q): boolean;

  /** @internal Answers an urgent query from a state that may be behind the log and half changed, or returns undefined. */
  protected answerEarly?(query: Q): A | undefined;

  /** @internal Like `prepare`, for commands. The promise may reject as `read` does. */
  protected admit?(slots: readonly Slot<C>[]): Promise<unknown> | null;

  /** @internal A hook with which the leader rewrites a caller's authorized commands before they go into the log. */
  protected annotate?(slots: readonly Slot<C>[], caller: Caller | undefined): readonly Slot<C>[];

  /** @internal A hook for backpressure. If it returns a promise, the leader proposes the commands only after that. */
  protected throttle?(slots: readonly Slot<C>[]): Promise<void> | null;

  /** @internal Returns the commands or queries of a request that the service takes from no caller, or null if there are none. */
  protected screen?(list: readonly (Slot<C> | Q)[]): readonly Denial[] | null;

  /** Stops this server at once, like a crash. Everything that it has acknowledged is in its persister. */
  kill(): void {
    this.#rsm.kill();
  }

  /** Calls `reply` as soon as no entry is half applied. */
  #afterEntry(reply: () => Reply | Promise<Reply>): Reply | Promise<Reply> {
    const onStopped = (error: unknown): Reply => replyToError(this.raft, error);
    return this.#rsm.applying?.then(() => this.#afterEntry(reply), onStopped) ?? reply();
  }

  /** A guard may read the state, so its requests wait while an entry is half applied. */
  get #guardMustWait(): boolean {
    return this.#guard !== undefined && this.#rsm.applying !== null;
  }

  /** Returns null if the caller may send all of these commands or queries, and otherwise the reply that refuses them. */
  #authorize(list: readonly (Slot<C> | Q)[], caller: Caller | undefined, areCommands: boolean): Reply | null {
    const denials = this.screen?.(list) ?? null;
    if (denials !== null) return [Status.denied, this.raft.id, denials];
    return (this.#guard && caller && authorize(this.raft.id, this.#guard, caller, list, areCommands)) ?? null;
  }

  // ---- versions -----------------------------------------------------------------------------------------------------------

  /** Returns the reply that refuses the commands which need a higher version than is in force, or null if there are none. */
  #tooNew(slots: readonly Slot<C>[]): Reply | null {
    const machine = this.#machine;
    const rules = Math.max(this.#state.rules, FIRST_RULES);
    if (machine.minRules === undefined || (machine.followsClusterVersion && rules >= this.#newestVersion)) return null;
    return refuseTooNew(this.raft.id, machine, rules, slots);
  }

  /** Calls `answer` after a read barrier, so that all version entries are applied. If the log has none, writes the first one. */
  async #withVersions(answer: () => Reply | Promise<Reply>): Promise<Reply> {
    try {
      await this.#rsm.read(() => null);
      if (this.#state.rules < FIRST_RULES) await this.#upgrader.begin();
    } catch (error) {
      return replyToError(this.raft, error);
    }
    return answer();
  }

  // ---- commands -----------------------------------------------------------------------------------------------------------

  /**
   * Proposes a client's request. A retry of a request that is still in flight shares its pending reply, because a second log
   * entry would only add to the load that delayed the first.
   */
  #request([session, token, firstSeq, slots]: RequestArgs<C>): Promise<Reply> {
    const count = slots.length;
    let gaps = 0;
    for (const slot of slots) if (slot === null) gaps++;
    const known = this.#inFlight.get(session);
    const isRepeated = known?.token === token && known.firstSeq === firstSeq && known.count === count;
    // Share the pending reply only if the retry is identical. One that cancels more commands needs its own log entry.
    if (isRepeated && known.gaps === gaps) return known.reply;
    const forget = (): void => {
      if (this.#inFlight.get(session) === pending) this.#inFlight.delete(session);
    };
    const entry = [EntryKind.batch, session, this.#proofOf(session, token), firstSeq, slots] as const;
    const reply = this.#batcher.add(entry).then(
      (answer) => {
        forget();
        // A new leader may have screened the request before it had applied the entry that makes the service refuse it.
        const denials = this.screen?.(slots) ?? null;
        return denials === null
          ? this.#registrar.withReleaseRequest(answer)
          : ([Status.denied, this.raft.id, denials] as const);
      },
      (error: unknown) => {
        forget();
        throw error;
      },
    );
    const pending: InFlightRequest = { token, firstSeq, count, gaps, reply };
    this.#inFlight.set(session, pending);
    return reply;
  }

  /**
   * Returns the session token to put in a log entry, or null if the leader has verified it, which keeps the entry short. A new
   * leader may not know the session yet.
   */
  #proofOf(session: number, token: string): Proof {
    return this.#state.isOwner(session, token) ? null : token;
  }
}

/**
 * Starts one server of a replicated service from the state in its persister.
 * @throws InvalidArgumentError if a setting is invalid; StateMachineError if the stored snapshot cannot be restored.
 */
export function startService<C, R, Q, A>(options: ServiceOptions<C, R, Q, A>): ReplicatedService<C, R, Q, A> {
  return new ReplicatedService(options);
}
