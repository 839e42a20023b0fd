// Turns a fault's description (plan/faults.ts) into its effect on a simulated network and its machines, and returns the
// function that heals it. The callers, `Nemesis` and fleet/faults.ts, decide when.

import type { Clock } from "../../../runtime/index.js";
import type { Link as NetLink, LinkConditions, LinkNetwork, Machine } from "../../../sim/internal.js";
import type { Fault } from "../plan/faults.js";
import { RangeAt, type Link, type Range } from "../plan/shape.js";

/** The disk's rate that each kind of fault sets. */
const RATES = { syncFails: "syncErrorRate", writeFails: "writeErrorRate", shortWrites: "shortWriteRate" } as const;

export type FaultOf<K extends Fault["kind"]> = Extract<Fault, { kind: K }>;
type NetworkFault = FaultOf<"loss" | "delay" | "late" | "duplicate">;
type DiskFault = FaultOf<"diskSlow" | "diskHung" | "diskFull" | "syncFails" | "writeFails" | "shortWrites">;
/** The faults that need no knowledge of the program that the machines run. */
export type MachineFault = Exclude<Fault, FaultOf<"hook" | "lost" | "transfer" | "stepDown" | "snapshot">>;

/** Matches the methods that carry entries or snapshots, on both engines. */
const APPENDS = /\.(AppendEntries|InstallSnapshot|Accept|Learn)/;

/** An injected fault: the function that heals it, and the machines that it affects. */
export interface ActiveFault {
  readonly servers: readonly number[];
  readonly end: () => void;
}

export const NO_FAULT: ActiveFault = { servers: [], end: () => {} };

/** The machines and clients to which the numbers in a fault refer. */
export interface Targets {
  /** The machines, by server number. */
  readonly machines: readonly Machine[];
  leader(): Machine | null;
  /** Returns the links between a client and a machine, or none if there is no such client. */
  clientLinks(client: number, machine: Machine): NetLink[];
  onClockChanged?(machine: Machine, jumpMs: number): void;
}

/** Injects faults into a network, and into the processes, clocks and disks of its machines. */
export class Injector {
  readonly #network: LinkNetwork;
  readonly #clock: Clock;
  readonly #usual: LinkConditions;
  readonly #networkFaults: NetworkFault[] = [];

  /** `usual` are the network's conditions without a fault. */
  constructor(network: LinkNetwork, clock: Clock, usual: LinkConditions) {
    this.#network = network;
    this.#clock = clock;
    this.#usual = usual;
  }

  inject(fault: MachineFault, targets: Targets): ActiveFault {
    const machineOf = (server: number): Machine => targets.machines[server] as Machine;
    const leaders = (): Machine[] => [targets.leader() ?? []].flat();
    switch (fault.kind) {
      case "loss":
      case "delay":
      case "late":
      case "duplicate":
        return this.#worsen(fault);
      case "partition":
        return cut([...linksOf(linksBetween(fault.groups), targets), ...sidesOf(fault, targets)]);
      case "cut":
        return cut(linksOf(fault.links, targets));
      case "isolateLeader":
        return isolateLeader(fault, targets);
      case "flap":
        return this.#flap(linksOf(fault.links, targets), fault.periodMs);
      case "appendsHeld":
        return holdAppends(machineOf(fault.server), this.#clock.now() + fault.forMs);
      case "crash":
        return crash(fault.servers.map(machineOf), (machine) => machine.crash(fault.power));
      case "crashLeader":
        return crash(leaders(), (machine) => machine.crash(fault.power));
      case "pause":
        return pause([machineOf(fault.server)]);
      case "pauseLeader":
        return pause(leaders());
      case "clockRate":
        return changeClock(machineOf(fault.server), fault.rate, 0, targets);
      case "clockJump":
        return changeClock(machineOf(fault.server), 1, fault.byMs, targets);
      default:
        return this.#disk(machineOf(fault.server), fault);
    }
  }

  #worsen(fault: NetworkFault): ActiveFault {
    const update = (): void => void (this.#network.conditions = this.#networkFaults.reduce(worse, this.#usual));
    this.#networkFaults.push(fault);
    update();
    const end = (): void => {
      const at = this.#networkFaults.indexOf(fault);
      if (at >= 0) this.#networkFaults.splice(at, 1);
      update();
    };
    return { servers: [], end };
  }

  #flap(links: readonly NetLink[], periodMs: number): ActiveFault {
    const clock = this.#clock;
    let current: ActiveFault | null = null;
    const turn = (): void => {
      current?.end();
      current = current === null ? cut(links) : null;
      timer = clock.setTimeout(turn, periodMs);
    };
    let timer = clock.setTimeout(turn, 0);
    const end = (): void => {
      clock.clearTimeout(timer);
      current?.end();
    };
    return { servers: [], end };
  }

