// etcd in the many-keys benchmark, under its Go client.

import { execFile } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

import { addresses, freePorts, LocalCluster, LOOPBACK, type Child } from "../../../tools/launcher/index.js";
import { REST_MS, untilAnswers } from "../capacity/nodes.js";
import { compileGo, startLargeEtcd } from "../etcd/cluster.js";
import { keyOf } from "./load.js";
import type { System } from "./measure.js";

/** Counts the keys of a range through etcd's JSON gateway. */
async function count(url: string, key: string, end = ""): Promise<number> {
  const body = JSON.stringify({ key: btoa(key), range_end: btoa(end), count_only: true });
  const response = await fetch(`${url}/v3/kv/range`, { method: "POST", body });
  if (!response.ok) throw new Error(`etcd refused a read: ${await response.text()}`);
  return Number(((await response.json()) as { count?: string }).count ?? 0);
}

export async function etcd(folder: string): Promise<System> {
  const program = await compileGo("bench/lib/etcd/many-keys.go", folder);
  // This cluster only provides the directory and an address.
  const place = new LocalCluster({ script: "", folder, nodes: await addresses(1) });
  const url = `http://${LOOPBACK}:${(await freePorts(1))[0]}`;
  let server: Child | undefined;
  return {
    async start() {
      server = startLargeEtcd(place, url);
      await untilAnswers(server, () => count(url, keyOf(0)));
      return server.pid;
    },
    kill: async () => server?.kill(),
    put: async (puts) => Number((await promisify(execFile)(program, [url, JSON.stringify(puts)])).stdout),
    rest: () => sleep(REST_MS),
    contents: async () => ({ keys: await count(url, "\0", "\0") }),
    async [Symbol.asyncDispose]() {
      await server?.kill();
      await place.close();
    },
  };
}
