// Simulated clients of etcd's API, beside a Clerk that uses the same keys. They call a server's `Front`: the real
// `Replica` and services, without the wire protocols.
//
// The plan gives each call a time, a kind and a seed, from which draw.ts makes its arguments. A call that times out, or
// whose server crashes, has an unknown outcome. The reference model still judges its command if that reaches the log.

import { KvraftError, SeededRandom, type Random } from "../../../../runtime/index.js";
import { EtcdError, Status } from "../../../../etcd/errors.js";
import type { EtcdOp } from "../../../../kvraft/internal.js";
import type { ClusterEventOf, ClusterObserver } from "../../observer.js";
import type { SimulatedCluster } from "../../cluster/simulated-cluster.js";
import { chance, pick } from "../../plan/random.js";
import { SHARED_KEYS, type EtcdCall, type EtcdPlan } from "../../plan/scale.js";
import type { ClientProcess } from "../client-process.js";
import type { WorkloadContext } from "../context.js";
import { sleepInChaos, type ScaleLoad } from "../scale-load.js";
import { Draw, TEXT_KEYS } from "./draw.js";
import { CALL, Front } from "./front.js";
import { Judge, type Reply } from "./judge.js";
import { requestOf, resultOf } from "./requests.js";
import { EtcdWatcher } from "./watcher.js";

const RETRY_MS = 100;

export class EtcdLoad implements ScaleLoad, ClusterObserver {
  readonly #all: WorkloadContext;
  readonly #sim: SimulatedCluster;
  readonly #plan: EtcdPlan;
  readonly #clerk: ClientProcess;
  readonly #firstHost: number;
  readonly #judge: Judge;
  readonly #fronts = new Map<number, Front>();
  readonly #watchers: EtcdWatcher[] = [];
  #openCalls = 0;

  /** The servers' clients use the network hosts from `firstHost` on. */
  constructor(all: WorkloadContext, sim: SimulatedCluster, plan: EtcdPlan, clerk: ClientProcess, firstHost: number) {
    this.#all = all;
    this.#sim = sim;
    this.#plan = plan;
    this.#clerk = clerk;
    this.#firstHost = firstHost;
    this.#judge = new Judge(all, sim.plan.kv.historyBytes ?? 0);
    sim.hub.add(this);
  }

