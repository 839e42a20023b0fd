import { onTestFinished } from "vitest";

import type { Call, Inbound, Outbound, Services } from "../../../etcd/rpc.js";
import { listen, type ListenOptions } from "../../../etcd/wire/index.js";
import { realRuntime, type Clock } from "../../../runtime/index.js";
import { ConnectionBudget, Memory, silentLogger } from "../../../transport/index.js";
import { EtcdClient, type EtcdClientOptions } from "../../harness/process/etcd-client.js";
import { callOf } from "../../harness/sim/etcd-story.js";

export const header = { revision: 5 };

/** Polls until a condition holds. The test's own timeout bounds the wait. */
export async function until(condition: () => unknown): Promise<void> {
  while (!condition()) await new Promise((resolve) => setTimeout(resolve, 2));
}

/** A stream as its service sees it. */
export interface Served {
  readonly out: Outbound<object>;
  readonly call: Call;
  readonly requests: object[];
  readonly counts: { ends: number; drains: number; closes: number };
}

/**
 * Listens with stub services until the test ends. `watch` records its streams, and `put` succeeds. The clock's time
 * moves only by `advance`, so a stalled machine triggers no timeout, and its timers are fast.
 */
export async function serve(stubs: Partial<Services> = {}, options: Partial<ListenOptions> = {}) {
  const real = realRuntime().clock;
  let nowMs = 0;
  let sweeps = 0;
  const clock: Clock = {
    now: () => nowMs,
    sleep: (ms) => real.sleep(ms),
    setTimeout: (fn, ms) => real.setTimeout(() => (fn(), sweeps++), ms / 20),
    clearTimeout: (handle) => real.clearTimeout(handle),
  };
  const streams: Served[] = [];
  const watch = (out: Outbound<object>, call: Call): Inbound<object> => {
    const served: Served = { out, call, requests: [], counts: { ends: 0, drains: 0, closes: 0 } };
    streams.push(served);
    return {
      onRequest: (request) => void served.requests.push(request),
      onRequestsEnd: () => void served.counts.ends++,
      onDrain: () => void served.counts.drains++,
      onClose: () => void served.counts.closes++,
    };
  };
  const { rights } = callOf();
  const services = { identify: () => rights, put: async () => ({ header }), watch, ...stubs } as Services;
  const { memory = new Memory(256 << 20) } = options;
  const logged: string[] = [];
  const log = (_: object, message: string): void => void logged.push(message);
  const calls: string[] = [];
  const server = await listen({
    host: "127.0.0.1",
    port: 0,
    services,
    version: "3.6.9",
    hasLeader: () => true,
    memory,
    connectionBudget: budgetOf(2048),
    clock,
    logger: { ...silentLogger, warn: log, error: log },
    onCall: (method, status) => void calls.push(`${method} ${status}`),
    ...options,
  });
  const { port } = server.address;
  const clients: EtcdClient[] = [];
  onTestFinished(async () => {
    for (const each of clients) each.close();
    await server.close();
  });
  return {
    server,
    port,
    memory,
    logged,
    calls,
    streams,
    client: (more: Omit<EtcdClientOptions, "port"> = {}): EtcdClient => {
      clients.push(new EtcdClient({ port, ...more }));
      return clients.at(-1) as EtcdClient;
    },
    /** Waits for the `index`th stream of `watch`. */
    served: async (index = 0): Promise<Served> => {
      await until(() => streams[index]);
      return streams[index] as Served;
    },
    /** Moves the time, and waits for the next sweep. A connection must be open. */
    advance: async (ms: number): Promise<void> => {
      nowMs += ms;
      const before = sweeps;
      await until(() => sweeps > before);
    },
  };
}

export function budgetOf(clients: number): ConnectionBudget {
  return new ConnectionBudget({ clients, setBy: "maxConnections", reserve: 0, handshakes: Math.floor(clients / 16) });
}
