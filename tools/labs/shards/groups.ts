// The lab tester's replica groups in a test of a sharded store. Each group has a network of its own, and clients reach
// all. A server of 4B is a client too.

import { Network } from "../../../labrpc/internal.js";
import type { ShardGroup } from "../../../shards/internal.js";
import type { KVServer } from "../contract.js";
import type { Journal } from "../journal/journal.js";
import { checkSizes } from "../checks/kv-checks.js";
import { journalApplied } from "../clusters/journal-applied.js";
import type { Lab } from "../lab.js";
import { ServiceCluster } from "../clusters/service-cluster.js";
import { LAB_SIZES, type Extras } from "../subject.js";
import { ShardClient } from "./client.js";
import type { ShardGroupOptions } from "./contract.js";
import { describeRequests } from "./controller.js";
import { ShardHistory } from "./history.js";

export const GROUP_SIZE = 3;

export type StartServer = (options: ShardGroupOptions & Extras) => KVServer;

/** Returns a group with the course's server names. */
export function groupNamed(name: string): ShardGroup {
  return { name, servers: Array.from({ length: GROUP_SIZE }, (_, i) => `server-${name}-${i}`) };
}

export class Groups {
  readonly history: ShardHistory;
  readonly #lab: Lab;
  readonly #clusters = new Map<string, ServiceCluster<KVServer>>();
  readonly #networks = new Map<string, Network>();
  /** Calls to a group that has never been started go to this empty network. */
  readonly #nowhere: Network;
  readonly #clients: ShardClient[] = [];
  readonly #shardOf: (key: string) => number;
  readonly #advice: string;
  /** The groups that were unable to answer when the test ended. */
  #lastTrouble: string[] | undefined;
  #operations = 0;
  #isReliable = true;

  /** `advice` tells a student what to try if no group has a leader. */
  constructor(lab: Lab, shardOf: (key: string) => number, advice: string) {
    this.#advice = advice;
    this.#shardOf = shardOf;
    this.#lab = lab;
    this.#nowhere = new Network(lab.runtime);
    this.history = new ShardHistory(lab.clock, shardOf);
    // A test may create a second `Groups` as a helper. Only the first one adds its description to a failure's report.
    if (lab.describers.length > 0) return;
    lab.describers.push((error) => {
      // `lab.journal` (the event log to report) is set only if a group's Raft has violated a safety rule, which no
      // shard explains.
      return lab.journal === null ? [...(this.#lastTrouble ?? []), ...this.history.describe(error)] : [];
    });
  }

  /** Makes the servers of `net` reachable as the group `name`. `stop` ends them after the test. */
  addNetwork(name: string, net: Network, servers: number, stop: () => void): void {
    const isFirst = this.#networks.size === 0;
    this.#networks.set(name, net);
    net.reliable(this.#isReliable);
    const shutdown = async (): Promise<void> => {
      this.#lastTrouble ??= this.#describeTrouble();
      for (const client of this.#clients) client.kill();
      stop();
      net.cleanup();
    };
    this.#lab.addMeter({ servers, net, operations: () => (isFirst ? this.#operations : 0), shutdown });
  }

  #describeTrouble(): string[] {
    const groups = [...this.#clusters].map(([name, { nodes }]) => {
      const states = nodes.flatMap((node) => node?.raft.getState() ?? []);
      return { name, isDown: states.length === 0, hasLeader: states.some(({ isLeader }) => isLeader) };
    });
    const down = groups.filter(({ isDown }) => isDown).map(({ name }) => name);
    const leaderless = groups.filter(({ isDown, hasLeader }) => !isDown && !hasLeader).map(({ name }) => name);
    const lines = down.length > 0 ? [`Groups that the test has shut down: ${down.join(", ")}.`] : [];
    if (leaderless.length === 0) return lines;
    lines.push(`Running groups without a leader: ${leaderless.join(", ")}.`);
    if (groups.some(({ hasLeader }) => hasLeader)) return lines;
    return [...lines, this.#advice];
  }

  /** Starts a group with empty persisters. It replaces an earlier group of that name, which must be shut down. */
  create(group: string, startServer: StartServer, maxRaftState: number): void {
    const lab = this.#lab;
    const { runtime } = lab;
    const onFailure = (error: Error): void => lab.fail(error);
    const watched: { journal: Journal | null } = { journal: null };
    const cluster: ServiceCluster<KVServer> = new ServiceCluster(runtime, GROUP_SIZE, (context) => {
      const server = startServer({ ...context, group, maxRaftState, runtime, onFailure });
      journalApplied(
        watched,
        context.me,
        server.raft,
        () => watched.journal !== null && cluster.nodes[context.me] === server,
      );
      return server;
    });
    this.#clusters.set(group, cluster);
    // Raft's safety rules are checked in every group. A report shows a group's journal only if that group has violated
    // one.
    const shown = lab.journal;
    watched.journal = lab.watch(cluster, GROUP_SIZE, `group ${group}`);
    lab.journal = shown;
    this.addNetwork(group, cluster.network, GROUP_SIZE, () => cluster.shutdownAll());
  }

  cluster(group: string): ServiceCluster<KVServer> {
    return this.#clusters.get(group) as ServiceCluster<KVServer>;
  }

  shutdown(...groups: string[]): void {
    for (const group of groups) this.cluster(group).shutdownAll();
  }

  /** Restarts groups from their persisters. */
  start(...groups: string[]): void {
    for (const group of groups) this.cluster(group).startAll();
  }

  reliable(isReliable: boolean): void {
    this.#isReliable = isReliable;
    for (const network of this.#networks.values()) network.reliable(isReliable);
  }

  makeClient(): ShardClient {
    const client = new ShardClient(
      this.#lab,
      this.#clients.length,
      (group) => this.#networks.get(group) ?? this.#nowhere,
    );
    this.#clients.push(client);
    return client;
  }

  /** Counts an operation of a clerk, and tracks it until it returns. */
  operation<T>(client: ShardClient, name: string, key: string, result: Promise<T>): Promise<T> {
    this.#operations++;
    return this.history.during(this.#shardOf(key), `${name}(${key})`, client.whileAlive(result), () =>
      describeRequests(client.recent),
    );
  }

  /** Returns the size in bytes of the largest snapshot among a group's servers. */
  snapshotSize(group: string): number {
    return Math.max(...this.cluster(group).persisters.map((persister) => persister.snapshotSize()));
  }

  /** Checks the course's limits on what the servers of `groups` have persisted, and prints the measured size. */
  checkSizes(groups: readonly string[], maxRaftState: number): void {
    const logSize = Math.max(...groups.map((group) => this.cluster(group).logSize()));
    for (const group of groups) {
      checkSizes({ sizes: LAB_SIZES, persisters: this.cluster(group).persisters }, maxRaftState, group);
    }
    if (maxRaftState < 0) return;
    this.#lab.remark(`largest Raft state: ${logSize} bytes (limit: ${LAB_SIZES.logMargin * maxRaftState})`);
  }
}
