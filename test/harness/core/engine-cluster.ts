import type {
  Message,
  PersistEffect,
  ReplicaConfig,
  ReplicaCore,
  ReplicaEffect,
  ReplicaEvent,
  RequestMessage,
} from "../../../consensus/core/index.js";
import { SnapshotBlob, concatBytes, SeededRandom, type Random } from "../../../runtime/index.js";
import { Persister } from "../../../storage/index.js";
import type { ClusterEventType, ClusterObserver } from "../../../tools/sweep/observer.js";
import { INVARIANTS } from "../../../tools/sweep/invariant-list.js";
import type { LogOracle } from "../../../tools/sweep/invariants/log-oracle.js";
import { SEED } from "../runner/depth.js";
import { bytes } from "./core-messages.js";
import type { CoreNode, Gated, Sight } from "./core-node.js";
import { fits, isRequest, type Match, type Packet } from "./core-packets.js";
import type { SteppedEngine, SteppedState } from "./stepped-engine.js";

export interface EngineClusterOptions<Q extends RequestMessage, A extends Message> {
  readonly seed?: number;
  readonly watch?: (n: number, sight: Sight<Q, A>) => void;
}

const MOST_DELIVERIES = 100_000;
/** The boot number used for a request that the test made up. */
const NOBODY = -1;

/**
 * A cluster of consensus cores without drivers, stepped by the test. Messages wait until the test delivers, drops,
 * duplicates or reorders them. Writes complete immediately unless the test holds them, and only the test advances time.
 * After every step, an oracle checks the engine's safety and durability invariants.
 */
export class EngineCluster<Q extends RequestMessage, A extends Message, C extends ReplicaCore<Q, A, SteppedState>> {
  readonly config: ReplicaConfig;
  readonly oracle: LogOracle;
  now = 0;
  /** The packets in flight, in send order. */
  mail: Packet<Q | A>[] = [];
  /** Everything that was ever sent; clear it with `sent.length = 0` to count from there. */
  readonly sent: Packet<Q | A>[] = [];
  /** For each read's number, the index at which it was confirmed, or why it has none. */
  readonly reads = new Map<number, number | "waiting" | "lost">();
  readonly transfers: boolean[] = [];
  /** The servers that were found to have lost data, and up to which index. */
  readonly amnesias: (readonly [server: number, index: number])[] = [];
  /** How many snapshots services have been given. */
  restores = 0;
  /** `state` effects, by server. */
  readonly stateChanges: number[];
  readonly #engine: SteppedEngine<Q, C>;
  readonly #nodes: readonly CoreNode<C, Q, A>[];
  readonly #watch: (n: number, sight: Sight<Q, A>) => void;
  readonly #random: Random;
  readonly #cut = new Set<string>();
  readonly #readFloors = new Map<number, number>();
  #requests = 0;

