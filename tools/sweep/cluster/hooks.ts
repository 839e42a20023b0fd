// Crash hooks for simulated runs: faults that strike at a point of the protocol, such as just after a vote, instead of
// at a fixed time. `Nemesis` arms them, and they listen to the hub.

import { getOrMake } from "../../../runtime/index.js";
import type { KvMachine } from "./machine.js";
import type { ClusterEventOf, ClusterObserver } from "../observer.js";
import type { Fault, HookName } from "../plan/faults.js";
import type { SimulatedCluster } from "./simulated-cluster.js";

type Hook = Extract<Fault, { kind: "hook" }>;

interface Armed {
  readonly number: number;
  readonly fault: Hook;
  /** The hook fires when its point has been reached this many more times. */
  left: number;
}

/** A tracked append, and the followers that it has reached. */
interface Reach {
  readonly term: number;
  readonly lastIndex: number;
  readonly followers: Set<number>;
}

/**
 * Implements crash hooks: waits for the moments at which a crash is most likely to expose a bug. The crash happens in
 * the middle of the server's current work, and the rest of that work has no effect.
 */
export class HookWatch {
  readonly #sim: SimulatedCluster;
  readonly #strike: (number: number, fault: Hook, machine: KvMachine) => void;
  readonly #armed = new Map<HookName, Armed[]>();
  /** The term that each server leads, or 0. */
  readonly #leads = new Map<number, number>();
  readonly #reaches = new Map<number, Reach>();

  constructor(sim: SimulatedCluster, strike: (number: number, fault: Hook, machine: KvMachine) => void) {
    this.#sim = sim;
    this.#strike = strike;
    const wanted = new Set<HookName>();
    for (const fault of sim.plan.faults) if (fault.kind === "hook") wanted.add(fault.hook);
    if (wanted.size > 0) sim.hub.add(this.#observer(wanted));
  }

  add(number: number, fault: Hook): void {
    getOrMake(this.#armed, fault.hook, () => []).push({ number, fault, left: fault.nth });
  }

  /** Disarms all hooks, including those that are waiting for a disk operation. */
  stop(): void {
    this.#armed.clear();
    for (const { disk } of this.#sim.cluster.machines) disk.haltAfter(Infinity, "killProcess", () => {});
  }

  #observer(wanted: ReadonlySet<HookName>): ClusterObserver {
    return {
      ...((wanted.has("voteGranted") || wanted.has("leaderElected")) && {
        stepped: (event: ClusterEventOf<"stepped">) => this.#onStep(event),
        paxosStepped: (event: ClusterEventOf<"paxosStepped">) => this.#onStep(event),
      }),
      ...((wanted.has("voteGranted") || wanted.has("appendReached")) && {
        released: (event: ClusterEventOf<"released">) => this.#onRelease(event),
        paxosReleased: (event: ClusterEventOf<"paxosReleased">) => this.#onPaxosRelease(event),
      }),
      ...(wanted.has("beforeReply") && {
        durable: ({ server }: ClusterEventOf<"durable">) => this.#reached("beforeReply", server),
      }),
      ...((wanted.has("snapshot") || wanted.has("write")) && {
        writing: ({ server, write }: ClusterEventOf<"writing">) => {
          if (write.snapshot !== null) this.#reached("snapshot", server);
          if (write.entries.length > 0) this.#reached("write", server);
        },
      }),
    };
  }

  #onStep({ server, state }: ClusterEventOf<"stepped"> | ClusterEventOf<"paxosStepped">): void {
    const leads = state.role === "leader" ? state.term : 0;
    if (leads === (this.#leads.get(server) ?? 0)) return;
    this.#leads.set(server, leads);
    if (leads > 0) this.#reached("leaderElected", server);
  }

  #onRelease({ server, effect, state }: ClusterEventOf<"released">): void {
    if (effect.type === "reply") {
      const { message } = effect;
      if (message.type === "requestVoteReply" && message.granted && !message.preVote) {
        // The reply is sent in this same tick, and the voter crashes right afterwards.
        this.#later("voteGranted", server);
      } else if (message.type === "appendEntriesReply" && message.success && state.leader !== null) {
        this.#onAppendStored(state.leader, state.term, message.index, server);
      }
    }
  }

  #onPaxosRelease({ server, effect, state }: ClusterEventOf<"paxosReleased">): void {
    if (effect.type !== "reply") return;
    const { message } = effect;
    if (message.type === "prepareReply" && message.granted && !message.probe) {
      this.#later("voteGranted", server);
    } else if (message.type === "acceptReply" && message.count > 0 && state.leader !== null) {
      this.#onAppendStored(state.leader, state.term, message.first + message.count - 1, server);
    }
  }

  /** Called when a follower has stored the leader's log up to `index`, or an acceptor has voted up to it. */
  #onAppendStored(leader: number, term: number, index: number, follower: number): void {
    let reach = this.#reaches.get(leader);
    if (reach === undefined || reach.term !== term || index > reach.lastIndex) {
      reach = { term, lastIndex: index, followers: new Set() };
      this.#reaches.set(leader, reach);
    }
    if (index < reach.lastIndex || reach.followers.has(follower)) return;
    reach.followers.add(follower);
    const { size } = reach.followers;
    this.#reached("appendReached", leader, size);
  }

  /** Triggers the hook after the current tick. */
  #later(hook: HookName, server: number): void {
    const { boot } = this.#sim.cluster.machine(server);
    this.#sim.clock.setTimeout(() => {
      if (this.#sim.cluster.machine(server).boot === boot) this.#reached(hook, server);
    }, 0);
  }

  #reached(hook: HookName, server: number, size = 0): void {
    const armed = this.#armed.get(hook);
    if (armed === undefined || !this.#sim.cluster.machine(server).isOn) return;
    for (const one of [...armed]) {
      const { fault, number } = one;
      if (fault.server !== null && fault.server !== server) continue;
      if (hook === "appendReached" && fault.count !== size) continue;
      if (--one.left > 0) continue;
      armed.splice(armed.indexOf(one), 1);
      this.#fire(number, fault, server);
      return;
    }
  }

  #fire(number: number, fault: Hook, server: number): void {
    const machine = this.#sim.cluster.machine(server);
    // The leader's requests in flight are dropped, so that the append reaches no further follower.
    if (fault.hook === "appendReached") machine.host.recall();
    const isOnDisk = fault.hook === "snapshot" || fault.hook === "write";
    if (!isOnDisk || fault.count === 0) return this.#strike(number, fault, machine);
    const { boot } = machine;
    // For these hooks, `count` is the number of disk operations before the crash.
    machine.disk.haltAfter(fault.count, "killProcess", () => {
      if (machine.boot === boot) this.#strike(number, fault, machine);
    });
  }
}
