// The client's failure detector. A frozen leader closes no connection, and the attempt timeouts of requests and long
// polls take seconds to expire. So while the server that a client waits for is silent, the client probes the other
// servers. Once one of them proves to be the leader, every call that waits elsewhere is sent to it. A probe never takes
// a call from a leader that is only slow, so it is safe to suspect a server early.

import { Queue, TimeSlicer, turnsOf, type Clock, type TimerHandle } from "../../runtime/index.js";
import type { ClientEnd } from "../../labrpc/internal.js";
import { Linked } from "../server/sessions/lru-map.js";
import { NO_SESSION } from "../entries.js";
import { ReplyAt, Status, type Method, type Reply } from "../messages.js";
import type { Route } from "./route.js";

/** The other servers are probed once requests have waited this long without any success. */
const SUSPECT_MS = 500;
/** A server that holds long polls gets a heartbeat when it has been silent for this long. */
const HEARTBEAT_MS = 500;
/** The time between two rounds of probes, and the time that a server has to answer a heartbeat. */
const PROBE_MS = 200;
/** A probe or heartbeat without a reply counts as lost after this time. */
const LOST_MS = 1000;
/** The most calls that are sent to a new leader in one tick of the event loop. */
export const REDIRECT_SLICE = 256;

/** An attempt: an RPC that has been sent to one server and awaits the reply. */
export abstract class Attempt extends Linked {
  /** The index of the server's endpoint. */
  abstract readonly target: number;
  abstract readonly isLongPoll: boolean;
  /** @internal Whether a thin link may need longer than the attempt's timeout to send the bytes in flight. */
  abstract readonly mayBeSlow: boolean;
  /** Abandons the attempt, so that the call is resent to the presumed leader. Does nothing if the attempt has ended. */
  abstract redirect(): void;
}

export interface FailoverOptions {
  readonly clock: Clock;
  readonly methods: Readonly<Record<keyof typeof Method, string>>;
}

export class Failover {
  readonly #clock: Clock;
  readonly #methods: FailoverOptions["methods"];
  readonly #ends: readonly ClientEnd[];
  readonly #route: Route;

  /**
   * The attempts that await a reply: those of ordinary requests, and those of long polls. Each is a circular linked
   * list, which makes it cheap to add and remove an attempt. The field is the list's sentinel, which closes the ring:
   *
   *   sentinel --newer--> oldest attempt --newer--> ... --newer--> newest attempt --newer--> sentinel
   */
  readonly #requests = new Linked();
  readonly #polls = new Linked();
  /** Attempts at a former leader that have yet to be redirected. */
  readonly #stranded = new Queue<Attempt>();

  /** The endpoint that most recently replied as the leader. */
  #leader = 0;
  /** Whether a call has been sent to another server since the known leader last replied. */
  #hasSentElsewhere = false;
  /**
   * The time since which the client's requests have waited without any successful reply. Infinity if no request is
   * waiting.
   */
  #stalledAt = Infinity;

  /** For each endpoint, when it last replied, or -Infinity if it never has. */
  readonly #repliedAt: number[];
  /** For each endpoint, when the first heartbeat since its last reply was due, or Infinity if none was. */
  readonly #heartbeatAt: number[];
  /** For each endpoint, when its unanswered probe or heartbeat was sent, or -Infinity if there is none. */
  readonly #probedAt: number[];

  #timer: TimerHandle | undefined;
  /** Spreads the redirection of many attempts over several ticks. */
  readonly #redirectBudget: TimeSlicer;

  constructor({ clock, methods }: FailoverOptions, ends: readonly ClientEnd[], route: Route) {
    this.#clock = clock;
    this.#redirectBudget = new TimeSlicer(REDIRECT_SLICE, turnsOf(clock));
    this.#methods = methods;
    this.#ends = ends;
    this.#route = route;
    this.#repliedAt = ends.map(() => -Infinity);
    this.#heartbeatAt = ends.map(() => Infinity);
    this.#probedAt = ends.map(() => -Infinity);
  }

