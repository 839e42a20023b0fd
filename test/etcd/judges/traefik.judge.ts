// Traefik watches its routes in kvraft, with the user and the settings of the guide. The tests run in order.
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";

import { afterAll, beforeAll, expect, test } from "vitest";

import { freePorts } from "../../harness/process/nodes.js";
import { byDepth } from "../../harness/runner/depth.js";
import { Child, program } from "./harness.js";
import { fetchText } from "./http.js";
import { followRecipe } from "./recipes.js";
import { TlsPasswordCluster } from "./secured.js";

const KILLS = byDepth(1, 3);

const binary = program("traefik");
const backend = createServer((request, response) => response.end(`served ${request.url}`));

let cluster: TlsPasswordCluster;
let traefik: Child;
let port: number;
const routes: string[] = [];

/** Writes keys below `traefik/http/` in one transaction, so that Traefik never sees half a route. */
async function put(entries: Record<string, string>): Promise<void> {
  const success = Object.entries(entries).map(([key, value]) => ({
    request_put: { key: btoa(`traefik/http/${key}`), value: btoa(value) },
  }));
  await cluster.call(await cluster.leader(), "kv/txn", { success });
}

/** Resolves once Traefik serves a new route. No later change comes that could make up for a lost watch event. */
async function addRoute(): Promise<void> {
  const name = `route-${routes.length}`;
  await put({ [`routers/${name}/rule`]: `Path(\`/${name}\`)`, [`routers/${name}/service`]: "backend" });
  expect(await traefik.until(`Traefik serves ${name}`, () => fetchText(port, `/${name}`))).toBe(`served /${name}`);
  routes.push(name);
}

async function expectAllRoutes(): Promise<void> {
  for (const name of routes) expect(await fetchText(port, `/${name}`)).toBe(`served /${name}`);
}

beforeAll(async () => {
  cluster = await TlsPasswordCluster.start();
  await once(backend.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(backend.address() as AddressInfo).port}`;
  await put({ "services/backend/loadBalancer/servers/0/url": url });

  const { cwd, settings } = await followRecipe(cluster, "Traefik", "yaml");
  [port] = (await freePorts(1)) as [number];
  const config = [
    settings,
    "global: { checkNewVersion: false, sendAnonymousUsage: false }",
    `entryPoints: { web: { address: "127.0.0.1:${port}" } }`,
  ];
  writeFileSync(join(cwd, "traefik.yml"), config.join("\n"));
  traefik = new Child(binary, ["--configFile=traefik.yml"], { cwd, env: { HOME: cwd } });
});

afterAll(async () => {
  backend.close();
  await cluster?.stop();
});

test("keeps its routes and learns new ones while kvraft's leaders are killed and its nodes restart", async () => {
  await addRoute();
  await cluster.disturb(KILLS, async () => {
    await expectAllRoutes();
    await addRoute();
  });
  await expectAllRoutes();
});

test("drops a route whose keys are deleted", async () => {
  const name = routes.pop();
  const keys = `traefik/http/routers/${name}`;
  await cluster.call(1, "kv/deleterange", { key: btoa(`${keys}/`), range_end: btoa(`${keys}0`) });
  await traefik.until(`Traefik drops ${name}`, async () => {
    await expect(fetchText(port, `/${name}`)).rejects.toThrow("404 page not found");
    return true;
  });
  await expectAllRoutes();
  expect(cluster.denials()).toEqual([]);
});
