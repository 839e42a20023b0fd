import type { Link } from "../sim/internal.js";
import type { Member } from "./machines.js";

type Sides = readonly (readonly Member[])[];

interface Partition {
  readonly sides: Sides;
  /** Whether the programs that no side names reach only the servers that no side names. Otherwise they reach all. */
  readonly bindsPrograms: boolean;
  readonly onHeal: () => void;
}

/** The partitions in effect. They may overlap, and each heals only its own cuts. */
export class Partitions {
  readonly #servers: readonly Member[];
  readonly #programs: Member[] = [];
  readonly #cuts = new Map<Partition, Link[]>();

  constructor(servers: readonly Member[]) {
    this.#servers = servers;
  }

  /** A program that starts during a partition belongs to the unnamed rest. */
  addProgram(program: Member): void {
    this.#programs.push(program);
    for (const partition of this.#cuts.keys()) if (partition.bindsPrograms) this.#separate(partition, program);
  }

  /** Returns a function that heals the partition. */
  begin(partition: Partition): () => void {
    this.#cuts.set(partition, []);
    const programs = partition.bindsPrograms ? this.#programs : [];
    for (const member of new Set([...this.#servers, ...programs, ...partition.sides.flat()])) {
      this.#separate(partition, member);
    }
    return () => this.#heal(partition);
  }

  healAll(): void {
    for (const partition of this.#cuts.keys()) this.#heal(partition);
  }

  /** Cuts the links between a member and the servers on other sides. Clients have no links to each other. */
  #separate(partition: Partition, member: Member): void {
    const sideOf = (each: Member): number => partition.sides.findIndex((side) => side.includes(each));
    for (const server of this.#servers) {
      if (sideOf(server) === sideOf(member)) continue;
      for (const link of [member.host.linkTo(server.host), server.host.linkTo(member.host)]) {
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
