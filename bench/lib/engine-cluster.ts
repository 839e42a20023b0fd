// The cluster on which the benchmark `engines` compares the two consensus engines, Raft and Paxos.

import { makeClerk, startKVServer, type Clerk, type KVServer, type MakeLog } from "../../kvraft/index.js";
import { startCluster, type Cluster, type NetMessage, type SimRuntime } from "../../sim/internal.js";
import { openStorage } from "../../storage/index.js";

export interface Traffic {
  messages: number;
  bytes: number;
}

/** A simulated key/value cluster on one engine. Messages take 1 to 2 ms, and a disk sync takes 1 ms. */
export class EngineCluster {
  readonly runtime: SimRuntime;
  readonly cluster: Cluster;
  /** The requests and replies between servers so far. */
  readonly traffic: Traffic = { messages: 0, bytes: 0 };
  readonly #servers: (KVServer | null)[] = [];
  #clerks = 0;

  constructor(runtime: SimRuntime, engine: MakeLog, servers: number) {
    this.runtime = runtime;
    this.cluster = startCluster(runtime, {
      servers,
      disk: { syncMs: [1, 1] },
      observer: { sent: (message) => this.#count(message) },
      run: async (process) => {
        const persister = await openStorage({ dir: "/data", disk: process.disk, runtime: process });
        const { me } = process;
        const kv = startKVServer({
          servers: process.servers,
          me,
          persister,
          maxRaftState: -1,
          runtime: process,
          engine,
        });
        process.serve(kv.service, kv.raft.service);
        this.#servers[process.me] = kv;
      },
    });
  }

  #count({ bytes, from, to }: NetMessage): undefined {
    // The names of servers begin with "s". Messages of clients are not counted.
    if (!from.startsWith("s") || !to.startsWith("s")) return;
    this.traffic.messages++;
    this.traffic.bytes += bytes.length;
  }

  /** Returns the time that `work` takes, and the traffic between servers during it, including heartbeats. */
  async costOf(work: () => Promise<unknown>): Promise<Traffic & { readonly ms: number }> {
    const { bytes, messages } = this.traffic;
    const begun = this.runtime.clock.now();
    await work();
    const ms = this.runtime.clock.now() - begun;
    return { messages: this.traffic.messages - messages, bytes: this.traffic.bytes - bytes, ms };
  }

  kill(server: number): void {
    this.cluster.machine(server).crash(false);
    this.#servers[server] = null;
  }

  clerk(): Clerk {
    return makeClerk(this.cluster.clientEnds(this.#clerks++), { runtime: this.runtime });
  }

  async leader(): Promise<number> {
    const find = (): number => this.#servers.findIndex((kv) => kv?.raft.getState().isLeader);
    await this.until(() => find() >= 0);
    return find();
  }

  appliedBy(server: number): number {
    return this.#servers[server]?.raft.status().appliedIndex ?? 0;
  }

  async until(condition: () => boolean): Promise<void> {
    while (!condition()) await this.runtime.clock.sleep(1);
  }
}
