import type { Link as NetLink, LinkConditions } from "../../../sim/internal.js";
import { HookWatch } from "./hooks.js";
import type { KvMachine } from "./machine.js";
import type { Fault } from "../plan/faults.js";
import { RangeAt, type Link, type Range } from "../plan/shape.js";
import type { SimulatedCluster } from "./simulated-cluster.js";

type Of<K extends Fault["kind"]> = Extract<Fault, { kind: K }>;
type NetworkFault = Of<"loss" | "delay" | "late" | "duplicate">;
type DiskFault = Of<"diskSlow" | "diskHung" | "diskFull" | "syncFails" | "writeFails" | "shortWrites">;

/** An injected fault: the function that heals it, and the servers that it affects. */
interface ActiveFault {
  readonly servers: readonly number[];
  readonly end: () => void;
}

const NOTICE_LOSS_MS = 100;

const nothing = (): void => {};

/** The error codes with which a leadership transfer may legitimately fail. */
const TRANSFER_CODES = new Set(["NOT_LEADER", "TRANSFER_FAILED", "TIMEOUT", "KILLED"]);

/** Injects the plan's faults at their scheduled times, and heals them. */
export class Nemesis {
  readonly #sim: SimulatedCluster;
  readonly #networkFaults: NetworkFault[] = [];
  readonly #hooks: HookWatch;
  readonly #active = new Map<number, { readonly fault: Fault; readonly end: () => void }>();
  #isOver = false;
  #extra = 0;

  constructor(sim: SimulatedCluster) {
    this.#sim = sim;
    this.#hooks = new HookWatch(sim, (number, fault, machine) => this.#onHook(number, fault, machine));
  }

  start(): void {
    const { faults, chaosMs, electionTimeouts = [] } = this.#sim.plan;
    const { clock, cluster } = this.#sim;
    for (const [number, fault] of faults.entries()) {
      if (fault.atMs < chaosMs) clock.setTimeout(() => this.#begin(number, fault), fault.atMs);
    }
    for (const { atMs, server } of electionTimeouts) {
      if (atMs < chaosMs) clock.setTimeout(() => cluster.machine(server).endElectionTimeout(), atMs);
    }
  }

  /** Injects a fault that is not in the plan's list. */
  inject(fault: Fault): void {
    this.#begin(this.#sim.plan.faults.length + this.#extra++, fault);
  }

  /** Heals all active faults, and injects no more. */
  stop(): void {
    this.#isOver = true;
    this.#hooks.stop();
    for (const number of [...this.#active.keys()]) this.#end(number);
    this.#networkFaults.length = 0;
  }

  #begin(number: number, fault: Fault): void {
    if (this.#isOver) return;
    if (fault.kind === "hook") return this.#hooks.add(number, fault);
    this.#injected(number, fault, this.#apply(fault));
  }

  #injected(number: number, fault: Fault, { servers, end }: ActiveFault): void {
    this.#active.set(number, { fault, end });
    this.#sim.hub.emit("faultBegan", { number, fault, servers });
    this.#sim.clock.setTimeout(() => this.#end(number), fault.forMs);
  }

  #end(number: number): void {
    const active = this.#active.get(number);
    if (active === undefined) return;
    this.#active.delete(number);
    active.end();
    this.#sim.hub.emit("faultEnded", { number, fault: active.fault });
  }

  #onHook(number: number, fault: Of<"hook">, machine: KvMachine): void {
    if (this.#isOver || this.#active.has(number)) return;
    this.#injected(number, fault, this.#crash([machine], fault.power, fault.hook));
  }

  #apply(fault: Exclude<Fault, Of<"hook">>): ActiveFault {
    switch (fault.kind) {
      case "loss":
      case "delay":
      case "late":
      case "duplicate":
        return this.#worsen(fault);
      case "partition":
        return this.#cut(linksBetween(fault.groups), [], this.#sides(fault));
      case "cut":
        return this.#cut(fault.links, [], []);
      case "isolateLeader":
        return this.#isolateLeader(fault);
      case "flap":
        return this.#flap(fault);
      case "crash":
        return this.#crash(
          fault.servers.map((server) => this.#sim.cluster.machine(server)),
          fault.power,
          "fault",
        );
      case "crashLeader":
        return this.#crash(this.#leaders(), fault.power, "fault");
      case "pause":
        return this.#pause([this.#sim.cluster.machine(fault.server)]);
      case "pauseLeader":
        return this.#pause(this.#leaders());
      case "clockRate":
        return this.#clock(fault.server, fault.rate, 0);
      case "clockJump":
        return this.#clock(fault.server, 1, fault.byMs);
      case "lost":
        return this.#lose(fault);
      case "transfer":
        return this.#transfer(fault);
      case "stepDown":
        return this.#stepDown();
      case "snapshot":
        this.#sim.cluster.machine(fault.server).kv?.snapshot().catch(nothing);
        return { servers: [fault.server], end: nothing };
      default:
        return this.#disk(fault);
    }
  }

