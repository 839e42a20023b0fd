// Puts an image on simulated machines, and runs the current code on them.

import { dirname, posix } from "node:path";

import { forkRandom, type Disk, type Runtime, type Sockets } from "../../runtime/index.js";
import { connect, openStore, PaxosNode, restore, startNode } from "../../server/index.js";
import type { ClientOptions, KvClient, KvNode, Logger, NodeStatus, Store } from "../../server/index.js";
import { CLUSTER_VERSION } from "../../service/versions.js";
import { simulate, SimDisk } from "../../sim/index.js";
import { LinkNetwork, Machine, serverName, socketsOf, type Process } from "../../sim/internal.js";
import { SEED } from "../harness/runner/depth.js";
import { filesOf } from "../harness/sim/restores.js";
import { SECRET, storedFile, type Image, type StoredNode } from "./fixture.js";
import { ItemList } from "./item-list.js";
import type { Target } from "./raw-commands.js";

export const DATA_DIR = "/data";
/** The time between the recording and the start of the current code. */
const DOWNTIME_MS = 60_000;
const POLL_MS = 20;

/** A machine that runs the program of an image. */
export class StoredMachine extends Machine {
  readonly stored: StoredNode;
  /** What this boot runs, once it has started. */
  running: KvNode | PaxosNode | Store | undefined;
  /** The state machines of this boot, by the names of their groups. */
  lists: Record<string, ItemList> = {};
  /** Options that override the stored ones from the next start on. */
  options: StoredNode["options"] = {};
  readonly #world: StoredWorld;

  constructor(world: StoredWorld, number: number, stored: StoredNode) {
    super(number, { runtime: world.runtime, network: world.network, servers: 0 });
    this.#world = world;
    this.stored = stored;
  }

  get node(): KvNode {
    return this.running as KvNode;
  }

  /** Whether all groups are at the newest cluster version. A store does not tell, and serves as soon as it is open. */
  get isUpgraded(): boolean {
    if (this.running === undefined || !("status" in this.running)) return this.running !== undefined;
    const { groups, clusterVersion }: NodeStatus = this.running.status();
    return [{ clusterVersion }, ...Object.values(groups)].every((each) => each.clusterVersion === CLUSTER_VERSION);
  }

  override crash(power: boolean): void {
    this.running = undefined;
    super.crash(power);
  }

  protected override run(process: Process): void {
    this.#open(process).then((running) => (this.running = running), this.#world.fail);
  }

  async #open(process: Process): Promise<KvNode | PaxosNode | Store> {
    const { image, logger, fail } = this.#world;
    const names = Object.keys(image.answers.items ?? {});
    this.lists = Object.fromEntries(names.map((name) => [name, new ItemList()]));
    const options = { ...this.stored.options, ...this.options, dataDir: DATA_DIR };
    const runtime = this.#world.withTimeOfDay(process);
    const host = { runtime, disk: process.disk, logger };
    if (image.program === "openStore") return openStore({ ...options, ...host });

    const sockets = this.#world.byPort(process.sockets);
    if (image.program === "PaxosNode") {
      const { engine, ...config } = options;
      const groups = { 1: (bytes: Uint8Array) => this.lists[1]!.apply(bytes), 2: this.lists[2]!.inOnePiece() };
      const node = new PaxosNode(config, { engine, groups, ...host, sockets }).on("failure", fail);
      await node.start();
      return node;
    }
    const stateMachines = Object.fromEntries(names.map((name) => [name, this.lists[name]!.inChunks()]));
    return (await startNode({ ...options, stateMachines, ...host, sockets })).on("error", fail);
  }
}

/** The machines of an image, and their network. */
export class StoredWorld {
  readonly runtime: Runtime;
  readonly image: Image;
  readonly network: LinkNetwork;
  readonly machines: readonly StoredMachine[];
  /** The warnings and errors that the nodes have logged. */
  readonly warnings: string[] = [];
  readonly logger: Logger;
  /** Ends the simulation with this error. */
  readonly fail: (error: unknown) => void;
  #clients = 0;

  private constructor(runtime: Runtime, image: Image, fail: (error: unknown) => void) {
    this.runtime = runtime;
    this.image = image;
    this.fail = fail;
    this.network = new LinkNetwork(runtime, {});
    this.machines = image.clusters.flat().map((stored, number) => new StoredMachine(this, number, stored));
    const warn = (_: object, text: string): void => void this.warnings.push(text);
    this.logger = { debug() {}, info() {}, warn, error: warn };
  }

