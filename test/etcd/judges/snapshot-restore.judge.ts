// `kvraft restore` on the files of a real etcd, which then is the reference for the restored cluster's answers.
import { randomUUID } from "node:crypto";
import { join } from "node:path";

import { expect } from "vitest";

import type { BackupInspection, NodeConfig, RestoreReport } from "../../../server/index.js";
import { kvraft } from "../../harness/process/command-line.js";
import { testVariants } from "../../harness/runner/variants.js";
import { gateway, type Identity } from "./gateway.js";
import { Child, Cluster, eventually, program, run, scratchDirectory, startEtcd } from "./harness.js";

const ETCDCTL = program("etcdctl");
const TIMEOUTS = ["--dial-timeout=60s", "--command-timeout=120s"];
const SECRET = randomUUID();
const ALL = { key: btoa("\0"), range_end: btoa("\0") };

/** Three nodes with a secret, which begin with etcd's data. */
class RestoredCluster extends Cluster {
  static async from(file: string): Promise<[RestoredCluster, RestoreReport]> {
    const cluster = new RestoredCluster(await Cluster.place());
    const nodes = cluster.nodes.map(({ id, host, port }) => `${id}=${host}:${port}`).join(",");
    const flags = ["--nodes", nodes, "--data-dir", join(cluster.directory, "data"), "--keep-revisions", "--json"];
    const { out, err } = await kvraft(["restore", file, ...flags]);
    if (err !== "") throw new Error(err);
    return [await cluster.begin({}), JSON.parse(out) as RestoreReport];
  }

  protected override credentialsOf(): Partial<NodeConfig> {
    return { secret: SECRET };
  }

  override async rootOn(url: string): Promise<Identity> {
    const { token } = await gateway<{ token: string }>(url, "auth/authenticate", { name: "root", password: SECRET });
    return { token };
  }
}

/** Returns the events from revision `from` on, up to the put of the key "last". */
async function eventsOf(flags: readonly string[], from: number): Promise<unknown[]> {
  const watch = new Child(ETCDCTL, [...flags, "watch", "--prefix", "", `--rev=${from}`, "--prev-kv", "-w", "json"]);
  await watch.until("the last event", () => watch.stdout.includes(`"${btoa("last")}"`) && watch.stdout.endsWith("\n"));
  await watch.kill();
  const responses = watch.stdout.trim().split("\n");
  return responses.flatMap((line) => (JSON.parse(line) as { Events: unknown[] }).Events);
}

const RELEASES = [
  { version: "3.4", server: program("etcd-3.4"), client: program("etcdctl-3.4") },
  { version: "3.5", server: program("etcd"), client: ETCDCTL },
];

