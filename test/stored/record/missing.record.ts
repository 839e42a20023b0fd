// `npm run record` records the fixtures that are missing, with the builds of their releases.

import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";

import { expect, test } from "vitest";

import { ENGINE_NAMES, type EngineName } from "../../../server/config/settings.js";
import { buildRelease, RELEASES, type Release } from "../../../tools/launcher/index.js";
import { ROOT } from "../../harness/documents.js";
import { FIXTURES, TRANSCRIPTS, writeFixture, type Image, type Kind } from "../fixture.js";
import type { Library } from "../sample.js";
import { recordBackups, recordCluster, recordHeld, recordMembers } from "./clusters.js";
import { recordJobs } from "./jobs.js";
import { recordRandomLog, recordRandomMoves } from "./logs.js";
import type { Writer } from "./old-cluster.js";
import { recordCallbacks, recordDamagedText, recordStore } from "./programs.js";
import { recordQueues, recordSteeredQueues } from "./queues.js";
import { recordSharded, recordShardedBackup } from "./shards.js";
import { recordTranscripts } from "./transcripts.js";

const RECORDERS: Record<Kind, (writer: Writer, engine: EngineName) => Promise<Image[]>> = {
  "cluster-raft": (writer) => recordCluster(writer, "raft"),
  "cluster-paxos": (writer) => recordCluster(writer, "paxos"),
  callbacks: recordCallbacks,
  "random-log": recordRandomLog,
  members: recordMembers,
  embedded: (writer, engine) => recordStore(writer, engine, /* isShared */ false),
  shared: (writer) => recordStore(writer, "raft", /* isShared */ true),
  backups: async (writer, engine) => [
    ...(await recordBackups(writer, engine)),
    await recordShardedBackup(writer, engine),
  ],
  "sharded-raft": (writer) => recordSharded(writer, "raft"),
  "sharded-paxos": (writer) => recordSharded(writer, "paxos"),
  "random-moves": recordRandomMoves,
  "damaged-text": recordDamagedText,
  held: recordHeld,
  queues: recordQueues,
  "steered-queues": recordSteeredQueues,
  jobs: recordJobs,
};

const damagesText = process.versions.node.localeCompare("25.4", "en", { numeric: true }) >= 0;

async function writerOf(release: Release): Promise<Writer> {
  // Node's own loader keeps vitest from transforming the build.
  const load = createRequire(join(await buildRelease(ROOT, release), "package.json"));
  return { release, load, library: load("kvraft/server") as Library };
}

test.each(FIXTURES)("$name", async (fixture) => {
  const { release, kind, path } = fixture;
  if (existsSync(path)) return;
  expect(damagesText, 'record "damaged-text" on Node 25.4 or later, and all else on an earlier one').toBe(
    kind === "damaged-text",
  );
  // If a kind names no engine, the releases take turns.
  const engine = ENGINE_NAMES[RELEASES.indexOf(release) % ENGINE_NAMES.length]!;
  writeFixture(fixture, await RECORDERS[kind](await writerOf(release), engine));
});

test("the transcripts", async () => {
  if (existsSync(TRANSCRIPTS.path)) return;
  writeFixture(TRANSCRIPTS, await recordTranscripts(await writerOf(TRANSCRIPTS.release)));
});
