import { closeOptionsOf, checkOptions, closeWithin, ignoreExpected, type CallOptions } from "../../runtime/index.js";
import type { ClientEnd } from "../../labrpc/internal.js";
import {
  Client,
  closeOrGiveUp,
  ClosedError,
  DISPOSE_TIMEOUT_MS,
  BatcherPool,
  type ClientOptions,
} from "../../service/internal.js";
import type { ClerkCore } from "./core.js";
import { makeCore, type ClerkOptions } from "./make-clerk.js";
import { Known } from "./arguments.js";
import { sizeOf } from "./request-size.js";
import { ClientStreams } from "./watches/client-streams.js";
import type { Clerk } from "./contract.js";
import { KV_SERVICE } from "../service-name.js";
import type { StreamQuery } from "../stream-protocol.js";

/**
 * The number of request batchers, each of which has a session of its own. With fewer, calls wait for each other; with
 * more, the batches get too small.
 */
const BATCHERS = 8;

/**
 * A pool of clerks for one process. They share a few sessions, so their concurrent calls are sent and logged in
 * batches.
 */
export class Clerks implements AsyncDisposable {
  readonly #options: ClientOptions;
  readonly #batchers: BatcherPool;
  /** Sends the queries of the watch stream, which all clerks share. */
  readonly #streamClient: Client<never, unknown, StreamQuery>;
  readonly #streams: ClientStreams;
  readonly #openClerks = new Set<ClerkCore>();
  #closing: Promise<void> | undefined;
  #hasGivenUp = false;

  /**
   * `makeRouter` is for sharded stores. It creates the router that sends each call to the group that holds its key. It
   * is called when the servers report that the store is sharded, or at once if `servers` is empty.
   */
  constructor(servers: readonly ClientEnd[], options: ClerkOptions, makeRouter?: ClientOptions["makeRouter"]) {
    checkOptions("Clerks", options, Known.clerk);
    this.#options = { ...options, name: KV_SERVICE, servers, makeRouter };
    this.#batchers = new BatcherPool(this.#options, BATCHERS);
    this.#streamClient = new Client({ ...this.#options, sizeOf }, { pool: this.#batchers });
    this.#streams = new ClientStreams(this.#streamClient, options.runtime);
  }

  /**
   * Creates a clerk that uses the shared sessions.
   * @throws ClosedError after `close()`.
   */
  make(): Clerk {
    if (this.#closing !== undefined) throw new ClosedError();

    const onClosed = (): void => {
      this.#openClerks.delete(core);
    };
    const core: ClerkCore = makeCore({ ...this.#options, onClosed }, { pool: this.#batchers, streams: this.#streams });
    this.#openClerks.add(core);
    return core.clerk;
  }

  /**
   * @internal Handles a cluster that was restored from a backup. That cluster has no sessions, and may not know the
   * locks and leases of these clerks.
   */
  onRestored(): void {
    this.#batchers.retireSessions();
    for (const core of this.#openClerks) core.onRestored();
  }

  /** @internal Gives up the locks and leases in the shards of a group that was restored from a backup. */
  loseLeases(isLost: (key: string) => boolean): void {
    for (const core of this.#openClerks) core.onRestored(isLost);
  }

  /**
   * Closes all clerks, and then their sessions. If the timeout or the signal ends the wait, the pending calls fail with
   * `STOPPED`, and nothing more is sent.
   */
  async close(argument?: CallOptions): Promise<void> {
    const options = closeOptionsOf(argument);
    const close = (): Promise<void> => {
      for (const core of this.#openClerks) core.closeLeasesAndWatches(options);
      return (this.#closing ??= this.#closeAll());
    };
    await closeOrGiveUp(this.#options.runtime.clock, options, { close, giveUp: () => this.#giveUp() });
  }

  async #closeAll(): Promise<void> {
    await Promise.all(Array.from(this.#openClerks, ({ clerk }) => clerk.close()));
    await this.#streamClient.close();
    await this.#batchers.close(/* endsSessions */ !this.#hasGivenUp);
  }

  #giveUp(): void {
    this.#hasGivenUp = true;
    for (const core of this.#openClerks) core.client.pending.giveUp();
    this.#streamClient.close().catch(ignoreExpected);
    this.#streamClient.pending.giveUp();
  }

  /** Calls `close()`, but waits at most one second. The servers eventually evict a session that was not ended. */
  [Symbol.asyncDispose](): Promise<void> {
    return closeWithin(this, DISPOSE_TIMEOUT_MS);
  }
}