testVariants(RELEASES)(
  "a secured cluster gets the keys, history, leases and users of etcd $version",
  async (release) => {
    const folder = scratchDirectory();
    const etcd = await startEtcd([`--data-dir=${join(folder, "etcd")}`], release.server);
    const call = <T>(path: string, request: object): Promise<T> => gateway<T>(etcd.url, path, request);
    expect((await call<{ version: string }>("maintenance/status", {})).version).toContain(`${release.version}.`);
    const toEtcd = [`--endpoints=${etcd.url}`, ...TIMEOUTS];
    const { ID } = await call<{ ID: string }>("lease/grant", { TTL: 900 });
    for (let round = 0; round < 12; round++) {
      const success = Array.from({ length: 100 }, (_, i) => ({
        request_put: {
          key: btoa(`app/\xff${(round * 70 + i) % 500}`),
          value: btoa(`\xfe${round}`),
          lease: i % 9 ? 0 : ID,
        },
      }));
      await call("kv/txn", { success });
      await call("kv/deleterange", { key: btoa(`app/\xff${round}`), range_end: btoa(`app/\xff${round}5`) });
    }
    await call("kv/compaction", { revision: 9, physical: true });
    await call("kv/put", { key: btoa("large"), value: btoa("x".repeat(1 << 20)) });
    await call("kv/put", { key: btoa("k".repeat(9000)) });
    await call("kv/put", { key: btoa("last") });
    const rangeAt = async (ask: typeof call, revision: number): Promise<unknown> => {
      const { header, kvs } = await ask<{ header: { revision: string }; kvs: unknown }>("kv/range", {
        ...ALL,
        revision,
      });
      return [header.revision, kvs];
    };
    const revisions = [0, 9, 15];
    const ranges = await Promise.all(revisions.map((revision) => rangeAt(call, revision)));
    const events = await eventsOf(toEtcd, 10);
    const eventsFromMark = await eventsOf(toEtcd, 9);
    await call("auth/role/add", { name: "app" });
    await run(release.client, [...toEtcd, "role", "grant-permission", "app", "readwrite", "app/", "--prefix"]);
    for (const [name, role] of Object.entries({ root: "root", web: "app" })) {
      await call("auth/user/add", { name, password: "old" });
      await call("auth/user/grant", { user: name, role });
    }
    await call("auth/enable", {});
    const file = join(folder, "etcd.db");
    await run(release.client, [...toEtcd, "--user=root:old", "snapshot", "save", file]);
    await etcd.stop();

    const [cluster, report] = await RestoredCluster.from(file);
    expect(report.etcd).toMatchObject({ kind: "snapshot", isAuthEnabled: true, longKeys: [{ bytes: 9000 }] });
    const { out } = await kvraft(["inspect", join(folder, "etcd/member/snap/db"), "--json"]);
    expect((JSON.parse(out) as BackupInspection).etcd).toEqual({ ...report.etcd, kind: "database" });
    for (const id of cluster.ids) {
      const ask: typeof call = (path, request) => cluster.call(id, path, request);
      expect(await Promise.all(revisions.map((revision) => rangeAt(ask, revision)))).toEqual(ranges);
      await expect(rangeAt(ask, 8)).rejects.toThrow("compacted");
    }
    const toCluster = [`--endpoints=${cluster.urlOf(1)}`, ...TIMEOUTS];
    expect(await eventsOf([...toCluster, `--user=root:${SECRET}`], 10)).toEqual(events);
    expect(await cluster.call(2, "lease/timetolive", { ID })).toMatchObject({ ID, grantedTTL: "900" });

    // Back in etcd, the history still begins at the same compaction.
    const saved = join(folder, "kvraft.db");
    const dataDir = `--data-dir=${join(folder, "back")}`;
    await run(release.client, [...toCluster, `--user=root:${SECRET}`, "snapshot", "save", saved]);
    await run(release.client, ["snapshot", "restore", saved, dataDir]);
    const back = await startEtcd([dataDir], release.server);
    const askBack: typeof call = (path, request) => gateway(back.url, path, request);
    expect(await Promise.all(revisions.map((revision) => rangeAt(askBack, revision)))).toEqual(ranges);
    await expect(rangeAt(askBack, 8)).rejects.toThrow("compacted");
    expect(await eventsOf([`--endpoints=${back.url}`, ...TIMEOUTS], 9)).toEqual(eventsFromMark);
    await back.stop();

    const commands = report.etcd?.users.flatMap((user) => user.commands) ?? [];
    expect(commands).toEqual(["kvraft user add web --read app/ --write app/"]);
    const added = await kvraft([
      ...commands[0]!.split(" ").slice(1),
      "--config",
      join(cluster.directory, "node-1.json"),
    ]);
    const asWeb = (...args: string[]) => run(release.client, [...toCluster, `--user=web:${added.out.trim()}`, ...args]);
    await eventually("web writes", () => asWeb("put", "app/theme", "dark"));
    await expect(asWeb("put", "other", "dark")).rejects.toThrow("permission denied");
    // Leases from etcd have no owner, and a program must go on renewing its own.
    expect(await asWeb("lease", "keep-alive", "--once", BigInt(ID).toString(16))).toContain("TTL(900)");
    await cluster.stop();
  },
);
