// Compares an ordinary user with root. Both make the same calls at the same moments, and keep a watch open, on each
// node that stays up.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

import { gateway, post, type Identity } from "./gateway.js";
import type { Cluster } from "./harness.js";

const KEY = btoa("twins/key");
const PAUSE_MS = 200;

interface Twin {
  readonly identity: Identity;
  readonly errors: string[];
}

export class Twins {
  readonly #cluster: Cluster;
  readonly #root: Twin;
  readonly #user: Twin;
  #calls = 0;

  /** The user must be able to read and write the prefix `twins/`. */
  constructor(cluster: Cluster, root: Identity, user: Identity) {
    this.#cluster = cluster;
    this.#root = { identity: root, errors: [] };
    this.#user = { identity: user, errors: [] };
  }

  /** Runs `disturb`, which stops the node `id`, while both twins use the other nodes. */
  async during(id: number, disturb: () => Promise<unknown>): Promise<void> {
    const done = new AbortController();
    const urls = this.#cluster.others(id).map((other) => this.#cluster.urlOf(other));
    const twins = [this.#root, this.#user];
    await Promise.all(urls.flatMap((url) => twins.map((twin) => watch(url, twin, done.signal))));
    const calling = urls.map(async (url) => {
      while (!done.signal.aborted) {
        await Promise.all(twins.map((twin) => putAndGet(url, twin)));
        this.#calls++;
        await sleep(PAUSE_MS);
      }
    });
    try {
      await disturb();
    } finally {
      done.abort();
      await Promise.all(calling);
    }
  }

  assertNoMoreErrorsThanRoot(): void {
    const { errors } = this.#user;
    assert.ok(this.#calls > this.#root.errors.length, "no call of root has succeeded");
    assert.ok(errors.length <= this.#root.errors.length, `the user got more errors than root:\n${errors.join("\n")}`);
  }
}

async function putAndGet(url: string, { identity, errors }: Twin): Promise<void> {
  try {
    await gateway(url, "kv/put", { key: KEY, value: KEY }, identity);
    await gateway(url, "kv/range", { key: KEY }, identity);
  } catch (error) {
    errors.push(String(error));
  }
}

/** Resolves once the watch is open. It counts as an error if the watch ends before `signal`. */
async function watch(url: string, { identity, errors }: Twin, signal: AbortSignal): Promise<void> {
  const response = await post(url, "watch", { create_request: { key: KEY } }, identity, signal);
  let last = "";
  response.setEncoding("utf8").on("error", () => {});
  response.on("data", (chunk: string) => {
    last = chunk;
    if (chunk.includes('"canceled"')) response.destroy();
  });
  response.on("close", () => signal.aborted || errors.push(`the watch on ${url} has ended: ${last}`));
}
