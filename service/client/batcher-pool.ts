import { forkRandom, getOrMake, InvalidArgumentError, type Runtime } from "../../runtime/index.js";
import type { ClientEnd } from "../../labrpc/index.js";
import { bytesOf, type Call, type CallOwner } from "./call.js";
import { CommandBatcher } from "./command-batcher.js";
import type { Servers } from "./copy.js";
import { Failover, type FailoverOptions } from "./failover.js";
import { LastReplies } from "./last-replies.js";
import {
  LARGE_BYTES,
  SHARED_BYTES,
  type Batcher,
  type BatcherOptions,
  type VersionGate,
  type Waiting,
} from "./batcher.js";
import { Method } from "../messages.js";
import { QueryBatcher, LongPoller, UrgentBatcher } from "./query-batcher.js";
import { RetryPacer } from "./retry-pacer.js";
import { Route } from "./route.js";
import { FIRST_RULES } from "../versions.js";

export interface BatcherPoolOptions {
  /** Of the service, as its servers have it. */
  readonly name: string;
  /** Ends to its servers, in any order. */
  readonly servers: readonly ClientEnd[];
  readonly runtime: Runtime;
  /** The most bytes that a command or question may take. Default: what the servers accept. */
  readonly maxBytes?: number;
  /** @internal False sends each call in its own request. Default: true. */
  readonly isBatching?: boolean;
  /**
   * Told of calls that have had no answer for three seconds (watches: five), once for each request that carries some, and why.
   * They are still being tried, until their own limits end them. Default: nobody is told.
   */
  readonly onWaiting?: ((waiting: Waiting) => void) | undefined;
  /**
   * The service's state machine, or its `minRules`. A command that needs a higher version than is in force is then never sent,
   * which matters if the leader runs older code and cannot recognize it.
   */
  readonly gate?: VersionGate | undefined;
}

/** Calls travel together up to so many bytes; a larger one goes alone. */
const MAX_REQUEST_BYTES = 64 << 10;
/** How many free lanes for single questions are kept. */
const FREE_LANES = 128;
/**
 * The most lanes of one kind, and so the most of its requests in flight. Further calls queue in the client: more requests would
 * only wait at the server, where they use up the connection's `maxInFlight`.
 */
export const MAX_BATCHERS = 256;

/**
 * The lanes to the servers of a service. Clients that share them travel together: a request, and an entry of the log, for all that
 * wait costs little more than one for each.
 */
export class BatcherPool {
  readonly #options: BatcherOptions;
  readonly #runtime: Runtime;
  /** Of each kind, slow ones not counted. */
  readonly #most: number;
  readonly #commands: CommandBatcher[] = [];
  readonly #questions: QueryBatcher[] = [];
  readonly #urgent: QueryBatcher[] = [];
  /** Those whose question was answered. The next question that needs its own lane reuses one, with its timers. */
  readonly #free: LongPoller[] = [];
  #turn = 0;

