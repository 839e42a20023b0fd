import { onTestFinished } from "vitest";

import { connect, type KvClient } from "../../server/index.js";
import { TestNodes } from "../harness/process/nodes.js";
import { stallFreeRuntime } from "../harness/process/stalls.js";

export const SECRET = "the secret of the nodes";
export const LIMIT = { timeoutMs: 5000 };
export { DENIED } from "./prefix-scene.js";

/**
 * The client shares the nodes' clock, so that a stall uses up none of its timeouts. It is closed when the test ends.
 */
export function client(nodes: TestNodes, secret: string): KvClient {
  const made = connect({ nodes: nodes.addresses, secret, runtime: stallFreeRuntime() });
  onTestFinished(() => made.close());
  return made;
}

export async function start(settings: Parameters<typeof TestNodes.start>[1] = {}): Promise<[TestNodes, KvClient]> {
  const nodes = await TestNodes.start(3, { secret: SECRET, ...settings });
  return [nodes, client(nodes, SECRET)];
}
