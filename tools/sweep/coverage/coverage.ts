// Counts what one simulated run has exercised, by observing its events: the injected faults, and the marks. A mark is a
// rare state that the sweep ought to reach, such as two leaders at once. marks.ts describes each one. Subclasses add
// the marks of Raft and Paxos.

import { HardStateAt } from "../../../consensus/index.js";
import { BatchAt, BundleEntryAt, EntryKind, OpenEntryAt, type Batch, type Results } from "../../../service/internal.js";
import type { Mark, PaxosMark } from "../marks.js";
import type { ClusterEventOf, ClusterObserver } from "../observer.js";
import { isSameMembers } from "../invariants/members.js";
import type { Plan } from "../plan/plan.js";

const LARGE_VALUE_BYTES = 64 << 10;
/** Evictions are counted only in plans that allow fewer sessions than this. Most plans allow thousands. */
const FEW_SESSIONS = 100;
/** A session and a sequence number are packed into one map key, which assumes fewer writes per session than this. */
const WRITES_PER_SESSION = 8192;

/** What coverage remembers of one server. */
interface Seen {
  isOn: boolean;
  role: string;
  term: number;
  /** The last term in which the server has led since its last start. */
  led: number;
  writesInFlight: number;
  /** The last index of the latest write of entries, whether or not that is durable yet. */
  lastWrittenIndex: number;
  snapshotIndex: number;
  /** The number of voters among the committed members. */
  voters: number;
  /** The generation of the latest members, committed or not. */
  generation: number;
  /** Whether the latest members are still uncommitted. */
  isChanging: boolean;
  /** Whether the server suspects that its leader has died. */
  suspectsLeader: boolean;
}

const newSeen = (): Seen => ({
  isOn: false,
  role: "follower",
  term: 0,
  led: 0,
  writesInFlight: 0,
  lastWrittenIndex: 0,
  snapshotIndex: 0,
  voters: 0,
  generation: 0,
  isChanging: false,
  suspectsLeader: false,
});

type Input = { readonly type: string };
type Effect = { readonly type: string; readonly reads?: readonly number[]; readonly ok?: boolean };

/** Counts the injected faults, and the rare states that a run on any engine reaches. */
export class Coverage implements ClusterObserver {
  protected readonly majority: number;
  readonly #counts = new Map<string, number>();
  readonly #seen: Seen[];
  readonly #areSessionsScarce: boolean;
  /** The store has limits, and an operation may fail for them. */
  readonly #mayRefuse: boolean;
  readonly #hasProxies: boolean;
  #down: number;
  /** The index of the last entry that opened a session, and the number of such entries. */
  #lastOpenedIndex = 0;
  #sessionsOpened = 0;
  /** The index of the entry that first carried each request, by session and number of its first write. */
  readonly #requests = new Map<number, number>();
  /** The indexes of the entries that are already counted as retries. Every server applies each of them. */
  readonly #retryIndexes = new Set<number>();
  /** How often a server became leader. */
  elections = 0;
  /** How often a server became leader by a leadership transfer. */
  handOvers = 0;

  constructor({ servers, kv, proxies }: Plan) {
    this.#seen = Array.from({ length: servers }, newSeen);
    this.majority = (servers >>> 1) + 1;
    this.#down = servers;
    this.#areSessionsScarce = kv.maxSessions < FEW_SESSIONS;
    this.#mayRefuse = kv.limits !== undefined;
    this.#hasProxies = proxies !== undefined;
  }

