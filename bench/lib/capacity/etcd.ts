// Runs etcd for the benchmarks `capacity` and `many-keys`, under its Go client and with a quota that is large enough.

import { execFile } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

import { addresses, freePorts, LocalCluster, LOOPBACK, type Child } from "../../../tools/launcher/index.js";
import { REST_MS, untilAnswers } from "./nodes.js";
import { compileGo, startLargeEtcd } from "../etcd/cluster.js";
import { READY_KEY, type System } from "./system.js";

/** Counts the keys of a range through etcd's JSON gateway. */
async function count(url: string, key: string, end = ""): Promise<number> {
  const body = JSON.stringify({ key: btoa(key), range_end: btoa(end), count_only: true });
  const response = await fetch(`${url}/v3/kv/range`, { method: "POST", body });
  if (!response.ok) throw new Error(`etcd refused a read: ${await response.text()}`);
  return Number(((await response.json()) as { count?: string }).count ?? 0);
}

/**
 * The Go program in `source` makes the puts. It gets etcd's URL and `argumentsOf`, and prints the duration of the
 * slowest.
 */
export async function etcd<Puts>(
  folder: string,
  source: string,
  argumentsOf: (puts: Puts) => string[],
): Promise<System<Puts>> {
  const program = await compileGo(source, folder);
  // This cluster only provides the directory and an address.
  const place = new LocalCluster({ script: "", folder, nodes: await addresses(1) });
  const url = `http://${LOOPBACK}:${(await freePorts(1))[0]}`;
  let server: Child | undefined;
  return {
    async start() {
      server = startLargeEtcd(place, url);
      await untilAnswers(server, () => count(url, READY_KEY));
      return server.pid;
    },
    kill: async () => server?.kill(),
    put: async (puts) => Number((await promisify(execFile)(program, [url, ...argumentsOf(puts)])).stdout),
    rest: () => sleep(REST_MS),
    // In etcd's API, the range from "\0" to "\0" means all keys.
    contents: async () => ({ keys: await count(url, "\0", "\0") }),
    async [Symbol.asyncDispose]() {
      await server?.kill();
      await place.close();
    },
  };
}
