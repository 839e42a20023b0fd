// Builds the machines and the network of a plan, and records the first violated invariant. The checkers listen on its
// `hub`, the run's event bus. The machines run either bare key/value servers, or whole nodes, as `kvraft serve` does.
//
// run.ts drives it. Faults strike during the chaos phase. Then `heal` repairs a majority, which must make progress
// within a time limit, the liveness bound. Plans call that majority the `core`, which is unrelated to a consensus core.

import type { Clock, Runtime } from "../../../runtime/index.js";
import { ReadResultAt, type NodeKVServer, type KVServerOptions } from "../../../kvraft/internal.js";
import type { Link } from "../../../sim/internal.js";
import { Cluster, LinkNetwork, type LinkConditions, type NetMessage, type SimRuntime } from "../../../sim/internal.js";
import { startDns } from "./dns.js";
import { Hub } from "./hub.js";
import { KvMachine } from "./machine.js";
import type { CoreState, ServerView, ClusterObserver, ClusterState } from "../observer.js";
import { INVARIANTS, type Invariant } from "../invariant-list.js";
import { FullDisks } from "../invariants/full-disks.js";
import { Histories } from "../invariants/histories.js";
import { mayOmitHistory } from "../plan/node-limits.js";
import type { Violation } from "../outcome.js";
import { Interventions } from "./interventions.js";
import type { CorePlan, Plan } from "../plan/plan.js";
import { BareOperator } from "./bare-operator.js";
import { NodeOperator, replaceWaitingNode } from "./node-operator.js";
import type { Operator } from "./operator.js";
import type { ClerkMaker, Program } from "./program.js";

const SECOND_MS = 1000;
/** The polling interval while waiting for all servers to be admitted. */
const POLL_MS = 20;

/** The sharded store of which a simulated cluster is one group. */
export interface Sharding {
  startServer(options: KVServerOptions, machine: KvMachine): NodeKVServer;
  /** Returns a factory of routed clerks, for the current boot of a client's host. */
  makeClerks(client: number, runtime: Runtime): ClerkMaker;
  /** Returns the links between a client and the servers of all groups. */
  clientLinks(client: number): Link[];
  /** Whether the plan explains a client's error that an unsharded store would not give. */
  explains(error: unknown): boolean;
}

interface LivenessOptions {
  /** Returns when the oldest call in flight began. */
  readonly oldestCallAtMs?: () => number;
  readonly extraMs?: number;
}

/** The simulated cluster of one run: its servers, its network, and the first violation. */
export class SimulatedCluster implements ClusterState {
  readonly plan: Plan;
  readonly runtime: SimRuntime;
  readonly hub: Hub;
  readonly cluster: Cluster<KvMachine>;
  readonly interventions: Interventions;
  /** The program that the machines run, or null for the bare key/value server. */
  readonly program: Program | null;
  /** Null if the store is not sharded. */
  readonly sharding: Sharding | null;
  /** Changes the members, or null if the plan has fixed ones. */
  readonly operator: Operator | null;
  /**
   * Records full disks. It observes only whole nodes, because a bare server waits for space and never refuses a write.
   */
  readonly fullDisks = new FullDisks();
  /**
   * Compares the servers' histories of earlier revisions, if the plan's snapshots may omit them. Otherwise it is null,
   * because comparing the snapshots also compares the histories.
   */
  readonly histories: Histories | null = null;
  /**
   * The majority that is healed, and the fault that each other server keeps. If the members change, this is known
   * only after the chaos phase.
   */
  core: CorePlan;
  violation: Violation | null = null;
  /** Resolves when an invariant is violated, which ends the run. */
  readonly broken: Promise<void>;
  #break: () => void = () => {};
  #progressAtMs = 0;
  /** The end of the current simulated second, and the number of events before that second began. */
  #secondEndsAtMs = SECOND_MS;
  #eventsBeforeSecond = 0;

