import type { CoreState, ClusterEventOf, ClusterObserver, ClusterState } from "../../../sweep/index.js";
import { lowerBound } from "../lower-bound.js";

/** The election timeout of a server: when it was set, and when it ends. */
export interface Timeout {
  readonly fromMs: number;
  readonly toMs: number;
}

/** Values by the time from which they hold. */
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

/** Keeps what a record does not hold: the timeouts in the cores of the servers, and which links work. */
export class Watch implements ClusterObserver {
  readonly #timeouts: readonly Timeline<Timeout>[];
  readonly #links = new Timeline<readonly (readonly boolean[])[]>();
  readonly #slow = new Timeline<ReadonlySet<number>>();
  #cluster: ClusterState | null = null;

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

  // ---- while the run is recorded --------------------------------------------------------------------------------------

  begins(cluster: ClusterState): void {
    this.#cluster = cluster;
  }

  coreBegins(server: number, state: CoreState, atMs: number): void {
    this.#timeout(server, state, atMs);
  }

  stepped({ atMs, server, state }: ClusterEventOf<"stepped"> | ClusterEventOf<"paxosStepped">): void {
    this.#timeout(server, state, atMs);
  }

  #timeout(server: number, state: CoreState, atMs: number): void {
    const timeline = this.#timeouts[server] as Timeline<Timeout>;
    // The server's own clock may be another than the simulation's.
    const toMs = atMs + state.electionDeadline - state.now;
    if (Math.abs((timeline.last?.toMs ?? -1) - toMs) > 1e-3) timeline.set(atMs, { fromMs: atMs, toMs });
  }

  paxosStepped(event: ClusterEventOf<"paxosStepped">): void {
    this.stepped(event);
  }

  faultBegan({ atMs }: ClusterEventOf<"faultBegan">): void {
    this.#look(atMs);
  }

  faultEnded({ atMs }: ClusterEventOf<"faultEnded">): void {
    this.#look(atMs);
  }

  phase({ atMs }: ClusterEventOf<"phase">): void {
    this.#look(atMs);
  }

  intervened({ atMs, intervention: { action } }: ClusterEventOf<"intervened">): void {
    this.#look(atMs);
    if (action.type !== "slow") return;
    const slow = new Set(this.#slow.last);
    if (action.byMs > 0) slow.add(action.server);
    else slow.delete(action.server);
    this.#slow.set(atMs, slow);
  }

  #look(ms: number): void {
    if (this.#cluster !== null)
      this.#links.set(
        ms,
        this.#cluster.look().map(({ reaches }) => reaches),
      );
  }
}
