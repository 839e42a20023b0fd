// The groups of a simulated sharded store. Each group is an ordinary `SimulatedCluster` with its own network, faults
// and consensus oracle. Group 0 keeps the shard map. If `plan.map` is "plain", that group is an unsharded store, and
// otherwise the map is one of its shards.
//
// A client has a host in each network. Its host in group 0 stands for the process: if that host crashes or pauses, so
// do the client's other hosts.

import { forkRandom, type Runtime } from "../../../runtime/index.js";
import type { ClientEnd } from "../../../labrpc/internal.js";
import { Clerks, makeClerk, StoreFullError, ValueTooLargeError } from "../../../kvraft/internal.js";
import type { NodeKVServer, KVServerOptions } from "../../../kvraft/internal.js";
import { NO_LIMITS } from "../../../service/internal.js";
import {
  GroupLeftError,
  makeMapClerk,
  makeRouter,
  startShardServer,
  type NodeShardServer,
} from "../../../shards/internal.js";
import type { ShardOptions } from "../../../shards/internal.js";
import type { Link, SimRuntime } from "../../../sim/internal.js";
import { engineOf } from "../cluster/engine.js";
import type { KvMachine } from "../cluster/machine.js";
import { Nemesis } from "../cluster/nemesis.js";
import type { ClusterObserver } from "../observer.js";
import type { ClerkMaker } from "../cluster/program.js";
import { SimulatedCluster, type Sharding } from "../cluster/simulated-cluster.js";
import type { Coverage } from "../coverage/coverage.js";
import type { Invariant } from "../invariant-list.js";
import { FastClocks } from "../invariants/reference-model.js";
import type { Mark } from "../marks.js";
import { describeFault, type Fault } from "../plan/faults.js";
import type { GroupPlan, Plan } from "../plan/plan.js";
import { Values } from "../values.js";
import { BitFlipper } from "./bit-flipper.js";
import { ShardOracle } from "./oracle.js";
import { ReplicaReporter } from "./replica-reporter.js";
import { groupName, type ShardsPlan, type Strike } from "../plan/shards.js";

export interface Group {
  readonly name: string;
  readonly sim: SimulatedCluster;
  readonly nemesis: Nemesis;
  readonly coverage: Coverage;
  /** Records when a server's clock ran fast, which excuses a lease that expires early. */
  readonly clocks: FastClocks;
  isOff: boolean;
}

/** Sees each request of a client, and calls `send` to send it. */
export type Tap = (send: () => Promise<unknown>) => Promise<unknown>;

export interface StoreOptions {
  /** Observers of group 0, whose events include those of the clients. */
  readonly observers?: readonly ClusterObserver[];
  readonly oracles?: boolean;
}

export class ShardedStore {
  readonly plan: ShardsPlan<GroupPlan>;
  readonly groups: readonly Group[];
  /** The cluster of group 0. It also has the clients' processes, and records the run's violation. */
  readonly home: SimulatedCluster;
  readonly oracle: ShardOracle;
  readonly values: Values;
  /** Whether the operator has begun to remove a group. */
  hasRemovalBegun = false;
  /** The group that was destroyed as the target of a move, until the operator has dealt with it. */
  destroyed: number | undefined;
  #isCalm = false;
  readonly #bitFlipper: BitFlipper;
  /** How often each step of a move has occurred, over all moves. */
  readonly #steps = { recorded: 0, frozen: 0, part: 0, installed: 0 };

  /** `wholePlan` describes the whole run, and its servers are group 0. `plan` is its sharded part. */
  constructor(wholePlan: Plan, plan: ShardsPlan<GroupPlan>, runtime: SimRuntime, options: StoreOptions) {
    this.plan = plan;
    this.values = new Values(wholePlan.clients);
    // Each further group overrides the settings and faults of the whole plan. A user's interventions are for group 0.
    const furtherPlans = plan.groups.map((group): Plan => ({ ...wholePlan, ...group, interventions: [] }));
    this.groups = [wholePlan, ...furtherPlans].map((each, number) => this.#makeGroup(number, each, runtime, options));
    this.home = this.group(0).sim;
    this.#bitFlipper = new BitFlipper(plan.damages ?? [], forkRandom(runtime.random, "damage"), () =>
      this.mark("partDamaged"),
    );
    this.oracle = new ShardOracle(plan.count, this.groups.length, {
      values: this.values,
      now: () => runtime.clock.now(),
      mark: this.mark,
      note: this.note,
      fail: (rule, message) => {
        if (options.oracles !== false) this.home.fail(rule, message);
      },
      wasFastSince: (atMs) => this.groups.some(({ clocks }) => clocks.wasFastSince(atMs)),
      hasDamagedParts: () => this.#bitFlipper.hasFlipped,
      onStep: (step, source, target) => this.strike(step, source, target),
      onProgress: () => this.home.onProgress(),
    });
  }

