// Two Vault servers keep their secrets and their leader lock in kvraft, with the user and the settings of the guide.
// The tests run in order.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

import { afterAll, beforeAll, expect, test } from "vitest";

import { freePorts } from "../../harness/process/nodes.js";
import { byDepth } from "../../harness/runner/depth.js";
import { Child, program } from "./harness.js";
import { fetchText } from "./http.js";
import { followRecipe, type Recipe } from "./recipes.js";
import { TlsPasswordCluster } from "./secured.js";
import { writeThroughStops } from "./writes.js";

/** The lock must outlast a slow election on a busy machine, so its TTL is twice Vault's default. */
const LOCK_SECONDS = 30;
const KILLS = byDepth(1, 3);

const vault = program("vault");

let cluster: TlsPasswordCluster;
let recipe: Recipe;
let active: Vault;
let standby: Vault;
let activeSince: number;
let rootToken = "";
let secrets: string[];

class Vault {
  readonly process: Child;
  readonly #port: number;

  constructor(name: string, [port, clusterPort]: readonly number[]) {
    this.#port = port as number;
    const { cwd, settings } = recipe;
    const config = `
      ${settings.replace(/^}/m, `lock_timeout = "${LOCK_SECONDS}s"\n}`)}
      api_addr      = "http://127.0.0.1:${port}"
      cluster_addr  = "https://127.0.0.1:${clusterPort}"
      disable_mlock = true
      listener "tcp" {
        address         = "127.0.0.1:${port}"
        cluster_address = "127.0.0.1:${clusterPort}"
        tls_disable     = true
      }
    `;
    writeFileSync(join(cwd, `${name}.hcl`), config);
    // Vault includes Snowflake's driver, which otherwise asks the clouds' metadata services where it runs.
    const env = { HOME: cwd, SNOWFLAKE_DISABLE_PLATFORM_DETECTION: "true" };
    this.process = new Child(vault, ["server", `-config=${name}.hcl`], { name, cwd, env });
  }

  /** Sends a POST if there is a body, or else a GET. */
  async call<T>(path: string, body?: object): Promise<T> {
    const request = body && { method: "POST", body: JSON.stringify(body) };
    const text = await fetchText(this.#port, `/v1/${path}`, { ...request, headers: { "x-vault-token": rootToken } });
    return JSON.parse(text || "null") as T;
  }

  async listens(): Promise<void> {
    await this.process.until(`${this.process.name} listens`, () => this.call("sys/seal-status"));
  }

  /** Only the active server answers `sys/health` with 200. */
  async becomesActive(): Promise<void> {
    await this.process.until(`${this.process.name} is active`, () => this.call("sys/health"));
  }
}

beforeAll(async () => {
  cluster = await TlsPasswordCluster.start();
  recipe = await followRecipe(cluster, "Vault", "hcl");
});

afterAll(() => cluster?.stop());

test("starts an active server and a standby, which forwards requests", async () => {
  active = new Vault("vault0", await freePorts(2));
  await active.listens();
  type Keys = { keys: [string]; root_token: string };
  const { keys, root_token } = await active.call<Keys>("sys/init", { secret_shares: 1, secret_threshold: 1 });
  rootToken = root_token;
  await active.call("sys/unseal", { key: keys[0] });
  await active.becomesActive();
  activeSince = performance.now();
  await active.call("sys/mounts/secret", { type: "kv" });
  await active.call("secret/first", { value: "1" });

  standby = new Vault("vault1", await freePorts(2));
  await standby.listens();
  await standby.call("sys/unseal", { key: keys[0] });
  const forwarded = await standby.process.until("the standby forwards", () => standby.call("secret/first"));
  expect(forwarded).toMatchObject({ data: { value: "1" } });
});

test("keeps its active server while kvraft's leaders are killed and its nodes restart", async () => {
  const { active_time } = await active.call<{ active_time: string }>("sys/leader");
  secrets = await writeThroughStops(cluster, KILLS, (name) => active.call(`secret/${name}`, { value: name }));
  // The lock outlives its TTL only if the renewals have had an effect.
  await sleep(Math.max(0, activeSince + LOCK_SECONDS * 1000 - performance.now()));
  expect(await active.call("sys/leader")).toMatchObject({ is_self: true, active_time });
  expect(await standby.call("sys/leader")).toMatchObject({ is_self: false });
});

test("fails over with every secret when the active server dies", async () => {
  await active.process.kill();
  await standby.becomesActive();
  const { data } = await standby.call<{ data: { keys: string[] } }>("secret?list=true");
  expect(data.keys).toEqual(expect.arrayContaining(secrets));
  for (const name of secrets) expect(await standby.call(`secret/${name}`)).toMatchObject({ data: { value: name } });
  expect(cluster.denials()).toEqual([]);
});
