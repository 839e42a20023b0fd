// The performance invariants of a simulated run: latency, needless elections, messages, write amplification and
// throughput. Their limits come from the plan.

import { getOrMake } from "../../../runtime/index.js";
import type { Coverage } from "./coverage.js";
import type { ClusterEventOf, ClusterObserver } from "../observer.js";
import type { Limits, Plan } from "../plan/plan.js";
import type { Operation } from "../plan/load.js";
import type { Invariant } from "../invariant-list.js";

interface Invoked {
  readonly operation: Operation;
  readonly atMs: number;
}

/** The RPC methods that carry log entries. Snapshots are sent separately. */
const CARRIES_ENTRIES = new Set(["Raft.AppendEntries", "Paxos.Accept"]);

/** A call that finds no leader asks every server at least this often. */
const SEARCH_MS = 100;

/** Counts messages, and bytes of entries by the server that gets them. */
class Traffic implements ClusterObserver {
  messages = 0;
  readonly received = new Map<string, number>();

  sent({ message }: ClusterEventOf<"sent">): void {
    this.messages++;
    const { bytes, leg, method, to } = message;
    if (leg === "request" && CARRIES_ENTRIES.has(method)) {
      this.received.set(to, (this.received.get(to) ?? 0) + bytes.length);
    }
  }
}

/** Adds up what a run has cost its servers and its clients, and compares it with the limits of the plan. */
export class Budget implements ClusterObserver {
  readonly #plan: Plan;
  readonly #limits: Limits;
  readonly #coverage: Coverage;
  readonly #fail: (rule: Invariant, message: string) => void;
  readonly #invoked = new Map<number, Invoked>();
  /** For each client, when its last transaction on each key ended. The client's later calls on that key wait for it. */
  readonly #transactionEnds = new Map<number, Map<string, number>>();
  #answers = 0;
  #firstAnswerMs = Infinity;
  /** The total time that calls waited before the first reply. */
  #searchedMs = 0;
  #slowestMs = 0;
  #writtenBytes = 0;
  /** The amount written until the end of the chaos phase. */
  #writtenUnderLoad = 0;
  #healedAtMs = Infinity;
  /** The time since which a client has been waiting for the first reply after the chaos phase. */
  #waitsSinceMs = Infinity;
  /** Whether a call has been answered since the chaos phase ended. */
  #hasHealed = false;
  /** For each server, when its clock runs again after a backward jump. That fault can outlast the chaos phase. */
  readonly #stalledUntilMs = new Map<number, number>();
  /** The number of elections up to the first completed operation. */
  #firstElections = 0;
  readonly #traffic = new Traffic();

  constructor(plan: Plan, coverage: Coverage, fail: (rule: Invariant, message: string) => void) {
    this.#plan = plan;
    this.#coverage = coverage;
    this.#limits = plan.limits;
    this.#fail = fail;
  }

