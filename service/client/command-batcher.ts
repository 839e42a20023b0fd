import { EncodeError, InvalidArgumentError, KvraftError, type Runtime } from "../../runtime/index.js";
import { RemoteError } from "../../labrpc/index.js";
import { decodeResult, type Result } from "../results.js";
import { fail, settle, type Call } from "./call.js";
import { randomToken } from "../entries.js";
import { LostAnswerError, NotPermittedError, SessionExpiredError, VersionError } from "../errors.js";
import { hasEnded, Batcher, type BatcherOptions, type Request } from "./batcher.js";
import { LEAVE, Status, type Denial, type Reply } from "../messages.js";
import { FIRST_RULES, versionTooLow, type VersionReport } from "../versions.js";

/**
 * A session that was idle for long may have been dropped for others, and a command in it could only end in an error. So after
 * this part of that time the next command opens a new one.
 */
const IDLE_PART = 1 / 3;
const NOTHING: Request = { calls: [], firstSeq: 0 };

/** Carries commands in a session: each happens exactly once, and in the order in which they came here. */
export class CommandBatcher extends Batcher {
  readonly #runtime: Runtime;
  /** Id of the session; 0 where there is none. */
  #session = 0;
  #token = "";
  /** Of the session that is being opened: a server that is asked again must know that it is the same. */
  #nextToken = "";
  #nextSeq = 1;
  /** Others wait for it. */
  #isToLeave = false;
  /** Its last request was answered: no copy of an earlier one has any effect. */
  #isSettled = true;
  #sessionUsedAt = 0;
  #sessionIdleMs = 0;

  constructor(options: BatcherOptions, runtime: Runtime) {
    super(options);
    this.#runtime = runtime;
  }

  override get needsSession(): boolean {
    return this.#session === 0;
  }

  protected attempt(request: Request): Promise<boolean> {
    return this.#request(request);
  }

