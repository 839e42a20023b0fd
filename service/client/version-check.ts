import { InvalidArgumentError } from "../../runtime/index.js";
import { VersionError } from "../errors.js";
import { OkReplyAt, Status } from "../messages.js";
import { versionTooLow, type VersionReport } from "../versions.js";
import type { BatcherOptions } from "./batcher-options.js";
import { fail, type Call } from "./call.js";
import type { RpcSender } from "./rpc-sender.js";

/** The position of the state machine version in a `VersionReport`. */
const VERSION_IN_FORCE_AT = 3;

/**
 * Keeps a client from sending a call that needs a newer state machine version than the cluster has in force, as during
 * a rolling upgrade. An older server would refuse the whole batch that holds such a call. The protocol calls that
 * version "rules": `servers.rules` is the version that is known to be in force, and `methods.rules` asks for it.
 *
 * The client's option `gate` tells which version a call needs. Without that option, no call is too new.
 */
export class VersionCheck {
  readonly #rpc: RpcSender;
  readonly #options: BatcherOptions;

  constructor(rpc: RpcSender, options: BatcherOptions) {
    this.#rpc = rpc;
    this.#options = options;
  }

  /**
   * Whether a call needs a higher version than the last one that the servers have reported.
   *
   * It has one side effect: if the user's `minRules` throws for the call, it fails that call, and returns false.
   */
  readonly isTooNew = (call: Call): boolean => this.#minVersionOrFail(call) > this.#options.servers.rules;

  /**
   * Asks for the version in force, and fails the calls that need a higher one. Returns false if no leader has answered.
   */
  async check(calls: readonly Call[]): Promise<boolean> {
    const isForLeader = true;
    const reply = await this.#rpc.send(this.#options.methods.rules, [isForLeader]);
    if (reply?.[0] !== Status.ok) return false;

    // Read `servers` only now, because member discovery may have replaced the list during the request.
    const { servers } = this.#options;
    const report = reply[OkReplyAt.answers] as VersionReport;
    const versionInForce = report[VERSION_IN_FORCE_AT];
    servers.rules = Math.max(servers.rules, versionInForce);

    for (const call of calls.filter(this.isTooNew)) {
      const needed = this.#minVersionOrFail(call);
      fail(call, new VersionError(versionTooLow(needed, servers.rules)));
    }
    return true;
  }

  /**
   * Returns the state machine version that a call needs. If `minRules` throws, only that call fails, not its whole
   * batch.
   */
  #minVersionOrFail(call: Call): number {
    const { gate } = this.#options;
    if (call.isOver || !call.isCommand) return 0;
    try {
      return gate?.minRules?.(call.what as never) ?? 0;
    } catch (cause) {
      fail(call, new InvalidArgumentError(`minRules threw for this command, so it was not sent: ${String(cause)}`));
      return 0;
    }
  }
}
