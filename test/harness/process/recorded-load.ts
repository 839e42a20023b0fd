import { setTimeout as sleep } from "node:timers/promises";

import { type CallOptions, forkRandom, type Random, TimeoutError } from "../../../runtime/index.js";
import type { KvClient } from "../../../server/index.js";
import {
  checkLinearizable,
  HistoryRecorder,
  toJsonLines,
  type HistoryToken,
  type HistoryValue,
} from "../../../sim/index.js";
import { byDepth } from "../runner/depth.js";
import { until } from "../waiting.js";

/** A generous upper bound that no operation should reach, whatever happens to the servers. */
const TIMEOUT_MS = 30_000;
/** A part of the operations is given so little time that some end with their outcome unknown. */
const HASTY_PART = 0.2;
const HASTY_MS = 150;
const MAX_PAUSE_MS = 20;
/**
 * The clients slow down while the test waits for something other than them, such as an election or the start of a node.
 */
const MAX_BACKGROUND_PAUSE_MS = byDepth(200, MAX_PAUSE_MS);
const KEYS = ["x", "y"];

const logOf = (who: number): string => `log ${who}`;
const SHARED_LOG = "log of all";

/**
 * Clients of a multi-process cluster that run all kinds of operations on a few keys, at a moderate pace, and record a
 * history. Each also appends unique strings to its own key and to a shared one, so that no later write can hide a lost
 * or duplicated one.
 */
export class RecordedLoad {
  readonly history = new HistoryRecorder({ now: () => performance.now() });
  acknowledged = 0;
  unknown = 0;
  inFlight = 0;
  /** Rejects when an operation fails in a way that it must not. */
  readonly failed: Promise<never>;
  readonly #connect: () => KvClient;
  readonly #random: Random;
  readonly #clients: Promise<void>[] = [];
  #onBegin: () => void = () => {};
  #fail: (error: Error) => void = () => {};
  #isOver = false;
  #processes = 0;
  /** The number of acknowledged operations that `progress` waits for. */
  #goal = 0;

  constructor(connect: () => KvClient, random: Random) {
    this.#connect = connect;
    this.#random = random;
    this.failed = new Promise((_, reject) => {
      this.#fail = reject;
    });
    // The test races against this promise, so a rejection after the test has ended is ignored.
    this.failed.catch(() => {});
  }

  start(clients: number): void {
    for (let who = 0; who < clients; who++) {
      const random = forkRandom(this.#random, `client ${who}`);
      this.#clients.push(this.#run(who, random).catch((error: unknown) => this.#fail(error as Error)));
    }
  }

  /** Resolves once `count` more operations have succeeded: the cluster works. */
  async progress(count = 20, limitMs = TIMEOUT_MS): Promise<void> {
    const goal = (this.#goal = this.acknowledged + count);
    await until(limitMs, `${count} more acknowledged operations`, () => this.acknowledged >= goal);
  }

  /** Resolves when the next operation begins: it is in flight then. */
  begin(): Promise<void> {
    return new Promise((resolve) => {
      this.#onBegin = resolve;
    });
  }

  /** Resolves once all clients have ended. */
  async stop(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#clients);
  }

  // ---- operations, which tests may also call directly ---------------------------------------------------------------

  /** Returns a new process number, with which an additional client can call `get` and `put`. */
  newProcess(): number {
    return this.#processes++;
  }

  async get(client: KvClient, process: number, key: string, timeoutMs = TIMEOUT_MS): Promise<string | null> {
    let value: string | null = null;
    await this.#recorded(this.history.invoke(process, "get", key), async () => {
      value = (await client.clerk.read(key, { timeoutMs }))?.value ?? null;
      return { value };
    });
    return value;
  }

