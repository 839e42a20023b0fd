import type { ReplicatedLog } from "../../../consensus/index.js";
import type { ClientEnd, Service } from "../../../labrpc/index.js";
import type { CallOptions, Runtime } from "../../../runtime/index.js";
import type { EngineName } from "../../../server/config/settings.js";
import { engines } from "../../../server/node/group/engines.js";
import { CallbackMachine, isCommand } from "../../../server/mypaxos/callback.js";
import type { BatchResults, PaxosCallback, PaxosStateMachine } from "../../../server/mypaxos/callback.js";
import { GroupSender } from "../../../server/mypaxos/sender.js";
import { startService } from "../../../service/internal.js";
import type { MakeLog } from "../../../service/internal.js";
import { ServiceCluster } from "../../../tools/labs/clusters/service-cluster.js";

const GROUP = "Group";

export const ENGINES = Object.entries(engines).map(([name, { make: engine }]) => ({
  name: name as EngineName,
  engine,
}));

export const textOf = (bytes: Uint8Array): string => new TextDecoder().decode(bytes);
export const bytesOf = (text: string): Uint8Array => new TextEncoder().encode(text);

/** The items that a node's callback has received since the node started, and its results. */
export class Journal implements PaxosStateMachine {
  items: string[] = [];
  /** Called before an item is recorded. */
  onItem: (item: string) => void = () => {};

  apply(bytes: Uint8Array): unknown {
    const item = textOf(bytes);
    this.onItem(item);
    this.items.push(item);
    return `${this.items.length}:${item}`;
  }

  snapshot(): Uint8Array {
    return bytesOf(JSON.stringify(this.items));
  }

  restore(snapshot: Uint8Array): void {
    this.items = JSON.parse(textOf(snapshot)) as string[];
  }
}

export interface GroupNode {
  readonly raft: ReplicatedLog;
  readonly service: Service;
  readonly journal: Journal;
  readonly failures: Error[];
  kill(): void;
}

export interface VirtualOptions {
  readonly servers?: number;
  /** Creates each node's state machine from its journal. The default is a bare callback without snapshots. */
  readonly user?: (journal: Journal) => PaxosCallback | PaxosStateMachine;
  readonly maxRaftState?: number;
  readonly maxSessions?: number;
}

/**
 * One group on three nodes of the labs' network, in virtual time. Here nodes do not forward: clients find the leader.
 */
export class VirtualGroup extends ServiceCluster<GroupNode> {
  constructor(runtime: Runtime, engine: MakeLog, options: VirtualOptions = {}) {
    const { servers: size = 3, user = (journal) => (bytes) => journal.apply(bytes), maxRaftState = -1 } = options;
    super(runtime, size, (context) => {
      const journal = new Journal();
      const failures: Error[] = [];
      const { maxSessions } = options;
      const { raft, service } = startService({
        ...context,
        ...(maxSessions !== undefined && { maxSessions }),
        name: GROUP,
        maxRaftState,
        runtime,
        stateMachine: new CallbackMachine(1, user(journal)),
        isCommand,
        isQuery: () => false,
        onFailure: (error) => void failures.push(error),
        engine,
      });
      return { raft, journal, failures, service, kill: () => raft.kill() };
    });
  }

  sender({ bufferSize = 8, flushIntervalMs = 5 } = {}, ends: readonly ClientEnd[] = this.clientEnds()): Sender {
    return new Sender(
      new GroupSender({ name: GROUP, servers: ends, runtime: this.runtime }, bufferSize, flushIntervalMs),
    );
  }

  /** The items that each running node's callback has received. */
  get journals(): string[][] {
    return this.nodes.flatMap((node) => (node === undefined ? [] : [node.journal.items]));
  }
}

/** A GroupSender that takes strings. */
export class Sender {
  readonly client: GroupSender;

  constructor(client: GroupSender) {
    this.client = client;
  }

  submit(item: string, limits?: CallOptions): Promise<unknown> {
    return this.client.submit(bytesOf(item), limits);
  }

  async submitAll(...items: string[]): Promise<unknown[]> {
    const answers = (await this.client.submit(items.map(bytesOf))) as BatchResults;
    return answers.map((answer) => answer?.[0]);
  }
}
