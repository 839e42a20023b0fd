import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { expect, test } from "vitest";

import { backupFromDirectory, openStore, type RestoreReport } from "../../../server/index.js";
import { ROOT } from "../../harness/documents.js";
import { kvraft } from "../../harness/process/command-line.js";
import { scratch } from "../../harness/process/nodes.js";
import { collect } from "../../harness/sim/restores.js";

test("kvraft restore reads a file or a pipe, takes flags or a configuration, and refuses what is wrong", async () => {
  const folder = scratch();
  const at = (name: string): string => join(folder, name);
  const old = await openStore({ dataDir: at("old"), engine: "paxos" });
  await old.put("every/report/.last", "0");
  await old.close();
  const input = Buffer.concat(await collect(backupFromDirectory(at("old/node-1"))));
  writeFileSync(at("backup"), input);
  const into = (name: string): string[] => ["--nodes", "1=127.0.0.1:7001", "--data-dir", at(name)];

  const truncated = await kvraft(["restore", "-", ...into("new")], {}, { input: input.subarray(0, -1) });
  expect([truncated.err, existsSync(at("new"))]).toEqual([expect.stringContaining("[BACKUP_TRUNCATED]"), false]);
  expect((await kvraft(["restore", at("none"), ...into("new")])).err).toContain("(ENOENT)");
  expect((await kvraft(["restore", at("backup")])).err).toContain("--data-dir");

  const piped = await kvraft(["restore", "-", ...into("new"), "--engine", "raft"], {}, { input });
  expect(piped.out).toContain("--skip-missed-jobs:\n  report, last run 1970-01-01");
  expect(piped.out).not.toContain("digits");
  expect(piped.out).toContain("group kv: 1 key, 0 leases");
  expect(piped.out).toContain('with engine raft and cluster id "kvraft"');
  expect(piped.out).toContain("may boot again");
  expect((await kvraft(["restore", at("backup"), ...into("trial"), "--trial"])).out).not.toContain("may boot again");
  expect((await kvraft(["restore", at("backup"), ...into("new")])).code).toBe(5);
  await using kv = await openStore({ dataDir: at("new") });
  expect(await kv.get("every/report/.last")).toBe("0");

  // The file names no engine, so its nodes will run Raft.
  const nodes = [4, 5].map((id) => ({ id, host: "127.0.0.1", port: 7000 + id }));
  writeFileSync(at("config.json"), JSON.stringify({ nodes, dataDir: at("configured"), clusterId: "blue" }));
  const { out } = await kvraft([
    "restore",
    at("backup"),
    "--config",
    at("config.json"),
    "--skip-missed-jobs",
    "--json",
  ]);
  const { instanceId, areMissedJobsSkipped } = JSON.parse(out) as RestoreReport;
  expect(areMissedJobsSkipped).toBe(true);
  const identity: unknown = JSON.parse(readFileSync(at("configured/node-5/node.json"), "utf8"));
  expect(identity).toMatchObject({ myid: 5, engine: "raft", clusterId: "blue", instanceId });
});

test("a restore with large revisions asks for --above, which keeps a later restore from lowering them", async () => {
  const restored = async (file: string, ...flags: string[]) => {
    const { out } = await kvraft(["restore", file, "--nodes", "1=127.0.0.1:7001", "--data-dir", scratch(), ...flags]);
    return { out, revision: Number(/continue above (\d+)/.exec(out)[1]) };
  };
  await using store = await openStore();
  await store.put("k", "v");
  const file = join(scratch(), "kv.backup");
  writeFileSync(file, Buffer.concat(await collect(store.backup())));
  const large = await restored(`${ROOT}test/fixtures/backup/format-1.backup`);
  expect(large.out).toContain("restore older ones only with above (--above)");
  expect((await restored(file, "--above", String(large.revision))).revision).toBeGreaterThan(large.revision);
});