  /**
   * Watches an RPC in flight to detect that its server has gone silent. Unlinking the attempt from its list ends the
   * watch.
   */
  add(attempt: Attempt, nowMs: number): void {
    // With one server, there is no other to probe, but a request that may be slow needs its heartbeats.
    if (this.#ends.length === 1 && !attempt.mayBeSlow) return;
    attempt.linkBefore(attempt.isLongPoll ? this.#polls : this.#requests);
    this.#hasSentElsewhere ||= attempt.target !== this.#leader;
    if (!attempt.isLongPoll && nowMs < this.#stalledAt) this.#stalledAt = nowMs;
    this.#timer ??= this.#clock.setTimeout(this.#check, SUSPECT_MS);
  }

  /**
   * Records that a server is alive, and whether it leads. Call it for every reply, after unlinking the answered
   * attempt.
   */
  onReply(end: number, reply: Reply, nowMs: number): void {
    this.#noteAlive(end, nowMs);
    if (reply[0] === Status.ok && end === this.#route.target) this.#onLeader(end, nowMs);
  }

  /** @internal Returns when a server last replied to anything, or -Infinity if it never has. */
  lastHeardFrom(end: number): number {
    return this.#repliedAt[end] as number;
  }

  close(): void {
    if (this.#timer !== undefined) this.#clock.clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#redirectBudget.clear();
  }

  #noteAlive(end: number, nowMs: number): void {
    this.#repliedAt[end] = nowMs;
    this.#heartbeatAt[end] = Infinity;
  }

  /** Records that `end` has proven to be the leader, and redirects the attempts that wait at other servers. */
  #onLeader(end: number, nowMs: number): void {
    // This success ends any stall. The requests that are still waiting count as waiting from now on.
    const areRequestsWaiting = oldestOf(this.#requests) !== undefined;
    this.#stalledAt = areRequestsWaiting ? nowMs : Infinity;

    if (end === this.#leader && !this.#hasSentElsewhere) return;
    this.#leader = end;
    this.#hasSentElsewhere = false;

    this.#stranded.clear();
    for (const list of [this.#requests, this.#polls]) {
      for (let attempt = list.newer; attempt !== list; attempt = attempt.newer) {
        if ((attempt as Attempt).target !== end) this.#stranded.push(attempt as Attempt);
      }
    }
    this.#redirectBudget.renew();
    this.#redirectStranded();
  }

  readonly #redirectStranded = (): void => {
    while (this.#stranded.length > 0) {
      // Once this tick's budget is spent, `admit` schedules this function for a later tick.
      const hasBudget = this.#redirectBudget.admit(this.#redirectStranded);
      if (!hasBudget) return;
      this.#stranded.shift()?.redirect();
    }
  };

  /**
   * Runs on a timer while attempts are waiting. It probes for a new leader if their server has been silent for long.
   */
  readonly #check = (): void => {
    this.#timer = undefined;
    const nowMs = this.#clock.now();
    const request = oldestOf(this.#requests);
    const poll = oldestOf(this.#polls);
    if (request === undefined) this.#stalledAt = Infinity;
    if (request === undefined && poll === undefined) return;

    let leftMs = SUSPECT_MS;
    if (request !== undefined) leftMs = this.#sendProbesIfDue(this.#stalledAt + SUSPECT_MS, request.target, nowMs);
    if (nowMs >= this.#stalledAt + SUSPECT_MS) this.#sendHeartbeatsForSlowRequests(nowMs);
    if (poll !== undefined) leftMs = Math.min(leftMs, this.#checkHeartbeat(poll.target, nowMs));
    this.#timer = this.#clock.setTimeout(this.#check, Math.ceil(leftMs));
  };

  /** A heartbeat overtakes a large request, so its reply shows that the link is slow and the server is not dead. */
  #sendHeartbeatsForSlowRequests(nowMs: number): void {
    for (let each = this.#requests.newer; each !== this.#requests; each = each.newer) {
      const { mayBeSlow, target } = each as Attempt;
      if (mayBeSlow) this.#sendUnlessOutstanding(target, this.#methods.rules, [], nowMs);
    }
  }

  /**
   * Sends a heartbeat to a quiet server that holds long polls, because their silence alone is no sign of failure.
   * Returns the milliseconds until the next check.
   */
  #checkHeartbeat(end: number, nowMs: number): number {
    const quietMs = nowMs - (this.#repliedAt[end] as number);
    if (quietMs < HEARTBEAT_MS) return HEARTBEAT_MS - quietMs;

    // The server's time to answer counts from the first unanswered heartbeat. Later heartbeats must not extend it.
    const firstHeartbeatAt = Math.min(this.#heartbeatAt[end] as number, nowMs);
    this.#heartbeatAt[end] = firstHeartbeatAt;
    // Any cheap RPC will do as a heartbeat. `rules` asks for the server's versions, which it reports at once.
    this.#sendUnlessOutstanding(end, this.#methods.rules, [], nowMs);
    return this.#sendProbesIfDue(firstHeartbeatAt + PROBE_MS, end, nowMs);
  }

  /**
   * If the time `dueAtMs` has come, probes all servers but the suspect for a new leader. Returns the milliseconds until
   * the next check. A probe asks to end a session that does not exist: a follower refuses that at
   * once, and only a leader with a majority answers "expired".
   */
  #sendProbesIfDue(dueAtMs: number, suspect: number, nowMs: number): number {
    if (nowMs < dueAtMs) return dueAtMs - nowMs;
    for (const end of this.#ends.keys()) {
      if (end !== suspect) this.#sendUnlessOutstanding(end, this.#methods.endSession, NO_SESSION, nowMs);
    }
    return PROBE_MS;
  }

  /** Sends a probe or a heartbeat, unless the previous one to this server is unanswered and not yet counted as lost. */
  #sendUnlessOutstanding(end: number, method: string, args: unknown, nowMs: number): void {
    if (nowMs - (this.#probedAt[end] as number) < LOST_MS) return;
    this.#probedAt[end] = nowMs;

    const onReply = (reply: Reply | null): void => {
      this.#probedAt[end] = -Infinity;
      if (reply === null) return;
      const repliedAt = this.#clock.now();
      this.#noteAlive(end, repliedAt);

      // Only a leader answers a probe with "expired".
      if (reply[0] !== Status.expired) return;
      this.#route.follow(end, reply[ReplyAt.server]);
      this.#onLeader(end, repliedAt);
    };
    // Ignore a probe's error: the client's real calls report it if they reach that server.
    (this.#ends[end] as ClientEnd).call<Reply>(method, args, "urgent").then(onReply, () => {});
  }
}

function oldestOf(list: Linked): Attempt | undefined {
  return list.newer === list ? undefined : (list.newer as Attempt);
}