  // ---- network ------------------------------------------------------------------------------------------------------------

  #worsen(fault: NetworkFault): ActiveFault {
    this.#networkFaults.push(fault);
    this.#setConditions();
    const end = (): void => {
      const at = this.#networkFaults.indexOf(fault);
      if (at >= 0) this.#networkFaults.splice(at, 1);
      this.#setConditions();
    };
    return { servers: [], end };
  }

  #setConditions(): void {
    let conditions: LinkConditions = this.#sim.plan.network;
    for (const fault of this.#networkFaults) conditions = worse(conditions, fault);
    this.#sim.cluster.network.conditions = conditions;
  }

  #cut(links: readonly Link[], servers: readonly number[], clientLinks: readonly NetLink[]): ActiveFault {
    this.#sim.cluster.cut(links);
    for (const link of clientLinks) link.cut();
    const end = (): void => {
      this.#sim.cluster.heal(links);
      for (const link of clientLinks) link.heal();
    };
    return { servers, end };
  }

  /** Returns the links between each client and the servers outside its side of the partition. */
  #sides({ groups, clients }: Of<"partition">): NetLink[] {
    const links: NetLink[] = [];
    for (const [client, side] of clients.slice(0, this.#sim.plan.clients.length).entries()) {
      if (side < 0) continue;
      for (const [i, group] of groups.entries()) {
        if (i !== side) links.push(...group.flatMap((server) => this.#sim.cluster.clientLinks(client, server)));
      }
    }
    return links;
  }

  #isolateLeader({ way, clients }: Of<"isolateLeader">): ActiveFault {
    const { number } = this.#leaders()[0] ?? {};
    if (number === undefined) return { servers: [], end: nothing };
    const ways = this.#sim.cluster.linksOf(number);
    const links = ways.filter(([from]) => way === "both" || (from === number) === (way === "out"));
    const away = clients.filter((client) => client < this.#sim.plan.clients.length);
    return this.#cut(
      links,
      [number],
      away.flatMap((client) => this.#sim.cluster.clientLinks(client, number)),
    );
  }

  #flap({ links, periodMs }: Of<"flap">): ActiveFault {
    const { clock } = this.#sim;
    let isCut = false;
    const turn = (): void => {
      if (isCut) this.#sim.cluster.heal(links);
      else this.#sim.cluster.cut(links);
      isCut = !isCut;
      timer = clock.setTimeout(turn, periodMs);
    };
    let timer = clock.setTimeout(turn, 0);
    const end = (): void => {
      clock.clearTimeout(timer);
      if (isCut) this.#sim.cluster.heal(links);
    };
    return { servers: [], end };
  }

  // ---- processes ----------------------------------------------------------------------------------------------------------

  #leaders(): KvMachine[] {
    const leader = this.#sim.leader();
    return leader === null ? [] : [leader];
  }

  #crash(machines: readonly KvMachine[], power: boolean, why: string): ActiveFault {
    const struck = machines.filter((machine) => machine.isOn);
    const boots = struck.map((machine) => {
      machine.crash(power, why);
      return machine.boot;
    });
    const end = (): void => {
      for (const [i, machine] of struck.entries()) if (machine.boot === boots[i]) machine.start();
    };
    return { servers: struck.map(({ number }) => number), end };
  }

  #pause(machines: readonly KvMachine[]): ActiveFault {
    for (const machine of machines) machine.pause();
    const end = (): void => {
      for (const machine of machines) machine.resume();
    };
    return { servers: machines.map(({ number }) => number), end };
  }

  #clock(server: number, rate: number, jumpMs: number): ActiveFault {
    const { clock } = this.#sim.cluster.machine(server);
    clock.change(rate === 1 ? clock.rate : rate, jumpMs);
    this.#sim.hub.emit("clockChanged", { server, rate: clock.rate, jumpMs });
    const end = (): void => {
      if (rate === 1) return;
      clock.change(1, 0);
      this.#sim.hub.emit("clockChanged", { server, rate: 1, jumpMs: 0 });
    };
    return { servers: [server], end };
  }

  #lose({ server, what, forMs }: Of<"lost">): ActiveFault {
    const { cluster, operator, program } = this.#sim;
    const machine = cluster.machine(server);
    // Whole nodes can recover while a majority has all its files, regardless of which other nodes are being replaced.
    const others = cluster.machines.filter((other) => other !== machine && other.isWhole);
    if (program !== null && others.length <= cluster.machines.length / 2) return { servers: [], end: nothing };
    // The server has time to notice its loss before it gets a new disk.
    if (operator?.permitLoss(machine, forMs + NOTICE_LOSS_MS) === false) return { servers: [], end: nothing };
    const injected = this.#crash([machine], false, "fault");
    machine.loseFiles(what);
    return injected;
  }

  #transfer({ forMs, server }: Of<"transfer">): ActiveFault {
    const leader = this.#sim.leader();
    const raft = leader?.kv?.raft;
    if (leader === null || raft === undefined) return { servers: [], end: nothing };
    const { term, members } = raft.status();
    if (server !== null && !members.includes(server)) return { servers: [], end: nothing };
    const { boot } = leader;
    // The transfer may succeed or fail, but it must report its outcome truthfully.
    raft.transferLeadership(server ?? undefined, forMs > 0 ? { timeoutMs: forMs } : {}).then(
      () => {
        const now = raft.getState();
        if (leader.boot !== boot || server === leader.number || !now.isLeader || now.term !== term) return;
        this.#sim.fail("errorFate", `server ${leader.number} has transferred leadership, but still leads term ${term}`);
      },
      (error: { code?: string }) => {
        if (!TRANSFER_CODES.has(error.code ?? ""))
          this.#sim.failBy(`a leadership transfer by server ${leader.number}`, error);
      },
    );
    return { servers: [], end: nothing };
  }

  #stepDown(): ActiveFault {
    const leaders = this.#leaders();
    for (const { kv } of leaders) kv?.raft.stepDown();
    return { servers: leaders.map(({ number }) => number), end: nothing };
  }

  // ---- disks --------------------------------------------------------------------------------------------------------------

  #disk(fault: DiskFault): ActiveFault {
    const { disk, timing } = this.#sim.cluster.machine(fault.server);
    const { faults } = disk;
    const done = (end: () => void): ActiveFault => ({ servers: [fault.server], end });
    switch (fault.kind) {
      case "diskSlow":
        timing.factor = fault.factor;
        return done(() => void (timing.factor = 1));
      case "diskHung":
        timing.hungUntil = this.#sim.clock.now() + fault.forMs;
        return done(() => void (timing.hungUntil = 0));
      case "diskFull":
        faults.capacityBytes = 0;
        return done(() => void (faults.capacityBytes = Infinity));
      case "syncFails":
        faults.syncErrorRate = fault.rate;
        return done(() => void (faults.syncErrorRate = 0));
      case "writeFails":
        faults.writeErrorRate = fault.rate;
        return done(() => void (faults.writeErrorRate = 0));
      case "shortWrites":
        faults.shortWriteRate = fault.rate;
        return done(() => void (faults.shortWriteRate = 0));
    }
  }
}

function linksBetween(groups: readonly (readonly number[])[]): Link[] {
  const links: Link[] = [];
  for (const from of groups) {
    for (const to of groups) if (from !== to) for (const a of from) for (const b of to) links.push([a, b]);
  }
  return links;
}

function worse(conditions: LinkConditions, fault: NetworkFault): LinkConditions {
  const sum = (a: number): number => Math.min(0.9, a + fault.rate);
  const wider = (a: Range, b: Range): Range => [
    Math.min(a[RangeAt.min] || b[RangeAt.min], b[RangeAt.min]),
    Math.max(a[RangeAt.max], b[RangeAt.max]),
  ];
  switch (fault.kind) {
    case "loss":
      return { ...conditions, loss: sum(conditions.loss) };
    case "delay":
      return { ...conditions, slow: sum(conditions.slow), slowMs: wider(conditions.slowMs, fault.ms) };
    case "late":
      return { ...conditions, late: sum(conditions.late), lateMs: wider(conditions.lateMs, fault.ms) };
    case "duplicate":
      return {
        ...conditions,
        duplicate: sum(conditions.duplicate),
        duplicateMs: wider(conditions.duplicateMs, fault.ms),
      };
  }
}
