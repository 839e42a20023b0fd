// Records sharded stores. The cluster of the group "east" also holds the shard map, and that of "west" only has shards.

import { setImmediate as nextTurn } from "node:timers/promises";

import { expect } from "vitest";

import type { EngineName } from "../../../server/config/settings.js";
import type { KvClient, Logger, NodeOptions } from "../../../server/index.js";
import { collect } from "../../harness/backups.js";
import type { Answers, Image } from "../fixture.js";
import { writeSample } from "../sample.js";
import { LIMIT, readContents, readView, WAIT_MS } from "../view.js";
import { addUsers, backupImage } from "./clusters.js";
import { imageOf, OldCluster, type Writer } from "./old-cluster.js";

const MOVING = "log/";

export async function startSharded(writer: Writer, settings: Partial<NodeOptions>) {
  /** The steps of moves that the mover has logged. */
  const steps: string[] = [];
  const note = ({ step, shard }: { step?: string; shard?: number }): void => {
    if (step !== undefined && shard !== undefined) steps.push(step);
  };
  const logger: Logger = { debug: note, info: note, warn: note, error: note };
  const start = () => OldCluster.start(writer, 1, settings, () => ({ logger }));
  const [east, west] = await Promise.all([start(), start()]);
  const client = east.connect();
  await client.shards.init({ ...LIMIT, count: 4 });
  for (const [name, { addresses }] of Object.entries({ east, west })) {
    await client.shards.join(
      name,
      addresses.map(({ host, port }) => `${host}:${port}`),
      LIMIT,
    );
  }
  return { east, west, client, steps };
}

/** Moves the shard of a folder to a group, and waits for the end of the move. */
export async function moveFolder({ shards }: KvClient, folder: string, group: string): Promise<void> {
  await shards.move((await shards.where(folder, LIMIT)).shard, group, LIMIT);
  expect(await shards.where(folder, LIMIT)).toMatchObject({ owner: { name: group } });
}

/** Starts a store with a sample in a snapshot of "west", and one in the log of "east". */
async function startFilled(writer: Writer, engine: EngineName) {
  const store = await startSharded(writer, { engine });
  const { west, client } = store;
  const inSnapshot = await writeSample(client.clerk, "snapshot/", writer.library);
  await moveFolder(client, "snapshot/", "west");
  await west.takeSnapshots("kv", [1]);
  await moveFolder(client, MOVING, "east");
  const samples = [inSnapshot, await writeSample(client.clerk, MOVING, writer.library)];
  const views = samples.map(async (scope) => ({ group: "kv", scope, view: await readView(client.clerk, scope) }));
  return { ...store, answers: { views: await Promise.all(views), users: await addUsers(client) } };
}

/** Returns an image of a crash after each log entry of a move, and one of a move whose target has stopped. */
export async function recordSharded(writer: Writer, engine: EngineName): Promise<Image[]> {
  const { east, west, client, steps, answers } = await startFilled(writer, engine);
  const clusters = [east, west];
  const images = [imageOf("before the move", clusters, answers)];
  const { shard } = await client.shards.where(MOVING, LIMIT);
  const indexes = (): string =>
    clusters.map(({ running }) => running.get(1)?.status().groups["kv"]!.appliedIndex).join();

  /** The mover needs several turns of the event loop for each entry, so this misses none. */
  async function followUntil(lastStep: string, onChange: () => void): Promise<void> {
    const endMs = Date.now() + WAIT_MS;
    for (let seen = indexes(); !steps.includes(lastStep); await nextTurn()) {
      if (Date.now() > endMs) throw new Error(`the move has not reached "${lastStep}" after ${steps.join(", ")}`);
      if (seen !== indexes()) onChange();
      seen = indexes();
    }
  }
  const addImage = (move: Answers["move"]): void => {
    const name = `${images.length}: ${steps.at(-1) ?? "planned"}`;
    images.push(imageOf(name, clusters, { ...answers, move }));
  };

  steps.length = 0;
  const move = { folder: MOVING, to: "west" };
  // Until the mover has begun, an image may lack the request for the move.
  await Promise.all([
    client.shards.move(shard, "west", LIMIT),
    followUntil("dropped", () => addImage(steps.length > 0 ? move : undefined)),
  ]);
  addImage(move);
  expect(steps).toEqual(expect.arrayContaining(["recorded", "frozen", "installed", "published"]));

  await moveFolder(client, MOVING, "east");
  await followUntil("dropped", () => {});
  steps.length = 0;
  client.shards.move(shard, "west", LIMIT).catch(() => {});
  await followUntil("recorded", () => {});
  await west.stop();
  // A move that freezes first cannot be cancelled.
  await followUntil(writer.release.clusterVersion >= 3 ? "cancelled" : "frozen", () => {});
  addImage(move);
  await east.takeSnapshots("kv", [1]);
  addImage(move);
  return images;
}

export async function recordShardedBackup(writer: Writer, engine: EngineName): Promise<Image> {
  const { east, west, client, answers } = await startFilled(writer, engine);
  const contents = await readContents(client.clerk);
  return backupImage("sharded", [east, west], await collect(client.backup(LIMIT)), { contents, users: answers.users });
}
