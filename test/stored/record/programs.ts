// Records the files of `openStore` and of `PaxosNode`.

import { onTestFinished } from "vitest";

import type { EngineName } from "../../../server/config/settings.js";
import type { NodeOptions } from "../../../server/index.js";
import { addresses, freePorts, scratch } from "../../harness/process/nodes.js";
import { until } from "../../harness/waiting.js";
import { copyFiles, writeFiles, type Answers, type Image } from "../fixture.js";
import { ItemList } from "../item-list.js";
import { writeSample, type Sample } from "../sample.js";
import { LIMIT, readView, WAIT_MS } from "../view.js";
import { OldCluster, type Writer } from "./old-cluster.js";

export function storeImage(name: string, dataDir: string, options: Partial<NodeOptions>, answers: Answers): Image {
  const node = { address: { id: 1, host: "127.0.0.1", port: 0 }, options, files: copyFiles(dataDir) };
  return { name, timeOfDayMs: Date.now(), program: "openStore", clusters: [[node]], answers };
}

/**
 * Returns images of a crashed and of a closed store. Some releases keep a store at an earlier cluster version until a
 * call needs a later one, so the first image is from before such calls.
 */
export async function recordStore({ library }: Writer, engine: EngineName, isShared: boolean): Promise<Image[]> {
  const dataDir = scratch();
  const open = (directory: string) =>
    library.openStore({ dataDir: directory, engine, ...(isShared && { shared: true }) });
  const owner = await open(dataDir);
  // The second handle of a shared store is a guest of the first.
  const store = isShared ? await open(dataDir) : owner;

  /** Leases and locks may end with their process, so the release gives its answers after it has opened a copy. */
  async function take(name: string, samples: readonly Sample[], keepsLocks: boolean): Promise<Image> {
    const image = storeImage(name, dataDir, { engine }, {});
    await using copy = await open(writeFiles(image.clusters[0]![0]!.files, scratch()));
    const scopes = samples.map((sample) => (keepsLocks ? sample : { ...sample, coordination: null }));
    const views = scopes.map(async (scope) => ({ group: "kv", scope, view: await readView(copy, scope) }));
    return { ...image, answers: { views: await Promise.all(views) } };
  }

  const plainCalls = { ...library, incrementOnCommit: undefined, deleteRangeOnCommit: undefined } as never;
  const first = await writeSample(store, "first/", plainCalls);
  const early = await take("crashed after plain calls", [first], isShared);
  const samples = [first, await writeSample(store, "log/", library)];
  const crashed = await take("crashed", samples, isShared);

  // A long log makes a store take a snapshot when it closes.
  await Promise.all(Array.from({ length: 20_000 }, () => store.put("often", "", LIMIT)));
  await store.close();
  await owner.close();
  return [early, crashed, await take("closed", samples, /* keepsLocks */ false)];
}

/**
 * Compares text that the release has damaged, and then commits transactions on other keys. Returns an image of that
 * log, and one after the snapshot that the manual asks for.
 */
export async function recordDamagedText(writer: Writer): Promise<Image[]> {
  const [etcdPort] = await freePorts(1);
  const cluster = await OldCluster.start(writer, 1, { secret: undefined }, () => ({ etcdPort }));
  const { clerk } = cluster.running.get(1)!;
  const text = "Жизнь".repeat(300);
  await clerk.put("note", text, { ttlMs: 3_600_000 });
  await clerk.put("page", text);
  const key = btoa("page");
  const compare = [{ key, target: "VALUE", value: Buffer.from(await clerk.get("page")).toString("base64") }];
  const body = JSON.stringify({ compare, success: [{ request_put: { key, value: btoa("edited") } }] });
  await fetch(`http://127.0.0.1:${etcdPort}/v3/kv/txn`, { method: "POST", body });
  await clerk.put("balance", "0");
  for (let i = 0; i < 20; i++) {
    await clerk.transaction(async (tx) => {
      tx.put("balance", String(Number(await tx.get("balance")) + 1));
      tx.put(`orders/${i}`, "lamp");
    });
  }

  const scope = { prefix: "", keys: ["note", "page", "balance", "orders/19"] };
  const answers = { views: [{ group: "kv", scope, view: await readView(clerk, scope) }] };
  const take = (name: string): Image => storeImage(name, `${cluster.directoryOf(1)}/..`, {}, answers);
  const log = take("log");
  await cluster.takeSnapshots("kv", [1]);
  return [log, take("snapshot")];
}

/** Records a group with a bare callback, and one with snapshots. */
export async function recordCallbacks({ library, release }: Writer, engine: EngineName): Promise<Image[]> {
  const nodes = await addresses(3);
  const start = async (address: (typeof nodes)[number]) => {
    const bare = new ItemList();
    const kept = new ItemList();
    const groups = { 1: (bytes: Uint8Array) => bare.apply(bytes), 2: kept.inOnePiece() };
    const dataDir = scratch();
    const node = new library.PaxosNode({ nodes, myid: address.id, dataDir }, { engine, groups, maxRaftState: 2000 });
    await node.start();
    return { address, dataDir, node, lists: [bare, kept] };
  };
  const running = await Promise.all(nodes.map(start));
  const client = new library.PaxosClient({ nodes });
  onTestFinished(async () => {
    await client.close();
    await Promise.all(running.map(({ node }) => node.close()));
  });
  const groupsOf = ({ node }: (typeof running)[number]) => Object.values(node.status().groups);
  await until(WAIT_MS, "the groups have the release's cluster version", () =>
    running
      .flatMap(groupsOf)
      .every(({ clusterVersion = 1 }: { clusterVersion?: number }) => clusterVersion >= release.clusterVersion),
  );

  for (const group of [1, 2]) {
    const submit = (...items: string[]) =>
      client.submitAll(
        items.map((item) => Buffer.from(item)),
        group,
        LIMIT,
      );
    for (let i = 0; i < 30; i++) await submit(`${i}`.padEnd(100, "."), "next");
    await submit("fill");
    // Commands that start together share a request. Releases differ in whether a large result cuts that request off,
    // and in whether the result is measured before the queue is cleared.
    await Promise.all([submit("list"), submit("after a large result")]);
    await Promise.all([submit("list", "clear"), submit("after a cleared result")]);
    await submit("last");
  }
  await until(WAIT_MS, "all nodes have applied the last items", () =>
    running.every(({ lists }) => lists.every(({ items }) => items.at(-1) === "last")),
  );
  await until(WAIT_MS, "the snapshots are saved", () =>
    running.flatMap(groupsOf).every(({ disk }) => disk?.isSavingSnapshot !== true),
  );

  const [bare, kept] = running[0]!.lists;
  const stored = running.map(({ address, dataDir }) => {
    return { address, options: { nodes, myid: address.id, engine }, files: copyFiles(dataDir) };
  });
  const answers = { items: { 1: bare!.items, 2: kept!.items } };
  return [{ name: "crashed", timeOfDayMs: Date.now(), program: "PaxosNode", clusters: [stored], answers }];
}
