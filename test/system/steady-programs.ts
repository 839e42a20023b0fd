// Two programs, one for each port, that hold a lock, watch a key and count in it. Neither repeats a call that has
// failed.

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

import { onTestFinished } from "vitest";

import { connect, type ClientOptions } from "../../server/index.js";
import type { EtcdClient, EtcdStream } from "../harness/process/etcd-client.js";
import { byDepth } from "../harness/runner/depth.js";
import { until } from "../harness/waiting.js";

const WAIT_MS = 60_000;
const PAUSE_MS = byDepth(80, 20);
const LOCK_TTL_S = 20;

abstract class SteadyProgram {
  protected readonly watched: string[] = [];
  protected readonly failures: unknown[] = [];
  #count = 0;
  #isStopping = false;
  #counting: Promise<void> | undefined;

  protected abstract put(value: string): Promise<unknown>;
  protected abstract holdsLock(): Promise<boolean>;

  /** Resolves once the watch has shown three more writes. */
  async advances(): Promise<void> {
    await this.#untilWatched(this.#count + 3);
  }

  /** Stops counting, and checks that the lock is still held and that the watch has shown each write once. */
  async finish(): Promise<void> {
    await this.pause();
    await this.#untilWatched(this.#count);
    assert.deepEqual(
      this.watched,
      Array.from({ length: this.#count }, (_, i) => String(i + 1)),
    );
    assert.ok(await this.holdsLock(), "the lock was lost");
  }

  protected resume(): void {
    this.#isStopping = false;
    this.#counting = this.#countOn().catch((error: unknown) => void this.failures.push(error));
    onTestFinished(() => void (this.#isStopping = true));
  }

  protected async pause(): Promise<void> {
    this.#isStopping = true;
    await this.#counting;
  }

  async #countOn(): Promise<void> {
    while (!this.#isStopping) {
      await this.put(String(++this.#count));
      await sleep(PAUSE_MS);
    }
  }

  async #untilWatched(count: number): Promise<void> {
    await until(
      WAIT_MS,
      `the watch shows ${count} writes`,
      () => this.watched.length >= count || this.failures.length > 0,
    );
    assert.deepEqual(this.failures, []);
  }
}

/** It uses one client from start to end. */
export class NativeProgram extends SteadyProgram {
  readonly #client;
  #lockSignal: AbortSignal | undefined;

  private constructor(options: ClientOptions) {
    super();
    this.#client = connect(options);
    onTestFinished(() => this.#client.close());
  }

  static async start(options: ClientOptions): Promise<NativeProgram> {
    const program = new NativeProgram(options);
    const { clerk } = program.#client;
    program.#lockSignal = (await clerk.lock("native", { ttlMs: LOCK_TTL_S * 1000 })).signal;
    const { revision } = await clerk.list("app/native");
    program.#watch(revision + 1).catch((error: unknown) => void program.failures.push(error));
    program.resume();
    return program;
  }

  protected put(value: string): Promise<unknown> {
    return this.#client.clerk.put("app/native", value, { timeoutMs: WAIT_MS });
  }

  protected async holdsLock(): Promise<boolean> {
    return this.#lockSignal?.aborted === false && (await this.#client.clerk.list("locks/native/")).entries.length > 0;
  }

  async #watch(from: number): Promise<void> {
    for await (const { changes } of this.#client.clerk.watch("app/native", { from })) {
      for (const change of changes) this.watched.push(change.type === "put" ? String(change.entry.value) : change.type);
    }
  }
}

/** It reads its credentials when it starts, as etcd's clients do. */
export class EtcdProgram extends SteadyProgram {
  readonly #logIn: () => Promise<EtcdClient>;
  #client!: EtcdClient;
  #watch: EtcdStream<"watch"> | undefined;
  #lock = { lease: 0 as number | bigint, key: "" };
  #nextRevision = 0;

  private constructor(logIn: () => Promise<EtcdClient>) {
    super();
    this.#logIn = logIn;
  }

  static async start(logIn: () => Promise<EtcdClient>): Promise<EtcdProgram> {
    const program = new EtcdProgram(logIn);
    const client = await logIn();
    const { id: lease, header } = await client.call("leaseGrant", { ttl: LOCK_TTL_S });
    program.#lock = { lease, key: (await client.call("lock", { name: "app/lock", lease })).key };
    program.#nextRevision = Number(header.revision) + 1;
    await program.restart();
    return program;
  }

  /** Connects with the current files. It keeps its lease, and watches on from where it was. */
  async restart(): Promise<void> {
    await this.pause();
    const previous = this.#watch;
    this.#watch = undefined;
    if (previous !== undefined) this.#client.close();
    this.#client = await this.#logIn();
    const watch = (this.#watch = this.#client.stream("watch"));
    watch.send({ createRequest: { key: "app/etcd", startRevision: this.#nextRevision } });
    this.#read(watch).catch((error: unknown) => void (this.#watch === watch && this.failures.push(error)));
    this.resume();
  }

  protected async put(value: string): Promise<void> {
    await this.#client.call("put", { key: "app/etcd", value });
    await this.#client.call("leaseKeepAlive", { id: this.#lock.lease });
  }

  protected async holdsLock(): Promise<boolean> {
    return (await this.#client.call("range", { key: this.#lock.key })).count === 1;
  }

  async #read(watch: EtcdStream<"watch">): Promise<void> {
    for (let response = await watch.next(); this.#watch === watch; response = await watch.next()) {
      if (response.canceled) throw new Error(`the watch was cancelled: ${response.cancelReason}`);
      for (const { kv } of response.events ?? []) {
        this.watched.push(String(kv.value));
        this.#nextRevision = Number(kv.modRevision) + 1;
      }
    }
  }
}