  put(client: KvClient, process: number, key: string, value: string, timeoutMs = TIMEOUT_MS): Promise<boolean> {
    return this.#recorded(this.history.invoke(process, "put", key, value), async () => {
      await client.clerk.put(key, value, { timeoutMs });
      return {};
    });
  }

  #append(client: KvClient, process: number, key: string, value: string, timeoutMs: number): Promise<boolean> {
    return this.#recorded(this.history.invoke(process, "append", key, value), async () => {
      await client.clerk.append(key, value, { timeoutMs });
      return {};
    });
  }

  /**
   * A compare-and-swap by value, built from a read and a putIf. It either swaps in the putIf, or reads another value.
   */
  #cas(
    client: KvClient,
    process: number,
    key: string,
    expected: string,
    value: string,
    timeoutMs: number,
  ): Promise<boolean> {
    const options: CallOptions = { timeoutMs };
    return this.#recorded(this.history.invoke(process, "cas", key, [expected, value]), async () => {
      for (;;) {
        const found = await client.clerk.read(key, options);
        if (found?.value !== expected) return { isNo: true };
        if ((await client.clerk.putIf(key, value, found.version, options)).ok) return {};
      }
    });
  }

  /** Whether it succeeded, or is unknown. */
  async #recorded(
    token: HistoryToken,
    act: () => Promise<{ readonly value?: HistoryValue; readonly isNo?: true }>,
  ): Promise<boolean> {
    this.inFlight++;
    this.#onBegin();
    try {
      const { value, isNo } = await act();
      if (isNo) {
        this.history.fail(token);
      } else {
        this.history.ok(token, value);
      }
      this.acknowledged++;
      return true;
    } catch (error) {
      if (!(error instanceof TimeoutError)) throw error;
      // A write that was certainly not sent counts as failed. A cas has two calls, so its outcome stays unknown.
      if (error.maybeApplied || token.f === "get" || token.f === "cas") {
        this.history.info(token);
      } else {
        this.history.fail(token);
      }
      this.unknown++;
      return false;
    } finally {
      this.inFlight--;
    }
  }

  // ---- clients ------------------------------------------------------------------------------------------------------

  async #run(who: number, random: Random): Promise<void> {
    await using client = this.#connect();
    const process = this.newProcess();
    /** The last value seen of each key, which is probably its current one. */
    const seen = new Map<string, string>();
    for (let count = 0; !this.#isOver; count++) {
      const timeoutMs = random.next() < HASTY_PART ? random.int(5, HASTY_MS) : TIMEOUT_MS;
      const key = KEYS[random.int(0, KEYS.length - 1)] as string;
      const value = `${who}.${count}`;
      const kind = random.next();
      if (kind < 0.4) {
        const found = await this.get(client, process, key, timeoutMs);
        if (found !== null) seen.set(key, found);
      } else if (kind < 0.6) {
        await this.put(client, process, key, value, timeoutMs);
      } else if (kind < 0.65) {
        await this.#append(client, process, key, `+${value}`, timeoutMs);
      } else if (kind < 0.8) {
        await this.#cas(client, process, key, seen.get(key) ?? "", value, timeoutMs);
      } else {
        await this.#append(client, process, kind < 0.9 ? logOf(who) : SHARED_LOG, `[${value}]`, timeoutMs);
      }
      await sleep(random.int(0, this.acknowledged < this.#goal ? MAX_PAUSE_MS : MAX_BACKGROUND_PAUSE_MS));
    }
  }

  // ---- final checks -------------------------------------------------------------------------------------------------

  /** Reads everything, once all clients have ended, and checks it all. @throws Error that says what is wrong */
  async check(): Promise<void> {
    await using client = this.#connect();
    const process = this.newProcess();
    const keys = [...KEYS, SHARED_LOG, ...this.#clients.map((_, who) => logOf(who))];
    for (const key of keys) await this.get(client, process, key);
    const { verdict, explanation, operations } = checkLinearizable(this.history.events);
    if (verdict !== "linearizable") {
      throw new Error(`the history of ${operations} operations is ${verdict}: ${explanation}`);
    }
  }

  asText(): string {
    return toJsonLines(this.history.events);
  }

  summary(): string {
    const operations = this.acknowledged + this.unknown;
    return `${operations} operations, ${this.unknown} unknown outcomes`;
  }
}
