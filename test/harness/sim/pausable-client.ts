import { forkRandom, sleepOn, type Clock } from "../../../runtime/index.js";
import { connect, type ClientOptions, type KvClient } from "../../../server/index.js";
import { socketsOf } from "../../../sim/internal.js";
import type { NodeCluster } from "../../../tools/sweep/nodes/index.js";

/** A client's shorter timers are the intervals of polls and retries. */
const MIN_TIMEOUT_MS = 1000;

export interface PausableClient {
  readonly client: KvClient;
  /** Pauses the client's process. Its timers wait, and its packets are lost, so no handshake can finish. */
  readonly pause: (ms: number) => Promise<void>;
  /** Calls `listener` whenever the client starts a timeout. */
  readonly onTimeout: (listener: () => void) => void;
}

export function pausable(cluster: NodeCluster, options: Partial<ClientOptions> = {}): PausableClient {
  const base = cluster.runtime.clock;
  let resumed: Promise<void> | undefined;
  let onTimeout = (): void => {};
  const clock: Clock = {
    now: () => base.now(),
    setTimeout(fn, ms) {
      const fire = (): void => {
        if (resumed !== undefined) {
          void resumed.then(() => base.setTimeout(fire, 0));
        } else if (!timer.isCleared) {
          fn();
        }
      };
      const timer = { isCleared: false, handle: base.setTimeout(fire, ms) };
      if (ms >= MIN_TIMEOUT_MS) onTimeout();
      return timer;
    },
    clearTimeout(timer) {
      base.clearTimeout(Object.assign(timer, { isCleared: true })["handle"]);
    },
    sleep: (ms, signal) => sleepOn(clock, ms, signal),
  };
  const runtime = { clock, random: forkRandom(cluster.runtime.random, "client") };
  const sockets = socketsOf(cluster.cluster.client(0));
  const client = connect({ nodes: cluster.addresses, secret: cluster.secret, ...options, runtime, sockets });
  const pause = async (ms: number): Promise<void> => {
    const links = cluster.addresses.flatMap((_, server) => cluster.cluster.clientLinks(0, server));
    for (const link of links) link.cut();
    // The first calls are sent before the pause begins.
    await base.sleep(1);
    await (resumed = base.sleep(ms).then(() => (resumed = undefined)));
    for (const link of links) link.heal();
  };
  return { client, pause, onTimeout: (listener) => void (onTimeout = listener) };
}
