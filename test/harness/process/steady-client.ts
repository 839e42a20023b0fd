import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

import { onTestFinished } from "vitest";

import type { Lock } from "../../../kvraft/index.js";
import { connect, type ClientSettings, type KvClient } from "../../../server/index.js";
import { byDepth } from "../runner/depth.js";
import { until } from "../waiting.js";

export const PREFIX = "journal/";
export const LOCK = "steady";
/** Each watch event carries the whole value, so the appends move on to a new key after this many. */
const APPENDS_PER_KEY = 20;
const APPEND_PAUSE_MS = 25;
/** The client slows down while the test waits for something else, such as an election or the start of a node. */
const BACKGROUND_PAUSE_MS = byDepth(200, APPEND_PAUSE_MS);
/** The lock outlasts a restart of all nodes on a machine that stalls for seconds. */
const TTL_MS = 60_000;
const PROGRESS_MS = 60_000;

const keyOf = (number: number): string => `${PREFIX}${Math.floor(number / APPENDS_PER_KEY)}`;

/** Returns the value that a key has after the append with this number. */
function valueAfter(number: number): string {
  const count = (number % APPENDS_PER_KEY) + 1;
  return Array.from({ length: count }, (_, at) => `${number - count + 1 + at};`).join("");
}

/**
 * One client that is given one address. It holds a lock, appends consecutive numbers and watches them, and never
 * retries.
 */
export class SteadyClient {
  /** Rejects at the first error, at a gap or a repeat in the watch, or if the lock is lost. */
  readonly failed: Promise<never>;
  appended = 0;
  #watched = 0;
  /** The number of appends that `progress` waits for. */
  #goal = 0;
  #isStopping = false;
  #fail: (error: unknown) => void = () => {};
  #appending: Promise<void> = Promise.resolve();
  #lock: Lock | undefined;
  readonly #client: KvClient;

  constructor(address: string, settings: ClientSettings = {}) {
    this.#client = connect({ ...settings, nodes: address, connectTimeoutMs: PROGRESS_MS });
    this.failed = new Promise((_, reject) => {
      this.#fail = reject;
    });
    // The test races against this promise, so a rejection after the test has ended is ignored.
    this.failed.catch(() => {});
    onTestFinished(() => this.#client.close());
  }

  async start(): Promise<void> {
    const { signal } = (this.#lock = await this.#client.clerk.lock(LOCK, { ttlMs: TTL_MS }));
    signal.addEventListener("abort", () => {
      if (!this.#isStopping) this.#fail(new Error(`the lock was lost: ${String(signal.reason)}`));
    });
    const { revision } = await this.#client.clerk.list(PREFIX);
    this.#watch(revision + 1).catch(this.#fail);
    this.#appending = this.#append().catch(this.#fail);
    await this.progress();
  }

  /** Resolves once an append that began after this call has been acknowledged and watched. */
  async progress(): Promise<void> {
    const count = (this.#goal = this.appended + 2);
    await until(PROGRESS_MS, `append ${count}`, () => this.appended >= count && this.#watched >= count);
  }

  /** Stops appending, and checks the store and the lock with `other`, which has seen nothing of the run. */
  async finish(other: KvClient): Promise<void> {
    this.#isStopping = true;
    await this.#appending;
    await until(PROGRESS_MS, "the watch has all appends", () => this.#watched >= this.appended);
    assert.equal(this.#watched, this.appended);
    for (let first = 0; first < this.appended; first += APPENDS_PER_KEY) {
      const last = Math.min(first + APPENDS_PER_KEY, this.appended) - 1;
      assert.equal(await other.clerk.get(keyOf(first)), valueAfter(last));
    }
    assert.equal(await other.clerk.tryLock(LOCK), null);
    assert.equal(this.#lock?.signal.aborted, false);
    await this.#lock?.release();
    const next = await other.clerk.tryLock(LOCK);
    assert.ok(next !== null && next.token > this.#lock.token, "the next holder has a higher token");
  }

  async #append(): Promise<void> {
    while (!this.#isStopping) {
      await this.#client.clerk.append(keyOf(this.appended), `${this.appended};`);
      this.appended++;
      await sleep(this.appended < this.#goal ? APPEND_PAUSE_MS : BACKGROUND_PAUSE_MS);
    }
  }

  async #watch(from: number): Promise<void> {
    for await (const { changes } of this.#client.clerk.watch(PREFIX, { from })) {
      for (const change of changes) {
        const number = this.#watched++;
        assert.deepEqual(
          [change.key, change.type === "put" && change.entry.value],
          [keyOf(number), valueAfter(number)],
        );
      }
    }
    throw new Error("the watch has ended");
  }
}
