// An intervention is a user's action on a simulated run, such as a crash in the live demo. It is tied to an event's
// number (`seq`) on the hub. So the run's plan can store and replay it.

import type { Clock } from "../../../runtime/index.js";
import type { Cluster, Diversion, Link as NetLink } from "../../../sim/internal.js";
import { isClusterAction, type Action, type ClusterAction, type ClusterIntervention } from "../plan/actions.js";
import type { Hub } from "./hub.js";
import type { KvMachine } from "./machine.js";
import type { Operation } from "../plan/load.js";
import type { MemberChange } from "../plan/members.js";
import type { Plan } from "../plan/plan.js";
import type { Link } from "../plan/shape.js";

/** The parts of a simulation that interventions act on. */
interface Reach {
  readonly plan: Plan;
  readonly clock: Clock;
  readonly hub: Hub;
  readonly cluster: Cluster<KvMachine>;
}

interface Slowness {
  readonly byMs: number;
}

/** Applies user actions to a running simulation: the interventions of its plan, and those that arrive live. */
export class Interventions {
  /** The actions on individual messages, by message id. */
  readonly diversions = new Map<number, Diversion>();
  /** The workload sets this callback to receive manual operations. */
  onOperation: (client: number, operation: Operation) => void = () => {};
  /** The operator sets this callback to receive changes of the members. */
  onChange: (change: MemberChange) => void = () => {};
  readonly #sim: Reach;
  /** The latest action that cut or slowed each link. The expiry of an earlier action has no effect. */
  readonly #cuts = new Map<NetLink, object>();
  readonly #slow = new Map<NetLink, Slowness>();
  #isOver = false;

  constructor(sim: Reach) {
    this.#sim = sim;
    for (const intervention of sim.plan.interventions) {
      if (isClusterAction(intervention)) {
        this.#await(intervention);
      } else {
        this.diversions.set(intervention.seq, diversionOf(intervention.action as MessageAction));
      }
    }
  }

  /** Applies an action right after the next event. Returns the intervention with which a plan can replay it. */
  add(action: ClusterAction): ClusterIntervention {
    const intervention = { seq: this.#sim.hub.seq + 1, action };
    this.#await(intervention);
    return intervention;
  }

  /**
   * Ends the chaos phase, the part of the run with faults: restores the links' usual speed, and starts no more
   * open-ended faults.
   */
  stop(): void {
    this.#isOver = true;
    for (const link of [...this.#slow.keys()]) this.#setSpeed(link, null);
  }

  #await(intervention: ClusterIntervention): void {
    const { clock, hub } = this.#sim;
    const { seq, atMs = 0 } = intervention;
    // Even without a delay, the timer keeps the action from interrupting the current event.
    hub.addAlarm(seq, () => clock.setTimeout(() => this.#act(intervention), Math.max(0, atMs - clock.now())));
  }

  #act(intervention: ClusterIntervention): void {
    const { action } = intervention;
    if (this.#isOver && !("forMs" in action || action.type === "operation")) return;
    this.#carryOut(action);
    this.#sim.hub.emit("intervened", { intervention });
  }

  #carryOut(action: ClusterAction): void {
    const { cluster } = this.#sim;
    switch (action.type) {
      case "crash":
        return this.#crash(action);
      case "restart":
        return cluster.machine(action.server).start();
      case "cut":
        return this.#cut(this.#linksOf(action.links), action.forMs);
      case "heal":
        for (const link of this.#linksOf(action.links)) link.healAll();
        return;
      case "slow":
        return this.#slowDown(this.#linksAt(action.server), action);
      case "slowLinks":
        return this.#slowDown(this.#linksOf(action.links), action);
      case "addServer":
        return this.onChange({ type: "add", atMs: 0, server: action.server, isVoter: action.isLearner !== true });
      case "removeServer":
        return this.onChange({ type: "remove", atMs: 0, server: action.server });
      case "operation": {
        const { client, kind, key, value = "" } = action;
        const defaults = { thinkMs: 0, timeoutMs: 0, byAbort: false, pipelined: true };
        return this.onOperation(client, { kind, key, value, ...defaults });
      }
    }
  }

  #crash({ forMs, power, server }: Extract<Action, { type: "crash" }>): void {
    const machine = this.#sim.cluster.machine(server);
    machine.crash(power, "intervention");
    const { boot } = machine;
    this.#after(forMs, () => {
      if (machine.boot === boot) machine.start();
    });
  }

  #cut(links: readonly NetLink[], forMs: number | undefined): void {
    const cut = {};
    for (const link of links) {
      link.isBlocked = true;
      this.#cuts.set(link, cut);
    }
    this.#after(forMs, () => {
      for (const link of links) if (this.#cuts.get(link) === cut) link.isBlocked = false;
    });
  }

  #slowDown(links: readonly NetLink[], { byMs, forMs }: Slowness & { readonly forMs?: number }): void {
    const slowness = { byMs };
    for (const link of links) this.#setSpeed(link, slowness);
    this.#after(forMs, () => {
      for (const link of links) if (this.#slow.get(link) === slowness) this.#setSpeed(link, null);
    });
  }

  #setSpeed(link: NetLink, slowness: Slowness | null): void {
    link.distanceMs += (slowness?.byMs ?? 0) - (this.#slow.get(link)?.byMs ?? 0);
    if (slowness === null) {
      this.#slow.delete(link);
    } else {
      this.#slow.set(link, slowness);
    }
  }

  #linksOf(links: readonly Link[]): NetLink[] {
    return links.map(([from, to]) => this.#sim.cluster.link(from, to));
  }

  /** Returns the links between a server and all other servers and clients. */
  #linksAt(server: number): NetLink[] {
    const { cluster, plan } = this.#sim;
    const toClients = plan.clients.flatMap((_, client) => cluster.clientLinks(client, server));
    return [...this.#linksOf(cluster.linksOf(server)), ...toClients];
  }

  #after(ms: number | undefined, end: () => void): void {
    if (ms !== undefined) this.#sim.clock.setTimeout(end, ms);
  }
}

type MessageAction = Exclude<Action, ClusterAction>;

function diversionOf(action: MessageAction): Diversion {
  switch (action.type) {
    case "drop":
      return { drop: true };
    case "delay":
      return { delayMs: action.byMs };
    case "duplicate":
      return { duplicateMs: action.byMs };
  }
}
