import pRetry from "p-retry";

import { Backoff, describeLastReplies, Queue, MICROTASK } from "../../runtime/index.js";
import type { Clock, LastReply, Random, Runtime, TimerHandle } from "../../runtime/index.js";
import type { ClientEnd } from "../../labrpc/index.js";
import { voteResult } from "../../consensus/index.js";
import { bytesOf, endEarly, fail, type Call, type CallQueue } from "./call.js";
import { Copy, type CopySender, type Servers } from "./copy.js";
import { MAX_COMMANDS } from "../entries.js";
import { StateMachineError } from "../errors.js";
import { Status, type Method, type Reply } from "../messages.js";
import type { RetryPacer } from "./retry-pacer.js";
import type { StateMachine } from "../state-machine.js";

/** The calls that travel together, however often it takes. */
export interface Request {
  calls: readonly Call[];
  /** Number of the first command in the session; 0 before it is numbered. */
  firstSeq: number;
}

/** What lanes to the same servers share. */
export interface BatcherOptions {
  /** The full name of each method. */
  readonly methods: Readonly<Record<keyof typeof Method, string>>;
  readonly clock: Clock;
  readonly random: Random;
  readonly atTurnEnd: Runtime["atTurnEnd"];
  /** Bytes of one request; a single call may be larger. */
  readonly maxBytes: number;
  readonly gate: VersionGate | undefined;
  servers: Servers;
  readonly pollRetries: RetryPacer;
  /** Hands some commands of a crowded queue to other carriers. */
  readonly spread: (queue: readonly Call[]) => void;
  /** Told once of each request that has no answer after WAITING_MS, or a waiting question after SILENCE_MS. */
  readonly onWaiting?: ((waiting: Waiting) => void) | undefined;
}

/** The part of a state machine that tells which version a command needs. */
export interface VersionGate extends Pick<StateMachine<never, unknown>, "minRules" | "followsClusterVersion"> {
  /** The version that a replica in the client's process has reached. A leader of release 0.1.0 does not report its own. */
  localRules?(): number;
}

/** Calls that have had no answer for some time. They are still being tried. */
export interface Waiting {
  readonly waitedMs: number;
  /** Why, in words: what each server said last. */
  readonly reason: string;
  readonly lastReplies: readonly LastReply[];
  /** @deprecated Use `lastReplies`. */
  readonly heard: readonly LastReply[];
}

/** How long one server may keep a request before another is asked; doubled while that happens. */
const PATIENCE_MS = 1000;
const MAX_PATIENCE_MS = 16_000;
/** A leader that had to wait for its majority took long too, and the next one may be quicker. */
const MAX_LEARNED_MS = 3000;
/** A healthy server may keep a waiting question for seconds. Its lane waits this long, unless failover.ts finds another leader. */
const SILENCE_MS = 5000;

/** A client that waits for ever says after so long why. */
export const WAITING_MS = 3000;

export const LARGE_BYTES = 64 << 10;
/** Where no answer is quicker, whoever would have to wait for one to others gets another session. */
const FAR_MS = 25;
/** How fast the quickest answer is forgotten. */
const FORGOTTEN_PART = 1 / 64;
/** A request of several clients is full at this size: servers begin one at a time, and others wait for all that is in it. */
export const SHARED_BYTES = 8 << 10;

/** The pauses after all servers were asked in vain. */
const FIRST_PAUSE_MS = 5;
const MAX_PAUSE_MS = 100;

/** What an attempt throws for p-retry to try again; one for all, because nobody sees it. */
const NO_ANSWER = new Error("no server has answered yet");

/**
 * Carries calls of one kind to the servers: one request at a time, made of all calls that have come since the last, sent
 * again until a server answers.
 */
export abstract class Batcher implements CallQueue {
  protected readonly isLongPoll: boolean;
  protected readonly options: BatcherOptions;
  /** Its requests ask the transport to overtake a backlog. */
  protected isUrgent = false;
  readonly #backoff: Backoff;
  readonly #sender: CopySender;
  /** Calls that are in no request yet, in order. */
  readonly #queue = new Queue<Call>();
  #queuedBytes = 0;
  /** The queue holds commands of several clients, and more than one request can take. */
  #isCrowded = false;
  #request: Request | undefined;
  #patienceMs = PATIENCE_MS;
  #patienceTimer: TimerHandle | undefined;
  /** Since when the request has been under way; Infinity while there is none. */
  #begunAt = Infinity;
  #waitingTimer: TimerHandle | undefined;
  /** The end that it asked last, and the number of the server that this one believes to lead. */
  #asked = 0;
  #hint: number | null = null;
  /** How often in a row another lane had moved on before this one could. */
  #detours = 0;
  /** Servers whose state machine has stopped. */
  readonly #stopped = new Map<number, boolean>();
  /** The copy that waits for a reply. */
  #open: Copy | null = null;
  /** A reply to a copy that was given up, which came while no other one waited. */
  #late: { readonly key: unknown; readonly reply: Reply } | null = null;
  #endPause: (() => void) | undefined;

