import type { ClientEnd } from "../../labrpc/index.js";
import type { Runtime } from "../../runtime/index.js";
import { LinkNetwork, type Host, type Link, type LinkConditions, type NetObserver } from "../net/index.js";
import { MessageRecorder, type RunRecorder } from "../record/index.js";
import { clientName, Machine, serverName, type Process, type Room } from "./machine.js";

/** Both ends of one direction between two servers. */
type Direction = readonly [from: number, to: number];

/** Servers, numbered from 0, and clients on one network. */
export class Cluster<M extends Machine = Machine> {
  readonly network: LinkNetwork;
  readonly machines: readonly M[];

  constructor(network: LinkNetwork, servers: number, makeMachine: (server: number) => M) {
    this.network = network;
    this.machines = Array.from({ length: servers }, (_, server) => makeMachine(server));
  }

  machine(server: number): M {
    return this.machines[server] as M;
  }

  link(from: number, to: number): Link {
    return this.network.link(serverName(from), serverName(to));
  }

  /** Nothing gets through in these directions, until each cut is healed. */
  cut(ways: readonly Direction[]): void {
    for (const [from, to] of ways) this.link(from, to).cut();
  }

  heal(ways: readonly Direction[]): void {
    for (const [from, to] of ways) this.link(from, to).heal();
  }

  /** @deprecated Use `linksOf`. */
  waysOf(server: number): Direction[] {
    return this.linksOf(server);
  }

  /** All directions between `server` and the others. */
  linksOf(server: number): Direction[] {
    return this.machines.flatMap(({ number }): Direction[] => {
      if (number === server) return [];
      return [
        [server, number],
        [number, server],
      ];
    });
  }

  client(client: number): Host {
    return this.network.host(clientName(client));
  }

  /** What a client calls the servers by, in their order. */
  clientEnds(client: number): ClientEnd[] {
    return this.machines.map(({ host }) => this.client(client).end(host.name));
  }

  /** Both directions between a client and a server. */
  clientLinks(client: number, server: number): Link[] {
    const { host } = this.machine(server);
    return [this.client(client).linkTo(host), host.linkTo(this.client(client))];
  }
}

export interface ClusterOptions {
  readonly servers: number;
  /** What messages meet. Default: a quiet network. */
  readonly conditions?: Partial<LinkConditions>;
  /** How long disks take. Default: no time. */
  readonly disk?: Room["disk"];
  /** How fast programs encode and decode messages. Default: it takes no time. */
  readonly processor?: Room["processor"];
  readonly observer?: NetObserver;
  /** Writes down every message, and how machines stop and start. */
  readonly recorder?: RunRecorder;
  /** What each server does whenever it starts: now, and after each crash, with what is on its disk then. */
  readonly run: (process: Process) => unknown;
}

/**
 * Starts a simulated cluster of any service. Its machines crash, lose power, sleep, and have clocks and disks that can be
 * disturbed; its links can be cut.
 */
export function startCluster(runtime: Runtime, options: ClusterOptions): Cluster {
  const { servers, conditions = {}, disk = {}, recorder, processor, run } = options;
  const { observer = recorder ? new MessageRecorder(recorder) : {} } = options;
  const network = new LinkNetwork(runtime, { conditions, observer });
  const room = { runtime, network, servers, disk, processor };
  const cluster = new Cluster(network, servers, (server) => new ProgramMachine(server, room, run, recorder));
  for (const machine of cluster.machines) machine.start();
  return cluster;
}

class ProgramMachine extends Machine {
  readonly #program: ClusterOptions["run"];
  readonly #recorder: RunRecorder | undefined;

  constructor(number: number, room: Room, program: ClusterOptions["run"], recorder: RunRecorder | undefined) {
    super(number, room);
    this.#program = program;
    this.#recorder = recorder;
  }

  protected override run(process: Process): void {
    this.#recorder?.start(this.number);
    this.#program(process);
  }

  override crash(power: boolean): void {
    if (this.isOn) this.#recorder?.crash(this.number, power ? "power lost" : "killed");
    super.crash(power);
  }

  override pause(): void {
    if (this.isOn && !this.isPaused) this.#recorder?.pause(this.number);
    super.pause();
  }

  override resume(): void {
    const wasPaused = this.isPaused;
    super.resume();
    if (wasPaused && !this.isPaused) this.#recorder?.resume(this.number);
  }
}