  #disk({ disk, timing, number }: Machine, fault: DiskFault): ActiveFault {
    const { faults } = disk;
    const done = (end: () => void): ActiveFault => ({ servers: [number], end });
    switch (fault.kind) {
      case "diskSlow":
        timing.factor = fault.factor;
        return done(() => (timing.factor = 1));
      case "diskHung":
        timing.hungUntil = this.#clock.now() + fault.forMs;
        return done(() => (timing.hungUntil = 0));
      case "diskFull":
        faults.capacityBytes = 0;
        return done(() => (faults.capacityBytes = Infinity));
      case "syncFails":
      case "writeFails":
      case "shortWrites":
        faults[RATES[fault.kind]] = fault.rate;
        return done(() => (faults[RATES[fault.kind]] = 0));
    }
  }
}

/** Stops the machines that are on. Healing starts those that nothing else has started meanwhile. */
export function crash<M extends Machine>(machines: readonly M[], stop: (machine: M) => void): ActiveFault {
  const struck = machines.filter((machine) => machine.isOn);
  const boots = struck.map((machine) => {
    stop(machine);
    return machine.boot;
  });
  const end = (): void => {
    for (const [i, machine] of struck.entries()) if (machine.boot === boots[i]) machine.start();
  };
  return { servers: struck.map(({ number }) => number), end };
}

function holdAppends({ host, number }: Machine, untilMs: number): ActiveFault {
  const hold = (host.hold = { methods: APPENDS, untilMs });
  const end = (): void => {
    if (host.hold === hold) host.hold = null;
  };
  return { servers: [number], end };
}

function pause(machines: readonly Machine[]): ActiveFault {
  for (const machine of machines) machine.pause();
  const end = (): void => {
    for (const machine of machines) machine.resume();
  };
  return { servers: machines.map(({ number }) => number), end };
}

function changeClock(machine: Machine, rate: number, jumpMs: number, targets: Targets): ActiveFault {
  const { clock } = machine;
  clock.change(rate === 1 ? clock.rate : rate, jumpMs);
  targets.onClockChanged?.(machine, jumpMs);
  const end = (): void => {
    if (rate === 1) return;
    clock.change(1, 0);
    targets.onClockChanged?.(machine, 0);
  };
  return { servers: [machine.number], end };
}

function cut(links: readonly NetLink[], servers: readonly number[] = []): ActiveFault {
  for (const link of links) link.cut();
  const end = (): void => {
    for (const link of links) link.heal();
  };
  return { servers, end };
}

function isolateLeader({ way, clients }: FaultOf<"isolateLeader">, targets: Targets): ActiveFault {
  const leader = targets.leader();
  if (leader === null) return NO_FAULT;
  const others = targets.machines.filter((machine) => machine !== leader);
  const outgoing = way === "in" ? [] : others.map(({ host }) => leader.host.linkTo(host));
  const incoming = way === "out" ? [] : others.map(({ host }) => host.linkTo(leader.host));
  const ofClients = clients.flatMap((client) => targets.clientLinks(client, leader));
  return cut([...outgoing, ...incoming, ...ofClients], [leader.number]);
}

/** Returns the links between each client and the servers outside its side of the partition. */
function sidesOf({ groups, clients }: FaultOf<"partition">, targets: Targets): NetLink[] {
  return clients.flatMap((side, client) => {
    // `side` is an index into `groups`. A negative one means that the client reaches all servers.
    const away = side < 0 ? [] : groups.filter((_, i) => i !== side).flat();
    return away.flatMap((server) => targets.clientLinks(client, targets.machines[server] as Machine));
  });
}

function linksOf(links: readonly Link[], { machines }: Targets): NetLink[] {
  return links.flatMap(([from, to]) => {
    const { host: sender } = machines[from] as Machine;
    const { host: receiver } = machines[to] as Machine;
    return sender === receiver ? [] : sender.linkTo(receiver);
  });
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
