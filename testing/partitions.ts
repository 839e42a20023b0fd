// The network partitions of a `simulateStore` run, for `cluster.partition` and `cluster.chaos`. A partition lists its
// sides, each a set of servers, programs or Clerks, and cuts the links between different sides.

import type { Link } from "../sim/internal.js";
import type { Member, Program } from "./machines.js";

type Sides = readonly (readonly Member[])[];

interface Partition {
  readonly sides: Sides;
  /**
   * The servers that no side names form one more side, the rest. If true, the unnamed programs are on that side too.
   * Otherwise they reach all servers.
   */
  readonly restIncludesPrograms: boolean;
  readonly onHeal: () => void;
}

/** The partitions in effect. They may overlap, and each heals only its own cuts. */
export class Partitions {
  readonly #servers: readonly Member[];
  readonly #programs: Program[] = [];
  readonly #cuts = new Map<Partition, Link[]>();

  constructor(servers: readonly Member[]) {
    this.#servers = servers;
  }

  /** A program that starts during a partition belongs to the unnamed rest. */
  addProgram(program: Program): void {
    for (const partition of this.#cuts.keys()) {
      if (partition.restIncludesPrograms) this.#separate(partition, program, this.#servers);
      this.#separate(partition, program, program.isService ? this.#programs : this.#services());
    }
    this.#programs.push(program);
  }

  /** Returns a function that heals the partition. */
  begin(partition: Partition): () => void {
    this.#cuts.set(partition, []);
    const programs = partition.restIncludesPrograms ? this.#programs : [];
    for (const member of new Set([...this.#servers, ...programs, ...partition.sides.flat()])) {
      this.#separate(partition, member, this.#servers);
    }
    for (const service of this.#services()) this.#separate(partition, service, this.#programs);
    return () => this.#heal(partition);
  }

  healAll(): void {
    for (const partition of this.#cuts.keys()) this.#heal(partition);
  }

  /** Returns the programs that `cluster.run` has started. Only they accept connections from other programs. */
  #services(): Program[] {
    return this.#programs.filter(({ isService }) => isService);
  }

  /** Cuts the links between a member and those of its peers that are on other sides. */
  #separate(partition: Partition, member: Member, peers: readonly Member[]): void {
    const sideOf = (each: Member): number => partition.sides.findIndex((side) => side.includes(each));
    for (const peer of peers) {
      if (sideOf(peer) === sideOf(member)) continue;
      for (const link of [member.host.linkTo(peer.host), peer.host.linkTo(member.host)]) {
        link.cut();
        this.#cuts.get(partition)?.push(link);
      }
    }
  }

  #heal(partition: Partition): void {
    for (const link of this.#cuts.get(partition) ?? []) link.heal();
    if (this.#cuts.delete(partition)) partition.onHeal();
  }
}

export function describePartition(sides: Sides): string {
  const lists = sides.map((side) => `[${side.map(({ name }) => name).join(", ")}]`);
  return `a partition cuts off ${lists.join(" and ")}`;
}
