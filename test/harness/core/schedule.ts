import type { MemberList, Message, ReplicaConfig, RequestMessage } from "../../../consensus/core/index.js";
import { SeededRandom } from "../../../runtime/index.js";
import { bytes } from "./core-messages.js";
import type { Packet } from "./core-packets.js";
import type { AnyCluster, Start } from "./starts.js";

const STEPS = 500;
/** With one server down, the others must commit within this time. It allows for dozens of split votes. */
const OUTAGE_MS = 30_000;
const LOOK_MS = 250;

export type MakeCluster = (
  size: number,
  options: { readonly seed: number; readonly config: Partial<ReplicaConfig>; readonly founders: number | undefined },
) => AnyCluster;

/** What a run went through, to see that the schedules reach what they are there for. */
export interface Tally {
  commits: number;
  terms: number;
  reads: number;
  restores: number;
  crashes: number;
  /** How often the cluster committed with one server down. */
  outages: number;
}

const newTally = (): Tally => ({ commits: 0, terms: 0, reads: 0, restores: 0, crashes: 0, outages: 0 });

/** Returns the starting state of a seed: each of `starts` in turn for odd seeds, and none for even ones. */
export function startOf(seed: number, starts: readonly Start[]): Start | undefined {
  return seed % 2 === 0 ? undefined : starts[((seed - 1) / 2) % starts.length];
}

function hasMajorityWithout({ members }: MemberList, down: number): boolean {
  const voters = members.filter(({ isVoter }) => isVoter);
  return voters.length > 2 || voters.every(({ id }) => id !== down);
}

function randomConfig(random: SeededRandom): Partial<ReplicaConfig> {
  const flag = (): boolean => random.int(0, 1) === 1;
  return {
    preVote: random.int(0, 3) > 0,
    checkQuorum: random.int(0, 3) > 0,
    noopOnElection: flag(),
    leaseReads: random.int(0, 3) === 0,
    maxInflightMessages: random.int(1, 6),
    maxInflightBytes: random.int(1, 200),
    maxAppendBytes: random.int(1, 120),
    snapshotChunkBytes: random.int(1, 40),
    followerBatchMs: random.fork("rest").int(0, 1) * 50,
  };
}

/**
 * Generates the action weights of one schedule, and disables half of the faults (swarm testing). A cluster that suffers
 * all faults at once makes no progress, and so exposes no bugs.
 */
function randomWeights(random: SeededRandom): [Action, number][] {
  const maybe = (most: number): number => (random.int(0, 1) === 0 ? 0 : random.int(1, most));
  return [
    ["deliver", 500],
    ["overtake", maybe(60)],
    ["repeat", maybe(60)],
    ["stale", maybe(30)],
    ["drop", maybe(60)],
    ["lose", maybe(60)],
    ["time", random.int(60, 150)],
    ["jump", random.int(5, 30)],
    ["propose", random.int(20, 100)],
    ["read", maybe(40)],
    ["compact", maybe(40)],
    ["holdDisk", maybe(15)],
    ["releaseDisk", 40],
    ["crash", maybe(10)],
    ["restart", 15],
    ["transfer", maybe(6)],
    ["stepDown", maybe(4)],
    ["cut", maybe(6)],
    ["heal", 8],
  ];
}

type Action =
  | "deliver"
  | "overtake"
  | "repeat"
  | "stale"
  | "drop"
  | "lose"
  | "time"
  | "jump"
  | "propose"
  | "read"
  | "compact"
  | "holdDisk"
  | "releaseDisk"
  | "crash"
  | "restart"
  | "transfer"
  | "stepDown"
  | "cut"
  | "heal";

/**
 * One random schedule of actions on a cluster, whose oracle checks every step. Two more checks look ahead: after each
 * action, no possible election may lose a committed entry, and after a random one, the cluster must commit with one
 * server down.
 */
export class Schedule {
  readonly cluster: AnyCluster;
  readonly tally = newTally();
  readonly #random: SeededRandom;
  readonly #size: number;
  readonly #actions: Action[];
  readonly #start: Start | undefined;
  #proposals = 0;
  /** Packets that the network keeps, to deliver them again much later. */
  #stale: Packet<RequestMessage | Message>[] = [];

