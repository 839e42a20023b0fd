// The lab tester's simulated connections for one client of a sharded store (labs 4A, 4B and 5A to 5C).

import type { ClientEnd, Network } from "../../../labrpc/internal.js";
import { forkRandom, getOrMake, type Random } from "../../../runtime/index.js";
import type { ShardGroup } from "../../../shards/internal.js";
import type { Lab } from "../lab.js";

/**
 * A reply takes between 1 ms and this long to reach a client. Without the delay, a shard's move would take no time and
 * overlap with no request.
 */
const MAX_LATENCY_MS = 4;

/** How many requests `recent` keeps: enough for a call to each server of a group, and a read of the configuration. */
const KEPT_REQUESTS = 8;

/** The name under which clients reach the servers that store the configurations. */
export const CONFIG_STORE = "configuration store";

/** One RPC of a client. */
export interface Request {
  readonly group: string;
  readonly server: number;
  readonly method: string;
  readonly args: unknown;
  /** The reply, null if the call failed, or undefined while it is in flight. */
  reply?: unknown;
}

/** Returns a promise that stays pending. A shared one would keep all its callers in memory. */
const never = (): Promise<never> => new Promise(() => {});

/** The network connections of one clerk or controller. A test can cut them, restore them, or kill the client. */
export class ShardClient {
  readonly number: number;
  /** Called with each request when it is sent. */
  readonly listeners: ((request: Request) => void)[] = [];
  /** The latest requests that have ended, for the report of an operation that never returns. */
  readonly recent: Request[] = [];
  readonly #lab: Lab;
  readonly #random: Random;
  readonly #networkOf: (group: string) => Network;
  readonly #ends = new Map<Network, Map<string, ClientEnd>>();
  readonly #life = new AbortController();
  #isConnected = true;

  constructor(lab: Lab, number: number, networkOf: (group: string) => Network) {
    this.number = number;
    this.#lab = lab;
    this.#random = forkRandom(lab.runtime.random, "latency");
    this.#networkOf = networkOf;
  }

  /** Aborted when the client is killed. */
  get signal(): AbortSignal {
    return this.#life.signal;
  }

  readonly endsOf = (group: ShardGroup): ClientEnd[] => group.servers.map((_, i) => this.endTo(group.name, i));

  /** Returns an endpoint that follows the group's name, also when a new group has replaced the one of that name. */
  endTo(group: string, server: number): ClientEnd {
    const call = async (method: string, args: unknown): Promise<unknown> => {
      if (this.signal.aborted) return never();
      const { clock } = this.#lab;
      const request: Request = { group, server, method, args };
      const calling = this.#networkEnd(this.#networkOf(group), server).call(method, args);
      for (const listener of this.listeners) listener(request);
      request.reply = await calling;
      if (this.recent.push(request) > KEPT_REQUESTS) this.recent.shift();
      await clock.sleep(this.#random.int(1, MAX_LATENCY_MS));
      return this.signal.aborted ? never() : request.reply;
    };
    return { call } as ClientEnd;
  }

  #networkEnd(network: Network, server: number): ClientEnd {
    const ends = getOrMake(this.#ends, network, () => new Map<string, ClientEnd>());
    const name = `c${this.number}>${server}`;
    return getOrMake(ends, name, () => {
      const end = network.makeEnd(name, `server-${server}`);
      if (!this.#isConnected) network.enable(name, false);
      return end;
    });
  }

  /** Cuts the client off from all servers, or connects it again. */
  connect(isConnected: boolean): void {
    this.#isConnected = isConnected;
    for (const [network, ends] of this.#ends) for (const name of ends.keys()) network.enable(name, isConnected);
  }

  /** Requests in flight still arrive, but the client sees no more replies and sends nothing. */
  kill(): void {
    this.#life.abort();
  }

  /** Settles like `call`, unless the client is killed first. In that case it stays pending. */
  async whileAlive<T>(call: Promise<T>): Promise<T> {
    await call.catch(() => {});
    return this.signal.aborted ? never() : call;
  }
}
