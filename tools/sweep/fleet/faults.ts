// Injects the faults that strike during a step of a fleet's operator.

import type { Random } from "../../../runtime/index.js";
import type { Host } from "../../../sim/internal.js";
import { describeFault, Injector, pick, shuffled, type ActiveFault, type Fault } from "../index.js";
import type { FaultKind, Targets } from "../index.js";
import type { Feature } from "./features.js";
import type { Fleet } from "./fleet.js";
import type { Service, Site } from "./inventory.js";
import type { FleetMachine } from "./machine.js";
import { FAULT_SERVERS } from "./plan.js";

const ignore = (): void => {};

const KINDS_OF_FEATURES: readonly (readonly [Feature, readonly FaultKind[]])[] = [
  ["crash", ["crash", "crashLeader"]],
  ["network", ["loss", "partition", "cut", "isolateLeader", "flap", "appendsHeld"]],
  ["disk", ["diskHung", "diskFull", "syncFails", "writeFails"]],
];

/** Injects the faults of the operator's steps. */
export class StepFaults {
  /** How often each kind was injected, as `fault.KIND`. */
  readonly counts: Record<string, number> = {};
  readonly #fleet: Fleet;
  readonly #injector: Injector;
  readonly #clientsOf: (site: Site) => readonly Host[];

  /** `clientsOf` returns the machines of the programs that use a cluster. */
  constructor(fleet: Fleet, clientsOf: (site: Site) => readonly Host[]) {
    this.#fleet = fleet;
    this.#injector = new Injector(fleet.network, fleet.clock, fleet.plan.network);
    this.#clientsOf = clientsOf;
  }

  /** Schedules a step's faults. Each hits the cluster that `siteOf` returns then, and ends by itself. */
  schedule(faults: readonly Fault[], random: Random, siteOf: () => Site): void {
    const fleet = this.#fleet;
    const { clock } = fleet;
    for (const fault of faults) {
      fleet.calmAtMs = Math.max(fleet.calmAtMs, clock.now() + fault.atMs + fault.forMs);
      clock.setTimeout(() => clock.setTimeout(this.inject(fault, random, siteOf()).end, fault.forMs), fault.atMs);
    }
  }

  /** Injects a fault into a cluster, including the nodes that wait to join it. It lasts until the caller ends it. */
  inject(fault: Fault, random: Random, site: Site): Pick<ActiveFault, "end"> {
    const { clock, pool, operatorHost } = this.#fleet;
    const services = [...site.members, ...site.joiners];
    const own = services.map((service) => pool.machineOf(service));
    if (own.length === 0) return { end: ignore };
    // A cluster has any number of machines, so the fault's server numbers wrap around.
    const order = shuffled(random, own.length);
    const machines = Array.from(
      { length: FAULT_SERVERS },
      (_, i) => own[order[i % own.length] as number] as FleetMachine,
    );
    const group = pick(random, ["kv", "users"]);
    const clients = [...this.#clientsOf(site), operatorHost];
    const targets: Targets = {
      machines,
      leader: () => own.find(({ node }) => node !== null && node.leaderOf(group) === node.id) ?? null,
      clientLinks: (client, { host }) => {
        const other = clients[client];
        return other === undefined ? [] : [other.linkTo(host), host.linkTo(other)];
      },
    };
    const legend = machines.map(({ host }, i) => `S${i} is ${host.name}`).join(", ");
    this.#fleet.note(`fault in ${site.name} for ${fault.forMs} ms: ${describeFault(fault, [])} (${legend})`);
    this.counts[`fault.${fault.kind}`] = (this.counts[`fault.${fault.kind}`] ?? 0) + 1;
    for (const [feature, kinds] of KINDS_OF_FEATURES) if (kinds.includes(fault.kind)) site.store.features.add(feature);
    const active = this.#apply(fault, targets, machines, group);
    if (fault.kind !== "diskFull") return active;
    const { machine } = services[own.indexOf(machines[fault.server] as FleetMachine)] as Service;
    site.fullUntilMs.set(machine, Infinity);
    return {
      end: () => {
        active.end();
        site.fullUntilMs.set(machine, clock.now());
      },
    };
  }

  #apply(fault: Fault, targets: Targets, machines: readonly FleetMachine[], group: string): Pick<ActiveFault, "end"> {
    switch (fault.kind) {
      case "snapshot":
        machines[fault.server]?.node?.snapshot(group).catch(ignore);
        return { end: ignore };
      case "transfer":
        (targets.leader() as FleetMachine | null)?.node?.transferLeadership(group).catch(ignore);
        return { end: ignore };
      // A fleet's plan has none of these three kinds.
      case "hook":
      case "lost":
      case "stepDown":
        return { end: ignore };
      default:
        return this.#injector.inject(fault, targets);
    }
  }
}
