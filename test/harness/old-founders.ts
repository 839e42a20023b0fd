// Releases before 0.14.0 began a cluster with a majority of its founders. Such clusters still run, so tests make them
// by admitting the nodes in node.json.

import { decode, encode } from "../../server/node/identity/identity-file.js";
import type { NodeCluster } from "../../tools/sweep/nodes/index.js";
import type { NodeSettings } from "../../tools/sweep/nodes/machine.js";
import { writeFile } from "./sim/node-story.js";

/** Returns the text of a new node's node.json, changed so that the node may vote. */
export function asAdmitted(text: string): string {
  const { blank: _, ...content } = decode(text)!;
  return encode({ ...content, admitted: true });
}

/** Begins a cluster with the nodes `ids`, although its other founders are off. */
export async function beginWithMajority(cluster: NodeCluster, ids: number[], settings: NodeSettings = {}) {
  for (const id of ids) {
    await cluster.start(id, settings);
    cluster.crash(id);
    const directory = `${settings.dataDir ?? "/data"}/node-${id}`;
    const path = `${directory}/node.json`;
    const disk = cluster.machine(id).disk.mount();
    const text = Buffer.from(await disk.read(path)).toString();
    await writeFile(cluster, id, `${path}.new`, Buffer.from(asAdmitted(text)));
    await disk.rename(`${path}.new`, path);
    await disk.syncDirectory(directory);
  }
  await Promise.all(ids.map((id) => cluster.start(id, settings)));
}
