import { Internal, InvalidArgumentError } from "../../runtime/index.js";
import { VersionError } from "../errors.js";
import { OkReplyAt, Status } from "../messages.js";
import { FIRST_RULES, versionTooLow, type VersionReport } from "../versions.js";
import type { Batcher, BatcherOptions } from "./batcher.js";
import { fail, type Call } from "./call.js";

/**
 * Keeps a client from sending a call that needs a newer state machine version (`rules`) than the cluster has in force,
 * as during a rolling upgrade. An older server would refuse the whole batch that holds such a call.
 *
 * The client's option `gate` tells which version a call needs. Without that option, no call is too new.
 */
export class VersionCheck {
  readonly #batcher: Pick<Batcher, "send">;
  readonly #options: BatcherOptions;

  constructor(batcher: Pick<Batcher, "send">, options: BatcherOptions) {
    this.#batcher = batcher;
    this.#options = options;
  }

  /**
   * Whether a call needs a higher version than the last one that the servers have reported. If the gate throws for the
   * call, this fails the call and returns false.
   */
  readonly isTooNew = (call: Call): boolean => this.#minVersionOrFail(call) > this.#options.servers.rules;

  /**
   * Asks for the version in force, and fails the calls that need a higher one. Returns false if no leader has answered.
   */
  async check(calls: readonly Call[]): Promise<boolean> {
    // `true` means that only the leader may answer. An embedded store first rises to the cluster version that follows.
    const args = this.#options.gate?.followsClusterVersion === true ? [true, this.#neededBy(calls)] : [true];
    const reply = await this.#batcher.send(this.#options.methods.rules, args);
    if (reply?.[0] !== Status.ok) return false;
    // Member discovery may have replaced the list of servers during the request.
    const { gate, servers } = this.#options;
    const [, , , rules = FIRST_RULES] = reply[OkReplyAt.answers] as VersionReport;
    servers.rules = Math.max(servers.rules, rules, gate?.localRules?.() ?? 0);
    for (const call of calls.filter(this.isTooNew)) {
      const why = versionTooLow(this.#minVersionOrFail(call), servers.rules, gate?.followsClusterVersion === true);
      fail(call, new VersionError(why));
    }
    return true;
  }

  #neededBy(calls: readonly Call[]): number {
    return calls.reduce((highest, call) => Math.max(highest, this.#minVersionOrFail(call)), 0);
  }

  /**
   * Returns the state machine version that a call needs. If `minRules` throws, only that call fails, not its whole
   * batch.
   */
  #minVersionOrFail(call: Call): number {
    const { gate } = this.#options;
    if (call.isOver) return 0;
    try {
      const what = call.what as never;
      return (call.isCommand ? gate?.minRules?.(what) : gate?.[Internal.minQueryRules]?.(what)) ?? 0;
    } catch (cause) {
      fail(call, new InvalidArgumentError(`minRules threw for this command, so it was not sent: ${String(cause)}`));
      return 0;
    }
  }
}
