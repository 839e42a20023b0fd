// Chooses the batcher for a client's call. A batcher combines calls into requests, and retries them (batcher.ts).
//
// The clients of one connection share a pool. Few batchers make large batches, and many keep one slow request from
// delaying the others. Each batcher has its own session, and only a session keeps commands in order. So a client
// changes its batcher only if all of its pending commands move together, and none of them has been sent.
//
// The pool chooses by these properties of a batcher:
//
//   idle        it has no calls
//   gathering   it has queued calls, and is about to send them in a request that has room for more
//   busy        it waits for a reply, so a new call would have to wait too
//   full        its queued calls already fill a request that several clients share
//   slow        its current request will take long, because it is large or the link has a high latency

import {
  forkRandom,
  getOrMake,
  hasMethod,
  Internal,
  InvalidArgumentError,
  realClockOf,
  type Runtime,
} from "../../runtime/index.js";
import type { ClientEnd } from "../../labrpc/internal.js";
import { bytesOf, type Call, type CallOwner, type CallRouter } from "./call.js";
import { CommandBatcher } from "./command-batcher.js";
import type { Servers } from "./servers.js";
import { Failover, type FailoverOptions } from "./failover.js";
import { LastReplies } from "./last-replies.js";
import type { Batcher, BatcherOptions, VersionGate, Waiting } from "./batcher.js";
import { LARGE_BYTES, SHARED_BYTES } from "./request.js";
import { Method } from "../messages.js";
import { QueryBatcher, LongPoller, UrgentBatcher } from "./query-batcher.js";
import { RetryPacer } from "./retry-pacer.js";
import { Route } from "./route.js";
import { MAX_REQUEST_BYTES, SendWindow } from "./send-window.js";
import { FIRST_RULES } from "../versions.js";

/** The endpoints of a cluster whose members may change. A client follows the changes. */
export interface ChangingServers extends ReadonlyArray<ClientEnd> {
  /** The id of the server behind each endpoint. It is empty while the members are unknown. */
  readonly ids: readonly number[];
  /** Registers the function that receives each later list. */
  readonly onChange: (listener: (servers: ChangingServers) => void) => void;
}

export interface BatcherPoolOptions {
  /** The name of the RPC service. It must match the name that the servers use. */
  readonly name: string;
  /** One RPC endpoint per server, in any order. */
  readonly servers: readonly ClientEnd[];
  readonly runtime: Runtime;
  /** Maximum size of a command or query, in bytes. Default: whatever the servers accept. */
  readonly maxBytes?: number;
  /** @internal If false, each call is sent in its own request. Default: true. */
  readonly isBatching?: boolean;
  /**
   * @internal Double buffering: beyond this many queued queries, a client fills a second request. It can then process
   * one reply while the server prepares the other. Default: no limit.
   */
  readonly splitQueriesAt?: number;
  /**
   * Called once per request that has had no reply for three seconds (long polls: five), with the reason. The client
   * keeps retrying its calls until their own deadlines end them.
   */
  readonly onWaiting?: ((waiting: Waiting) => void) | undefined;
  /**
   * The service's state machine, or its `minRules`. With it, the client never sends a command that needs a higher state
   * machine version than is in force. A leader that runs older code could not recognize and refuse such a command
   * itself.
   */
  readonly gate?: VersionGate | undefined;
  /**
   * @internal Creates the router of a sharded service, which takes over all calls. The pool calls it once a server says
   * that it holds a shard map. If `servers` is empty, the pool calls it at the start.
   */
  readonly makeRouter?: (() => CallRouter) | undefined;
}

/** Maximum number of idle long pollers that the pool keeps for reuse. */
const MAX_IDLE_POLLERS = 128;
/**
 * Maximum batchers of one kind (commands, queries or urgent queries), and so requests of that kind in flight. Further
 * calls queue in the client: more requests would only wait at the server, where they use up the connection's
 * `maxInFlight`.
 */
export const MAX_BATCHERS = 256;
/**
 * While writes are slow, a pool may spread them over more batchers, each of which takes a session. Once the leader has
 * reported that sessions are scarce, the pool does not do so for this long.
 */
const SCARCE_SESSIONS_MS = 600_000;

/**
 * A pool of request batchers for one service. Clients that share a pool have their calls batched together, because one
 * request and one log entry for many calls cost little more than those for a single call.
 */