  /** Runs `tell` in virtual time, with the files of the image on machines that are still off. */
  static run<T>(image: Image, tell: (world: StoredWorld) => Promise<T>, seed = SEED): Promise<T> {
    return simulate({ seed, limitMs: 300_000 }, (runtime) => {
      return new Promise<T>((resolve, reject) => {
        const world = new StoredWorld(runtime, image, reject);
        world
          .#loadFiles()
          .then(() => tell(world))
          .then(resolve, reject);
      });
    });
  }

  /** The machines of the first cluster, which clients ask first. */
  get home(): readonly StoredMachine[] {
    return this.machines.slice(0, this.image.clusters[0]!.length);
  }

  /** Starts these machines, and resolves once their programs run. */
  async start(machines = this.machines): Promise<void> {
    for (const machine of machines) machine.start();
    await this.until(() => machines.every(({ running }) => running !== undefined));
  }

  untilUpgraded(): Promise<void> {
    return this.until(() => this.machines.every(({ isUpgraded }) => isUpgraded));
  }

  async until(condition: () => boolean | Promise<boolean>): Promise<void> {
    while (!(await condition())) await this.runtime.clock.sleep(POLL_MS);
  }

  /** Returns the first cluster as a client on a new machine reaches it. */
  target(): Target {
    const name = `client ${this.#clients++}`;
    const runtime = this.withTimeOfDay({ clock: this.runtime.clock, random: forkRandom(this.runtime.random, name) });
    const nodes = this.home.map(({ stored }) => stored.address);
    return { nodes, runtime, sockets: this.byPort(socketsOf(this.network.host(name))) };
  }

  connect(options: Partial<ClientOptions> = {}): KvClient {
    return connect({ secret: SECRET, ...this.target(), ...options });
  }

  withTimeOfDay<R extends Runtime>(runtime: R): R {
    return { ...runtime, timeOfDay: () => Math.floor(this.image.timeOfDayMs + DOWNTIME_MS + this.runtime.clock.now()) };
  }

  /** All nodes were recorded on one host, so a port stands for a machine. */
  byPort(sockets: Sockets): Sockets {
    const numberOf = (port: number): number => this.machines.findIndex(({ stored }) => stored.address.port === port);
    return {
      connect: ({ port }) => sockets.connect({ host: serverName(numberOf(port)), port }),
      makeListener: () => sockets.makeListener(),
    };
  }

  async #loadFiles(): Promise<void> {
    const { backup } = this.image;
    const restored = backup && (await this.#restore(backup));
    for (const [i, machine] of this.machines.entries()) {
      await putFiles(machine.disk.mount(), restored?.[i] ?? machine.stored.files);
    }
  }

  /** Resolves to the files of each machine. */
  async #restore(backup: Uint8Array): Promise<StoredNode["files"][]> {
    const [nodes, west] = this.image.clusters.map((cluster) => cluster.map(({ address }) => address));
    const disk = new SimDisk(this.runtime).mount();
    const { runtime } = this.target();
    const report = await restore([backup], {
      dataDir: "/restored",
      nodes,
      shardGroups: west && { west },
      runtime,
      disk,
    });
    const directories = [report, ...(report.shardClusters ?? [])].flatMap((cluster) => cluster.nodes);
    const read = async ({ directory }: { directory: string }) => {
      const named = async (path: string) => [
        posix.relative(dirname(directory), path),
        storedFile(await disk.read(path)),
      ];
      return Object.fromEntries(await Promise.all((await filesOf(disk, directory)).map(named)));
    };
    return Promise.all(directories.map(read));
  }
}

export async function putFiles(disk: Disk, files: StoredNode["files"]): Promise<void> {
  for (const [name, { bytes, size }] of Object.entries(files)) {
    const path = posix.join(DATA_DIR, name);
    await disk.makeDirectory(dirname(path));
    const file = await disk.open(path, "create");
    // The disk keeps the array that it gets, if that is a Buffer.
    await file.write(new Uint8Array(bytes), 0);
    await file.truncate(size);
    await file.sync();
    await file.close();
    await disk.syncDirectory(dirname(path));
  }
}
