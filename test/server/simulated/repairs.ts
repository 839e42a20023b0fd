import { expect } from "vitest";

import type { NodeCluster } from "../../../tools/sweep/nodes/index.js";
import { kvOf } from "../../harness/sim/node-story.js";
import { Pool } from "../../harness/sim/pool.js";
import { directoryOf, settled } from "./node-files.js";

export const REPAIR = { replaceLostData: true };

/** Starts the nodes, and gives each a snapshot and a log behind it. */
export async function fill(net: NodeCluster): Promise<void> {
  await net.startAll();
  const { clerk } = net.connect();
  await clerk.put("k", "a");
  await settled(net, 1);
  for (const id of net.ids) await net.node(id).snapshot("kv");
  await clerk.append("k", "b");
  await settled(net, 2);
  await new Pool(net).sleep(1500);
}

const fileOf = (net: NodeCluster, id: number, kind: string, group = "kv"): string =>
  `${directoryOf(id, group)}/${net
    .machine(id)
    .disk.names(directoryOf(id, group))
    .find((name) => name.startsWith(kind))}`;

type Harm = (net: NodeCluster, id: number) => void | Promise<void>;

const flip =
  (kind: string, position: number, group?: string): Harm =>
  (net, id) =>
    net.machine(id).disk.flipBit(fileOf(net, id, kind, group), position, 2);

export const HARMS = {
  "a record": flip("wal", 100),
  "a segment's version": flip("wal", 8),
  "a snapshot": flip("snapshot", 40),
  "a snapshot's version": flip("snapshot", 9),
  "the system group": flip("wal", 20, "users"),
  "the first block of another group's log": (net, id) => {
    const { disk } = net.machine(id);
    const path = fileOf(net, id, "wal", "users");
    disk.overwrite(path, 0, disk.peek(fileOf(net, id, "wal")).subarray(0, 256));
  },
  "a missing snapshot": (net, id) => net.machine(id).disk.lose(fileOf(net, id, "snapshot")),
  "a missing segment": (net, id) => net.machine(id).disk.lose(fileOf(net, id, "wal")),
  "a missing node.json": (net, id) => net.machine(id).disk.lose(`/data/node-${id}/node.json`),
  "a digit of node.json": async (net, id) => {
    const { disk } = net.machine(id);
    const path = `/data/node-${id}/node.json`;
    disk.flipBit(path, Buffer.from(await disk.mount().read(path)).indexOf('"kv": 1') + 6, 0);
  },
} satisfies Record<string, Harm>;

/** Returns the contents of a node's files by path, in hexadecimal. */
export async function filesOf(net: NodeCluster, id: number): Promise<Record<string, string>> {
  const { disk } = net.machine(id);
  const files: Record<string, string> = {};
  for (const directory of [`/data/node-${id}`, directoryOf(id), directoryOf(id, "users")]) {
    for (const path of disk.names(directory).map((name) => `${directory}/${name}`)) {
      files[path] = Buffer.from(await disk.mount().read(path)).toString("hex");
    }
  }
  return files;
}

export async function keptOf(net: NodeCluster, id: number): Promise<string[]> {
  return Object.entries(await filesOf(net, id)).flatMap(([path, bytes]) => (path.includes("/damaged-") ? bytes : []));
}

/** Waits until node `id` votes again, and checks that it has the data and makes a majority with one other node. */
export async function expectRepaired(net: NodeCluster, id: number): Promise<void> {
  await net.until(() => net.node(id).status().isAdmitted && kvOf(net, id).store?.revision === 2);
  const client = net.connect();
  net.crash(net.ids.find((other) => other !== id)!);
  await client.clerk.append("k", "c");
  expect(await net.node(id).clerk.get("k")).toBe("abc");
  expect(net.failures).toEqual([]);
}