  /** All servers are down; `restart` them. */
  constructor(size: number, engine: SteppedEngine<Q, C>, options: EngineClusterOptions<Q, A>) {
    this.config = engine.config;
    this.#engine = engine;
    this.#random = new SeededRandom(options.seed ?? SEED);
    this.#watch = options.watch ?? (() => {});
    this.#nodes = Array.from({ length: size }, () => ({
      core: null,
      life: 0,
      disk: new Persister(),
      isDiskHeld: false,
      writes: [],
      gated: [],
      open: new Map(),
      appliedIndex: 0,
    }));
    this.stateChanges = this.all.map(() => 0);
    this.oracle = engine.makeOracle(size, (rule, message) => {
      // There is no service: tests make up states to tell snapshots apart, and they fake data loss too.
      if (rule !== "stateEqual" && rule !== "falseAlarm") throw new Error(`${INVARIANTS[rule]}: ${message}`);
    });
  }

  get all(): number[] {
    return this.#nodes.map((_, n) => n);
  }

  core(n: number): C {
    const { core } = this.#nodes[n]!;
    if (core === null) throw new Error(`server ${n} is down`);
    return core;
  }

  isUp(n: number): boolean {
    return this.#nodes[n]!.core !== null;
  }

  disk(n: number): Persister {
    return this.#nodes[n]!.disk;
  }

  /** The server that leads the highest term, if any. */
  leader(): number | null {
    let leader: number | null = null;
    for (const n of this.all) {
      if (!this.isUp(n) || !this.core(n).state.isLeader()) continue;
      if (leader === null || this.core(n).state.term > this.core(leader).state.term) leader = n;
    }
    return leader;
  }

  commitIndex(n: number): number {
    return this.core(n).state.commitIndex;
  }

  appliedIndex(n: number): number {
    return this.#nodes[n]!.appliedIndex;
  }

  // ---- messages

  count(match: Match<Q | A> = {}): number {
    return this.sent.filter((packet) => fits(packet, match)).length;
  }

  /** Takes packets off the network, for the test to deliver later, in another order, or more than once. */
  take(match: Match<Q | A> = {}): Packet<Q | A>[] {
    const taken = this.mail.filter((packet) => fits(packet, match));
    this.mail = this.mail.filter((packet) => !fits(packet, match));
    return taken;
  }

  /** Delivers the messages in flight, but not the replies to them. */
  deliver(match: Match<Q | A> = {}): Packet<Q | A>[] {
    const packets = this.take(match);
    for (const packet of packets) this.arrive(packet);
    return packets;
  }

  /** Delivers until no such packet is left. */
  deliverAll(match: Match<Q | A> = {}): void {
    for (let delivered = 0; ;) {
      const packets = this.deliver(match);
      if (packets.length === 0) return;
      delivered += packets.length;
      if (delivered > MOST_DELIVERIES) throw new Error(`a storm of messages: ${delivered} and no end`);
    }
  }

  /** Drops packets silently. */
  drop(match: Match<Q | A> = {}): Packet<Q | A>[] {
    return this.take(match);
  }

  /** Drops packets, and reports the failure to the server that sent the request. */
  lose(match: Match<Q | A> = {}): Packet<Q | A>[] {
    const packets = this.take(match);
    for (const packet of packets) this.tellLoss(packet);
    return packets;
  }

  tellLoss(packet: Packet<Q | A>): void {
    const isReply = packet.message.type.endsWith("Reply");
    const [asker, asked] = isReply ? [packet.to, packet.from] : [packet.from, packet.to];
    const node = this.#nodes[asker]!;
    if (node.core === null || node.life !== packet.askerLife) return;
    this.#step(asker, { type: "unanswered", to: asked, seq: packet.seq });
  }

  /** Delivers one packet if its receiver is up and reachable and, for a reply, has not restarted since the request. */
  arrive(packet: Packet<Q | A>): void {
    const { from, to, message } = packet;
    const node = this.#nodes[to]!;
    if (node.core === null || this.#cut.has(`${from}>${to}`)) return;
    if (isRequest(message) || node.life === packet.askerLife) this.#watch(to, { type: "arrives", packet });
    if (isRequest(message)) {
      const request = ++this.#requests;
      node.open.set(request, packet);
      this.#step(to, { type: "request", request, message });
    } else if (node.life === packet.askerLife) {
      this.#step(to, { type: "reply", from, message });
    }
  }

  /** Sends server `n` a handmade request. Returns its reply, or null if the reply waits for the disk. */
  ask(n: number, message: Q): A | null {
    const from = this.#engine.senderOf(message);
    const isAnswer = { from: n, where: ({ askerLife }: Packet<Q | A>) => askerLife === NOBODY };
    this.drop(isAnswer);
    this.arrive({ from, to: n, message, seq: message.seq, askerLife: NOBODY });
    const [answer] = this.take(isAnswer);
    return (answer?.message as A | undefined) ?? null;
  }

  /** Delivers a handmade reply to server `n`. */
  answer(n: number, from: number, message: A): void {
    this.#step(n, { type: "reply", from, message });
  }

  /** Nothing that `from` sends reaches `to`. */
  cut(from: number, to: number): void {
    this.#cut.add(`${from}>${to}`);
  }

  heal(): void {
    this.#cut.clear();
  }

  // ---- time

  /** Advances time to server `n`'s next timer, and fires it. */
  tick(n: number): void {
    this.now = Math.max(this.now, this.core(n).deadline());
    this.#step(n, { type: "tick" });
  }

  /** Runs the cluster for `ms`, firing all timers and delivering all messages immediately. */
  run(ms: number): void {
    const end = this.now + ms;
    for (;;) {
      this.deliverAll();
      const up = this.all.filter((n) => this.isUp(n));
      const next = Math.min(...up.map((n) => this.core(n).deadline()));
      if (next > end) break;
      this.now = Math.max(this.now, next);
      for (const n of up) if (this.core(n).deadline() <= this.now) this.tick(n);
    }
    this.now = end;
  }

  // ---- servers

  /** Elects `n`: waits until no server still protects a leader, then delivers all messages between `n` and `voters`. */
  elect(n: number, voters: readonly number[] = this.all): void {
    const between: Match<Q | A> = { with: n, where: ({ from, to }) => voters.includes(from === n ? to : from) };
    for (let attempt = 0; attempt < 5 && !this.core(n).state.isLeader(); attempt++) {
      this.now = Math.max(this.now + this.config.electionTimeoutMaxMs, this.core(n).state.electionDeadline);
      this.tick(n);
      this.deliverAll(between);
    }
    if (!this.core(n).state.isLeader()) throw new Error(`server ${n} does not win`);
  }

  stepDown(n: number): void {
    this.act(n, (core) => core.stepDown(this.now));
  }

  /** Appends commands at leader `n` and sends them; returns the index of the first. */
  propose(n: number, ...commands: string[]): number {
    let index = 0;
    this.act(n, (core) => {
      index = core.propose(this.now, commands.map(bytes));
      core.flush(this.now);
    });
    return index;
  }

  /** Requests a read barrier from server `n`. Returns the read's key in `reads`, or 0 if the server refuses. */
  read(n: number): number {
    const read = this.#readFloors.size + 1;
    this.#readFloors.set(read, this.oracle.maxCommitted);
    this.reads.set(read, "waiting");
    let taken = false;
    this.act(n, (core) => {
      taken = core.read(this.now, read);
      core.flush(this.now);
    });
    if (!taken) this.reads.set(read, "lost");
    return taken ? read : 0;
  }

  /** The service of server `n` takes a snapshot of what it has applied. */
  compact(n: number, data: Uint8Array = bytes(`state at ${this.appliedIndex(n)}`)): boolean {
    const index = this.appliedIndex(n);
    let isNews = false;
    this.act(n, (core) => (isNews = core.compact(this.now, index, new SnapshotBlob([data]))));
    if (isNews) this.tell("snapshotTaken", n, { index, bytes: data, isWhole: true });
    return isNews;
  }

  /** Crashes a server. The first `kept` of its pending writes reach the disk, without being acknowledged. */
  crash(n: number, kept = 0): void {
    const node = this.#nodes[n]!;
    for (const write of node.writes.slice(0, kept)) node.disk.write(write, () => {});
    node.core = null;
    node.writes = [];
    node.gated = [];
    node.open.clear();
  }

  restart(n: number): void {
    const node = this.#nodes[n]!;
    if (node.core !== null) this.crash(n);
    node.life++;
    node.disk = node.disk.copy();
    node.isDiskHeld = false;
    const stored = node.disk.load();
    const random = this.#random.fork!(`server ${n}`);
    node.core = this.#engine.makeCore({ me: n, members: this.all, config: this.config, random, stored, now: this.now });
    node.appliedIndex = node.core.state.log.lastIncludedIndex;
    this.tell("started", n, { life: node.life, stored, tornBytes: 0 });
    this.#apply(n);
    this.act(n, () => {});
  }

  holdDisk(n: number): void {
    this.#nodes[n]!.isDiskHeld = true;
  }

  /** Whether a write that begins now would have to wait. */
  isDiskBusy(n: number): boolean {
    return this.#nodes[n]!.isDiskHeld || this.#nodes[n]!.writes.length > 0;
  }

  /** Makes the first `count` held writes durable, in order. Releasing all of them also ends the hold. */
  releaseDisk(n: number, count = Infinity): void {
    const node = this.#nodes[n]!;
    if (count === Infinity) node.isDiskHeld = false;
    for (let i = 0; i < count && node.writes.length > 0; i++) {
      const write = node.writes.shift()!;
      this.#complete(n, write);
      this.act(n, () => {});
    }
  }

  heldWrites(n: number): readonly PersistEffect[] {
    return this.#nodes[n]!.writes;
  }

  #step(n: number, input: ReplicaEvent<Q, A>): void {
    this.act(n, (core) => core.step(this.now, input), input);
  }

  /** Calls `what` on a core, and executes the resulting effects. */
  act(n: number, what: (core: C) => void, input: ReplicaEvent<Q, A> = { type: "tick" }): void {
    const core = this.core(n);
    what(core);
    this.#stepped(n, input);
    while (core.effects.length > 0) for (const effect of core.takeEffects()) this.#perform(n, effect);
  }

  #stepped(n: number, input: ReplicaEvent<Q, A>): void {
    const { effects, state } = this.core(n);
    this.tell(this.#engine.events[0], n, { input, effects, state });
  }

  /** Passes an event to the oracle, as the sweep's simulations do. */
  protected tell(type: ClusterEventType, server: number, what: object): void {
    const listener = (this.oracle as ClusterObserver)[type] as ((event: object) => void) | undefined;
    listener?.call(this.oracle, { type, seq: 0, atMs: this.now, server, ...what });
  }

  #perform(n: number, effect: ReplicaEffect<Q, A>): void {
    const node = this.#nodes[n]!;
    this.#watch(n, { type: "effect", effect });
    switch (effect.type) {
      case "persist":
        this.tell("writing", n, { write: effect });
        if (this.isDiskBusy(n)) {
          node.writes.push(effect);
        } else {
          this.#complete(n, effect);
        }
        break;
      case "send":
      case "reply":
      case "restore":
        if (effect.after > this.core(n).state.durableWrite) {
          node.gated.push(effect);
        } else {
          this.#release(n, effect);
        }
        break;
      case "commit":
        this.#apply(n);
        break;
      case "readReady":
        for (const read of effect.reads) this.#readReady(n, read, effect.index);
        break;
      case "readLost":
        for (const read of effect.reads) this.#endRead(read, "lost");
        break;
      case "state":
        this.stateChanges[n]!++;
        break;
      case "transfer":
        this.transfers.push(effect.ok);
        break;
      case "badSnapshot":
        throw new Error(`the snapshot from server ${effect.server} has a wrong checksum, although nothing damaged it`);
      case "amnesia":
        this.amnesias.push([effect.server, effect.index]);
        break;
    }
  }

  #complete(n: number, write: PersistEffect): void {
    const node = this.#nodes[n]!;
    const core = this.core(n);
    node.disk.write(write, () => {});
    this.tell("durable", n, { write });
    const input = { type: "persisted", write: write.write } as const;
    core.step(this.now, input);
    this.#stepped(n, input);
    const isFree = (effect: Gated<Q, A>): boolean => effect.after <= core.state.durableWrite;
    const free = node.gated.filter(isFree);
    node.gated = node.gated.filter((effect) => !isFree(effect));
    for (const effect of free) this.#release(n, effect);
  }

  #release(n: number, effect: Gated<Q, A>): void {
    const node = this.#nodes[n]!;
    this.tell(this.#engine.events[1], n, { effect, state: this.core(n).state });
    if (effect.type === "restore") {
      const { index, data } = effect.snapshot;
      this.tell("snapshotRestored", n, { index, bytes: concatBytes(data.parts) });
      node.appliedIndex = index;
      this.restores++;
      this.#apply(n);
    } else if (effect.type === "send") {
      const { to, message } = effect;
      this.#post({ from: n, to, message, seq: message.seq, askerLife: node.life });
    } else {
      const asked = node.open.get(effect.request);
      if (asked === undefined) throw new Error(`request ${effect.request} is answered twice`);
      node.open.delete(effect.request);
      this.#post({ ...asked, from: n, to: asked.from, message: effect.message });
    }
  }

  #post(packet: Packet<Q | A>): void {
    this.sent.push(packet);
    this.mail.push(packet);
  }

  #apply(n: number): void {
    const node = this.#nodes[n]!;
    const { log, commitIndex } = this.core(n).state;
    // If the log begins after the applied index, a snapshot is about to be restored.
    while (node.appliedIndex < commitIndex && node.appliedIndex >= log.lastIncludedIndex) {
      const index = ++node.appliedIndex;
      this.tell("applied", n, { index, term: log.entryAt(index).term, command: null, results: null });
    }
  }

  #readReady(n: number, read: number, index: number): void {
    const floor = this.#readFloors.get(read)!;
    if (index < floor) {
      throw new Error(`server ${n} answers read ${read} at ${index}, but ${floor} was committed before`);
    }
    this.#endRead(read, index);
  }

  #endRead(read: number, result: number | "lost"): void {
    if (this.reads.get(read) !== "waiting") throw new Error(`read ${read} ends twice`);
    this.reads.set(read, result);
  }
}
