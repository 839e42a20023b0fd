// Runs kvraft with default settings for the benchmarks `capacity` and `many-keys`: as `kvraft serve`, and embedded in a
// program.

import { dirname } from "node:path";
import { fileURLToPath } from "node:url";

import type { Clerk } from "../../../kvraft/index.js";
import type { GroupStatus, KvClient } from "../../../server/index.js";
import { fullness } from "../../../server/protocol/status.js";
import { prepareNodes, SLOW_CALL, untilRested } from "./nodes.js";
import { ask } from "../goals.js";
import { serving, type Nodes } from "../nodes.js";
import { call } from "./ipc.js";
import type { Puts as SmallPuts } from "./small-puts.js";
import { READY_KEY, type Contents, type System } from "./system.js";

const NODE_FLAGS = ["--import", new URL("./control.js", import.meta.url).href];
const EMBEDDED = fileURLToPath(new URL("./embedded.js", import.meta.url));

function contentsOf({ store }: GroupStatus): Contents {
  if (store === null) throw new Error("the node reports no store");
  return { keys: store.keys, fullness: fullness(store) };
}

/**
 * Rejects with the node's log if the node exits, as it does when it runs out of memory. The work would wait for it
 * forever.
 */
async function whileRunning<T>(nodes: Nodes, work: Promise<T>): Promise<T> {
  const program = nodes.running(1);
  const ended = nodes.broken.catch((error: Error) => Promise.reject(new Error(`${error.message}\n${program.tail}`)));
  return Promise.race([work, ended]);
}

const callNode = <T>(nodes: Nodes, method: string, body?: unknown): Promise<T> =>
  whileRunning(nodes, call(nodes.process(1), method, body));

function controlsOf(nodes: Nodes): Omit<System<never>, "start" | "put"> {
  return {
    kill: () => nodes.kill(1),
    snapshot: (pace) => callNode(nodes, "snapshot", pace),
    async rest(pace = "throttle") {
      await callNode(nodes, "pace", pace);
      await untilRested(nodes, 1);
      await callNode(nodes, "pace", "throttle");
    },
    contents: async () => contentsOf(await callNode(nodes, "status")),
    takePause: () => whileRunning(nodes, ask(nodes, 1, "pause")),
    [Symbol.asyncDispose]: () => nodes.close(),
  };
}

export async function servedKvraft<Puts>(
  folder: string,
  putWith: (clerk: Clerk, puts: Puts) => Promise<number>,
): Promise<System<Puts>> {
  const nodes = await prepareNodes(folder, 1, serving(), NODE_FLAGS);
  let client: KvClient | undefined;
  const disconnect = async (): Promise<void> => await client?.[Symbol.asyncDispose]();
  return {
    ...controlsOf(nodes),
    async start() {
      const { pid } = await nodes.start(1);
      // A new client has no reconnect backoff, which would count as part of the restart or of the first put.
      client = nodes.connect();
      await whileRunning(nodes, client.clerk.entry(READY_KEY, SLOW_CALL));
      return pid;
    },
    kill: () => disconnect().then(() => nodes.kill(1)),
    put: (puts) => whileRunning(nodes, putWith((client as KvClient).clerk, puts)),
    async backup() {
      let bytes = 0;
      for await (const { length } of (client as KvClient).backup()) bytes += length;
      return bytes;
    },
    [Symbol.asyncDispose]: () => disconnect().then(() => nodes.close()),
  };
}

export async function embeddedKvraft(folder: string): Promise<System<SmallPuts>> {
  const nodes = await prepareNodes(folder, 1, (id, cluster) => [dirname(cluster.dataOf(id))], NODE_FLAGS);
  nodes.scripts.set(1, EMBEDDED);
  return {
    ...controlsOf(nodes),
    async start() {
      const { pid } = await nodes.start(1);
      await callNode(nodes, "read");
      return pid;
    },
    put: (puts) => callNode(nodes, "put", puts),
  };
}
