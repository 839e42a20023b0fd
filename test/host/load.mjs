// The mixed load of one round: recorded reads and writes, keys with a TTL, a lock, a watch, etcd's API and short-lived
// clients.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

import { checkLinearizable, HistoryRecorder } from "kvraft/sim";

import { ETCD_PORT, newClient, SECRET, until, WAIT } from "./cluster.mjs";

const PREFIX = "load/";
const CALL = { timeoutMs: 10_000 };
/** The errors that the faults may cause. Any other one ends the run. */
const EXPECTED = ["TIMEOUT", "DISK_FULL", "LEASE_ENDED"];

const pick = (items) => items[Math.floor(Math.random() * items.length)];

export class Load {
  #cluster;
  #history = new HistoryRecorder(performance);
  #stopping = new AbortController();
  #loops = [];
  /** The successful steps of each kind. */
  #counts = {};
  #written = 0;
  #lastToken = 0;

  /** The `clients` outlive the round, so they have to follow every fault without a restart. */
  constructor(cluster, clients) {
    this.#cluster = cluster;
    for (const [caller, { clerk }] of clients.entries()) {
      this.#repeat("calls", 100, () => this.#call(caller, clerk));
      this.#repeat("locks", 1000, () => this.#lock(clerk));
    }
    const [{ clerk }] = clients;
    this.#repeat("ttls", 200, () => clerk.put(`ttl/${this.#written++}`, "x".repeat(2000), { ...CALL, ttlMs: 3000 }));
    this.#repeat("watches", 500, () => this.#watch(clerk));
    this.#repeat("clients", 2000, () => this.#visit(clients.length));
    this.#repeat("etcd", 1000, () => this.#putThroughEtcd());
  }

  /** Stops the load, judges its history, and removes its keys. Returns the counts. */
  async finish() {
    this.#stopping.abort();
    await Promise.all(this.#loops);
    const result = checkLinearizable(this.#history.events, WAIT);
    assert.equal(result.verdict, "linearizable", JSON.stringify(result));
    for (const [kind, count] of Object.entries(this.#counts)) assert.ok(count > 0, `no step of "${kind}" succeeded`);
    const { clerk } = this.#cluster.operator;
    await until("the TTLs have expired", async () => (await clerk.list("ttl/", { limit: 1 })).entries.length === 0);
    await clerk.deleteRange(PREFIX);
    return this.#counts;
  }

  /** A step has failed if it returns false. */
  #repeat(kind, pauseMs, step) {
    this.#counts[kind] = 0;
    const loop = async () => {
      while (!this.#stopping.signal.aborted) {
        try {
          if ((await step()) !== false) this.#counts[kind]++;
        } catch (error) {
          if (!EXPECTED.includes(error.code)) throw error;
        }
        await sleep(2 * pauseMs * Math.random());
      }
    };
    this.#loops.push(loop());
  }

  async #call(caller, clerk) {
    const kind = pick(["get", "get", "put", "append"]);
    const key = PREFIX + pick(["a", "b", "c"]);
    const value = kind === "get" ? undefined : `${this.#written++};`;
    const token = this.#history.invoke(caller, kind, key, value);
    try {
      const result = kind === "get" ? (await clerk.get(key, CALL)) || null : await clerk[kind](key, value, CALL);
      this.#history.ok(token, result);
    } catch (error) {
      if (error.maybeApplied === true) {
        this.#history.info(token);
      } else {
        this.#history.fail(token);
      }
      throw error;
    }
  }

  async #lock(clerk) {
    const lock = await clerk.lock("lock", { ...CALL, ttlMs: 5000 });
    if (!lock.signal.aborted) {
      assert.ok(lock.token > this.#lastToken, `token ${lock.token} follows ${this.#lastToken}`);
      this.#lastToken = lock.token;
    }
    await lock.release();
  }

  async #watch(clerk) {
    const revisions = [0];
    try {
      for await (const { revision } of clerk.watch(PREFIX, { signal: this.#stopping.signal })) {
        assert.ok(revision > revisions.at(-1), `revision ${revision} follows ${revisions.at(-1)}`);
        if (revisions.push(revision) > 20) return true;
      }
    } catch (error) {
      if (!["ABORTED", "COMPACTED"].includes(error.code)) throw error;
    }
    return false;
  }

  async #visit(caller) {
    const client = newClient();
    await this.#call(caller, client.clerk).finally(() => client.close());
  }

  async #putThroughEtcd() {
    const address = this.#cluster.network.addressOf(pick(this.#cluster.nodes).id);
    const post = async (path, body, headers) => {
      const request = { method: "POST", body: JSON.stringify(body), headers, signal: AbortSignal.timeout(3000) };
      return (await fetch(`http://${address}:${ETCD_PORT}/v3/${path}`, request)).json();
    };
    try {
      const { token } = await post("auth/authenticate", { name: "root", password: SECRET });
      return "header" in (await post("kv/put", { key: btoa("etcd"), value: btoa("v") }, { authorization: token }));
    } catch {
      return false;
    }
  }
}
