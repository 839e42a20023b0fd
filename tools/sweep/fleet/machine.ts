// A machine of a fleet. It acts as a service manager for one `Service`, which is a node's configuration.

import { openFront } from "../../../etcd/index.js";
import { startNode, type KvNode } from "../../../server/internal.js";
import { Machine, type Process } from "../../../sim/internal.js";
import type { Logger } from "../../../transport/index.js";
import { chance, followLossAdvice, hasLossAdvice, type Invariant } from "../index.js";
import { hastenEarlySnapshots, memoryOfNode, SECRET, watchLimits, type NodeSettings } from "../nodes/index.js";
import { etcdPortOf } from "./programs/etcd-port.js";
import { directoryOf, nameOf, type Service } from "./inventory.js";

const RESTART_MS = 200;
const ETCD_PORT = 2379;
/** Matches the advice to a removed node, and captures the directory. */
const REJOIN_ADVICE = /remove (\S+) and start it with --join/;

export interface Secrets {
  readonly secret: string;
  readonly previousSecret?: string;
}

export interface FleetMachineContext extends Omit<ConstructorParameters<typeof Machine>[1], "processor"> {
  /** The settings that all nodes share. */
  readonly settings: NodeSettings;
  /** The true time, or undefined if the nodes have no wall clocks. */
  readonly timeOfDay: (() => number) | undefined;
  readonly heapsMib: readonly number[] | undefined;
  readonly loggerOf: (service: Service) => Logger | undefined;
  readonly note: (text: string) => void;
  readonly fail: (rule: Invariant, message: string) => void;
  /** Reports that a node has stopped, which may explain a failed command. */
  readonly onStop: () => void;
}

/**
 * A machine of the pool. It runs the operator's service, restarts it after a disk failure, and judges every other exit.
 */
export class FleetMachine extends Machine {
  /** The service that runs whenever the machine is on, or null if the operator has stopped it. */
  service: Service | null = null;
  /** The node of this boot, once it has started. */
  node: KvNode | null = null;
  /** The retired services whose data are still on the disk. */
  readonly retired: Service[] = [];
  wasUsed = false;
  readonly wallClock = { errorMs: 0 };
  /** The secrets in this machine's configuration. */
  secrets: Secrets = { secret: SECRET };
  #moveBack: (() => void) | undefined;
  readonly #context: FleetMachineContext;

  constructor(number: number, context: FleetMachineContext) {
    super(number, context);
    this.#context = context;
  }

  /** Stops whatever the machine runs, and starts this service. */
  install(service: Service): void {
    this.stop(false);
    this.service = service;
    this.wasUsed = true;
    this.start();
  }

  /**
   * Stops the service, so that the end of a fault does not start it again. With `power`, the machine is switched off.
   */
  stop(power: boolean): void {
    this.service = null;
    this.crash(power);
  }

  /** Moves the running node's directory away. `moveFilesBack` restores it, and so does a crash. */
  moveFilesAway(): void {
    this.#context.onStop();
    this.#moveBack = this.disk.moveAway(directoryOf(this.service as Service));
  }

