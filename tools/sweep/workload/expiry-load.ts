// A simulated client that puts bursts of keys with equal TTLs, and checks how they expire. That no key expires early is
// checked by the reference model.
//
// Under faults nothing bounds how late a key may expire. So the restarts that must not prolong a TTL take place after
// healing, when the time for which each leader serves is known.

import { ExpireAt, OpKind, type Int64, type LeaderOp, type WriteOp } from "../../../kvraft/internal.js";
import { EntryKind, PlainEntryAt } from "../../../service/internal.js";
import type { ClientProcess } from "./client-process.js";
import type { KvMachine } from "../cluster/machine.js";
import type { ClusterEventOf, ClusterObserver } from "../observer.js";
import type { WorkloadContext } from "./context.js";
import { checkOutage } from "./outage.js";
import { EXPIRING, MIN_LEADER_MS, type Burst, type ExpiryPlan } from "../plan/scale.js";
import { slowLeaderMs } from "../plan/slow.js";
import { sleepInChaos, type ScaleLoad } from "./scale-load.js";
import type { SimulatedCluster } from "../cluster/simulated-cluster.js";
import { TTL_WRITES, type TtlWrite } from "./ttl-calls.js";

const POLL_MS = 20;
/** The encoded size of a lease id, for all but a few small ones. */
const ID_BYTES = 9;
/**
 * An expiry entry is a "partial batch" if it has fewer leases than this, and fills less than half of the largest entry.
 * It must then have taken all leases that were due.
 */
const FULL_BATCH = 100;

/** The expiry entries of one leader. */
interface Term {
  readonly leases: Set<number>;
  /** The distinct deadlines of those leases. */
  readonly deadlines: Set<string>;
  partialBatches: number;
}

export class ExpiryLoad implements ScaleLoad, ClusterObserver {
  readonly #all: WorkloadContext;
  readonly #sim: SimulatedCluster;
  readonly #plan: ExpiryPlan;
  readonly #process: ClientProcess;
  /** Names the deadline of each lease. Leases that one entry grants with the same TTL fall due together. */
  readonly #deadlines = new Map<Int64, string>();
  readonly #terms = new Map<number, Term>();
  #lastApplied = 0;
  #lastRevision = 0;
  #openBursts = 0;

  constructor(all: WorkloadContext, sim: SimulatedCluster, plan: ExpiryPlan, process: ClientProcess) {
    this.#all = all;
    this.#sim = sim;
    this.#plan = plan;
    this.#process = process;
    // A shard's entries are in the logs of several groups, and its own model follows them.
    if (sim.sharding === null) sim.hub.add(this);
  }

  get missing(): string | null {
    return this.#openBursts > 0 ? `${this.#openBursts} bursts of puts with a TTL have not finished` : null;
  }