  get missing(): string | null {
    if (this.#openCalls > 0) return `${this.#openCalls} calls of the etcd load have not finished`;
    const [lease] = this.#all.model.store.leases.keys();
    if (lease !== undefined) return `lease ${lease} has not expired`;
    for (const { missing } of this.#watchers) if (missing !== null) return missing;
    return null;
  }

  crashed({ server }: ClusterEventOf<"crashed">): void {
    this.#fronts.get(server)?.crash();
    this.#fronts.delete(server);
  }

  async run(): Promise<void> {
    const calls = this.#plan.calls.map(async (call) => {
      await sleepInChaos(this.#all, call.atMs);
      await this.#track(this.#call(call));
    });
    const watches = this.#plan.watches.map(async ({ atMs, seed }) => {
      await sleepInChaos(this.#all, atMs);
      const watcher = new EtcdWatcher(this.#all, this.#judge, new SeededRandom(seed));
      this.#watchers.push(watcher);
      watcher
        .run((random) => this.#anyFront(random))
        .catch((error: unknown) => this.#all.failBy("an etcd watch", error));
    });
    await Promise.all([...calls, ...watches]);
  }

  /** Every healed server must serve a linearizable read. */
  async finish(): Promise<void> {
    const read = async (server: number): Promise<void> => {
      const random = new SeededRandom(server);
      while (!(await this.#read(this.#frontOf(server), random, true))) await this.#all.clock.sleep(RETRY_MS);
    };
    await this.#track(Promise.all(this.#sim.core.servers.map(read)));
  }

  stop(): void {
    for (const watcher of this.#watchers) watcher.stop();
    for (const front of this.#fronts.values()) void this.#track(front.close());
  }

  async #track(work: Promise<unknown>): Promise<void> {
    this.#openCalls++;
    await work.catch((error: unknown) => this.#all.failBy("an etcd client", error));
    this.#openCalls--;
  }

  /** Returns the front of a server, or undefined while the server is down. */
  #frontOf(server: number): Front | undefined {
    const { kv, process } = this.#sim.cluster.machine(server);
    if (kv !== null && process !== null && !this.#fronts.has(server)) {
      this.#fronts.set(server, new Front(this.#sim, this.#firstHost + server, kv, process));
    }
    return this.#fronts.get(server);
  }

  #anyFront(random: Random): Front | undefined {
    const { core, plan } = this.#sim;
    return this.#frontOf(this.#all.isCalm() ? pick(random, core.servers) : random.int(0, plan.servers - 1));
  }

  async #call({ kind, seed }: EtcdCall): Promise<unknown> {
    const random = new SeededRandom(seed);
    if (kind === "clerk") return this.#callClerk(random);
    const front = this.#anyFront(random);
    if (kind === "read") return this.#read(front, random, chance(random, 0.7));
    await this.#write(front, new Draw(random, this.#all.model.store)[kind]());
    // A stale read is most likely right after a write.
    if (chance(random, 0.3)) return this.#read(front, random, false);
    return chance(random, 0.4) && this.#read(this.#anyFront(random), random, true);
  }

  async #write(front: Front | undefined, op: EtcdOp): Promise<void> {
    if (front === undefined) return;
    const isServed = this.#judge.isServable(op);
    const check = this.#judge.expectWrite(op, isServed);
    const reply = await attempt(front, () => (isServed ? front.serve(op) : front.replica.write(op)));
    if (reply === null) return;
    check(reply);
    if (reply instanceof EtcdError) {
      this.#all.mark("etcdWriteFailed");
    } else {
      front.answered = Math.max(front.answered, typeof reply === "number" ? reply : reply[0]);
    }
  }

  /** Returns whether the read got a reply. A serializable read need only see the writes that its front has answered. */
  async #read(front: Front | undefined, random: Random, isLinearizable: boolean): Promise<boolean> {
    if (front === undefined) return false;
    const { store } = this.#all.model;
    const txn = new Draw(random, store).read();
    const { compacted, revision } = isLinearizable ? store : { revision: front.answered, compacted: 0 };
    if (front.replica.store.revision < revision) this.#all.mark("etcdReadWaited");
    const reply = await attempt(front, () => front.kv.txn(requestOf(txn, !isLinearizable), CALL).then(resultOf));
    if (reply !== null) this.#judge.checkRead(txn, { compacted, revision }, reply);
    return reply !== null;
  }

  async #callClerk(random: Random): Promise<unknown> {
    const { clerk } = this.#clerk;
    const { store } = this.#all.model;
    const key = pick(random, TEXT_KEYS);
    const other = pick(random, TEXT_KEYS);
    const value = new Draw(random, store).value();
    const list = async (): Promise<void> => {
      const before = store.revision;
      const { entries, revision } = await clerk.list(SHARED_KEYS);
      this.#all.checkList(SHARED_KEYS, { before, revision, entries });
    };
    const putWithTtl = (): Promise<void> => {
      const ttlMs = random.int(200, 2000);
      this.#all.model.onTtlCall?.(key, ttlMs, this.#all.clock.now());
      return clerk.put(key, value, { ttlMs });
    };
    const calls = [
      () => clerk.put(key, value),
      putWithTtl,
      () => clerk.append(key, "+").catch(ignoreNotText),
      () => clerk.append(other, "é").catch(ignoreNotText),
      () => clerk.delete(key),
      () => clerk.deleteRange(SHARED_KEYS, { before: key }),
      () =>
        clerk.compare(
          [],
          [
            ["put", key, value],
            ["delete", other],
          ],
        ),
      list,
    ];
    return pick<() => unknown>(random, calls)();
  }
}

/** Runs a call on a front. Returns its reply or the store's refusal, or null if the outcome is unknown. */
function attempt<T extends Reply>(front: Front, call: () => Promise<T>): Promise<T | EtcdError | null> {
  const onError = (error: unknown): EtcdError | null => {
    if (!(error instanceof EtcdError)) throw error;
    return error.status === Status.unavailable ? null : error;
  };
  return Promise.race([front.clock.sleep(0).then(call).catch(onError), front.crashed]);
}

function ignoreNotText(error: unknown): void {
  if (!(error instanceof KvraftError && error.code === "NOT_TEXT")) throw error;
}
