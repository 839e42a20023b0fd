// kvraft in the many-keys benchmark: as `kvraft serve`, and embedded in a program.

import { dirname } from "node:path";
import { fileURLToPath } from "node:url";

import type { GroupStatus } from "../../../server/index.js";
import { fullness } from "../../../server/protocol/status.js";
import { prepareNodes, SLOW_CALL, untilRested } from "../capacity/nodes.js";
import { ask } from "../goals.js";
import { serving, type Nodes } from "../nodes.js";
import { call } from "./ipc.js";
import { keyOf, putWith } from "./load.js";
import type { Contents, System } from "./measure.js";

const NODE_FLAGS = ["--import", new URL("./control.js", import.meta.url).href];
const EMBEDDED = fileURLToPath(new URL("./embedded.js", import.meta.url));

function contentsOf({ store }: GroupStatus): Contents {
  if (store === null) throw new Error("the node reports no store");
  return { keys: store.keys, fullness: fullness(store) };
}

/** Rejects with the node's log if it ends, as it does when it runs out of memory. The work would wait for it forever. */
async function whileRunning<T>(nodes: Nodes, work: Promise<T>): Promise<T> {
  const program = nodes.running(1);
  const ended = nodes.broken.catch((error: Error) => Promise.reject(new Error(`${error.message}\n${program.tail}`)));
  return Promise.race([work, ended]);
}

const callNode = <T>(nodes: Nodes, method: string, body?: unknown): Promise<T> =>
  whileRunning(nodes, call(nodes.process(1), method, body));

function controlsOf(nodes: Nodes): Omit<System, "start" | "put"> {
  return {
    kill: () => nodes.kill(1),
    snapshot: (pace) => callNode(nodes, "snapshot", pace),
    rest: () => untilRested(nodes, 1),
    contents: async () => contentsOf(await callNode(nodes, "status")),
    takePause: () => whileRunning(nodes, ask(nodes, 1, "pause")),
    [Symbol.asyncDispose]: () => nodes.close(),
  };
}

export async function servedKvraft(folder: string): Promise<System> {
  const nodes = await prepareNodes(folder, 1, serving(), NODE_FLAGS);
  const client = nodes.connect();
  return {
    ...controlsOf(nodes),
    async start() {
      const { pid } = await nodes.start(1);
      // A new client has no reconnect backoff, which would count as part of the restart.
      await using reader = nodes.connect();
      await whileRunning(nodes, reader.clerk.entry(keyOf(0), SLOW_CALL));
      return pid;
    },
    put: (puts) => whileRunning(nodes, putWith(client.clerk, puts)),
    async [Symbol.asyncDispose]() {
      await client[Symbol.asyncDispose]();
      await nodes.close();
    },
  };
}

export async function embeddedKvraft(folder: string): Promise<System> {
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