export class BatcherPool {
  readonly #options: BatcherOptions;
  readonly #runtime: Runtime;
  /**
   * The target number of batchers each for commands, queries and urgent queries, not counting slow or full batchers.
   */
  readonly #targetSize: number;
  readonly #splitQueriesAt: number;
  readonly #targetSizeForSlowWrites: (() => number) | undefined;

  readonly #commands: CommandBatcher[] = [];
  readonly #queries: QueryBatcher[] = [];
  readonly #urgent: QueryBatcher[] = [];
  /** Idle batchers for long polls. The next long poll reuses one, together with its timers. */
  readonly #idlePollers: LongPoller[] = [];

  #roundRobin = 0;
  #sessionsScarceUntil = -Infinity;
  /** @internal Once it is set, the pool's clients send all calls through it. */
  [Internal.router]: CallRouter | undefined;

  /**
   * `slowWriteBatchers` returns the target number of command batchers while writes are slow. More batchers help then,
   * because a command that queued behind another client's request would miss the servers' next disk sync.
   */
  constructor(options: BatcherPoolOptions, targetSize: number, slowWriteBatchers?: () => number) {
    const { name, servers, runtime, maxBytes = Infinity, isBatching = true, onWaiting, gate } = options;
    if (servers.length === 0) this[Internal.router] = options.makeRouter?.();
    if (servers.length === 0 && !this[Internal.router]) {
      throw new InvalidArgumentError("a client needs at least one server");
    }

    this.#runtime = runtime;
    const clock = realClockOf(runtime.clock);
    this.#targetSize = targetSize;
    this.#splitQueriesAt = options.splitQueriesAt ?? Infinity;
    this.#targetSizeForSlowWrites = slowWriteBatchers;

    const methods = methodsOf(name);
    this.#options = {
      methods,
      clock,
      random: forkRandom(runtime.random, `client of ${name}`),
      atTurnEnd: runtime.atTurnEnd,
      // A request always takes its first call, so a limit of one byte gives each call a request of its own.
      maxBytes: isBatching ? Math.min(maxBytes, MAX_REQUEST_BYTES) : 1,
      servers: serversOf(servers, { clock, methods }),
      pollRetries: new RetryPacer(clock),
      window: new SendWindow(),
      spread: (queue) => this.#spread(queue),
      redirect: (batcher) => this.#redirect(batcher, options.makeRouter),
      onSessionsScarce: () => this.#onSessionsScarce(),
      onWaiting,
      gate,
    };

