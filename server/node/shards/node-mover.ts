// Runs the background work of a sharded store on the node that leads its shard map. The mover carries shards between
// the shard groups. Beside it, three tasks keep the groups' addresses (address-keeper.ts) and users (user-keeper.ts) up
// to date, and freeze a group that returns after an operator has given it up as lost (abandoned it).

import { type Clock, type TimerHandle } from "../../../runtime/index.js";
import type { MoveEvent, ShardMapState } from "../../../shards/internal.js";
import { reportTo, type Logger } from "../../../transport/index.js";
import type { Group } from "../group/group.js";
import { AddressKeeper } from "./address-keeper.js";
import type { StoreRoutes } from "../../client/store-routes.js";
import { UserKeeper, type UserKeeperOptions } from "./user-keeper.js";

export interface NodeMoverOptions {
  readonly group: Group;
  readonly routes: () => StoreRoutes;
  /** How to reach the users of all clusters, or null if the store has no authentication. */
  readonly accounts: Pick<UserKeeperOptions, "connectTo" | "users" | "usersLog" | "retiredKeys"> | null;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Stops the mover for good. */
  readonly signal: AbortSignal;
}

/** A mover that has failed starts again after this time. */
const RESTART_MS = 5000;

/**
 * A node's supervisor of the shard mover. It runs the mover and its three companion tasks while this node leads a group
 * that holds a shard map. In any other group it sets no timer.
 */
export class NodeMover {
  readonly #options: NodeMoverOptions;
  /** Stops the tasks. It is undefined while they are not running. */
  #running: AbortController | undefined;
  #timer: TimerHandle | undefined;

  constructor(options: NodeMoverOptions) {
    this.#options = options;
  }

  /** Begins to watch the group's leadership and its shards. */
  start(): void {
    const { group, signal, clock } = this.#options;
    // Both events can arrive while a log entry is being applied, so the mover starts from a timer.
    const check = (): void => this.#startOrStopAfter(0);
    group.raft.onStateChange(check);
    group.onShards(check);
    signal.addEventListener("abort", () => {
      if (this.#timer !== undefined) clock.clearTimeout(this.#timer);
      this.#running?.abort();
    });
    check();
  }

  get #isWanted(): boolean {
    const { group } = this.#options;
    return group.holdsMap && group.isLeader && group.failure === null;
  }

  /** After `ms`, starts or stops the mover, whichever is due by then. */
  #startOrStopAfter(ms: number): void {
    const { clock, signal } = this.#options;
    const isRunning = this.#running !== undefined;
    if (signal.aborted || isRunning === this.#isWanted) return;

    this.#timer ??= clock.setTimeout(() => {
      this.#timer = undefined;
      if (this.#isWanted) {
        this.#running ??= this.#launchTasks();
        return;
      }
      this.#running?.abort();
      this.#running = undefined;
    }, ms);
  }

  #launchTasks(): AbortController {
    const { group, routes, accounts, clock, logger } = this.#options;
    const stop = new AbortController();
    const { signal } = stop;
    const fields = { group: group.name };
    logger.info(fields, "the shard mover has started");
    signal.addEventListener("abort", () => logger.info(fields, "the shard mover has stopped"));

    const addressKeeper = new AddressKeeper({ routes: routes(), clock, logger });

    // The mover reports each step of a move.
    const onEvent = (event: MoveEvent): void => {
      logger[event.step === "blocked" || event.step === "cancelled" ? "warn" : "info"](
        { ...fields, ...event },
        describeStep(event),
      );
    };

    // This keeper freezes abandoned groups. It needs no `run`, and starts its work when `onState` passes it the map.
    const abandonKeeper = routes().abandonKeeper({
      signal,
      onAbandoned: ({ group: { name, servers }, epoch }) =>
        logger.warn(
          { audit: true, shardGroup: name, servers, epoch },
          `group ${name} is abandoned, and is frozen if it returns`,
        ),
      onReturned: ({ name }, shards) =>
        logger.warn(
          { shardGroup: name, shards },
          `abandoned group ${name} has returned, and its shards are now frozen; switch it off`,
        ),
      onError: reportTo({ ...fields, logger }, "following an abandoned group has failed"),
    });
    const onState = (state: ShardMapState): void => {
      addressKeeper.notice(state);
      abandonKeeper.notice(state);
    };

    // Run the mover and the other two keepers. If one fails, all stop, and start again later.
    const userKeeper = accounts && new UserKeeper({ ...accounts, routes: routes(), clock, logger });
    const moving = routes().controller().runMover({ signal, onEvent, onState });
    Promise.all([moving, addressKeeper.run(signal), userKeeper?.run(signal)]).catch((err: unknown) => {
      if (signal.aborted) return;
      // A damaged map must not stop the node, which may also serve shards.
      reportTo({ ...fields, logger }, "the shard mover has failed, and will start again")(err);
      stop.abort();
      if (this.#running === stop) this.#running = undefined;
      this.#startOrStopAfter(RESTART_MS);
    });
    return stop;
  }
}

function describeStep({ step, shard, from, to, problem }: MoveEvent): string {
  const texts: Record<MoveEvent["step"], string> = {
    recorded: from === null ? `is being created in group ${to}` : `begins to move from group ${from} to ${to}`,
    frozen: `is frozen in group ${from}`,
    installed: `is installed in group ${to}`,
    published: `now belongs to group ${to}`,
    dropped: `is deleted from group ${from}`,
    blocked: `cannot move to group ${to}: ${problem}`,
    cancelled: `stays in group ${from}, because its move to group ${to} was cancelled: ${problem}`,
  };
  return `shard ${shard} ${texts[step]}`;
}