  readonly mark = (mark: Mark): void => this.home.hub.emit("reached", { mark });
  readonly note = (text: string): void => this.home.hub.emit("noted", { text });

  /** Whether the chaos phase, the part of the run with faults, is over. */
  get isCalm(): boolean {
    return this.#isCalm;
  }

  get hasLimits(): boolean {
    return this.groups.some(({ sim }) => sim.plan.kv.limits !== undefined);
  }

  group(number: number): Group {
    return this.groups[number] as Group;
  }

  /** Returns the number of the group with this name, or -1. */
  numberOf(name: string | null): number {
    return this.groups.findIndex((group) => group.name === name);
  }

  /** Ends the chaos phase. Groups with limits restart without them, as an operator would do to unblock a move. */
  heal(): void {
    this.#isCalm = true;
    this.oracle.forgetCopies();
    for (const { nemesis, sim } of this.groups) {
      nemesis.stop();
      if (sim.plan.kv.limits !== undefined) {
        const losesPower = false;
        for (const machine of sim.cluster.machines) machine.crash(losesPower, "new limits");
      }
      // This also starts the servers again.
      sim.heal(sim.core);
    }
  }

  /** Cuts or restores the power of a whole group. */
  setOff(number: number, isOff: boolean): void {
    const group = this.group(number);
    if (group.isOff === isOff) return;
    group.isOff = isOff;
    this.mark(isOff ? "switchedOff" : "switchedOn");
    this.note(`${group.name} is switched ${isOff ? "off" : "on"}`);
    this.oracle.setOff(number, isOff);
    for (const machine of group.sim.cluster.machines) {
      machine.isRetired = isOff;
      if (isOff) {
        machine.crash(true, "switched off");
      } else {
        machine.start();
      }
    }
  }

  // ---- clients ------------------------------------------------------------------------------------------------------

  /** Returns the options of a controller or a router, for the current boot of a client. */
  optionsOf(client: number, runtime: Runtime, tap?: Tap): ShardOptions {
    const { boot } = this.home.cluster.client(client);
    const connect = (group: number): ClientEnd[] => this.#connect(group, client, boot, tap);
    const mapEnds = connect(0);
    const map = this.plan.map === "plain" ? makeClerk(mapEnds, { runtime }) : makeMapClerk(mapEnds, { runtime });
    return { runtime, map, endsOf: ({ name }) => connect(this.numberOf(name)), inDoubtMs: this.plan.inDoubtMs };
  }