  constructor(options: BatcherPoolOptions, most: number) {
    const { name, servers, runtime, maxBytes = Infinity, isBatching = true, onWaiting, gate } = options;
    if (servers.length === 0) throw new InvalidArgumentError("a client needs at least one server");
    this.#runtime = runtime;
    this.#most = most;
    const methods = methodsOf(name);
    this.#options = {
      methods,
      clock: runtime.clock,
      random: forkRandom(runtime.random, `client of ${name}`),
      atTurnEnd: runtime.atTurnEnd,
      maxBytes: isBatching ? Math.min(maxBytes, MAX_REQUEST_BYTES) : 1,
      servers: serversOf(servers, { clock: runtime.clock, methods }),
      pollRetries: new RetryPacer(runtime.clock),
      spread: (queue) => this.#spread(queue),
      onWaiting,
      gate,
    };
  }

  /** Replaces the servers. The first one is asked first. */
  set servers(ends: readonly ClientEnd[]) {
    this.#options.servers = serversOf(ends, this.#options);
  }

  get lastReplies(): LastReplies {
    return this.#options.servers.lastReplies;
  }

  /** For a command of a client that has no other under way. `last`: where its last one went. */
  forCommand(last: CommandBatcher | undefined, bytes: number): CommandBatcher {
    return this.#choose(this.#commands, last, bytes, () => new CommandBatcher(this.#options, this.#runtime));
  }

  forQuery(last: QueryBatcher | undefined, bytes: number): QueryBatcher {
    return this.#choose(this.#questions, last, bytes, () => new QueryBatcher(this.#options));
  }

  /** For a query that must not wait behind other queries, such as a keep-alive. */
  forUrgent(bytes: number): QueryBatcher {
    return this.#choose(this.#urgent, this.#urgent[0], bytes, () => new UrgentBatcher(this.#options));
  }

  /** For a question whose answer may take long. It holds up no other one there. */
  forLongPoll(): LongPoller {
    return this.#free.pop() ?? new LongPoller(this.#options);
  }

  /** The question of this lane has ended. */
  free(lane: LongPoller): void {
    if (this.#free.length < FREE_LANES) this.#free.push(lane);
    else lane.close();
  }

  /** Ends all commands that are here. */
  abort(errorOf: (maybeApplied: boolean) => Error): void {
    for (const lane of this.#commands) lane.abort(errorOf);
  }

  /** Ends the sessions, and leaves no timer behind. Nothing may be under way. */
  async close(): Promise<void> {
    try {
      await Promise.all(this.#commands.map((lane) => lane.leave()));
    } finally {
      for (const lane of [...this.#commands, ...this.#questions, ...this.#urgent, ...this.#free.splice(0)])
        lane.close();
      this.#options.servers.failover.close();
      this.#options.pollRetries.close();
    }
  }

  /**
   * The commands of a client follow its first one, so backlogs of many clients can meet in one lane, which would carry only
   * SHARED_BYTES of them in each round trip. The clients that fit into one request stay; the others move to idle lanes.
   */
  #spread(queue: readonly Call[]): void {
    const byOwner = new Map<CallOwner, Call[]>();
    for (const call of queue) if (!call.isOver) getOrMake(byOwner, call.owner, () => []).push(call);
    let lane: CommandBatcher | undefined;
    let takenBytes = 0;
    for (const [owner, calls] of byOwner) {
      const bytes = bytesOf(calls);
      if (takenBytes > 0 && takenBytes + bytes > SHARED_BYTES) {
        if (this.#commands.length === MAX_BATCHERS && !this.#commands.some(({ isIdle }) => isIdle)) return;
        lane = this.forCommand(undefined, LARGE_BYTES);
        takenBytes = 0;
      }
      takenBytes += bytes;
      if (lane === undefined || !owner.moveTo(lane, calls.length)) continue;
      for (const call of calls) {
        call.carrier = lane;
        lane.add(call);
      }
    }
  }

  /** The calls of one turn gather in one lane. A call waits behind a request only if all lanes are busy. */
  #choose<L extends Batcher>(lanes: L[], last: L | undefined, bytes: number, make: () => L): L {
    const most = this.#most;
    if (last !== undefined && most === 1) return last;
    // A burst fills one lane after the other, and its calls must not each look at all the full ones.
    if (last !== undefined && lanes.length > most && bytes < LARGE_BYTES && isGathering(last)) return last;
    const open = (): L => {
      if (lanes.length === MAX_BATCHERS) return lanes[this.#turn++ % MAX_BATCHERS] as L;
      const lane = make();
      lanes.push(lane);
      return lane;
    };
    if (bytes >= LARGE_BYTES) return last?.isIdle === true ? last : (lanes.find(({ isIdle }) => isIdle) ?? open());
    let idle: L | undefined;
    let seen = 0;
    for (const lane of lanes) {
      // A burst leaves many lanes behind, and later calls must not pay for looking at them all.
      if (++seen > most && idle?.needsSession === false) break;
      if (lane.isBusy || lane.isFull) continue;
      if (!lane.isIdle) return lane;
      if (idle === undefined || (idle.needsSession && !lane.needsSession)) idle = lane;
    }
    if (idle !== undefined) return idle;
    const roomy = lanes.filter(({ isFull, isSlow }) => !isSlow && !isFull);
    if (roomy.length < most) return open();
    return last !== undefined && roomy.includes(last) ? last : (roomy[this.#turn++ % roomy.length] as L);
  }
}

/** Returns whether a lane is collecting calls for a request that has yet to be sent, and has space for another. */
function isGathering(lane: Batcher): boolean {
  return !lane.isBusy && !lane.isFull && !lane.isIdle;
}

/** Builds the full name of each method once. The transport looks it up with every call, which takes longer for a new string. */
function methodsOf(service: string): BatcherOptions["methods"] {
  const names = Object.entries(Method).map(([key, method]) => [key, `${service}.${method}`] as const);
  return Object.fromEntries(names) as Record<keyof typeof Method, string>;
}

function serversOf(ends: readonly ClientEnd[], options: FailoverOptions): Servers {
  const route = new Route(ends.length);
  const failover = new Failover(options, ends, route);
  return { ends, route, failover, lastReplies: new LastReplies(ends), quickestMs: 0, rules: FIRST_RULES };
}
