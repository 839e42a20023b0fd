// Starts the real clusters of the benchmark `shards`.

import { isLeader, Nodes, serving } from "../nodes.js";
import { PROGRAM } from "../package.js";

/** Starts three `kvraft serve`, and waits for their leader. */
export async function startNodes(folder: string): Promise<Nodes> {
  const nodes = await Nodes.prepare(PROGRAM, folder, 3, serving());
  await nodes.startAll();
  await using client = nodes.connect();
  await nodes.until(client, isLeader);
  return nodes;
}

export function addressesOf(nodes: Nodes): string[] {
  return nodes.ids.map((id) => nodes.addressOf(id));
}