  moveFilesBack(): void {
    if (this.#moveBack === undefined) return;
    this.#context.onStop();
    this.#moveBack();
    this.#moveBack = undefined;
  }

  override start(): void {
    if (this.service !== null) super.start();
  }

  override crash(power: boolean): void {
    if (this.isOn) this.#context.onStop();
    this.moveFilesBack();
    this.node = null;
    super.crash(power);
  }

  protected override run(process: Process): void {
    const service = this.service as Service;
    const isCurrent = (): boolean => this.boot === process.boot;
    const onError = (error: Error): void => {
      if (isCurrent()) this.#onError(service, error);
    };
    const { secrets } = this;
    const { timeOfDay } = this.#context;
    if (timeOfDay !== undefined) process.timeOfDay = () => timeOfDay() + this.wallClock.errorMs;
    this.#startNode(service, process).then((node) => {
      if (!isCurrent()) return;
      if (secrets !== this.secrets) node.reload(this.secrets);
      this.node = node;
      const { heapsMib, fail, settings } = this.#context;
      // An early snapshot shortens the next replay of the log. A run is too short for one unless it is hastened.
      if (settings.maxRaftState === undefined) hastenEarlySnapshots(node.groupOf("kv").kv);
      // Fails the run if the node keeps leading under size limits that its heap, or a majority's, cannot hold.
      watchLimits(node, heapsMib, process, (message) => fail("invariant", `in ${service.site.name}, ${message}`));
      node.on("error", onError);
      node.on("removed", ({ reason }) => {
        if (isCurrent()) this.#onRemoved(service, reason);
      });
    }, onError);
  }

  #startNode(service: Service, process: Process): Promise<KvNode> {
    const { site, address, settings } = service;
    const logger = this.#context.loggerOf(service);
    const hasEtcd = site.store.plan.programs.some(({ api }) => api === "etcd");
    return startNode({
      ...this.#context.settings,
      nodes: [address],
      // The steps that empty a disk give the node the present members first.
      isManaged: true,
      ...settings,
      myid: address.id,
      ...this.secrets,
      runtime: { ...process, ...memoryOfNode(this.#context.heapsMib, address.id) },
      disk: process.disk,
      sockets: process.sockets,
      ...(logger && { logger }),
      ...(hasEtcd && {
        etcdPort: ETCD_PORT,
        measure: false,
        openEtcdFront: (options) => openFront(options, etcdPortOf(process)),
      }),
    });
  }

  /**
   * Handles a node's exit with an error. An expected error leads to a restart. If the operator has removed files, the
   * error must advise a recovery, which is then followed. Any other exit is a violation.
   */
  #onError(service: Service, error: Error): void {
    const codes = [error, error.cause].map((each) => (each as { code?: string } | undefined)?.code);
    if (codes.includes("REMOVED")) return this.#onRemoved(service, error.message);
    this.#context.note(`${nameOf(service)} exits: ${error.message}`);
    // Only a retired node may give way to a restore. No copy may stop a member.
    if (codes.includes("CLUSTER_RESTORED") && !service.site.members.includes(service)) return this.stop(false);
    this.crash(false);
    if (codes.includes("DISK_FAILED") || codes.includes("DISK_FULL")) return this.#startSoon();
    // With `replaceLostData`, a node that has lost files gets its data from its peers at its next start.
    if (codes.includes("FILES_GONE") && service.settings.replaceLostData === true) return this.#startSoon();
    // Damage in data that a node has yet to apply stops it. The next start repairs that, as it does any damage.
    const [, causeCode] = codes;
    if (causeCode === "CORRUPT_LOG" && service.settings.replaceLostData === true) return this.#startSoon();
    if (service.mayBeOutdated && !service.hasLostData && codes.includes("DATA_LOST")) return this.#startSoon();
    if (!service.hasLostData) return this.#context.fail("noExit", `${nameOf(service)} has exited: ${error.message}`);
    if (!hasLossAdvice(error)) {
      return this.#context.fail(
        "adviceIsSafe",
        `${nameOf(service)} has lost data, and gives no way out: ${error.message}`,
      );
    }
    followLossAdvice(this.disk, error);
    service.settings = { ...service.settings, replaceLostData: true };
    this.#startSoon();
  }

  /**
   * Handles the exit of a removed node. Half of these nodes are wiped and restarted with `join`, as the exit message
   * advises. The rest keep their data.
   */
  #onRemoved(service: Service, reason: string): void {
    this.#context.note(`${nameOf(service)} exits: ${reason}`);
    if (!service.isRemoved) return this.#context.fail("noExit", `${nameOf(service)} has exited: ${reason}`);
    this.stop(false);
    const [, directory] = REJOIN_ADVICE.exec(reason) ?? [];
    if (directory !== directoryOf(service)) {
      return this.#context.fail("adviceIsSafe", `${nameOf(service)} does not name its own directory: ${reason}`);
    }
    const { address, site } = service;
    const member = site.nodes.find(({ id, host }) => id !== address.id && host !== address.host);
    if (member === undefined || !chance(this.runtime.random, 0.5)) return;
    this.disk.lose(directory);
    service.settings = { ...service.settings, join: true, replaceLostData: false, nodes: [address, member] };
    this.install(service);
  }

  #startSoon(): void {
    const { boot } = this;
    this.runtime.clock.setTimeout(() => {
      if (this.boot === boot) this.start();
    }, RESTART_MS);
  }
}