  /** `isLongPoll`: it carries one question at a time, whose answer may take long. */
  constructor(options: BatcherOptions, isForOne = false) {
    this.options = options;
    this.isLongPoll = isForOne;
    this.#backoff = new Backoff(options.random, FIRST_PAUSE_MS, MAX_PAUSE_MS);
    this.#sender = { clock: options.clock, isLongPoll: isForOne, giveUp: () => this.#take(null) };
  }

  /** Makes one attempt. Returns whether the request is done with; if not, another server must be asked. */
  protected abstract attempt(request: Request): Promise<boolean>;

  /** A call that came now would have to wait for the answer to others, which come together or in order. */
  get isBusy(): boolean {
    // A request without calls counts too, such as the end of a session.
    if (this.#open !== null) return true;
    const calls = this.#request?.calls ?? [];
    // One of them may have been given up.
    return calls.at(-1)?.isOver === false || calls[0]?.isOver === false;
  }

  /** Its next request has to open a session first, and may have to wait for a free one. */
  get needsSession(): boolean {
    return false;
  }

  get isIdle(): boolean {
    return this.#queue.length === 0 && !this.isBusy;
  }

  /** A further call would not fit into the next request. */
  get isFull(): boolean {
    return this.#queuedBytes >= SHARED_BYTES;
  }

  /** What it carries takes long: it is large, or the way is. */
  get isSlow(): boolean {
    if (this.#request === undefined) return false;
    return isLarge(this.#request) || this.options.servers.quickestMs > FAR_MS;
  }

  add(call: Call): void {
    if (this.isFull && call.isCommand && call.owner !== this.#queue.at(0)?.owner) this.#isCrowded = true;
    this.#queue.push(call);
    this.#queuedBytes += call.bytes;
    if (this.#request !== undefined || this.#queue.length > 1) return;
    // Calls made in the same turn travel together.
    const { atTurnEnd } = this.options;
    if (atTurnEnd === undefined) void MICROTASK.then(this.#begin);
    else atTurnEnd(this.#begin);
  }

  /** Where nobody waits for the request any more, the next one may go. */
  onLimit(): void {
    if (this.#request === undefined || !hasEnded(this.#request)) return;
    this.#endPause?.();
    this.#take(null);
  }

  /** Ends all calls that are here. */
  abort(errorOf: (maybeApplied: boolean) => Error): void {
    for (const call of [...(this.#request?.calls ?? []), ...this.#queue]) if (!call.isOver) endEarly(call, errorOf);
  }

  /** Leaves no timer behind. */
  close(): void {
    const { clock } = this.options;
    if (this.#patienceTimer !== undefined) clock.clearTimeout(this.#patienceTimer);
    if (this.#waitingTimer !== undefined) clock.clearTimeout(this.#waitingTimer);
    this.#patienceTimer = this.#waitingTimer = undefined;
  }

  /** Sends the next request. Its steps are functions of the lane: an async loop would allocate its frame anew for most requests. */
  readonly #begin = (): void => {
    const request = (this.#request = this.#nextRequest());
    this.options.servers.route.begin();
    this.#backoff.reset();
    this.#detours = 0;
    if (this.options.onWaiting !== undefined) this.#watch();
    Promise.resolve(this.#isDone(request)).then(this.#onAttempt, this.#onError);
  };

  /** Most requests are answered at once, and need no machinery for retrying. */
  readonly #onAttempt = (isDone: boolean): void => {
    if (isDone) this.#onDone();
    else this.#retry(this.#request as Request).then(this.#onDone, this.#onError);
  };

  readonly #onError = (error: Error): void => {
    for (const call of (this.#request as Request).calls) fail(call, error);
    this.#onDone();
  };

  readonly #onDone = (): void => {
    const { atTurnEnd } = this.options;
    if (this.#queue.length === 0) {
      this.#request = undefined;
      this.#begunAt = Infinity;
      this.#late = null;
    } else if (atTurnEnd === undefined) this.#begin();
    // A client that has just had its answer may make another call. It joins the queue, or the two would never travel together again.
    else atTurnEnd(this.#begin);
  };

  #watch(): void {
    const { clock } = this.options;
    this.#begunAt = clock.now();
    this.#waitingTimer ??= clock.setTimeout(this.#onWaiting, WAITING_MS);
  }

  /** One timer serves all requests, as with #onPatience. */
  readonly #onWaiting = (): void => {
    this.#waitingTimer = undefined;
    if (this.#begunAt === Infinity) return;
    const { clock, servers, onWaiting } = this.options;
    const waitedMs = clock.now() - this.#begunAt;
    const left = (this.isLongPoll ? SILENCE_MS : WAITING_MS) - waitedMs;
    if (left > 0) {
      this.#waitingTimer = clock.setTimeout(this.#onWaiting, left);
      return;
    }
    const lastReplies = servers.lastReplies.describe(clock.now());
    onWaiting?.({ waitedMs, reason: describeLastReplies(lastReplies), lastReplies, heard: lastReplies });
  };

  #nextRequest(): Request {
    if (this.#isCrowded) {
      this.#isCrowded = false;
      const queued = [...this.#queue];
      this.options.spread(queued);
      this.#queue.clear();
      for (const call of queued) if (call.carrier === this) this.#queue.push(call);
      this.#queuedBytes = bytesOf([...this.#queue]);
    }
    let bytes = 0;
    const calls: Call[] = [];
    const { maxBytes } = this.options;
    const owner = this.#queue.at(0)?.owner;
    let isShared = false;
    for (let call = this.#queue.at(0); call !== undefined; call = this.#queue.at(0)) {
      isShared ||= call.owner !== owner;
      // The same bound as `isFull`: a call that found room must not wait for a second round trip.
      if (isShared && bytes >= SHARED_BYTES) break;
      if (calls.length > 0 && (calls.length === MAX_COMMANDS || bytes + call.bytes > maxBytes)) break;
      bytes += call.bytes;
      calls.push(call);
      this.#queue.shift();
    }
    this.#queuedBytes -= bytes;
    // Calls that have ended are not sent, and take no number.
    return { calls: calls.some((call) => call.isOver) ? calls.filter((call) => !call.isOver) : calls, firstSeq: 0 };
  }

  #isDone(request: Request): Promise<boolean> | true {
    return hasEnded(request) || this.attempt(request);
  }

  async #retry(request: Request): Promise<void> {
    const attempt = async (): Promise<void> => {
      await this.#turnToNext(request);
      if (!(await this.#isDone(request))) throw NO_ANSWER;
    };
    // No delay of p-retry's own: it would be a timer of the real world.
    await pRetry(attempt, { retries: Infinity, minTimeout: 0, shouldRetry: ({ error }) => error === NO_ANSWER });
  }

  /** Turns to the next server; after a round of all of them, pauses first. */
  async #turnToNext(request: Request): Promise<void> {
    const { clock } = this.options;
    // Whoever waited for long and had enough says nothing about the server.
    if (this.isLongPoll && hasEnded(request)) return;
    const mustPause = this.tryNextServer(request);
    const admitted = this.isLongPoll ? this.options.pollRetries.admit() : null;
    if (admitted !== null) return this.#pauseUntil(admitted);
    if (!mustPause || hasEnded(request)) return;
    this.#detours = 0;
    await this.#pauseUntil(clock.sleep(this.#backoff.next()));
  }

  /** The pause ends early if all calls of the request end. */
  async #pauseUntil(end: Promise<void>): Promise<void> {
    await new Promise<void>((resolve) => {
      this.#endPause = resolve;
      void end.then(resolve);
    });
    this.#endPause = undefined;
  }

  /** The server that was asked is of no use. Returns whether it is time to pause. */
  protected tryNextServer(request: Request): boolean {
    const { ends, route } = this.options.servers;
    if (route.target === this.#asked) return route.moveOn(this.#hint, isLarge(request));
    // Another lane has found a better one, or is as lost as this one.
    return ++this.#detours >= ends.length;
  }

  /**
   * Calls the server in turn; null where it gave no answer, or none in time. `key` is the same for all copies of a request:
   * an earlier one may still be answered, and its answer is as good. Over a slow link it is the first to arrive.
   */
  send(method: string, args: unknown, key: unknown = args): Promise<Reply | null> {
    const late = this.#late;
    this.#late = null;
    if (late !== null && late.key === key) return Promise.resolve(late.reply);
    const { clock, servers } = this.options;
    this.#asked = servers.route.target;
    this.#hint = null;
    this.#patienceTimer ??= clock.setTimeout(this.#onPatience, this.#patienceMs);
    return new Promise((resolve, reject) =>
      this.#send(new Copy(this.#sender, servers, key, resolve, reject), method, args),
    );
  }

  /** Every call of every client passes here, and may wait for long. So a copy holds as few closures as possible. */
  #send(copy: Copy, method: string, args: unknown): void {
    const { servers, target, askedAt } = copy;
    this.#open?.end();
    this.#open = copy;
    servers.lastReplies.asked(target, askedAt);
    servers.failover.add(copy, askedAt);
    const hint = this.isLongPoll ? copy : this.isUrgent ? "urgent" : undefined;
    (servers.ends[target] as ClientEnd).call<Reply>(method, args, hint).then(
      (reply) => this.#onReply(copy, reply),
      (error: Error) => {
        if (this.#open !== copy) return;
        this.#open = null;
        copy.end();
        copy.reject(error);
      },
    );
  }

  #onReply(copy: Copy, reply: Reply | null): void {
    const { key, target, servers } = copy;
    const nowMs = this.options.clock.now();
    servers.lastReplies.answered(target, reply);
    if (reply !== null && servers.route.target === target) {
      servers.route.learn(reply[1]);
      if (reply[0] === Status.notLeader && reply[2] === null) servers.route.noteUndecided();
    }
    const isOk = reply?.[0] === Status.ok;
    if (isOk) this.#learnPatience(nowMs - copy.askedAt);
    if (this.#open === copy || (isOk && this.#open?.key === key)) this.#take(reply);
    else if (isOk && this.#request !== undefined) this.#late = { key, reply };
    if (reply !== null) servers.failover.onReply(target, reply, nowMs);
  }

  /** Ends the wait for a reply, if there is one. */
  #take(reply: Reply | null): void {
    const copy = this.#open;
    this.#open = null;
    copy?.end();
    const stopped = reply === null ? null : this.#learn(reply);
    if (stopped === null) copy?.resolve(reply);
    else copy?.reject(stopped);
  }

  /** What an answer says about the servers. An error where it is in vain to ask any other. */
  #learn(reply: Reply): StateMachineError | null {
    if (reply[0] === Status.notLeader) this.#hint = reply[2];
    if (reply[0] !== Status.stopped) this.#stopped.delete(reply[1]);
    else if (voteResult(reply[3], this.#stopped.set(reply[1], true)) === "won") {
      return new StateMachineError(`the service has stopped on most servers: ${reply[2]}`);
    }
    return null;
  }

  /** Falls slowly, and not below twice what an answer has just taken: who gives up earlier has everything carried again. */
  #learnPatience(tookMs: number): void {
    const { servers } = this.options;
    const moreMs = tookMs - servers.quickestMs;
    if (!this.isLongPoll) servers.quickestMs += moreMs < 0 ? moreMs : moreMs * FORGOTTEN_PART;
    // The time for which a server keeps a waiting question says nothing about the link.
    const mostMs = this.isLongPoll && tookMs < SILENCE_MS ? PATIENCE_MS : Math.max(MAX_LEARNED_MS, this.#patienceMs);
    this.#patienceMs = Math.max(this.#patienceMs / 2, Math.min(2 * tookMs, mostMs), PATIENCE_MS);
  }

  /** One timer serves all calls: when it rings for one that is long answered, it is set anew for the present one. */
  readonly #onPatience = (): void => {
    this.#patienceTimer = undefined;
    if (this.#open === null) return;
    const { clock } = this.options;
    const patienceMs = Math.max(this.#patienceMs, this.isLongPoll ? SILENCE_MS : 0);
    const left = this.#open.askedAt + patienceMs - clock.now();
    if (left > 0) {
      this.#patienceTimer = clock.setTimeout(this.#onPatience, Math.min(left, patienceMs));
      return;
    }
    // Not the server but the network may be this slow; then it takes more patience to ever get an answer.
    this.#patienceMs = Math.min(patienceMs * 2, MAX_PATIENCE_MS);
    this.#take(null);
  };
}

/** Whether it takes long to send over a slow link. */
function isLarge({ calls }: Request): boolean {
  return bytesOf(calls) >= LARGE_BYTES;
}

/** Whether nobody waits for it any more. */
export function hasEnded({ calls }: Request): boolean {
  return calls.every((call) => call.isOver);
}
