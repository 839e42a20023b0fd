// Replays the committed log of a simulated run on a simple model of the store (model-store.ts). It checks each entry's
// results, and that no lease expires early. Simulated clients compare what they read with the same model.

import { decode } from "../../../runtime/index.js";
import {
  EntryKind,
  PlainEntryAt,
  Sessions,
  TEST_CLUSTER_VERSION,
  type Result,
  type Results,
} from "../../../service/internal.js";
import {
  ExpireAt,
  OpKind,
  type Int64,
  type LeaderOp,
  type WriteOp,
  type WriteResult,
} from "../../../kvraft/internal.js";
import { equalBytes } from "../hash.js";
import type { ClusterEventOf, ClusterObserver } from "../observer.js";
import { CLOCK_FOLDER } from "../plan/clocks.js";
import type { Plan } from "../plan/plan.js";
import type { Invariant } from "../invariant-list.js";
import { ModelStore } from "./model-store.js";

/** The maximum rate difference between healthy clocks, which leases allow for. */
export const SPEEDS = 0.04;

/** The true state of one store or shard, against which clients are checked. */
export interface StoreModel {
  readonly store: ModelStore;
  /** The number of owners that a shard has had. */
  readonly epoch?: number;
  /** Notes that a client asks for this TTL now. If the servers count downtime, the TTL may run from then on. */
  onTtlCall?(key: string, ttlMs: number, atMs: number): void;
  /** Whether some server's clock may have run faster than the simulation's since `atMs`. */
  wasFastSince(atMs: number): boolean;
}

/** Tracks the servers of one cluster whose clocks run too fast, and when the last one did so or jumped ahead. */
export class FastClocks implements ClusterObserver {
  readonly #fast = new Set<number>();
  #fastUntilMs = -Infinity;

  wasFastSince(atMs: number): boolean {
    return this.#fast.size > 0 || this.#fastUntilMs >= atMs;
  }

  clockChanged({ server, rate, jumpMs, atMs }: ClusterEventOf<"clockChanged">): void {
    if (this.#fast.delete(server) || jumpMs > 0) this.#fastUntilMs = atMs;
    if (rate > 1 + SPEEDS) this.#fast.add(server);
  }
}

/** Applies the committed log to a model store, and so knows what happened, when, and what the results should be. */
export class ReferenceModel extends FastClocks implements StoreModel {
  readonly store = new ModelStore();
  readonly #sessions: Sessions<WriteOp, WriteResult>;
  readonly #fail: (rule: Invariant, message: string) => void;
  /** The last entry that any server has applied. */
  #lastApplied = 0;
  /** The time and TTL of the first grant of each lease id. */
  readonly #grants = new Map<Int64, { readonly atMs: number; readonly ttlMs: number }>();
  /** The time of the first call for each key and TTL. Undefined unless the servers count downtime. */
  readonly #calls: Map<string, number> | undefined;
  /** The time at which a log first reached each index. */
  readonly #appendedAtMs: number[] = [];

  constructor({ chaosMs, clocks, expiryLoad, kv }: Plan, fail: (rule: Invariant, message: string) => void) {
    super();
    const idleMs = kv.sessionIdleMs ?? chaosMs / 4;
    this.#sessions = new Sessions(this.store, { idleMs, newestClusterVersion: TEST_CLUSTER_VERSION });
    this.#fail = fail;
    this.#calls = (expiryLoad?.downtime ?? clocks) && new Map();
  }

  onTtlCall(key: string, ttlMs: number, atMs: number): void {
    if (this.#calls?.has(`${ttlMs} ${key}`) === false) this.#calls.set(`${ttlMs} ${key}`, atMs);
  }

  invoked({ operation: { kind, key, ttlMs = 0 }, atMs }: ClusterEventOf<"invoked">): void {
    if (kind === "putFor") this.onTtlCall(key, ttlMs, atMs);
  }

  /** Returns when a new TTL began, if the servers count downtime: at its call, or else when a leader accepted it. */
  #calledAt(lease: Int64, ttlMs: number, index: number): number | undefined {
    if (this.#calls === undefined) return undefined;
    const item = [...this.store.items.values()].find((each) => each.lease === lease);
    return item && (this.#calls.get(`${ttlMs} ${item.key}`) ?? this.#appendedAtMs[index]);
  }

  stepped({ state, atMs }: ClusterEventOf<"stepped">): void {
    this.#onLogEnd(state.log.lastIndex, atMs);
  }

  paxosStepped({ state, atMs }: ClusterEventOf<"paxosStepped">): void {
    this.#onLogEnd(state.log.lastIndex, atMs);
  }

  #onLogEnd(lastIndex: number, atMs: number): void {
    while (this.#appendedAtMs.length <= lastIndex) this.#appendedAtMs.push(atMs);
  }

  applied({ index, term, entry, answers, atMs, begunAtMs = atMs, server }: ClusterEventOf<"applied">): void {
    if (index <= this.#lastApplied) return;
    this.#lastApplied = index;
    const op = entry[0] === EntryKind.plain ? (entry[PlainEntryAt.command] as WriteOp | LeaderOp) : undefined;
    const due = op?.[0] === OpKind.expire ? op[ExpireAt.leases] : [];
    const ending = due.filter((lease) => this.store.leases.has(lease));
    const own = this.#sessions.apply(entry, { index, term });
    if (!isSame(own, answers)) {
      this.#fail("storeTruth", `server ${server} answers entry ${index} with ${show(answers)}, and not ${show(own)}`);
    }
    for (const [lease, { ttlMs }] of this.store.leases) {
      if (!this.#grants.has(lease)) {
        this.#grants.set(lease, { atMs: this.#calledAt(lease, ttlMs, index) ?? begunAtMs, ttlMs });
      }
    }
    for (const lease of ending) if (!this.store.leases.has(lease)) this.#checkEnd(lease, atMs);
  }

  /** The leader has ended a lease, whose TTL counts from its grant, across all changes of the leader. */
  #checkEnd(lease: Int64, atMs: number): void {
    const grant = this.#grants.get(lease);
    if (grant === undefined) return;
    const since = grant.atMs;
    if (atMs - since >= grant.ttlMs * (1 - SPEEDS) || this.wasFastSince(since)) return;
    const keys = [...(this.store.revisions.at(-1)?.after.keys() ?? [])].join(", ");
    // The keys in this folder may meet a majority of wrong clocks, so workload/clock-check.ts checks them instead.
    if (keys.startsWith(`${CLOCK_FOLDER}/`)) return;
    this.#fail("leaseTime", `${keys} had ${grant.ttlMs} ms to live, but expired after ${Math.floor(atMs - since)} ms`);
  }
}

function isSame(own: Result | Results, given: unknown): boolean {
  if (own instanceof Uint8Array) return given instanceof Uint8Array && equalBytes(own, given);
  if (own === null || typeof own === "number") return own === given;
  return Array.isArray(given) && own.every((answer, i) => isSame(answer, given[i]));
}

function show(answers: Result | Results): string {
  if (answers === null || typeof answers === "number") return String(answers ?? "nothing");
  return answers instanceof Uint8Array ? showData(decode(answers)) : `[${answers.map(show).join(", ")}]`;
}

/** Formats a command or a result. Equal texts mean equal data. */
export function showData(data: unknown): string {
  return JSON.stringify(data, (_, part: unknown) =>
    typeof part === "bigint" ? `${part}n` : part instanceof Uint8Array ? `bytes ${part.join(" ")}` : part,
  );
}
