import type { MakeLog } from "../../../kvraft/index.js";
import { makeRaft, Persister, type ApplyMsg, type Raft, type RaftConfig, type Storage } from "../../../raft/index.js";
import type { StorageWrite, StoredState } from "../../../raft/index.js";
import type { Runtime } from "../../../runtime/index.js";
import { simulate, type SimRuntime } from "../../../sim/index.js";
import { ServiceCluster, type Node } from "../../../tools/labs/clusters/service-cluster.js";
import { SEED } from "../runner/depth.js";
import { eventually } from "../waiting.js";

export interface DriverClusterOptions {
  readonly config?: Partial<RaftConfig>;
  /** Default: Raft. */
  readonly engine?: MakeLog;
  /** What server `i` writes to; default: its persister. */
  readonly storage?: (i: number, persister: Persister) => Storage;
}

/** One server of the cluster. Its stand-in service only collects the messages from applyCh. */
export class DriverNode implements Node {
  readonly raft: Raft;
  readonly applied: ApplyMsg[] = [];
  /** What onFailure was called with. */
  readonly failures: Error[];
  /** Called with each message; what it returns is awaited before the next one is asked for. */
  onMessage: (message: ApplyMsg) => unknown = () => undefined;
  /** Resolves when applyCh has ended. */
  readonly ended: Promise<void>;

  constructor(raft: Raft, failures: Error[]) {
    this.raft = raft;
    this.failures = failures;
    this.ended = this.#consume();
  }

  kill(): void {
    this.raft.kill();
  }

  get commands(): unknown[] {
    return this.applied.flatMap((message) => (message.type === "command" ? [message.command] : []));
  }

  async #consume(): Promise<void> {
    for await (const message of this.raft.applyCh) {
      this.applied.push(message);
      await this.onMessage(message);
    }
  }
}

/** A cluster of replicated logs without a real service. All servers start connected. */
export class DriverCluster extends ServiceCluster<DriverNode> {
  declare readonly nodes: DriverNode[];

  constructor(runtime: Runtime, size: number, options: DriverClusterOptions = {}) {
    const { config = {}, engine = makeRaft, storage } = options;
    super(runtime, size, ({ servers: peers, me, persister }) => {
      const failures: Error[] = [];
      const onFailure = (error: Error): void => void failures.push(error);
      const disk = storage?.(me, persister) ?? persister;
      return new DriverNode(engine({ peers, me, persister: disk, runtime, config, onFailure }), failures);
    });
  }

  get rafts(): Raft[] {
    return this.nodes.map((node) => node.raft);
  }

  /** Crashes a server: it receives, sends and writes nothing more. Its applied messages can still be inspected. */
  kill(i: number): void {
    this.network.deleteServer(`server-${i}`);
    this.nodes[i]!.kill();
  }

  /** Waits until a server leads and all of `among` know it. */
  override async leader(among: readonly number[] = this.all): Promise<number> {
    await this.until(() => {
      const leader = among.find((i) => this.rafts[i]!.getState().isLeader);
      return leader !== undefined && among.every((i) => this.rafts[i]!.leaderHint() === leader);
    });
    return among.find((i) => this.rafts[i]!.getState().isLeader)!;
  }

  /** Waits until `condition` holds. */
  until(condition: () => boolean): Promise<void> {
    return eventually(this.runtime, condition, 30_000);
  }
}

/** A test about three servers, of which `leader` leads; none of them may fail. */
export function story(
  tell: (cluster: DriverCluster, leader: number, runtime: SimRuntime) => Promise<void>,
  config: Partial<RaftConfig> = {},
  size = 3,
): () => Promise<void> {
  return () =>
    simulate({ seed: SEED + 6, limitMs: 300_000 }, async (runtime) => {
      const cluster = new DriverCluster(runtime, size, { config });
      await tell(cluster, await cluster.leader(), runtime);
      for (const { failures } of cluster.nodes) if (failures.length > 0) throw failures[0];
    });
}

/** Storage that completes its writes when the test says so. */
export class HeldStorage implements Storage {
  readonly persister: Persister;
  isHeld = false;
  /** Instead of completing, writes fail with this. */
  failure: Error | null = null;
  #waiting: { write: StorageWrite; done: (error: Error | null) => void }[] = [];

  constructor(persister: Persister) {
    this.persister = persister;
  }

  get waiting(): number {
    return this.#waiting.length;
  }

  load(): StoredState {
    return this.persister.load();
  }

  stateSize(): number {
    return this.persister.stateSize();
  }

  write(write: StorageWrite, done: (error: Error | null) => void): void {
    if (this.failure) return done(this.failure);
    if (this.isHeld || this.#waiting.length > 0) {
      this.#waiting.push({ write, done });
    } else {
      this.persister.write(write, done);
    }
  }

  release(count = Infinity): void {
    if (count === Infinity) this.isHeld = false;
    for (const { write, done } of this.#waiting.splice(0, count)) {
      if (this.failure) {
        done(this.failure);
      } else {
        this.persister.write(write, done);
      }
    }
  }
}
