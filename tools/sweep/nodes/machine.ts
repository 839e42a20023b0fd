import { startNode, type KvNode, type NodeAddress, type NodeOptions } from "../../../server/internal.js";
import { Machine, type Process } from "../../../sim/internal.js";
import { SECRET } from "./addresses.js";

/**
 * The node options other than those that the machine provides. By default `nodes` are the nodes that begin the cluster,
 * and `myid` is the machine's. With `allowUnauthenticated` the node has no secret.
 */
export type NodeSettings = Partial<Omit<NodeOptions, "runtime" | "disk" | "sockets">>;

/** A group that stopped because of an error. */
export interface NodeFailure {
  readonly id: number;
  readonly group: string;
  readonly error: Error;
}

/** The parts of a cluster that its machines share. */
export interface NodeContext extends Omit<ConstructorParameters<typeof Machine>[1], "servers"> {
  /** The addresses of all machines. */
  readonly addresses: readonly NodeAddress[];
  /** The nodes that begin the cluster. */
  readonly founders: readonly NodeAddress[];
  readonly failures: NodeFailure[];
}

/** A machine that runs a node through the production `startNode`, on a simulated clock, disk and network. */
export class NodeMachine extends Machine {
  readonly id: number;
  /** The settings that apply from the next start on. */
  settings: NodeSettings;
  /** The size of the heap from the next start on. Default: no limit. */
  heapBytes: number | undefined;
  /** The node of this boot, once it has started. */
  node: KvNode | null = null;
  readonly #context: NodeContext;
  #starting: Promise<KvNode> | null = null;

  constructor(number: number, context: NodeContext, settings: NodeSettings) {
    super(number, { ...context, servers: context.addresses.length });
    this.#context = context;
    this.id = (context.addresses[number] as NodeAddress).id;
    this.settings = settings;
  }

  /** Starts the machine, and waits for its node. @throws what `startNode` throws; the machine is off then */
  async startNode(): Promise<KvNode> {
    this.start();
    const { boot } = this;
    try {
      return await (this.#starting as Promise<KvNode>);
    } catch (error) {
      if (this.boot === boot) this.crash(false);
      throw error;
    }
  }

  protected override run(process: Process): void {
    this.#starting = this.#run(process);
  }

  async #run(process: Process): Promise<KvNode> {
    const { founders: nodes, failures } = this.#context;
    const { disk, sockets } = process;
    const secret = this.settings.allowUnauthenticated ? {} : { secret: SECRET };
    const { heapBytes } = this;
    const runtime = heapBytes === undefined ? process : Object.assign(process, { heapBytes });
    const own = { runtime, disk, sockets };
    const node = await startNode({ dataDir: "/data", nodes, myid: this.id, ...secret, ...this.settings, ...own });
    node.on("error", (error, group) => failures.push({ id: this.id, group, error }));
    this.node = node;
    return node;
  }

  override crash(power: boolean): void {
    this.node = null;
    super.crash(power);
  }
}
