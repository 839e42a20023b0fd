// Records clusters of three nodes with everything that they can hold, and backups of them.

import type { EngineName } from "../../../server/config/settings.js";
import type { KvClient, NodeOptions } from "../../../server/index.js";
import { collect } from "../../harness/backups.js";
import { freePorts } from "../../harness/process/nodes.js";
import { until } from "../../harness/waiting.js";
import type { Answers, Image } from "../fixture.js";
import { ItemList } from "../item-list.js";
import { writeSample } from "../sample.js";
import { LIMIT, plain, readContents, readView, WAIT_MS } from "../view.js";
import { imageOf, OldCluster, type Writer } from "./old-cluster.js";

/** The last node takes no snapshot, and so keeps its whole log. */
const WITH_SNAPSHOTS = [1, 2];

/** Returns a state machine of each form that the release's `startNode` takes. */
function ownMachines({ release }: Writer): Partial<NodeOptions> {
  const { name, version, dataFormat } = release;
  const takesOnePiece = name !== "0.1.0 (format 2)" && version.localeCompare("0.14", "en", { numeric: true }) < 0;
  const chunks = dataFormat > 1 && { chunks: new ItemList().inChunks() };
  const piece = takesOnePiece && { piece: new ItemList().inOnePiece() as never };
  return { stateMachines: { ...chunks, ...piece } };
}

/** Writes one sample into snapshots, and one into the log after them. */
async function fillStore(writer: Writer, cluster: OldCluster, group: string, clusterVersion?: number) {
  const write = (prefix: string) =>
    writeSample(cluster.connect({ group }).clerk, prefix, writer.library, clusterVersion);
  // Each sample has a client of its own, so that only the snapshots know the session of the first.
  const inSnapshot = await write("snapshot/");
  await cluster.takeSnapshots(group, WITH_SNAPSHOTS);

  // The rest of the log gets another term, and changes keys that the snapshots hold.
  await cluster.moveLeadership(group);
  const { clerk } = cluster.connect({ group });
  await clerk.delete("snapshot/many/0", LIMIT);
  await clerk.append("snapshot/many/1", "+", LIMIT);
  const samples = [inSnapshot, await write("log/")];
  return Promise.all(samples.map(async (scope) => ({ group, scope, view: await readView(clerk, scope) })));
}

async function fillMachines(writer: Writer, cluster: OldCluster): Promise<Answers["items"]> {
  const groups = Object.keys(ownMachines(writer).stateMachines!);
  const items = ["first", "second", "after the snapshot"];
  for (const group of groups) {
    for (const item of items) {
      await cluster.running.get(1)!.rsm(group).submit(item);
      if (item === "second") await cluster.takeSnapshots(group, WITH_SNAPSHOTS);
    }
  }
  return Object.fromEntries(groups.map((group) => [group, items]));
}

/** Resolves to undefined if the release has no users. */
export async function addUsers({ users }: KvClient): Promise<Answers["users"]> {
  if (users === undefined) return undefined;
  const restricted = (await users.set("restricted", { read: ["log/"], write: ["own/"] }, LIMIT))!;
  const removed = (await users.set("removed", { read: [""] }, LIMIT))!;
  await users.remove("removed", LIMIT);
  return { restricted, removed, list: plain(await users.list(LIMIT)) };
}

/** Returns an image of a crash while a write is in flight, and one after a clean stop. */
export async function recordCluster(writer: Writer, engine: EngineName, maxClusterVersion?: number): Promise<Image[]> {
  // The directories of groups are laid out alike on both engines, so one of them has a second store.
  const groups = engine === "paxos" ? ["kv", "second"] : ["kv"];
  const settings = { engine, groups, ...(maxClusterVersion && { maxClusterVersion }) };
  const cluster = await OldCluster.start(writer, 3, settings, () => ownMachines(writer));
  const views = await Promise.all(groups.map((group) => fillStore(writer, cluster, group, maxClusterVersion)));
  const client = cluster.connect();
  const hasExpiringKey = writer.release.dataFormat > 1;
  const items = await fillMachines(writer, cluster);
  const answers = { views: views.flat(), items, users: await addUsers(client), hasExpiringKey };

  let appends = 0;
  const stopping = new AbortController();
  const appending = (async () => {
    for (; !stopping.signal.aborted; appends++) await client.clerk.append("stream", `${appends},`, LIMIT);
  })();
  await until(WAIT_MS, "appends are acknowledged", () => appends > 20);
  if (hasExpiringKey) await client.clerk.put("expiring", "", { ...LIMIT, ttlMs: 5000 });
  const crashed = imageOf("crashed", [cluster], { ...answers, appends });

  stopping.abort();
  await appending;
  await cluster.stop();
  return [crashed, imageOf("stopped", [cluster], { ...answers, appends })];
}

/** Records a crashed cluster at each earlier cluster version, as a release with `maxClusterVersion` left it. */
export async function recordHeld(writer: Writer): Promise<Image[]> {
  const images: Image[] = [];
  for (let version = 1; version < writer.release.clusterVersion; version++) {
    const [crashed] = await recordCluster(writer, version % 2 === 0 ? "paxos" : "raft", version);
    images.push({ ...crashed!, name: `at version ${version}` });
  }
  return images;
}

/** Records a cluster in which node 4 has replaced node 1, with that change in the logs and then in snapshots. */
export async function recordMembers(writer: Writer, engine: EngineName): Promise<Image[]> {
  const cluster = await OldCluster.start(writer, 3, { engine });
  const client = cluster.connect();
  const scope = await writeSample(client.clerk, "log/", writer.library);
  const [port] = await freePorts(1);
  const address = { id: 4, host: "127.0.0.1", port: port! };
  await cluster.add(address, { join: true, nodes: [...cluster.addresses, address] });
  await client.members.replace(1, address, LIMIT);
  await cluster.discard(1);

  const answers = { views: [{ group: "kv", scope, view: await readView(client.clerk, scope) }], members: [2, 3, 4] };
  const inLogs = imageOf("in the logs", [cluster], answers);
  await client.clerk.put("later", "", LIMIT);
  await cluster.takeSnapshots("kv", answers.members);
  return [inLogs, imageOf("in snapshots", [cluster], answers)];
}

/** Returns an image whose nodes get their files from the backup. */
export function backupImage(
  name: string,
  clusters: readonly OldCluster[],
  backup: Uint8Array,
  answers: Answers,
): Image {
  const image = imageOf(name, clusters, answers);
  return { ...image, backup, clusters: image.clusters.map((nodes) => nodes.map((node) => ({ ...node, files: {} }))) };
}

/** Records a backup of a running cluster, and one of a stopped node's directory. */
export async function recordBackups(writer: Writer, engine: EngineName): Promise<Image[]> {
  const cluster = await OldCluster.start(writer, 3, { engine }, () => ownMachines(writer));
  await fillStore(writer, cluster, "kv");
  const client = cluster.connect();
  const items = await fillMachines(writer, cluster);
  const answers = { items, users: await addUsers(client), contents: await readContents(client.clerk) };
  const online = await collect(client.backup(LIMIT));

  await cluster.settle();
  await cluster.stop();
  const offline = await collect(
    writer.library.backupFromDirectory(cluster.directoryOf(1), { customGroups: Object.keys(items!) }),
  );
  return [
    backupImage("online", [cluster], online, answers),
    backupImage("of a directory", [cluster], offline, answers),
  ];
}
