// Two Patronis with PostgreSQL keep their leader lock in kvraft, through the JSON gateway and as a restricted user with
// a password. The tests run in order.
import { execFileSync } from "node:child_process";
import { chownSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

import { afterAll, beforeAll, expect, test } from "vitest";

import { freePorts } from "../../harness/process/nodes.js";
import { byDepth } from "../../harness/runner/depth.js";
import { Child, eventually, run, scratchDirectory } from "./harness.js";
import { program, pythonWith } from "./programs.js";
import { PasswordCluster } from "./secured.js";

/** Patroni demotes a primary that cannot reach the store for `retry_timeout`, so that must cover a slow election. */
const TIMING = { ttl: 45, loop_wait: 2, retry_timeout: 21 };
const KILLS = byDepth(1, 3);

const programs = { patroni: program("patroni"), postgres: program("postgres"), psql: program("psql") };
pythonWith("etcd");
/** PostgreSQL refuses to run as root. */
const user = process.getuid?.() === 0 ? "postgres" : undefined;

class Patroni {
  readonly process: Child;
  readonly #directory = scratchDirectory();
  readonly #restPort: number;
  readonly #sqlPort: number;

  constructor(name: string, etcd3: object, [restPort, sqlPort]: readonly number[]) {
    const directory = this.#directory;
    this.#restPort = restPort as number;
    this.#sqlPort = sqlPort as number;
    const config = {
      scope: "trial",
      name,
      etcd3,
      restapi: { listen: `127.0.0.1:${restPort}`, connect_address: `127.0.0.1:${restPort}` },
      watchdog: { mode: "off" },
      bootstrap: { dcs: { ...TIMING, synchronous_mode: true }, initdb: ["no-sync"] },
      postgresql: {
        listen: `127.0.0.1:${sqlPort}`,
        connect_address: `127.0.0.1:${sqlPort}`,
        data_dir: join(directory, "data"),
        bin_dir: dirname(programs.postgres),
        pgpass: join(directory, "pgpass"),
        basebackup: ["no-sync", { checkpoint: "fast" }],
        parameters: { unix_socket_directories: directory, fsync: "off" },
        pg_hba: ["local all all trust", "host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"],
        authentication: { superuser: { username: "postgres" }, replication: { username: "replicator" } },
      },
    };
    // JSON is valid YAML.
    writeFileSync(join(directory, "patroni.yml"), JSON.stringify(config), { mode: 0o644 });
    if (user !== undefined) chownSync(directory, Number(execFileSync("id", ["-u", user])), -1);
    this.process = new Child(programs.patroni, ["patroni.yml"], {
      name,
      cwd: directory,
      env: { HOME: directory, LC_ALL: "C" },
      orphanSignal: "TERM",
      ...(user && { user }),
    });
  }

  /** Resolves once Patroni's REST API reports this role. */
  async becomes(role: "primary" | "sync"): Promise<void> {
    await this.process.until(`${this.process.name} is ${role}`, async () => {
      const response = await fetch(`http://127.0.0.1:${this.#restPort}/${role}`, {
        signal: AbortSignal.timeout(10_000),
      });
      await response.text();
      return response.ok;
    });
  }

  async sql(statement: string): Promise<string> {
    const server = ["-h", "127.0.0.1", "-p", String(this.#sqlPort), "-U", "postgres"];
    return (await run(programs.psql, ["-XAtq", ...server, "-c", statement])).trim();
  }

  /** Kills Patroni, which gets no chance to release its lock, and then PostgreSQL. */
  async kill(): Promise<void> {
    void this.process.kill();
    // PostgreSQL runs in a session of its own, but shares Patroni's pipes. These close when its last process has ended.
    await eventually("PostgreSQL has ended", () => {
      if (!this.process.isRunning) return true;
      const pid = Number.parseInt(readFileSync(join(this.#directory, "data/postmaster.pid"), "utf8"), 10);
      if (pid > 0) process.kill(pid, "SIGQUIT");
      return false;
    });
  }
}

let cluster: PasswordCluster;
let etcd3: object;
let primary: Patroni;
let standby: Patroni;
let primarySince: number;
let rows = 0;

async function insertRow(): Promise<void> {
  await primary.sql(`insert into numbers values (${rows})`);
  rows++;
}

/** Returns the holder of Patroni's leader lock, and the revision at which it took the lock. */
async function leaderLock(): Promise<{ holder: string; since: string }> {
  type Range = { kvs: [{ value: string; create_revision: string }] };
  const { kvs } = await eventually("the leader lock can be read", () =>
    cluster.call<Range>(1, "kv/range", { key: btoa("/service/trial/leader") }),
  );
  return { holder: atob(kvs[0].value), since: kvs[0].create_revision };
}

beforeAll(async () => {
  cluster = await PasswordCluster.start({ isMixed: true });
  const { password } = await cluster.addUser("patroni", ["/service/"]);
  etcd3 = { hosts: cluster.urls.map((url) => new URL(url).host), username: "patroni", password, use_proxies: true };
});

afterAll(async () => {
  await Promise.all([primary?.kill(), standby?.kill()]);
  await cluster?.stop();
});

test("elects a primary and a synchronous standby", async () => {
  primary = new Patroni("pg0", etcd3, await freePorts(2));
  await primary.becomes("primary");
  primarySince = performance.now();
  standby = new Patroni("pg1", etcd3, await freePorts(2));
  await standby.becomes("sync");
  await primary.sql("create table numbers (n int)");
});

test("keeps the primary while kvraft's leaders are killed and its nodes restart", async () => {
  const lock = await leaderLock();
  expect(lock.holder).toBe("pg0");
  const renewals = (): number => primary.process.stderr.split("the leader with the lock").length;
  await cluster.disturb(KILLS, async () => {
    const before = renewals();
    await insertRow();
    await primary.process.until("the primary renews its lock twice", () => renewals() >= before + 2);
    await insertRow();
  });
  // The lock outlives its TTL only if the renewals have had an effect.
  await sleep(Math.max(0, primarySince + TIMING.ttl * 1000 - performance.now()));
  await insertRow();
  expect(await leaderLock()).toEqual(lock);
  expect(primary.process.stderr).not.toMatch(/demot/i);
});

test("fails over with every row when the primary dies", async () => {
  await standby.becomes("sync");
  await primary.kill();
  await standby.becomes("primary");
  expect((await leaderLock()).holder).toBe("pg1");
  expect(await standby.sql("select count(*) from numbers")).toBe(String(rows));
  expect(cluster.denials()).toEqual([]);
});