  /** Without a `start`, the disks are empty. */
  constructor(seed: number, make: MakeCluster, start?: Start) {
    this.#random = new SeededRandom(seed);
    this.#start = start;
    this.#size = start?.servers ?? [1, 2, 3, 3, 3, 5, 5, 4][this.#random.int(0, 7)]!;
    this.cluster = make(this.#size, { seed, config: randomConfig(this.#random), founders: start?.founders });
    start?.reach(this.cluster, this.#random.fork("start"));
    this.#actions = randomWeights(this.#random).flatMap(([action, weight]) => new Array<Action>(weight).fill(action));
  }

  run(): void {
    if (this.#start === undefined && this.#random.int(0, 3) > 0) this.cluster.run(2000);
    const outageAt = this.#random.int(0, STEPS - 1);
    for (let step = 0; step < STEPS; step++) {
      if (step === outageAt && this.#size >= 3) this.#commitWithout(this.#random.int(0, this.#size - 1));
      this.#act(this.#pick(this.#actions));
      this.cluster.oracle.checkPossibleElections();
    }
  }

  /**
   * Ends all faults, except that one server is down. The others must then commit a new entry if they are a majority.
   */
  #commitWithout(down: number): void {
    const { cluster } = this;
    const others = cluster.all.filter((n) => n !== down);
    if (!cluster.isUp(down)) cluster.restart(down);
    // While the members change, servers differ in their lists, and any of them may be the one that counts.
    const listAt = (n: number): MemberList => cluster.core(n).state.members.list;
    const own = listAt(down);
    const isMajority = (): boolean => [own, ...others.map(listAt)].every((list) => hasMajorityWithout(list, down));
    cluster.crash(down, this.#random.int(0, cluster.heldWrites(down).length));
    this.#endFaults(others);
    for (const end = cluster.now + OUTAGE_MS; isMajority();) {
      if (this.#commits()) {
        this.tally.outages++;
        break;
      }
      if (cluster.now >= end) throw new Error(`nothing is committed in ${OUTAGE_MS} ms with only server ${down} down`);
    }
    cluster.restart(down);
  }

  /**
   * Proposes an entry if there is a leader, runs without faults for a moment, and returns whether the entry is
   * committed.
   */
  #commits(): boolean {
    const { cluster } = this;
    const leader = cluster.leader();
    if (leader === null) {
      cluster.run(LOOK_MS);
      return false;
    }
    const { state } = cluster.core(leader);
    const { term } = state;
    let index = 0;
    cluster.act(leader, (core) => {
      index = core.propose(cluster.now, [bytes(`${++this.#proposals}`)]);
      core.flush(cluster.now);
    });
    cluster.run(LOOK_MS);
    return index > 0 && state.term === term && state.commitIndex >= index;
  }

  #endFaults(servers: readonly number[]): void {
    const { cluster } = this;
    cluster.heal();
    for (const n of servers) {
      if (!cluster.isUp(n)) cluster.restart(n);
      cluster.releaseDisk(n);
    }
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.#random.int(0, items.length - 1)]!;
  }

  #act(action: Action): void {
    const { cluster } = this;
    const n = this.#random.int(0, this.#size - 1);
    switch (action) {
      case "time":
        return this.#passTime();
      case "propose":
        return this.#propose();
      case "read":
        for (const server of cluster.all) if (cluster.isUp(server)) cluster.read(server);
        return;
      case "restart":
        return cluster.isUp(n) ? undefined : cluster.restart(n);
      case "heal":
        return cluster.heal();
      case "cut":
        for (const other of cluster.all) {
          if (this.#random.int(0, 2) > 0) cluster.cut(n, other);
          if (this.#random.int(0, 2) > 0) cluster.cut(other, n);
        }
        return;
      case "jump":
      case "compact":
      case "holdDisk":
      case "releaseDisk":
      case "crash":
      case "transfer":
      case "stepDown":
        return cluster.isUp(n) ? this.#server(action, n) : undefined;
      default:
        return this.#network(action);
    }
  }

  #server(
    action: "jump" | "compact" | "holdDisk" | "releaseDisk" | "crash" | "transfer" | "stepDown",
    n: number,
  ): void {
    const { cluster } = this;
    const target = this.#random.int(0, this.#size - 1);
    switch (action) {
      case "jump":
        return cluster.tick(n);
      case "compact":
        return void cluster.compact(n, bytes("#".repeat(this.#random.int(0, 100))));
      case "holdDisk":
        return cluster.holdDisk(n);
      case "releaseDisk":
        return cluster.releaseDisk(n, this.#random.int(0, 2) === 0 ? 1 : Infinity);
      case "crash":
        this.tally.crashes++;
        return cluster.crash(n, this.#random.int(0, cluster.heldWrites(n).length));
      case "transfer":
        return cluster.act(n, (core) => void core.transfer(cluster.now, target === n ? undefined : target));
      case "stepDown":
        return cluster.stepDown(n);
    }
  }

  #network(action: "deliver" | "overtake" | "repeat" | "stale" | "drop" | "lose"): void {
    const { cluster } = this;
    if (action === "stale") {
      if (this.#stale.length > 0) cluster.arrive(this.#pick(this.#stale));
      return;
    }
    const count = cluster.mail.length;
    if (count === 0) return;
    const at = action === "overtake" ? this.#random.int(0, count - 1) : this.#random.int(0, Math.min(count - 1, 2));
    const packet = cluster.mail[at]!;
    if (this.#random.int(0, 9) === 0) this.#stale.push(packet);
    if (action !== "repeat") cluster.mail.splice(at, 1);
    if (action === "lose") {
      cluster.tellLoss(packet);
    } else if (action !== "drop") {
      cluster.arrive(packet);
    }
  }

  /** Advances time a little, occasionally a lot, and fires most of the timers that are due. */
  #passTime(): void {
    const { cluster } = this;
    cluster.now += this.#random.int(0, this.#random.int(0, 19) === 0 ? 500 : 30);
    for (const n of cluster.all) {
      if (cluster.isUp(n) && cluster.core(n).deadline() <= cluster.now && this.#random.int(0, 4) > 0) cluster.tick(n);
    }
  }

  #propose(): void {
    const leaders = this.cluster.all.filter((n) => this.cluster.isUp(n) && this.cluster.core(n).state.isLeader());
    for (const n of leaders) {
      const commands = Array.from({ length: this.#random.int(1, 3) }, () => `${++this.#proposals}`);
      this.cluster.propose(n, ...commands);
    }
  }

  /** Ends all faults. A leader must then be elected, and all servers must converge. */
  settle(): void {
    const { cluster } = this;
    this.#endFaults(cluster.all);
    cluster.run(1000);
    // A vote that a held disk has delayed makes the next election timeout as long, so count from the first timer.
    const firstTimerMs = Math.min(...cluster.all.map((n) => cluster.core(n).deadline())) - cluster.now;
    cluster.run(Math.max(0, firstTimerMs) + 7000);
    const leader = cluster.leader();
    if (leader === null) throw new Error("no leader after 8 s without faults");
    cluster.sent.length = 0;
    if (cluster.propose(leader, "last") === 0) throw new Error(`leader ${leader} takes no proposal`);
    const read = cluster.read(leader);
    cluster.run(1500);
    const end = cluster.core(leader).state.log.lastIndex;
    for (const n of cluster.all) {
      const { commitIndex } = cluster.core(n).state;
      if (commitIndex !== end || cluster.appliedIndex(n) !== end) {
        throw new Error(`server ${n} stays at commit ${commitIndex}, applied ${cluster.appliedIndex(n)}, of ${end}`);
      }
    }
    if (typeof cluster.reads.get(read) !== "number") throw new Error("a read without faults is not answered");
    const perSecond = cluster.sent.length / 1.5 / Math.max(1, 2 * (this.#size - 1));
    if (perSecond > 20) throw new Error(`a storm: ${perSecond} messages a second on each link of an idle group`);
    this.#count();
  }

  #count(): void {
    const { cluster, tally } = this;
    tally.commits = cluster.oracle.maxCommitted;
    tally.terms = Math.max(...cluster.all.map((n) => cluster.core(n).state.term));
    tally.reads = [...cluster.reads.values()].filter((result) => typeof result === "number").length;
    tally.restores = cluster.restores;
  }
}

/** Runs so many schedules, and returns their coverage. */
export function runSchedules(
  seeds: number,
  first: number,
  make: MakeCluster,
  starts: readonly Start[],
): { readonly total: Tally; readonly seeds: number } {
  const total = newTally();
  for (let seed = first; seed < first + seeds; seed++) {
    const start = startOf(seed, starts);
    try {
      const schedule = new Schedule(seed, make, start);
      schedule.run();
      schedule.settle();
      for (const name of Object.keys(total) as (keyof Tally)[]) total[name] += schedule.tally[name];
    } catch (error) {
      (error as Error).message += ` (from ${start?.name ?? "empty disks"}; replay with TEST_SEED=${seed})`;
      throw error;
    }
  }
  return { total, seeds };
}
