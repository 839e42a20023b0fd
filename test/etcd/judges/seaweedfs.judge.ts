// SeaweedFS's filer keeps its metadata in kvraft, with the user and the settings of the guide. One process also runs
// the master and a volume server. The tests run in order.
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { afterAll, beforeAll, expect, test } from "vitest";

import { freePorts } from "../../harness/process/nodes.js";
import { byDepth } from "../../harness/runner/depth.js";
import { Child, program } from "./harness.js";
import { fetchText } from "./http.js";
import { followRecipe } from "./recipes.js";
import { TlsPasswordCluster } from "./secured.js";
import { writeThroughStops } from "./writes.js";

const KILLS = byDepth(1, 3);

const weed = program("weed");
/** Each server has a port for HTTP, and one for gRPC. */
const ports = { filer: await freePorts(2), master: await freePorts(2), volume: await freePorts(2) };
const filerPort = ports.filer[0] as number;

let cluster: TlsPasswordCluster;
let files: string[];

const contentOf = (name: string): string => `the content of ${name}`;

function upload(directory: string, name: string): Promise<string> {
  return fetchText(filerPort, `/${directory}/${name}`, { method: "PUT", body: contentOf(name) });
}

async function expectAllFilesIn(directory: string): Promise<void> {
  const listing = await fetchText(filerPort, `/${directory}/?limit=100000`, {
    headers: { accept: "application/json" },
  });
  const listed = JSON.parse(listing).Entries.map(({ FullPath }: { FullPath: string }) => FullPath);
  expect(listed).toEqual(expect.arrayContaining(files.map((name) => `/${directory}/${name}`)));
  for (const name of files) expect(await fetchText(filerPort, `/${directory}/${name}`)).toBe(contentOf(name));
}

/** Counts a directory's entries in kvraft. An entry's key is its directory, a zero byte and its name. */
async function keysIn(directory: string): Promise<number> {
  const prefix = `seaweedfs./${directory}`;
  const range = { key: btoa(`${prefix}\x00`), range_end: btoa(`${prefix}\x01`), count_only: true };
  const { count = "0" } = await cluster.call<{ count?: string }>(1, "kv/range", range);
  return Number(count);
}

beforeAll(async () => {
  cluster = await TlsPasswordCluster.start();
  const { cwd, settings } = await followRecipe(cluster, "SeaweedFS", "toml");
  writeFileSync(join(cwd, "filer.toml"), settings);

  const portFlags = Object.entries(ports).flatMap(([server, [http, grpc]]) => [
    `-${server}.port=${http}`,
    `-${server}.port.grpc=${grpc}`,
  ]);
  const flags = [
    "-ip=127.0.0.1",
    "-dir=.",
    "-filer",
    "-filer.localSocket=filer.sock",
    "-master.peers=none",
    "-master.telemetry=false",
    "-volume.minFreeSpace=0",
    ...portFlags,
  ];
  const server = new Child(weed, ["server", ...flags], { cwd, env: { HOME: cwd, TMPDIR: cwd } });
  await server.until("the filer stores a file", () => upload("start", "first"));
});

afterAll(async () => {
  // SeaweedFS has no setting for the paths of these sockets.
  for (const [server, [, grpc]] of Object.entries(ports)) {
    rmSync(`/tmp/seaweedfs-${server}-grpc-${grpc}.sock`, { force: true });
  }
  await cluster?.stop();
});

test("keeps every file while kvraft's leaders are killed and its nodes restart", async () => {
  files = await writeThroughStops(cluster, KILLS, (name) => upload("inbox", name));
  await expectAllFilesIn("inbox");
  expect(await keysIn("inbox")).toBeGreaterThanOrEqual(files.length);
});

test("moves a directory, and deletes it", async () => {
  await fetchText(filerPort, "/archive?mv.from=/inbox", { method: "POST" });
  await expectAllFilesIn("archive");
  expect(await keysIn("inbox")).toBe(0);

  await fetchText(filerPort, "/archive?recursive=true", { method: "DELETE" });
  expect(await keysIn("archive")).toBe(0);
  expect(cluster.denials()).toEqual([]);
});