  async run(): Promise<void> {
    await Promise.all(this.#plan.bursts.map((burst) => this.#put(burst)));
  }

  async #put({ atMs, count, first, ttlMs }: Burst): Promise<void> {
    this.#openBursts++;
    await sleepInChaos(this.#all, atMs);
    const { clerk } = this.#process;
    const writes = this.#plan.downtime === undefined ? TTL_WRITES.slice(0, 1) : TTL_WRITES;
    const sinceMs = this.#sim.clock.now();
    const failed = (error: unknown): void => this.#all.failByWrite("a put with a TTL", error, sinceMs);
    const puts = Array.from({ length: count }, (_, i) => {
      const key = `${EXPIRING}${first + i}`;
      this.#all.modelOf(key).onTtlCall?.(key, ttlMs, this.#sim.clock.now());
      const write = writes[i % writes.length] as TtlWrite;
      return write(clerk, key, ttlMs).catch(failed);
    });
    await Promise.all(puts);
    this.#openBursts--;
  }

  async finish(): Promise<void> {
    await this.#awaitExpiry();
    const { downtime } = this.#plan;
    if (downtime === undefined) return;
    const failed = (error: unknown): void => this.#all.failBy("a call around an outage", error);
    await checkOutage(this.#all, this.#sim, this.#process.clerk, downtime).catch(failed);
  }

  /**
   * Waits for the keys to expire, and restarts the leaders if the plan says so. At least half of the time for which
   * leaders serve must count towards a TTL.
   */
  async #awaitExpiry(): Promise<void> {
    const { leaderMs } = this.#plan;
    const spanMs = (leaderMs ?? MIN_LEADER_MS) + slowLeaderMs(this.#sim.plan);
    for (let spans = 0; this.#shortestTtlMs() < Infinity;) {
      const leader = await this.#servingLeader(spanMs);
      const ttlMs = this.#shortestTtlMs();
      if (leader === null || ttlMs === Infinity) continue;
      // The first span does not count: its leader may only get to write down when the TTLs began.
      if ((spans++ * spanMs) / 2 > ttlMs) {
        const served = `leaders have served ${spans} times for ${spanMs} ms`;
        return this.#all.fail("ttlEnds", `a key with a TTL of ${ttlMs} ms is still there after ${served}`);
      }
      this.#all.onProgress();
      if (leaderMs === undefined) continue;
      this.#all.mark("ttlOutlivedLeader");
      leader.crash(false, "restart");
      leader.start();
    }
  }

  /** Returns the leader if it serves for all of the next `ms`. */
  async #servingLeader(ms: number): Promise<KvMachine | null> {
    const { clock, cluster, core } = this.#sim;
    const leader = this.#sim.leader();
    const term = leader?.kv?.raft.getState().term;
    const isHealed = leader !== null && core.servers.some((server) => cluster.machine(server) === leader);
    const isServing = (): boolean => {
      const kv = leader?.kv;
      if (!isHealed || !kv || kv.replica.rsm.isRestoring) return false;
      const { isLeader, term: now } = kv.raft.getState();
      return isLeader && now === term && kv.raft.status().isSettled;
    };
    const wasServing = isServing();
    await clock.sleep(wasServing ? ms : POLL_MS);
    return wasServing && isServing() ? leader : null;
  }

  /** Returns the shortest TTL of this load's remaining keys, or Infinity if all have expired. */
  #shortestTtlMs(): number {
    const leases = [...this.#all.model.store.leases].filter(([id]) => this.#deadlines.has(id));
    return Math.min(...leases.map(([, { ttlMs }]) => ttlMs));
  }

  /** Called after the reference model has applied the entry. */
  applied({ index, entry }: ClusterEventOf<"applied">): void {
    if (index <= this.#lastApplied) return;
    this.#lastApplied = index;
    const { leases, revision, revisions } = this.#all.model.store;
    for (const { after } of revisions.slice(this.#lastRevision)) {
      for (const [key, item] of after) {
        if (item === null || !key.startsWith(EXPIRING) || this.#deadlines.has(item.lease)) continue;
        // The TTLs of one entry begin together, unless it pauses between them.
        const start = this.#sim.plan.applySlice === undefined ? index : key;
        this.#deadlines.set(item.lease, `${start} ${leases.get(item.lease)?.ttlMs}`);
      }
    }
    this.#lastRevision = revision;
    const op = entry[0] === EntryKind.plain ? (entry[PlainEntryAt.command] as WriteOp | LeaderOp) : undefined;
    if (op?.[0] === OpKind.expire) this.#checkBatch(index, op[ExpireAt.term], op[ExpireAt.leases] as number[]);
  }

  #checkBatch(index: number, termNumber: number, ids: readonly number[]): void {
    const fail = (message: string): void => this.#all.fail("expiryEntries", `entry ${index} ${message}`);
    const { kv, nodes } = this.#sim.plan;
    const maxBytes = (nodes === true ? undefined : kv.maxReplyBytes) ?? Infinity;
    if (ids.length * ID_BYTES > maxBytes) fail(`expires ${ids.length} leases, which exceed ${maxBytes} bytes`);
    const own = ids.filter((id) => this.#deadlines.has(id));
    if (own.length === 0) return;
    const term = this.#terms.get(termNumber) ?? { leases: new Set(), deadlines: new Set(), partialBatches: 0 };
    this.#terms.set(termNumber, term);
    for (const id of own) {
      if (term.leases.has(id)) fail(`expires lease ${id}, which the leader of term ${termNumber} has expired before`);
      term.leases.add(id);
      term.deadlines.add(this.#deadlines.get(id) as string);
    }
    if (ids.length < Math.min(FULL_BATCH, maxBytes / ID_BYTES / 2)) term.partialBatches++;
    // A leader that is handing over refuses a batch, which gives its leases a second deadline.
    if (term.partialBatches > 2 * term.deadlines.size) {
      fail(`is partial batch ${term.partialBatches} of term ${termNumber}, for ${term.deadlines.size} deadlines`);
    }
  }
}
