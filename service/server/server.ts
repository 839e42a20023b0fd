// The RPC handlers of a replicated service. Followers only redirect clients to the leader.
//
// The leader validates and authorizes commands, batches them (proposal-batcher.ts) and proposes them to the log (rsm.ts).
// Client sessions (sessions.ts) deduplicate retries when the entries are applied. Queries pass a read barrier and then read the
// local state (queries.ts). The leader also writes versions, its clock and its size limits into the log, so that all replicas
// agree.

import { RingMap, type CallOptions, type Clock } from "../../runtime/index.js";
import { makeService, type Caller, type Service } from "../../labrpc/internal.js";
import { resolveReplicaConfig, type ReplicatedLog } from "../../consensus/index.js";
import { firstResults } from "../results.js";
import { ProposalBatcher } from "./proposal-batcher.js";
import { needsUniqueIndexes } from "../deprecated-machine.js";
import { clusterTag, END_SESSION, EntryKind, NO_SESSION, REGISTER, RequestArgsAt } from "../entries.js";
import { parseFields, parseList, parseRequest } from "../entries.js";
import type { Check, Entry, Proof, RequestArgs, Slot } from "../entries.js";
import { OverloadedError } from "../errors.js";
import { LEAVE, Method, OkReplyAt, Status, type Denial, type InFlightRequest, type Reply } from "../messages.js";
import { otherEnds } from "./member-ends.js";
import { checkServiceOptions, maxVersionsOf, type Guard, type ServiceOptions } from "./options.js";
import { QueryHandler } from "./queries.js";
import { authorize, refuseTooNew, replyToError } from "./refusals.js";
import { Rsm } from "./rsm.js";
import { SessionQueue } from "./session-queue.js";
import { SESSION_IDLE_MS, Sessions, type Results } from "./sessions.js";
import { NO_LIMITS, writtenLimits } from "../state-machine.js";
import type { StateLimits, StateMachine } from "../state-machine.js";
import { CLUSTER_VERSION, FIRST_CLUSTER_VERSION, FIRST_RULES, Upgrader } from "../versions.js";
import type { Versions } from "../versions.js";

