// An observer of the simulated cluster, for the visualizer's animated view.

import { lowerBound } from "../../../../runtime/index.js";
import type { CoreState, ClusterEvent, ClusterEventOf, ClusterObserver, ClusterState } from "../../../sweep/index.js";

/** A server's election timer: when it was set, and when it expires. */
export interface Timeout {
  readonly fromMs: number;
  readonly toMs: number;
}

/** A value that changes over time. Each value holds from its time until the next one's. */
class Timeline<T> {
  readonly #times: number[] = [];
  readonly #values: T[] = [];

  set(ms: number, value: T): void {
    this.#times.push(ms);
    this.#values.push(value);
  }

  get last(): T | undefined {
    return this.#values.at(-1);
  }

  at(ms: number): T | undefined {
    return this.#values[lowerBound(this.#times, ms + 1e-6) - 1];
  }
}

const CHANGES_LINKS: ReadonlySet<string> = new Set(["faultBegan", "faultEnded", "phase", "intervened"]);

/** Records what the visualizer needs beyond the run's record: election timers, cut links and slow servers. */
export class Conditions implements ClusterObserver {
  readonly #timeouts: readonly Timeline<Timeout>[];
  readonly #links = new Timeline<readonly (readonly boolean[])[]>();
  readonly #slow = new Timeline<ReadonlySet<number>>();
  #cluster: ClusterState | null = null;
  /** The times at which the timed cuts of a fork heal, in order. The run has no event for that. */
  #healings: number[] = [];

  constructor(servers: number) {
    this.#timeouts = Array.from({ length: servers }, () => new Timeline<Timeout>());
  }

  timeoutAt(server: number, ms: number): Timeout | undefined {
    return this.#timeouts[server]?.at(ms);
  }

  reaches(from: number, to: number, ms: number): boolean {
    return this.#links.at(ms)?.[from]?.[to] ?? true;
  }

  isSlow(server: number, ms: number): boolean {
    return this.#slow.at(ms)?.has(server) ?? false;
  }

  // ---- while the run is recorded ------------------------------------------------------------------------------------

  begins(cluster: ClusterState): void {
    this.#cluster = cluster;
  }

  any({ type, atMs }: ClusterEvent): void {
    while ((this.#healings[0] ?? Infinity) < atMs) this.#look(this.#healings.shift() as number);
    if (CHANGES_LINKS.has(type)) this.#look(atMs);
  }

  coreBegins(server: number, state: CoreState, atMs: number): void {
    this.#timeout(server, state, atMs);
  }

  stepped({ atMs, server, state }: ClusterEventOf<"stepped"> | ClusterEventOf<"paxosStepped">): void {
    this.#timeout(server, state, atMs);
  }

  #timeout(server: number, state: CoreState, atMs: number): void {
    const timeline = this.#timeouts[server] as Timeline<Timeout>;
    // Convert the deadline from the server's clock, which may differ from the simulation's.
    const toMs = atMs + state.electionDeadline - state.now;
    if (Math.abs((timeline.last?.toMs ?? -1) - toMs) > 1e-3) timeline.set(atMs, { fromMs: atMs, toMs });
  }

  paxosStepped(event: ClusterEventOf<"paxosStepped">): void {
    this.stepped(event);
  }

  intervened({ atMs, intervention: { action } }: ClusterEventOf<"intervened">): void {
    if (action.type === "cut" && action.forMs !== undefined) {
      this.#healings = [...this.#healings, atMs + action.forMs].toSorted((a, b) => a - b);
    }
    if (action.type !== "slow") return;
    const slow = new Set(this.#slow.last);
    if (action.byMs > 0) {
      slow.add(action.server);
    } else {
      slow.delete(action.server);
    }
    this.#slow.set(atMs, slow);
  }

  /** Records which servers reach which at this time. */
  #look(ms: number): void {
    const servers = this.#cluster?.look() ?? [];
    const links = servers.map(({ reaches }) => reaches);
    this.#links.set(ms, links);
  }
}