  /** Returns the counts: `fault.<kind>` for each injected fault class, and the marks of `MARKS`. */
  counts(): Readonly<Record<string, number>> {
    return Object.fromEntries([...this.#counts].sort(([a], [b]) => (a < b ? -1 : 1)));
  }

  mark(mark: Mark | PaxosMark): void {
    this.#counts.set(mark, (this.#counts.get(mark) ?? 0) + 1);
  }

  // ---- the simulation -----------------------------------------------------------------------------------------------------

  faultBegan({ fault }: ClusterEventOf<"faultBegan">): void {
    const kind = fault.kind === "hook" ? `fault.hook.${fault.hook}` : `fault.${fault.kind}`;
    this.#counts.set(kind, (this.#counts.get(kind) ?? 0) + 1);
  }

  started({ server, stored, tornBytes }: ClusterEventOf<"started">): void {
    const before = this.seenOf(server);
    const lastIndex = (stored.snapshot?.index ?? 0) + stored.entries.length;
    if (tornBytes > 0) this.mark("tornTail");
    if (stored.snapshot !== null) this.mark("recoveredSnapshot");
    // Recovery has found an older snapshot than the last one that the server had taken.
    if ((stored.snapshot?.index ?? 0) < before.snapshotIndex) this.mark("snapshotNotKept");
    if (before.writesInFlight > 0) this.mark(lastIndex < before.lastWrittenIndex ? "lostUnsynced" : "keptUnsynced");

    const term = (stored.hardState?.[HardStateAt.term] as number | undefined) ?? 0;
    this.#seen[server] = { ...newSeen(), isOn: true, term };
    this.#down--;
  }

  crashed({ server, why }: ClusterEventOf<"crashed">): void {
    const seen = this.seenOf(server);
    if (why === "disk") this.mark("diskFailed");
    if (!seen.isOn) return;
    seen.isOn = false;
    seen.role = "follower";
    this.#down++;
    const up = this.#seen.length - this.#down;
    if (up === 0) this.mark("allDown");
    if (up < this.majority) this.mark("noMajorityUp");
  }

  paused({ server }: ClusterEventOf<"paused">): void {
    if (this.seenOf(server).role === "leader") this.mark("leaderPaused");
  }

  diskHealth({ health }: ClusterEventOf<"diskHealth">): void {
    if (health === "full") this.mark("diskFullWait");
  }

  writing({ server, write }: ClusterEventOf<"writing">): void {
    const seen = this.seenOf(server);
    seen.writesInFlight++;
    if (write.entries.length > 0) seen.lastWrittenIndex = write.firstIndex + write.entries.length - 1;
  }

  durable({ server, write }: ClusterEventOf<"durable">): void {
    const seen = this.seenOf(server);
    seen.writesInFlight--;
    if (write.snapshot !== null) seen.snapshotIndex = write.snapshot.index;
  }

  invoked({ operation }: ClusterEventOf<"invoked">): void {
    if ((operation.bytes ?? 0) >= LARGE_VALUE_BYTES) this.mark("largeValue");
  }

  returned({ end }: ClusterEventOf<"returned">): void {
    // "info" means that the call's outcome is unknown.
    if (end.type === "info") {
      this.mark("gaveUp");
    } else if (end.type === "fail" && !this.#mayRefuse) {
      // The call certainly had no effect, and the store refuses nothing, so the client must have given it up.
      this.mark("gaveUpUnsent");
    }
  }

  reached({ mark }: ClusterEventOf<"reached">): void {
    this.mark(mark);
  }

  // ---- members ------------------------------------------------------------------------------------------------------------

  changeRequested({ change }: ClusterEventOf<"changeRequested">): void {
    const kind = `change.${change.type}`;
    this.#counts.set(kind, (this.#counts.get(kind) ?? 0) + 1);
    if (change.type !== "add" && this.seenOf(change.server as number).role === "leader") this.mark("leaderRemoved");
  }

  wiped(): void {
    this.mark("diskReplaced");
  }

  membersChanged({ server, latest, committed }: ClusterEventOf<"membersChanged">): void {
    const seen = this.seenOf(server);
    const voters = committed.members.filter(({ isVoter }) => isVoter).length;
    // Only the leader's report counts. That includes candidates, because a Paxos leader campaigns anew after a change.
    if (seen.role !== "follower" && voters !== seen.voters) {
      this.mark(voters > seen.voters ? "voterAdded" : "voterRemoved");
    }
    if (latest.generation < seen.generation) this.mark("changeUndone");
    Object.assign(seen, { voters, generation: latest.generation, isChanging: !isSameMembers(latest, committed) });
  }

  // ---- the service --------------------------------------------------------------------------------------------------------

  applied({ index, entry, answers }: ClusterEventOf<"applied">): void {
    if (entry[0] === EntryKind.open) this.#onSessionOpened(index, entry[OpenEntryAt.maxSessions]);
    if (entry[0] === EntryKind.end) this.mark("sessionEnded");
    if (entry[0] === EntryKind.batch) this.#onBatch(index, entry, answers);
    if (entry[0] !== EntryKind.bundle) return;
    for (const [i, batch] of entry[BundleEntryAt.batches].entries()) {
      this.#onBatch(index, batch, answers?.[i] as Results);
    }
  }

  #onBatch(index: number, entry: Batch<unknown>, answers: Results): void {
    if (answers === null) return this.mark("sessionExpired");
    // A plain successful write returns a number. Other results are encoded as bytes, and count as refusals here.
    if (answers.some((answer) => answer instanceof Uint8Array)) this.mark("refused");

    // A request that appears at a second index is a retry, which the session has suppressed.
    const key = entry[BatchAt.session] * WRITES_PER_SESSION + entry[BatchAt.firstSeq];
    const first = this.#requests.get(key);
    if (first === undefined) {
      this.#requests.set(key, index);
    } else if (first !== index && !this.#retryIndexes.has(index)) {
      this.#retryIndexes.add(index);
      this.mark("duplicateSuppressed");
    }
  }

  #onSessionOpened(index: number, maxSessions: number): void {
    if (!this.#areSessionsScarce || index <= this.#lastOpenedIndex) return;
    this.#lastOpenedIndex = index;
    this.#sessionsOpened++;
    if (this.#sessionsOpened > maxSessions) this.mark("sessionEvicted");
  }

  // ---- engines ------------------------------------------------------------------------------------------------------------

  /** Whether the highest term of any server has no leader. */
  get isElecting(): boolean {
    const highest = Math.max(...this.#seen.map(({ term }) => term));
    return highest > 0 && !this.#seen.some(({ role, term }) => role === "leader" && term === highest);
  }

  protected seenOf(server: number): Seen {
    return this.#seen[server] as Seen;
  }

  /** Whether another server that is up has this role. */
  protected hasOther(server: number, role: string): boolean {
    return this.#seen.some((other, i) => i !== server && other.isOn && other.role === role);
  }

  /**
   * Records a server's new role or term, with the marks that both engines share. Returns the server's previous state.
   */
  protected changeRole(server: number, role: string, term: number, input: Input): Readonly<Seen> {
    const seen = this.seenOf(server);
    const before = { ...seen };
    if (role === "leader" && before.role !== "leader") {
      this.elections++;
      if (seen.isChanging) this.mark("changeInherited");
      if (seen.led > 0) this.mark("reelected");
      if (this.hasOther(server, "leader")) this.mark("twoLeaders");
      seen.led = term;
    }
    if (before.role === "leader" && role !== "leader" && term === before.term && input.type === "tick") {
      this.mark("checkQuorumStepDown");
    }
    seen.role = role;
    seen.term = term;
    return before;
  }

  /**
   * Marks a server that begins to suspect that its leader has died, although a TCP proxy stands between them. That is
   * the hard case, because the proxy still accepts connections.
   */
  protected markSuspicion(server: number, suspectsLeader: boolean): void {
    const seen = this.seenOf(server);
    if (this.#hasProxies && suspectsLeader && !seen.suspectsLeader) this.mark("hintBehindProxy");
    seen.suspectsLeader = suspectsLeader;
  }

  /** Records the marks for the outcomes of reads and of a leadership transfer. */
  protected markEffects(effects: readonly Effect[], input: Input, leaseReads: boolean): void {
    for (const { type, reads = [], ok = false } of effects) {
      if (type === "readLost") {
        this.mark("readLost");
      } else if (type === "transfer") {
        this.mark(ok ? "transferDone" : "transferFailed");
        if (ok) this.handOvers++;
      } else if (type === "readReady") {
        // The input "flush" only tells the core to act on its queued work. A read that is ready then, and not on a
        // follower's reply, has needed no round trip.
        if (input.type === "flush" && leaseReads) this.mark("readByLease");
        if (reads.length > 1) this.mark("readBatch");
      }
    }
  }
}