export const DEFAULT_MAX_SESSIONS = 10_000;
/** A healthy server answers a version poll within this time, or within an election timeout if that is longer. */
const MIN_POLL_TIMEOUT_MS = 1000;
/** A server has caught up if its lag is below this, or below an election timeout if that is longer. */
const MIN_LAG_LIMIT_MS = 1000;
const ANYTHING: Check = () => true;
/** The leader refreshes the time in the log before a write if it is older than this fraction of the session idle timeout. */
const TIME_FRACTION = 1 / 6;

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
  readonly #clock: Clock;
  readonly #limits: StateLimits;
  readonly #maxSessions: number;
  readonly #idleMs: number;
  /** The term and time of this server's last settings entry, which puts the leader's clock and size limits into the log. */
  #settingsTerm = 0;
  #settingsAtMs = 0;
  /** The latest time seen in the log, and the local time at which it was seen. */
  #logTimeMs = 0;
  #logTimeSeenMs = 0;
  /** The request in flight for each session id. */
  readonly #inFlight = new RingMap<InFlightRequest>();
  /** The registrations in progress, by token. */
  readonly #registrations = new Map<string, Promise<Reply>>();
  readonly #queue: SessionQueue;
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
    this.#clock = runtime.clock;
    this.#limits = limits;
    this.#maxSessions = maxSessions;
    this.#idleMs = idleMs;
    this.#state = new Sessions<C, R>(stateMachine, { newestRules, idleMs, ...(old && { old }) });
    // §8: the no-op at the start of a term lets a new leader answer reads, and commit what it inherits, at once.
    const config = { ...options.config, noopOnElection: true };
    this.#rsm = new Rsm(watch?.(this.#state) ?? this.#state, { ...options, config });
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
    this.#queue = new SessionQueue(runtime.clock);
    this.raft.onStateChange(() => this.#queue.callAll());
    this.isBatching = !needsUniqueIndexes(stateMachine);
    const ticks = this.isBatching ? runtime : {};
    this.#batcher = new ProposalBatcher(ticks, (entry, onResults) => this.#propose(entry, onResults), this.#replyTo);
    const queryHandler = new QueryHandler<Q, A>({
      id: this.raft.id,
      runtime,
      isReady: () => !this.#rsm.isRestoring && this.#rsm.failure === null,
      confirm: () => (readMode === "log" ? this.#propose([EntryKind.pass], () => null) : this.#passBarrier()),
      prepare: (queries) => this.prepare?.(queries) ?? null,
      query: (query, caller) => this.answerQuery(query, caller),
      isHistorical: (query) => this.isHistoricalQuery(query),
      isUrgent: (query) => this.isUrgent?.(query) === true,
      authorize: (queries, caller) => this.#authorize(queries, caller, false),
    });
    this.service = makeService(name, {
      [Method.register]: (args) => {
        const [token] = parseFields(args, REGISTER) as [string];
        return this.#refuseUnlessLeader() ?? this.#register(token);
      },
      [Method.request]: (args, caller) => {
        const request = parseRequest<C>(args, isCommand);
        // Only the leader authorizes commands: a follower may not have applied the caller's latest permissions.
        const refusal = this.#refuseUnlessLeader() ?? this.#authorize(request[RequestArgsAt.slots], caller, true);
        if (refusal !== null) return refusal;
        const [session, token, firstSeq, sent] = request;
        const slots = (caller && this.annotate?.(sent, caller)) ?? sent;
        const submit = (): Promise<Reply> => this.#request([session, token, firstSeq, slots]);
        return this.#tooNew(slots) === null ? submit() : this.#withVersions(() => this.#tooNew(slots) ?? submit());
      },
      [Method.endSession]: async (args) => {
        const [session, token] = parseFields(args, END_SESSION) as [number, string];
        // A client's probe for the leader needs no log entry: see failover.ts.
        if (session === NO_SESSION[0])
          return this.#refuseUnlessLeader() ?? (await this.#passBarrier()) ?? this.#replyTo(null);
        const reply = await this.#propose([EntryKind.end, session, this.#proofOf(session, token)], this.#replyTo);
        this.#queue.callNext();
        return reply;
      },
      [Method.ask]: (args, caller) => {
        const [list, isLongPoll] = Array.isArray(args) ? (args as unknown[]) : [];
        const queries = parseList(list, isQuery) as readonly Q[];
        const refusal = this.#refuseUnlessLeader() ?? this.#authorize(queries, caller, false);
        return refusal ?? queryHandler.handle(queries, isLongPoll === true, caller);
      },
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

  /** Entries that were submitted here and are not applied yet, and their bytes. */
  get pending(): { readonly entries: number; readonly bytes: number } {
    return this.#rsm.pending;
  }

  /** @internal The replicated state. A backup takes its snapshot inside `read`, without writing it to disk. */
  get state(): Pick<Sessions<C, R>, "snapshot" | "hasStableSnapshots"> {
    return this.#state;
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

  /** @internal A hook with which the leader rewrites a caller's authorized commands before they go into the log. */
  protected annotate?(slots: readonly Slot<C>[], caller: Caller): readonly Slot<C>[];

  /** @internal Returns the commands or queries of a request that the service takes from no caller, or null if there are none. */
  protected screen?(list: readonly (Slot<C> | Q)[]): readonly Denial[] | null;

  /** Stops this server at once, like a crash. Everything that it has acknowledged is in its persister. */
  kill(): void {
    this.#rsm.kill();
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
        return denials === null ? this.#withReleaseRequest(answer) : ([Status.denied, this.raft.id, denials] as const);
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

  /** Marks a successful reply to ask the client to end its session, if other clients are waiting for one. */
  #withReleaseRequest(reply: Reply): Reply {
    if (reply[0] !== Status.ok || !this.#queue.takeReleaseRequest()) return reply;
    return [reply[0], reply[OkReplyAt.server], reply[OkReplyAt.answers], LEAVE];
  }

  /**
   * Returns the session token to put in a log entry, or null if the leader has verified it, which keeps the entry short. A new
   * leader may not know the session yet.
   */
  #proofOf(session: number, token: string): Proof {
    return this.#state.isOwner(session, token) ? null : token;
  }

  /**
   * Proposes an entry, and turns its result or error into a reply. A request that was already applied goes through the log
   * again and finds its cached results. Looking them up here would be a read of the replicated state, which needs a read
   * barrier.
   *
   * Under backpressure the entry waits here, because no other server could take it. `isFirst` is false once it has waited. This
   * uses callbacks instead of async functions, because every write passes here.
   */
  #propose<T>(entry: Entry<C>, onResults: (results: Results) => T, isFirst = true): Promise<T | Reply> {
    const refusal = this.#refuseUnlessLeader();
    if (refusal !== null) return Promise.resolve(refusal);
    return this.#submit(entry, isFirst).then(onResults, (error: unknown) => {
      if (!(error instanceof OverloadedError)) return replyToError(this.raft, error);
      return this.#rsm.drained().then(() => this.#propose(entry, onResults, false));
    });
  }

  readonly #replyTo = (results: Results): Reply => {
    if (results === null) return [Status.expired, this.raft.id];
    return [Status.ok, this.raft.id, firstResults(results, (answer) => answer)];
  };

  /**
   * Submits an entry, preceded by a version entry if the log has none, and by a settings entry (time and limits) if one is due.
   * `isFirst` is false for an entry that has waited under backpressure: a periodic settings entry must not crowd it out again.
   */
  #submit(entry: Entry<C>, isFirst: boolean): Promise<Results> {
    if (this.#state.rules < FIRST_RULES) {
      // Wait until the version entry is applied: with Paxos, a later entry can be chosen even if an earlier one is not.
      return this.#upgrader.begin().then(() => this.#submit(entry, isFirst));
    }
    const now = this.#clock.now();
    const { term } = this.raft.getState();
    const isLate = isFirst && now - this.#settingsAtMs >= this.#idleMs * TIME_FRACTION;
    if (term !== this.#settingsTerm || isLate) {
      this.#settingsTerm = term;
      this.#settingsAtMs = now;
      const settings = [EntryKind.settings, Math.floor(this.#logTime()), ...writtenLimits(this.#limits)] as const;
      this.#rsm.submit(settings).catch(() => {});
    }
    return this.#rsm.submit(entry);
  }

  /** Estimates the current log time. That clock stops while there is no leader, so an outage does not age the sessions. */
  #logTime(): number {
    const now = this.#clock.now();
    if (this.#state.timeMs > this.#logTimeMs || this.#logTimeSeenMs === 0) {
      this.#logTimeMs = this.#state.timeMs;
      this.#logTimeSeenMs = now;
    }
    return this.#logTimeMs + now - this.#logTimeSeenMs;
  }

  // ---- sessions -----------------------------------------------------------------------------------------------------------

  /** Opens a session. If all sessions are in use, clients queue for one in FIFO order. Retries share one registration. */
  #register(token: string): Promise<Reply> {
    const known = this.#registrations.get(token);
    if (known !== undefined) return known;
    const registration = this.#openSession(token).finally(() => this.#registrations.delete(token));
    this.#registrations.set(token, registration);
    return registration;
  }

  async #openSession(token: string): Promise<Reply> {
    let isNext = false;
    for (;;) {
      const refusal = this.#refuseUnlessLeader();
      if (refusal !== null) return refusal;
      if ((isNext || this.#queue.isEmpty) && this.#state.hasRoom(this.#maxSessions, this.#logTime())) {
        const reply = await this.#propose([EntryKind.open, token, this.#maxSessions], this.#replyTo);
        // Wake the next waiting client too, because many sessions may have become idle together.
        if (this.#state.hasRoom(this.#maxSessions, this.#logTime())) this.#queue.callNext();
        if (reply[0] === Status.ok)
          return [reply[0], reply[OkReplyAt.server], [reply[OkReplyAt.answers][0], this.#idleMs]];
        // "expired" means that another client took the free session first, so queue again.
        if (reply[0] !== Status.expired) return reply;
      }
      await this.#queue.wait(isNext);
      isNext = true;
    }
  }

  // ---- queries ------------------------------------------------------------------------------------------------------------

  #passBarrier(): Promise<Reply | null> {
    return this.#rsm.read(() => null).catch((error: unknown) => replyToError(this.raft, error));
  }

  // ---- refusals -----------------------------------------------------------------------------------------------------------

  /** Returns the refusal if this server has failed or is not the leader, and otherwise null. It avoids the cost of an Error. */
  #refuseUnlessLeader(): Reply | null {
    const { failure } = this.#rsm;
    if (failure !== null) return replyToError(this.raft, failure);
    return this.raft.getState().isLeader ? null : [Status.notLeader, this.raft.id, this.raft.leaderHint()];
  }
}

/**
 * Starts one server of a replicated service from the state in its persister.
 * @throws InvalidArgumentError if a setting is invalid; StateMachineError if the stored snapshot cannot be restored.
 */
export function startService<C, R, Q, A>(options: ServiceOptions<C, R, Q, A>): ReplicatedService<C, R, Q, A> {
  return new ReplicatedService(options);
}