  /** `hasMore`: the rest of the same request follows, in the same session. */
  async #request(request: Request, hasMore = false): Promise<boolean> {
    if (request.firstSeq === 0) {
      if (request.calls.some(this.#isTooNew) && !(await this.#checkVersions(request))) return false;
      if (hasEnded(request)) return true;
      const now = this.options.clock.now();
      if (now - this.#sessionUsedAt > this.#sessionIdleMs * IDLE_PART && !(await this.#abandon())) return false;
      this.#sessionUsedAt = now;
      if (this.#session === 0 && !(await this.#register())) return false;
      request.firstSeq = this.#nextSeq;
      this.#nextSeq += request.calls.length;
    }
    const { calls, firstSeq } = request;
    if (hasEnded(request)) return true;
    // Ended calls keep their place, or the numbers of those behind them would change.
    const slots = calls.map((call) => (call.isOver ? null : call.what));
    const isCopy = calls.some((call) => call.wasSent);
    for (const call of calls) call.wasSent = true;
    const args = [this.#session, this.#token, firstSeq, slots];
    this.#isSettled = false;
    let reply: Reply | null;
    try {
      reply = await this.send(this.options.methods.request, args, calls);
    } catch (error) {
      // This one may have reached its server and failed there; or an earlier one did, whatever became of this.
      if (error instanceof KvraftError) error.maybeApplied ||= isCopy || error instanceof RemoteError;
      if (!isAnswerTooLarge(error)) throw error;
      const half = calls.length >> 1;
      if (half === 0) {
        fail(calls[0] as Call, error);
        return true;
      }
      // The servers keep the answers until the next request, and all but a few of them may fit.
      const isDone = await this.#request({ calls: calls.slice(0, half), firstSeq }, true);
      return isDone && this.#request({ calls: calls.slice(half), firstSeq: firstSeq + half }, hasMore);
    }
    if (reply?.[0] === Status.expired) {
      // This time nothing was done, but a copy of the request may have come before: one that was sent earlier, or made by
      // the network. So the calls end here.
      this.#session = 0;
      throw new SessionExpiredError();
    }
    // Nor was an earlier copy applied: a leader has every entry that was committed, and this one could not have reached it.
    if (reply?.[0] === Status.refused) throw new EncodeError(reply[2]);
    if (reply?.[0] === Status.denied) {
      deny(calls, reply[2], isCopy);
      return this.#request({ calls, firstSeq }, hasMore);
    }
    if (reply?.[0] !== Status.ok) return false;
    const answers = reply[2] as readonly Result[];
    this.#isSettled = true;
    for (const [i, answer] of answers.entries()) {
      if (answer === null) fail(calls[i] as Call, new LostAnswerError());
      else settle(calls[i] as Call, decodeResult(answer));
    }
    // The servers keep the rest until the next request.
    const rest = calls.slice(answers.length);
    this.#isToLeave ||= reply[3]?.[0] === LEAVE[0];
    if (rest.length > 0) return this.#request({ calls: rest, firstSeq: firstSeq + answers.length }, hasMore);
    if (this.#isToLeave && !hasMore) await this.leave();
    return true;
  }

  /** A command at which `minRules` throws fails by itself, and not with the others of its request. */
  #minRules(call: Call): number {
    try {
      return call.isOver ? 0 : (this.options.gate?.minRules?.(call.what as never) ?? 0);
    } catch (cause) {
      fail(call, new InvalidArgumentError(`minRules threw at this command, so it was not sent: ${String(cause)}`));
      return 0;
    }
  }

  readonly #isTooNew = (call: Call): boolean => this.#minRules(call) > this.options.servers.rules;

  /** Asks for the version in force, and fails the calls that need a higher one. Returns false if no leader has answered. */
  async #checkVersions({ calls }: Request): Promise<boolean> {
    const { gate, methods, servers } = this.options;
    const reply = await this.send(methods.rules, [true]);
    if (reply?.[0] !== Status.ok) return false;
    const [, , , rules = FIRST_RULES] = reply[2] as VersionReport;
    servers.rules = Math.max(servers.rules, rules, gate?.localRules?.() ?? 0);
    for (const call of calls.filter(this.#isTooNew)) {
      const why = versionTooLow(this.#minRules(call), servers.rules, gate?.followsClusterVersion === true);
      fail(call, new VersionError(why));
    }
    return true;
  }

  /**
   * The session may have expired by now. If its last request was given up without an answer, a copy of it could still arrive after
   * what is written next, so the session has to end first. Returns false if no server has confirmed that yet.
   */
  async #abandon(): Promise<boolean> {
    if (this.#session !== 0 && !this.#isSettled) {
      const reply = await this.send(this.options.methods.endSession, [this.#session, this.#token]);
      if (reply?.[0] !== Status.ok && reply?.[0] !== Status.expired) return false;
    }
    this.#session = 0;
    return true;
  }

  /** Tells the leader, if one is known, that the session is over: others may wait for one. */
  async leave(): Promise<void> {
    this.#isToLeave = false;
    if (this.#session === 0) return;
    const args = [this.#session, this.#token];
    this.#session = 0;
    for (const _ of this.options.servers.ends) {
      const reply = await this.send(this.options.methods.endSession, args);
      if (reply?.[0] !== Status.notLeader || reply[2] === null) return;
      this.tryNextServer(NOTHING);
    }
  }

  async #register(): Promise<boolean> {
    const token = (this.#nextToken ||= randomToken(this.#runtime));
    const reply = await this.send(this.options.methods.register, [token], token);
    if (reply?.[0] !== Status.ok) return false;
    [this.#session, this.#sessionIdleMs] = reply[2] as [number, number];
    this.#token = token;
    this.#nextToken = "";
    this.#nextSeq = 1;
    return true;
  }
}

/** `isCopy`: another server may have taken an earlier copy, while the caller still had the right. */
export function deny(calls: readonly Call[], denials: readonly Denial[], isCopy: boolean): void {
  for (const [place, why, isVersion] of denials) {
    const error = isVersion === true ? new VersionError(why) : new NotPermittedError(why);
    error.maybeApplied = isCopy;
    fail(calls[place] as Call, error);
  }
}

/** Whether one of several calls may be to blame for it. */
export function isOfOne(error: unknown): error is RemoteError {
  return isAnswerTooLarge(error) || (error instanceof RemoteError && error.code === "HANDLER_FAILED");
}

/** Whether what was asked for fits into no message. */
export function isAnswerTooLarge(error: unknown): error is RemoteError {
  return error instanceof RemoteError && error.code === "BAD_REPLY";
}