  /**
   * If the map is kept in a shard, clients first call group 0 as if it were unsharded, and start routing when its
   * servers tell them to. With a "plain" map they get no servers, and route from the start.
   */
  #makeClerks(client: number, runtime: Runtime): ClerkMaker {
    const options = this.optionsOf(client, runtime);
    const servers = this.plan.map === "plain" ? [] : this.home.cluster.clientEnds(client);
    // The router is the only user of the map's clerk, so it closes that when it is closed itself.
    const closeMap = () => options.map.close();
    return new Clerks(servers, { runtime }, () => makeRouter(options, closeMap));
  }

  /**
   * Returns a client's ends to the servers of a group. A request passes the `tap`, and then the bit flipper, which may
   * damage a part of a shard in it or in its reply.
   */
  #connect(group: number, client: number, boot: number, tap: Tap = (send) => send()): ClientEnd[] {
    const process = this.home.cluster.client(client);
    // A reply reaches only the run of the process (the boot) that asked. While the process is paused, its `gate` holds
    // the reply back.
    const deliver = (settle: () => void): void => {
      if (process.boot !== boot) return;
      if (process.gate) {
        process.gate(settle);
      } else {
        settle();
      }
    };

    const wrap = (end: ClientEnd): ClientEnd => ({
      call: (method, args, hint) =>
        new Promise((resolve, reject) => {
          if (process.boot !== boot) return;
          const send = () => this.#bitFlipper.call(args, (sent) => end.call(method, sent, hint));
          tap(send).then(
            (reply) => deliver(() => resolve(reply as never)),
            (error: unknown) => deliver(() => reject(error)),
          );
        }),
    });
    return this.group(group).sim.cluster.clientEnds(client).map(wrap);
  }

  #clientLinks(client: number): Link[] {
    return this.groups.flatMap(({ sim: { cluster } }) =>
      cluster.machines.flatMap(({ number }) => cluster.clientLinks(client, number)),
    );
  }

  /** Returns whether this run gives a reason for a client's error, which is then no violation. */
  #explains(error: unknown): boolean {
    if (error instanceof StoreFullError || error instanceof ValueTooLargeError) return this.hasLimits;
    if (!(error instanceof GroupLeftError && this.hasRemovalBegun)) return false;
    this.mark("groupLeft");
    return true;
  }

  // ---- servers ------------------------------------------------------------------------------------------------------

  #makeGroup(number: number, plan: Plan, parent: SimRuntime, { observers = [], oracles = true }: StoreOptions): Group {
    const name = groupName(number);
    const engine = engineOf(plan);
    const coverage = engine.makeCoverage(plan);
    const clocks = new FastClocks();
    const fail = (rule: Invariant, message: string): void => sim.fail(rule, message);
    const forward: ClusterObserver = {
      violation: ({ violation }) => this.home.report(violation.rule, `${name}: ${violation.message}`),
      faultBegan: ({ fault, servers }) => this.note(`${name}: ${describeFault(fault, servers)}`),
    };
    const watching = [...(oracles ? [engine.makeOracle(plan.servers, fail, plan.servers)] : []), coverage, clocks];
    const sharding: Sharding = {
      startServer: (options, machine) => this.#startServer(number, options, machine),
      makeClerks: (client, runtime) => this.#makeClerks(client, runtime),
      clientLinks: (client) => this.#clientLinks(client),
      explains: (error) => this.#explains(error),
    };
    const runtime: SimRuntime = {
      clock: parent.clock,
      trace: parent.trace,
      random: forkRandom(parent.random, name),
      describeWaiting: (reporter) => parent.describeWaiting(reporter),
      note: (value) => parent.note(value),
    };
    const sim = new SimulatedCluster(
      plan,
      runtime,
      [...watching, ...(number === 0 ? observers : [forward])],
      null,
      sharding,
    );
    return { name, sim, nemesis: new Nemesis(sim), coverage, clocks, isOff: false };
  }

  /** Starts a shard server whose commands, entries and restores the oracle sees. */
  #startServer(group: number, options: KVServerOptions, machine: KvMachine): NodeKVServer {
    const { historyBytes, limits: planned } = this.group(group).sim.plan.kv;
    const chaosLimits = planned?.[machine.number] ?? NO_LIMITS;
    const { valueBytes, stateBytes, keys } = this.#isCalm ? NO_LIMITS : chaosLimits;

    const reporter = new ReplicaReporter(this.oracle, group, machine);
    // The machine wraps the server's state for its own reports. The reporter's wrapper goes inside that one.
    const watchOnMachine = options.watch as NonNullable<KVServerOptions["watch"]>;
    const server = startShardServer({
      ...options,
      // If the plan has no `historyBytes`, the server's default applies. A snapshot then keeps only part of the history
      // of revisions, so the replicas' histories may differ.
      limits: { valueBytes, stateBytes, keys, ...(historyBytes !== undefined && { historyBytes }) },
      watch: (state) => watchOnMachine(reporter.wrap(state)),
    }) as NodeShardServer;
    reporter.attach(server);
    return server;
  }

  // ---- faults that are aimed at moves -------------------------------------------------------------------------------

  /**
   * Injects the faults that wait for this step of a move. `source` and `target` are the numbers of its groups, or -1 if
   * they are unknown.
   */
  strike(step: Strike["at"], source: number, target: number): void {
    this.#steps[step]++;
    const nth = this.#steps[step];
    const { destruction } = this.plan;
    if (destruction?.at === step && destruction.nth === nth) this.home.clock.setTimeout(() => this.#destroy(target), 0);

    for (const strike of this.plan.strikes) {
      const group = this.groups[strike.side === "source" ? source : target];
      if (strike.at !== step || strike.nth !== nth || group === undefined) continue;
      const { nemesis, sim } = group;
      const servers = sim.cluster.machines.map(({ number }) => number);
      const fault = fitFault(strike.fault, servers);
      if (fault === null) continue;

      // The timers keep the faults from interrupting the entry that is being applied.
      for (const server of strike.snapshots ? servers : []) {
        sim.clock.setTimeout(() => nemesis.inject({ kind: "snapshot", atMs: 0, forMs: 0, server }), 0);
      }
      sim.clock.setTimeout(() => nemesis.inject(fault), fault.atMs);
    }
  }

  /** Switches a move's target off for good, unless it is unknown (-1), keeps the map (0), or has a whole shard. */
  #destroy(number: number): void {
    if (number <= 0 || this.group(number).isOff) return;
    const slots = [...this.oracle.slotsOf(number).values()];
    if (slots.some(({ state }) => state !== "arriving" && state !== "gone")) return;
    this.note(`${groupName(number)} is destroyed`);
    this.destroyed = number;
    this.setOff(number, true);
  }
}

/**
 * A plan cannot know which group a strike will hit, so its fault may name servers that the group lacks. Those are
 * dropped from a list of victims. If the fault needs one of them in any other way, the result is null.
 */
function fitFault(fault: Fault, servers: readonly number[]): Fault | null {
  const needed = [
    ...("server" in fault ? [fault.server ?? 0] : []),
    ...("links" in fault ? fault.links.flat() : []),
    ...("groups" in fault ? fault.groups.flat() : []),
  ];
  if (needed.some((server) => !servers.includes(server))) return null;
  if (!("servers" in fault)) return fault;
  return { ...fault, servers: fault.servers.filter((server) => servers.includes(server)) };
}
