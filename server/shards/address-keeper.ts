import { onAbort, type Clock } from "../../runtime/index.js";
import { groupsOf, ignoreExpected, type ShardGroup } from "../../shards/internal.js";
import type { Logger } from "../../transport/index.js";
import type { GroupConnection } from "./group-connection.js";
import type { StoreRoutes } from "./store-routes.js";

/** The map is read at this interval, and whenever the members of a group change. */
const POLL_MS = 5000;
const CALL_TIMEOUT_MS = 3000;

/**
 * Keeps the addresses in the shard map up to date, so that new clients can reach a group whose machines have all been replaced. It
 * follows the members of each group, and stores a configuration that differs only in their addresses. A group that is leaving
 * is followed until its last shard has moved.
 */
export class AddressKeeper {
  readonly #routes: StoreRoutes;
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #connections = new Map<string, GroupConnection>();
  #isStale = false;
  #wake: (() => void) | undefined;

  constructor(routes: StoreRoutes, clock: Clock, logger: Logger) {
    this.#routes = routes;
    this.#clock = clock;
    this.#logger = logger;
  }

  /** Starts to follow a group at once if it is new. */
  notice(name: string | null): void {
    if (name !== null && !this.#connections.has(name)) this.#onChange();
  }

  /** Resolves once `signal` is aborted. */
  async run(signal: AbortSignal): Promise<void> {
    onAbort(signal, () => this.#onChange());
    try {
      while (!signal.aborted) {
        this.#isStale = false;
        await this.#update(signal).catch(ignoreExpected);
        if (!this.#isStale) await this.#pause();
      }
    } finally {
      await Promise.all(Array.from(this.#connections.values(), (connection) => connection.close()));
    }
  }

  async #update(signal: AbortSignal): Promise<void> {
    const controller = this.#routes.controller();
    const limits = { signal, timeoutMs: CALL_TIMEOUT_MS };
    const state = await controller.state(limits);
    const { config } = state;
    const departed = [...groupsOf(state).values()].filter(
      ({ name }) => !config.groups.some((group) => group.name === name),
    );
    this.#follow([...config.groups, ...departed]);
    const refreshed = async (group: ShardGroup): Promise<ShardGroup> => {
      const servers = (this.#connections.get(group.name) as GroupConnection).currentServers();
      if (String(servers) === String(group.servers)) return group;
      // An address may lead to another cluster by now, so the members count only if they are this group.
      const report = await controller.admit({ ...group, servers }, { ...limits, dryRun: true }).catch(ignoreExpected);
      return report?.member ? { ...group, servers } : group;
    };
    for (const group of await Promise.all(departed.map(refreshed))) {
      if (departed.includes(group)) continue;
      await controller.readdress(state, group, limits);
      this.#isStale = true;
    }
    const groups = await Promise.all(config.groups.map(refreshed));
    const changed = groups.filter((group) => !config.groups.includes(group));
    if (changed.length === 0) return;
    const isStored = await controller.propose({ ...config, number: config.number + 1, groups }, limits);
    this.#isStale = true;
    if (!isStored) return;
    for (const { name, servers } of changed)
      this.#logger.info({ shardGroup: name, servers }, `the shard map has the new addresses of group ${name}`);
  }

  #follow(groups: readonly ShardGroup[]): void {
    const wanted = new Set(groups.map((group) => JSON.stringify(group)));
    for (const [name, connection] of this.#connections) {
      if (wanted.has(JSON.stringify(connection.group))) continue;
      this.#connections.delete(name);
      void connection.close();
    }
    for (const group of groups) {
      if (this.#connections.has(group.name)) continue;
      const connection = this.#routes.open(group);
      this.#connections.set(group.name, connection);
      let known = String(group.servers);
      connection.discovery.onChange(() => {
        if (known !== (known = String(connection.currentServers()))) this.#onChange();
      });
    }
  }

  #onChange(): void {
    this.#isStale = true;
    this.#wake?.();
  }

  async #pause(): Promise<void> {
    const woken = new Promise<void>((resolve) => (this.#wake = resolve));
    const timer = this.#clock.setTimeout(this.#wake as () => void, POLL_MS);
    await woken;
    this.#clock.clearTimeout(timer);
  }
}
