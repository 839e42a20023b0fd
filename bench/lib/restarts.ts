// Measures what a client of etcd's API notices of a rolling restart.

import { setTimeout as sleep } from "node:timers/promises";

import { compileLoad, EtcdCluster } from "./etcd/cluster.js";
import { grouped } from "./figures.js";
import type { Package } from "./package.js";

const KEYS = 100_000;
const CALLERS = 4;
/** Each node has this long to come back, before the next one stops. */
const PAUSE_MS = 8000;

/**
 * Yields a table of the slowest read in each round, for kvraft's etcd port and for `rival`, or else for etcd. One Go
 * client has all endpoints.
 */
export async function* compareRestarts(
  kvraft: Package,
  rival: Package | undefined,
  folder: string,
  rounds: number,
): AsyncIterable<string[]> {
  const program = await compileLoad(folder);
  const slowestRead = async (script: string | undefined): Promise<string> => {
    await using cluster = await EtcdCluster.start(folder, program, script);
    await cluster.measure({ part: "fill", clients: 256, connections: 1, keys: KEYS });
    // The load begins with a warm-up of a quarter of its time, which is the first pause.
    const seconds = (4 * PAUSE_MS) / 1000;
    const reading = cluster.measure({ part: "get", clients: CALLERS, connections: 1, balanced: true, seconds });
    for (const id of [1, 2, 3]) {
      await sleep(PAUSE_MS);
      await cluster.restart(id, "SIGTERM");
    }
    return grouped((await reading).maxMs);
  };
  yield ["slowest read in ms", kvraft.name, rival?.name ?? "etcd"];
  for (let round = 1; round <= rounds; round++) {
    yield [`round ${round}`, await slowestRead(kvraft.script), await slowestRead(rival?.script)];
  }
}
