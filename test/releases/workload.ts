import { setTimeout as sleep } from "node:timers/promises";

import { expect, onTestFinished } from "vitest";

import type { Clerk, Lock } from "../../kvraft/index.js";
import type { KvClient } from "../../server/index.js";
import { byDepth } from "../harness/runner/depth.js";
import { until } from "../harness/waiting.js";
import { LIMIT, WAIT_MS } from "./cluster.js";

const PREFIX = "load/";
const LOCK = "load";
/** The pause between writes leaves CPU time for nodes that are starting. */
const WRITE_PAUSE_MS = byDepth(120, 10);
/** The pause while the test waits for writes. */
const SHORT_PAUSE_MS = 10;

/** The prefixes that a workload's user must be allowed to read and write. */
export const WORKLOAD_PREFIXES = [PREFIX, `locks/${LOCK}`];

type Clerks = Pick<KvClient, "clerk" | "makeClerk">;

/**
 * A writer, a watcher and a lock holder, none of which may notice an upgrade. The writer puts one new key after
 * another.
 */
export class Workload {
  readonly #client: Clerks;
  readonly #lock: Lock;
  readonly #acknowledged: string[] = [];
  readonly #watched: string[] = [];
  readonly #end = new AbortController();
  readonly #writing: Promise<void>;
  #isWriting = true;
  /** The number of acknowledged writes that `progress` waits for. */
  #goal = 0;
  #failure: Error | undefined;

  private constructor(client: Clerks, lock: Lock, revision: number) {
    this.#client = client;
    this.#lock = lock;
    this.#writing = this.#write(client.makeClerk()).catch((cause: unknown) => this.#fail("a write failed", cause));
    this.#watch(client.makeClerk(), revision + 1).catch((cause: unknown) => this.#fail("the watch failed", cause));
    lock.signal.addEventListener("abort", () => this.#fail("the lock was lost", lock.signal.reason));
    onTestFinished(() => {
      this.#isWriting = false;
      this.#end.abort();
    });
  }

  static async start(client: Clerks): Promise<Workload> {
    // The default time to live is shorter than an upgrade, so the holder depends on its renewals.
    const lock = await client.makeClerk().lock(LOCK, LIMIT);
    return new Workload(client, lock, (await client.clerk.list(PREFIX, LIMIT)).revision);
  }

  /** Resolves once several more writes are acknowledged and watched. Throws if anything has failed so far. */
  async progress(): Promise<void> {
    this.#goal = this.#acknowledged.length + byDepth(3, 5);
    await this.#until("the writer goes on", () => this.#acknowledged.length >= this.#goal);
    await this.#expectWatchedAndLocked();
  }

  /** Stops the writer, and checks that every acknowledged write is stored. */
  async finish(): Promise<void> {
    this.#isWriting = false;
    await this.#writing;
    const { entries } = await this.#client.clerk.list(PREFIX, { ...LIMIT, limit: this.#acknowledged.length + 1 });
    expectSame(
      "the store holds every acknowledged write",
      entries.map(({ key }) => key),
      this.#acknowledged,
    );
    await this.#expectWatchedAndLocked();
    expectSame("the watcher sees nothing else", this.#watched.slice(this.#acknowledged.length), []);
  }

  async #expectWatchedAndLocked(): Promise<void> {
    const expected = this.#acknowledged.map((key) => `put ${key}`);
    await this.#until("the watcher catches up", () => this.#watched.length >= expected.length);
    expectSame("the watcher sees each write once, in order", this.#watched.slice(0, expected.length), expected);
    if ((await this.#client.clerk.tryLock(LOCK, LIMIT)) !== null || this.#lock.signal.aborted) {
      throw new Error("the lock was lost");
    }
  }

  async #until(what: string, condition: () => boolean): Promise<void> {
    await until(WAIT_MS, what, () => this.#failure !== undefined || condition());
    if (this.#failure !== undefined) throw this.#failure;
  }

  async #write(clerk: Clerk): Promise<void> {
    while (this.#isWriting) {
      const key = PREFIX + String(this.#acknowledged.length).padStart(6, "0");
      await clerk.put(key, "value", LIMIT);
      this.#acknowledged.push(key);
      await sleep(this.#acknowledged.length < this.#goal ? SHORT_PAUSE_MS : WRITE_PAUSE_MS);
    }
  }

  async #watch(clerk: Clerk, from: number): Promise<void> {
    for await (const { changes } of clerk.watch(PREFIX, { from, signal: this.#end.signal })) {
      for (const change of changes) {
        this.#watched.push(change.type === "put" ? `put ${change.entry.key}` : `delete ${change.key}`);
      }
    }
  }

  #fail(message: string, cause: unknown): void {
    this.#failure ??= new Error(message, { cause });
  }
}

function expectSame(claim: string, actual: readonly string[], expected: readonly string[]): void {
  expect(actual, claim).toEqual(expected);
}
