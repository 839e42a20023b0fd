// The nemesis, as in Jepsen: the fault scheduler of a simulated run. It takes the faults from the plan, and reports
// them to the hub.

import { HookWatch } from "./hooks.js";
import { crash, Injector, NO_FAULT, type ActiveFault, type FaultOf, type Targets } from "./injector.js";
import type { KvMachine } from "./machine.js";
import type { Fault } from "../plan/faults.js";
import type { SimulatedCluster } from "./simulated-cluster.js";

const NOTICE_LOSS_MS = 100;

const nothing = (): void => {};

/** The error codes with which a leadership transfer may legitimately fail. */
const TRANSFER_CODES = new Set(["NOT_LEADER", "TRANSFER_FAILED", "TIMEOUT", "KILLED"]);

/** Injects the plan's faults at their scheduled times, and heals them. */
export class Nemesis {
  readonly #sim: SimulatedCluster;
  readonly #injector: Injector;
  readonly #targets: Targets;
  readonly #hooks: HookWatch;
  readonly #active = new Map<number, { readonly fault: Fault; readonly end: () => void }>();
  #isOver = false;
  /** The number of faults injected beyond the plan's. They are numbered after those. */
  #extra = 0;

  constructor(sim: SimulatedCluster) {
    const { clock, cluster, hub, plan } = sim;
    this.#sim = sim;
    this.#injector = new Injector(cluster.network, clock, plan.network);
    this.#targets = {
      machines: cluster.machines,
      leader: () => sim.leader(),
      clientLinks: (client, { number }) => (client < plan.clients.length ? cluster.clientLinks(client, number) : []),
      onClockChanged: (machine, jumpMs) =>
        hub.emit("clockChanged", { server: machine.number, rate: machine.clock.rate, jumpMs }),
    };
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

  #onHook(number: number, fault: FaultOf<"hook">, machine: KvMachine): void {
    if (this.#isOver || this.#active.has(number)) return;
    this.#injected(
      number,
      fault,
      crash([machine], () => machine.crash(fault.power, fault.hook)),
    );
  }

  #apply(fault: Exclude<Fault, FaultOf<"hook">>): ActiveFault {
    switch (fault.kind) {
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
        return this.#injector.inject(fault, this.#targets);
    }
  }

  #lose({ server, what, forMs }: FaultOf<"lost">): ActiveFault {
    const { cluster, operator, program } = this.#sim;
    const machine = cluster.machine(server);
    // Whole nodes can recover while a majority has all its files, regardless of which other nodes are being replaced.
    const others = cluster.machines.filter((other) => other !== machine && other.isIntactMember);
    if (program !== null && others.length <= cluster.machines.length / 2) return NO_FAULT;
    // The server has time to notice its loss before it gets a new disk.
    if (operator?.permitLoss(machine, forMs + NOTICE_LOSS_MS) === false) return NO_FAULT;
    const injected = crash([machine], () => machine.crash(false));
    machine.loseFiles(what);
    return injected;
  }

  #transfer({ forMs, server }: FaultOf<"transfer">): ActiveFault {
    const leader = this.#sim.leader();
    const raft = leader?.kv?.raft;
    if (leader === null || raft === undefined) return NO_FAULT;
    const { term, members } = raft.status();
    if (server !== null && !members.includes(server)) return NO_FAULT;
    const { boot } = leader;
    // The transfer may succeed or fail, but it must report its outcome truthfully.
    raft.transferLeadership(server ?? undefined, forMs > 0 ? { timeoutMs: forMs } : {}).then(
      () => {
        const now = raft.getState();
        if (leader.boot !== boot || server === leader.number || !now.isLeader || now.term !== term) return;
        this.#sim.fail("errorFate", `server ${leader.number} has transferred leadership, but still leads term ${term}`);
      },
      (error: { code?: string }) => {
        if (!TRANSFER_CODES.has(error.code ?? "")) {
          this.#sim.failBy(`a leadership transfer by server ${leader.number}`, error);
        }
      },
    );
    return NO_FAULT;
  }

  #stepDown(): ActiveFault {
    const leader = this.#sim.leader();
    leader?.kv?.raft.stepDown();
    return leader === null ? NO_FAULT : { servers: [leader.number], end: nothing };
  }
}
