import { dirname, join } from "node:path";

import { forkRandom, type Disk, type Runtime } from "../../../runtime/index.js";
import { writeBackup, type BackupEntry, type BackupPart, type GroupKind } from "../../../server/backup/format.js";
import { restore, type RestoreOptions, type RestoreReport } from "../../../server/offline/restore.js";
import { SimDisk } from "../../../sim/index.js";
import { openStorage } from "../../../storage/index.js";
import type { NodeCluster } from "../../../tools/sweep/nodes/index.js";
import type { NodeSettings } from "../../../tools/sweep/nodes/machine.js";

/** The time of day at which a simulation begins. It makes revisions as large as in a real restore. */
export const EPOCH_MS = Date.UTC(2030, 0, 1);

let restores = 0;

export async function collect(stream: AsyncIterable<Uint8Array>): Promise<Uint8Array[]> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of stream) chunks.push(chunk);
  return chunks;
}

/** Returns the runtime of the machine that runs a restore. */
export function restoreRuntime({ clock, random }: Runtime): Runtime {
  return { clock, random: forkRandom(random, `restore ${++restores}`), timeOfDay: () => EPOCH_MS + clock.now() };
}

/** Returns the paths of all files in a node's directory. */
export async function filesOf(disk: Disk, directory: string): Promise<string[]> {
  const files: string[] = [];
  for (const name of await disk.list(directory).catch(() => [])) {
    const path = join(directory, name);
    const inner = await disk.list(path).catch(() => null);
    files.push(...(inner?.map((file) => join(path, file)) ?? [path]));
  }
  return files;
}

/** Backs up the snapshots and logs on a stopped node's simulated disk, which `backupFromDirectory` cannot read. */
export async function backupOfDisk(
  cluster: NodeCluster,
  id: number,
  engine: string,
  kinds: Readonly<Record<string, GroupKind>>,
): Promise<Uint8Array[]> {
  const header = { createdAtMs: 0, release: "", clusterId: "kvraft", engine, groups: Object.keys(kinds) };
  const parts: BackupPart[] = [{ type: "header", header: { ...header, source: "directory" } }];
  const disk = cluster.machine(id).disk.mount();
  const { runtime } = cluster;
  for (const [name, kind] of Object.entries(kinds)) {
    const storage = await openStorage({ dir: `/data/node-${id}/${name}`, disk, runtime });
    const { snapshot, entries: rows } = storage.load();
    const term = (snapshot?.metadata[0] as number | undefined) ?? 0;
    parts.push({ type: "group", group: { name, kind, index: snapshot?.index ?? 0, term } });
    if (snapshot !== null) parts.push({ type: "snapshot", bytes: await snapshot.data.read(0, snapshot.data.length) });
    parts.push({ type: "entries", entries: rows.map((row) => row?.slice(-3) as unknown as BackupEntry) });
    await storage.close();
  }
  return collect(writeBackup(parts));
}

/** Copies the directories that a restore wrote on `disk` to the machines of their nodes. */
export async function copyToMachines(cluster: NodeCluster, disk: Disk, nodes: RestoreReport["nodes"]): Promise<void> {
  for (const { id, directory } of nodes) {
    const target = cluster.machine(id).disk.mount();
    for (const path of await filesOf(disk, directory)) {
      await target.makeDirectory(dirname(path));
      const file = await target.open(path, "create");
      await file.write(await disk.read(path), 0);
      await file.sync();
      await file.close();
      await target.syncDirectory(dirname(path));
    }
  }
}

export interface Restored extends RestoreReport {
  /** The settings with which a restored node starts. */
  readonly settings: NodeSettings;
}

/**
 * Stops all nodes, restores a backup on another machine, copies the directories to the nodes `ids`, and starts those.
 */
export async function restoreInto(
  cluster: NodeCluster,
  backup: readonly Uint8Array[],
  { ids = cluster.ids, ...options }: Partial<RestoreOptions> & { readonly ids?: readonly number[] } = {},
  more: () => NodeSettings = () => ({}),
): Promise<Restored> {
  for (const { id } of cluster.running) cluster.crash(id);
  await cluster.runtime.clock.sleep(1);
  const runtime = restoreRuntime(cluster.runtime);
  const disk = new SimDisk(runtime).mount();
  const dataDir = `/restored-${restores}`;
  const nodes = ids.map((id) => cluster.addressOf(id));
  const report = await restore(backup, { dataDir, nodes, runtime, disk, ...options });
  await copyToMachines(cluster, disk, report.nodes);
  const settings = { dataDir, nodes, engine: report.engine };
  await Promise.all(ids.map((id) => cluster.start(id, { ...settings, ...more() })));
  return { ...report, settings };
}