  constructor(
    plan: Plan,
    runtime: SimRuntime,
    observers: readonly ClusterObserver[],
    program: Program | null = null,
    sharding: Sharding | null = null,
  ) {
    this.program = program;
    this.sharding = sharding;
    this.plan = plan;
    this.core = plan.core;
    this.runtime = runtime;
    this.broken = new Promise((resolve) => {
      this.#break = resolve;
    });

    this.hub = new Hub(runtime.clock);
    for (const observer of observers) this.hub.add(observer);
    // The run makes progress when a client's call returns, a new phase begins, or the members change.
    this.hub.add({ returned: this.onProgress, phase: this.onProgress, membersChanged: this.onProgress });
    if (program !== null) this.hub.add(this.fullDisks);
    if (mayOmitHistory(plan)) {
      this.histories = new Histories(
        (server) => this.cluster.machine(server).kv?.store,
        (message) => this.fail("stateEqual", message),
      );
      this.hub.add(this.histories);
    }

    const network = this.#makeNetwork();
    const context = {
      runtime,
      plan,
      hub: this.hub,
      network,
      program,
      begunAtMs: new Map<number, number>(),
      startServer: sharding?.startServer.bind(sharding),
      desiredAt: (server: number) => this.operator?.desiredAt(server) ?? null,
      machineOf: (server: number) => this.cluster.machine(server),
      onError: (server: number, error: Error) => this.failBy(`server ${server}`, error),
      onCore: (server: number, state: CoreState) => {
        for (const observer of observers) observer.coreBegins?.(server, state, this.clock.now());
      },
    };
    this.cluster = new Cluster(network, plan.servers, (server) => new KvMachine(server, context));
    if (plan.dns !== undefined) startDns(plan.dns, network, this.cluster.machines);
    this.#placeFarServers();

    this.interventions = new Interventions(this);
    if (plan.members === undefined) {
      this.operator = null;
    } else if (program === null) {
      this.operator = new BareOperator(this, plan.members);
    } else {
      this.operator = new NodeOperator(this, program);
    }
    for (const observer of observers) observer.begins?.(this);
  }

  get clock(): Clock {
    return this.runtime.clock;
  }

  /** Whether all healed servers are running, and have applied everything that any of them has committed. */
  get hasConverged(): boolean {
    const servers = this.core.servers.map((i) => this.cluster.machine(i).kv);
    if (servers.some((kv) => kv?.replica.rsm.isRestoring)) return false;
    const statuses = servers.map((kv) => kv?.raft.status());
    const commitIndex = statuses[0]?.commitIndex;
    return statuses.every((status) => status?.appliedIndex === commitIndex && status?.commitIndex === commitIndex);
  }