  /** Traffic is counted only if the plan limits it, because there are a thousand messages per second. */
  get observers(): readonly ClusterObserver[] {
    const { messagesPerOperation, sentPerByte } = this.#limits;
    return messagesPerOperation === undefined && sentPerByte === undefined ? [this] : [this, this.#traffic];
  }

  phase({ atMs, phase }: ClusterEventOf<"phase">): void {
    if (phase !== "liveness") return;
    this.#healedAtMs = atMs;
    this.#writtenUnderLoad = this.#writtenBytes;
    if (this.#invoked.size > 0) this.#waitsSinceMs = atMs;
  }

  clockChanged({ atMs, server, jumpMs }: ClusterEventOf<"clockChanged">): void {
    this.#stalledUntilMs.set(server, Math.max(atMs, this.#stalledUntilMs.get(server) ?? 0) - jumpMs);
  }

  invoked({ atMs, id, operation }: ClusterEventOf<"invoked">): void {
    this.#invoked.set(id, { operation, atMs });
    if (atMs >= this.#healedAtMs && !this.#hasHealed) this.#waitsSinceMs = Math.min(this.#waitsSinceMs, atMs);
  }

  returned({ atMs, client, end, id }: ClusterEventOf<"returned">): void {
    const { operation, atMs: invokedAtMs } = this.#invoked.get(id) as Invoked;
    this.#invoked.delete(id);
    if (end.type !== "ok") return;
    if (this.#answers++ === 0) {
      this.#firstAnswerMs = atMs;
      // A leader may answer while a successor, or a rival from the first election, already has a higher term.
      this.#firstElections = this.#electionsWon + (this.#coverage.isElecting ? 1 : 0);
    }
    this.#searchedMs += Math.max(0, this.#firstAnswerMs - invokedAtMs);
    // A transaction makes several calls, and starts over after a conflict.
    const ends = getOrMake(this.#transactionEnds, client, () => new Map<string, number>());
    const { kind, key, to = key } = operation;
    if (kind === "transaction") ends.set(key, atMs).set(to, atMs);
    const isRange = kind === "list" || kind === "deleteRange";
    const waits = [...ends].flatMap(([other, endMs]) =>
      other === key || (isRange && other.startsWith(key)) ? endMs : [],
    );
    const tookMs = atMs - Math.max(invokedAtMs, this.#firstAnswerMs, ...waits);
    this.#slowestMs = Math.max(this.#slowestMs, tookMs);
    if (end.f === "put" || end.f === "append") this.#writtenBytes += operation.bytes ?? operation.value.length;
    if (atMs >= this.#healedAtMs && !this.#hasHealed) this.#onAnswer(atMs);
  }

  /** The number of elections won, excluding leadership transfers. */
  get #electionsWon(): number {
    return this.#coverage.elections - this.#coverage.handOvers;
  }

  #onAnswer(atMs: number): void {
    const { firstAnswerMs = Infinity } = this.#limits;
    const stallEnds = this.#plan.core.servers.map((server) => this.#stalledUntilMs.get(server) ?? 0);
    const tookMs = atMs - Math.max(this.#waitsSinceMs, ...stallEnds);
    if (tookMs > firstAnswerMs) this.#fail("firstAnswer", `it came after ${Math.round(tookMs)} ms`);
    this.#hasHealed = true;
  }

  /** Checks the totals at the end of the run. */
  judge(nowMs: number): void {
    const limits = this.#limits;
    const { raft, servers } = this.#plan;
    const elections = this.#electionsWon - this.#firstElections;
    if (elections > (limits.elections ?? Infinity)) {
      this.#fail("elections", `${elections} more leaders were elected; at most ${limits.elections} are allowed`);
    }
    if (this.#slowestMs > (limits.slowestMs ?? Infinity)) {
      this.#fail("slowest", `one took ${Math.round(this.#slowestMs)} ms`);
    }
    const heartbeats = (2 * (servers - 1) * nowMs) / (raft.heartbeatMs ?? Infinity);
    // The messages with which calls look for the first leader are not counted either. Like heartbeats, they grow with
    // time and not with the operations.
    const searches = (2 * servers * this.#searchedMs) / SEARCH_MS;
    const messages = (this.#traffic.messages - heartbeats - searches) / Math.max(1, this.#answers);
    if (messages > (limits.messagesPerOperation ?? Infinity)) {
      this.#fail("messages", `${messages.toFixed(1)} messages were sent for each of ${this.#answers} operations`);
    }
    for (const [server, bytes] of this.#traffic.received) {
      const times = bytes / this.#writtenBytes;
      if (limits.sentPerByte === undefined || times < limits.sentPerByte) continue;
      this.#fail("sendAmplification", `${server} was sent ${times.toFixed(1)} bytes for each of ${this.#writtenBytes}`);
    }
    const speed = this.#writtenUnderLoad / Math.max(1, this.#healedAtMs - this.#firstAnswerMs);
    if (speed < (limits.leastBytesPerMs ?? 0)) {
      this.#fail("throughput", `${speed.toFixed(1)} bytes were acknowledged per millisecond`);
    }
  }
}
