import type { EventEmitter } from "node:events";

import type { ElectionReason } from "../../consensus/index.js";
import type { Clock } from "../../runtime/index.js";
import type { Logger } from "../../transport/index.js";
import type { GroupListener } from "./group/options.js";
import type { NodeMetrics } from "./monitoring/metrics.js";
import type { NodeEvents } from "./options.js";

/** Reports what happens in a node's groups to its log, its metrics and the program's listeners. */
export class EventRelay implements GroupListener {
  readonly #emitter: EventEmitter;
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #metrics: NodeMetrics | undefined;
  /** The last leader that each group has known. */
  readonly #lastLeaders = new Map<string, { readonly leader: number; readonly term: number }>();
  /** Buffers events until the node has started, and is null afterwards. */
  #early: (() => void)[] | null = [];

  constructor(emitter: EventEmitter<NodeEvents>, clock: Clock, logger: Logger, metrics: NodeMetrics | undefined) {
    this.#emitter = emitter;
    this.#clock = clock;
    this.#logger = logger;
    this.#metrics = metrics;
  }

  /** Defers an event, so that a listener cannot throw into the engine. Events during startup wait for `release`. */
  emit<K extends keyof NodeEvents>(name: K, ...args: NodeEvents[K]): void {
    const emit = (): void => void this.#emitter.emit(name, ...args);
    if (this.#early !== null) {
      this.#early.push(emit);
    } else {
      this.#clock.setTimeout(emit, 0);
    }
  }

  /** Emits the events of the startup, now that the program can attach listeners. */
  release(): void {
    for (const emit of this.#early ?? []) this.#clock.setTimeout(emit, 0);
    this.#early = null;
  }

  onElection(group: string, term: number, reason: ElectionReason | undefined): void {
    this.#metrics?.electionStarted(group, reason);
    this.#logger.info({ group, term, reason }, "starting an election");
  }

  onLeader(group: string, leader: number | null, term: number): void {
    if (leader !== null) this.#countLeader(group, leader, term);
    this.#logger.info({ group, leader, term }, leader === null ? "no leader is known" : `node ${leader} leads`);
    this.emit("leader", { group, leader, term });
  }

  /** A follower that loses its leader, and finds it again in the same term, has seen no change of leader. */
  #countLeader(group: string, leader: number, term: number): void {
    const last = this.#lastLeaders.get(group);
    if (last?.leader === leader && last.term === term) return;
    this.#lastLeaders.set(group, { leader, term });
    this.#metrics?.leaderChanged(group);
  }

  onSnapshot(group: string, index: number, bytes: number, isInstalled: boolean): void {
    this.#metrics?.snapshotStored(group, isInstalled);
    this.#logger.info(
      { group, index, bytes },
      isInstalled ? "installed a snapshot from the leader" : "took a snapshot",
    );
    this.emit("snapshot", { group, index, bytes, isInstalled });
  }

  onFailure(group: string, error: Error): void {
    this.#logger.error({ group, err: error }, "a group has stopped");
    this.emit("error", error, group);
  }
}
