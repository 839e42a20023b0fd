// Hands out and takes back the machines of a fleet.

import type { Random } from "../../../runtime/index.js";
import { chance, pick } from "../index.js";
import type { Service, Site } from "./inventory.js";
import type { FleetMachine } from "./machine.js";

const PORT = 7000;

/**
 * The machines that all clusters share. Every node listens on the same port, so a reused machine has a reused address.
 */
export class Pool {
  readonly machines: readonly FleetMachine[];
  /**
   * The machines that no cluster needs, the most recently returned one last. They may still run a retired node, or a
   * trial restore of a backup.
   */
  readonly free: FleetMachine[];
  #directories = 0;

  constructor(machines: readonly FleetMachine[]) {
    this.machines = machines;
    this.free = [...machines];
  }

  /** Takes a machine, most often the one that was returned last, and stops whatever it still runs. */
  take(random: Random, wanted?: FleetMachine): FleetMachine {
    const last = chance(random, 0.6) ? this.free.at(-1) : undefined;
    const machine = wanted ?? last ?? pick(random, this.free);
    this.free.splice(this.free.indexOf(machine), 1);
    machine.stop(false);
    return machine;
  }

  machineOf({ machine }: Service): FleetMachine {
    return this.machines[machine.number] as FleetMachine;
  }

  /** Returns the name of a data directory that no node has used. */
  makeDataDir(): string {
    return `/data-${++this.#directories}`;
  }

  /** Returns a service with an empty data directory. It is not installed yet. */
  makeService(site: Site, id: number, machine: FleetMachine): Service {
    if (machine.wasUsed) site.store.features.add("reusedMachine");
    if (site.former.some((address) => address.id === id)) site.store.features.add("reusedId");
    return {
      site,
      machine,
      address: { id, host: machine.host.name, port: PORT },
      settings: { dataDir: this.makeDataDir() },
      isVoter: true,
      isRemoved: false,
      hasLostData: false,
    };
  }

  /** Starts or restarts a service on its machine. */
  start(service: Service): void {
    this.machineOf(service).install(service);
  }

  stop(service: Service, power: boolean): void {
    this.machineOf(service).stop(power);
  }

  /** Returns the machine of a node that its cluster no longer needs. The node keeps running, unless it was stopped. */
  retire(service: Service): void {
    const machine = this.machineOf(service);
    const { members, former } = service.site;
    members.splice(members.indexOf(service), 1);
    former.push(service.address);
    machine.retired.push(service);
    this.free.push(machine);
  }
}