  /**
   * Notes that a piece of the planned work is done. That may restart the liveness bound, so do not call it for
   * periodic work: a stuck run would then never time out.
   */
  readonly onProgress = (): void => void (this.#progressAtMs = this.clock.now());

  /**
   * Starts the timer of the liveness bound, which is the plan's `livenessMs` plus `extraMs`, and returns a function
   * that cancels it. If the time runs out, `onLate` is called with a phrase such as "9000 ms after healing".
   *
   * In a slow plan (one with lasting slow disks or links) the time counts from the latest progress, or from
   * `oldestCallAtMs` if that is earlier.
   */
  boundLiveness(onLate: (late: string) => void, { oldestCallAtMs, extraMs = 0 }: LivenessOptions = {}): () => void {
    const { clock, plan } = this;
    const livenessMs = plan.limits.livenessMs + extraMs;
    let startMs = clock.now();
    const check = (): void => {
      if (plan.slow === undefined) return onLate(`${livenessMs} ms after healing`);
      const newStartMs = Math.min(this.#progressAtMs, oldestCallAtMs?.() ?? Infinity);
      if (newStartMs <= startMs) return onLate(`after ${livenessMs} ms without progress`);
      // The old deadline is now. It moves by as much as the start has moved.
      timer = clock.setTimeout(check, newStartMs - startMs);
      startMs = newStartMs;
    };
    let timer = clock.setTimeout(check, livenessMs);
    return () => clock.clearTimeout(timer);
  }

  /** Records a violation. The first one ends the run. */
  fail(rule: Invariant, message: string): void {
    this.report(INVARIANTS[rule], message);
  }

  /** Like `fail`, with the invariant's text. */
  report(rule: string, message: string): void {
    if (this.violation !== null) return;
    this.violation = { rule, message, atMs: this.clock.now(), seq: this.hub.seq };
    this.hub.emit("violation", { violation: this.violation });
    this.#break();
  }

  /** Reports an unexpected error from the product as a violation. */
  failBy(where: string, error: unknown): void {
    const chain: string[] = [];
    for (let one = error; one instanceof Error && chain.length < 3; one = one.cause) chain.push(one.message);
    const isInvariant = (error as { code?: string }).code === "INVARIANT";
    this.fail(isInvariant ? "invariant" : "error", `${where}: ${chain.join(", caused by: ") || String(error)}`);
  }

  /** The server that leads the latest term, as the servers themselves believe. */
  leader(): KvMachine | null {
    let best: KvMachine | null = null;
    let bestTerm = -1;
    for (const machine of this.cluster.machines) {
      const state = machine.kv?.raft.getState();
      if (state?.isLeader && state.term > bestTerm) {
        best = machine;
        bestTerm = state.term;
      }
    }
    return best;
  }

  /** Returns each server's present state for display, with its own value of `key` if one is given. */
  look(key?: string): ServerView[] {
    const { machines } = this.cluster;
    return machines.map(({ kv, isPaused, number }) => ({
      log: kv?.raft.status() ?? null,
      store: kv?.status() ?? null,
      ...(key !== undefined && { value: kv?.store.query(key)?.[ReadResultAt.value] }),
      isPaused,
      reaches: machines.map((to) => to.number === number || !this.cluster.link(number, to.number).isCut),
    }));
  }

  /**
   * Heals the network, and waits until the cluster has admitted every whole node, which may not vote before that. A
   * node's first admission needs all the others, so it must happen before any of them fails permanently. Bare servers
   * need no admission, and if the members change, the operator has already waited for them.
   */
  async admitAllNodes(): Promise<void> {
    const { cluster, program } = this;
    if (program === null || this.operator !== null) return;
    cluster.network.healAll();
    while (!cluster.machines.every((machine) => machine.isRetired || program.isLetIn(machine.number))) {
      for (const machine of cluster.machines) machine.start();
      await this.clock.sleep(POLL_MS);
      const waiting = cluster.machines.find(({ number }) => program.waitsToBeAdded?.(number) === true);
      if (waiting !== undefined) await replaceWaitingNode(this, program, waiting.number);
    }
  }

  /** Ends the chaos phase: heals a majority permanently, and leaves each other server in its planned final state. */
  heal({ servers, others }: CorePlan): void {
    // A slow plan adds lasting delays to messages and disk syncs.
    const { network, slow: extra = { syncMs: [], delayMs: 0 } } = this.plan;
    const [minMs, maxMs] = network.delayMs;
    const delayMs = [minMs + extra.delayMs, maxMs + extra.delayMs] as const;
    const calm: LinkConditions = { ...network, delayMs, loss: 0, late: 0, slow: 0, duplicate: 0 };
    const { cluster } = this;
    this.interventions.stop();
    cluster.network.conditions = calm;
    cluster.network.healAll();

    for (const server of servers) {
      cluster.machine(server).timing.isCalm = true;
      cluster.machine(server).timing.extraSyncMs = extra.syncMs[server] ?? 0;
      cluster.machine(server).start();
    }

    for (const { server, fate } of others) {
      const machine = cluster.machine(server);
      if (fate === "dead") {
        machine.crash(false, "fate");
        machine.isRetired = true;
        continue;
      }
      machine.start();
      const losesOutgoing = fate === "cut" || fate === "mute";
      const losesIncoming = fate === "cut" || fate === "deaf";
      const isCut = ([from]: readonly [number, number]): boolean => (from === server ? losesOutgoing : losesIncoming);
      cluster.cut(cluster.linksOf(server).filter(isCut));
    }
  }

  #placeFarServers(): void {
    const { cluster, plan } = this;
    for (const { server, delayMs, bytesPerMs = Infinity } of plan.far ?? []) {
      const links = cluster.linksOf(server).map(([from, to]) => cluster.link(from, to));
      // One extra client reads every key at the end of the run.
      for (let client = 0; client <= plan.clients.length; client++) links.push(...cluster.clientLinks(client, server));
      for (const link of links) {
        link.distanceMs += delayMs;
        link.mostBytesPerMs = Math.min(link.mostBytesPerMs, bytesPerMs);
      }
    }
  }

  #makeNetwork(): LinkNetwork {
    const { hub } = this;
    const sent = hub.listeners("sent");
    return new LinkNetwork(this.runtime, {
      conditions: this.plan.network,
      observer: {
        nextId: () => hub.next(),
        sent: (message) => {
          this.#countEvents();
          for (const listener of sent) listener({ type: "sent", seq: message.id, atMs: message.sentAtMs, message });
          // A user's intervention may change the fate of this message. The network carries out the returned diversion.
          const { diversions } = this.interventions;
          return diversions.size === 0 ? undefined : diversions.get(message.id);
        },
        delivered: (message) => hub.emit("delivered", { message }),
        dropped: (message, why) => hub.emit("dropped", { message, why }),
        duplicated: (message) => hub.emit("duplicated", { message }),
        failed: (message, error) => this.#onHandlerError(message, error),
      },
    });
  }

  /**
   * A handler may refuse while its server ends, or as backpressure; any other error is a programming error or a broken
   * protocol.
   */
  #onHandlerError(message: NetMessage, error: Error): void {
    const cause = error.cause as { code?: string } | undefined;
    if (cause?.code !== "KILLED" && cause?.code !== "BUSY") {
      this.failBy(`${message.to}, asked by ${message.from}`, error);
    }
  }

  /** Detects an event storm: far more events in a simulated second than any healthy run has. */
  #countEvents(): void {
    if (this.clock.now() >= this.#secondEndsAtMs) {
      this.#secondEndsAtMs = Math.floor(this.clock.now() / SECOND_MS + 1) * SECOND_MS;
      this.#eventsBeforeSecond = this.hub.seq;
    } else if (this.hub.seq - this.#eventsBeforeSecond > this.plan.limits.eventsPerSecond) {
      const { eventsPerSecond } = this.plan.limits;
      this.fail(
        "storm",
        `more than ${eventsPerSecond} events within the simulated second to ${this.#secondEndsAtMs} ms`,
      );
    }
  }
}