    (servers as Partial<ChangingServers>).onChange?.((changed) => (this.servers = changed));
  }

  /** Replaces the list of servers. The client starts its search for the leader at the first one. */
  set servers(ends: readonly ClientEnd[]) {
    this.#options.servers = serversOf(ends, this.#options);
  }

  get lastReplies(): LastReplies {
    return this.#options.servers.lastReplies;
  }

  /**
   * Picks a batcher for a client that has no other command in flight. `last` is the batcher of its previous command.
   */
  forCommand(last: CommandBatcher | undefined, bytes: number): CommandBatcher {
    const make = (): CommandBatcher => new CommandBatcher(this.#options, this.#runtime);
    if (this.#targetSizeForSlowWrites === undefined) return this.#choose(this.#commands, last, bytes, make);
    const { window, clock } = this.#options;
    const areSessionsScarce = clock.now() < this.#sessionsScarceUntil;
    // Writes count as slow if their round trips are long (`isLinkLong`).
    const targetSize = window.isLinkLong && !areSessionsScarce ? this.#targetSizeForSlowWrites() : 1;
    if (targetSize > 1) return this.#choose(this.#commands, last, bytes, make, targetSize);
    // Otherwise all clients go back to the first batcher if it can take their commands, because more requests cost more
    // CPU time.
    const [first] = this.#commands;
    const mayReturn =
      bytes < LARGE_BYTES && first !== undefined && !first.isFull && (areSessionsScarce || !first.isSlow);
    return mayReturn ? first : this.#choose(this.#commands, last, bytes, make);
  }

  forQuery(last: QueryBatcher | undefined, bytes: number): QueryBatcher {
    if (last !== undefined && this.#splitQueriesAt !== Infinity) {
      if (last.queuedCalls < this.#splitQueriesAt && !last.isBusy) return last;
      const other = (this.#queries[last === this.#queries[0] ? 1 : 0] ??= new QueryBatcher(this.#options));
      return other.isBusy || (!last.isBusy && other.queuedCalls >= last.queuedCalls) ? last : other;
    }
    return this.#choose(this.#queries, last, bytes, () => new QueryBatcher(this.#options));
  }

  /** Picks a batcher for a query that must not wait behind other queries, such as a keep-alive. */
  forUrgent(bytes: number): QueryBatcher {
    return this.#choose(this.#urgent, this.#urgent[0], bytes, () => new UrgentBatcher(this.#options));
  }

  /** Returns a dedicated batcher for a long poll, so that the poll delays no other query. */
  forLongPoll(): LongPoller {
    return this.#idlePollers.pop() ?? new LongPoller(this.#options);
  }

  /** @deprecated Use `lastReplies`. */
  get lastWords(): LastReplies {
    return this.lastReplies;
  }

  /** @deprecated Use `forQuery`. */
  forQuestion(last: QueryBatcher | undefined, bytes: number): QueryBatcher {
    return this.forQuery(last, bytes);
  }

  /** @deprecated Use `forLongPoll`. */
  forOne(): LongPoller {
    return this.forLongPoll();
  }

  /** Returns the batcher of a long poll to the pool for reuse, after its query has ended. */
  free(batcher: LongPoller): void {
    if (this.#idlePollers.length < MAX_IDLE_POLLERS) {
      this.#idlePollers.push(batcher);
    } else {
      batcher.close();
    }
  }

  /** Fails all queued and in-flight commands with the error that `errorOf` returns. */
  abort(errorOf: (maybeApplied: boolean) => Error): void {
    for (const batcher of this.#commands) batcher.abort(errorOf);
  }

  /** @internal Replaces each session before its next request, because the servers are known to have lost it. */
  retireSessions(): void {
    for (const batcher of this.#commands) batcher.retireSession();
  }

  /** Ends the sessions and clears all timers. No call may be in flight. */
  async close(): Promise<void> {
    try {
      const closing = this.#commands.map((batcher) => batcher.leave());
      await Promise.all(this[Internal.router] === undefined ? closing : [...closing, this[Internal.router].close()]);
    } finally {
      for (const batcher of [...this.#commands, ...this.#queries, ...this.#urgent, ...this.#idlePollers.splice(0)]) {
        batcher.close();
      }
      this.#options.servers.failover.close();
      this.#options.pollRetries.close();
    }
  }

  /** Each batcher has a session, so a pool that has grown for slow writes returns to its first batcher. */
  #onSessionsScarce(): void {
    if (this.#targetSizeForSlowWrites === undefined) return;
    this.#sessionsScarceUntil = this.#options.clock.now() + SCARCE_SESSIONS_MS;
    for (const batcher of this.#commands.slice(1)) batcher.releaseSession();
  }

  /**
   * Hands the pending calls of all batchers to the router in one step, so that no later call can overtake them. That is
   * safe even for requests that are in flight, because a sharded service applies none of them.
   *
   * `informed` is the batcher that has just learned of the sharding. It may be a long poller, and the pool has no list
   * of those that are in use. So each other long poll moves to the router only when it gets such a reply itself.
   */
  #redirect(informed: Pick<Batcher, "takeAll">, makeRouter: BatcherPoolOptions["makeRouter"]): boolean {
    const router = (this[Internal.router] ??= makeRouter?.());
    if (router === undefined) return false;
    const batchers = [...this.#commands, ...this.#queries, ...this.#urgent, informed];
    for (const call of batchers.flatMap((batcher) => batcher.takeAll())) router.add(call);
    return true;
  }

  /**
   * Rebalances a backlog across batchers. A client's commands all use the batcher of its first one, so the backlogs of
   * many clients can pile up in one batcher, which sends only SHARED_BYTES of them per round trip. The clients that fit
   * into one request stay, and the others move to idle batchers.
   */
  #spread(queue: readonly Call[]): void {
    const byOwner = new Map<CallOwner, Call[]>();
    for (const call of queue) if (!call.isOver) getOrMake(byOwner, call.owner, () => []).push(call);
    let batcher: CommandBatcher | undefined;
    let takenBytes = 0;
    for (const [owner, calls] of byOwner) {
      const bytes = bytesOf(calls);
      if (takenBytes > 0 && takenBytes + bytes > SHARED_BYTES) {
        if (this.#commands.length === MAX_BATCHERS && !this.#commands.some(({ isIdle }) => isIdle)) return;
        // Asking as if for a large command yields an idle or a new batcher.
        batcher = this.forCommand(undefined, LARGE_BYTES);
        takenBytes = 0;
      }
      takenBytes += bytes;
      if (batcher === undefined || !owner.moveTo(batcher, calls.length)) continue;
      for (const call of calls) {
        call.carrier = batcher;
        batcher.add(call);
      }
    }
  }

  /**
   * Picks a batcher so that the calls of one event-loop tick share a request. A call waits behind another request only
   * if all batchers are busy.
   */
  #choose<L extends Batcher>(
    batchers: L[],
    last: L | undefined,
    bytes: number,
    make: () => L,
    targetSize: number = this.#targetSize,
  ): L {
    if (last !== undefined && targetSize === 1) return last;
    // Fast path: reuse the client's last batcher. A burst fills many batchers, and each call must not scan them all.
    if (last !== undefined && batchers.length > targetSize && bytes < LARGE_BYTES && isGathering(last)) return last;
    // Adds a batcher, or at the limit picks an existing one in turn.
    const open = (): L => {
      if (batchers.length === MAX_BATCHERS) return batchers[this.#roundRobin++ % MAX_BATCHERS] as L;
      const batcher = make();
      batchers.push(batcher);
      return batcher;
    };
    if (bytes >= LARGE_BYTES) return last?.isIdle === true ? last : (batchers.find(({ isIdle }) => isIdle) ?? open());
    let idle: L | undefined;
    let seen = 0;
    for (const batcher of batchers) {
      // Stop at a usable idle batcher: a burst leaves many batchers behind, and scanning them all would slow later
      // calls.
      if (++seen > targetSize && idle?.needsSession === false) break;
      if (batcher.isBusy || batcher.isFull) continue;
      // This batcher has queued calls that are not sent yet, so the new call can join their request.
      if (!batcher.isIdle) return batcher;
      if (idle === undefined || (idle.needsSession && !batcher.needsSession)) idle = batcher;
    }
    if (idle !== undefined) return idle;
    const available = batchers.filter(({ isFull, isSlow }) => !isSlow && !isFull);
    if (available.length < targetSize) return open();
    return last !== undefined && available.includes(last)
      ? last
      : (available[this.#roundRobin++ % available.length] as L);
  }
}

/** Returns whether a batcher is collecting calls for a request that has yet to be sent, and has space for another. */
function isGathering(batcher: Batcher): boolean {
  return !batcher.isBusy && !batcher.isFull && !batcher.isIdle;
}

/**
 * Builds the full name of each method once. The transport looks it up with every call, which takes longer for a new
 * string.
 */
function methodsOf(service: string): BatcherOptions["methods"] {
  const names = Object.entries(Method).map(([key, method]) => [key, `${service}.${method}`] as const);
  return Object.fromEntries(names) as Record<keyof typeof Method, string>;
}

/**
 * Replaces each element that is no endpoint by one whose calls fail with a clear error. The list is not refused,
 * because a program may fill it in later, or never need that element.
 */
function usableEnds(given: readonly ClientEnd[]): readonly ClientEnd[] {
  if (Array.from(given).every((end) => hasMethod(end, "call"))) return given;
  return Array.from(given, (_, i): ClientEnd => {
    const advice = 'for a node, pass connectTo({ runtime, host, port, clusterId, as: "client" }) of "kvraft/server"';
    return {
      call: (method, args, hint) =>
        hasMethod(given[i], "call")
          ? (given[i] as ClientEnd).call(method, args, hint)
          : Promise.reject(new InvalidArgumentError(`servers[${i}] is not an RPC endpoint; ${advice}`, "servers")),
      about: () => given[i]?.about?.() ?? { name: `server ${i}`, trouble: null },
    };
  });
}

function serversOf(given: readonly ClientEnd[], options: FailoverOptions): Servers {
  const ends = usableEnds(given);
  const route = new Route(ends.length, (given as Partial<ChangingServers>).ids);
  const failover = new Failover(options, ends, route);
  return {
    ends,
    route,
    failover,
    lastReplies: new LastReplies(ends),
    fastestRttMs: 0,
    sharedTimeoutMs: 0,
    rules: FIRST_RULES,
  };
}
