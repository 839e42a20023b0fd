// @module-tag slow

// An operator rebuilds a sharded store under a client, with the command line and real processes. A node has its
// machine's number.

import { rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

import { expect, onTestFinished, test } from "vitest";

import { connect, type RestoreReport } from "../../../../server/index.js";
import { Exit } from "../../../../tools/cli/outside.js";
import { addresses, LocalCluster } from "../../../../tools/launcher/index.js";
import { kvraft } from "../../../harness/process/command-line.js";
import { FEW_HEARTBEATS } from "../../../harness/process/process-cluster.js";
import { PROGRAM, type Json } from "../../../harness/process/processes.js";
import { LOCK, PREFIX, SteadyClient } from "../../../harness/process/steady-client.js";

test("a client notices nothing while machines move, are replaced and run a trial, and its group leaves", async () => {
  const machines = new LocalCluster({ script: PROGRAM, nodes: await addresses(8) });
  onTestFinished(() => machines.close());
  const secretFile = join(machines.directory, "secret");
  writeFileSync(secretFile, "the secret of the whole store", { mode: 0o600 });
  for (const id of machines.ids) machines.configure(id, { ...FEW_HEARTBEATS, secretFile });
  const at = (...ids: number[]): string => ids.map((id) => machines.addressOf(id)).join(",");

  const run = async (...args: string[]): Promise<Json> => {
    const { code, out, err } = await kvraft([...args, "--json"]);
    expect(code, `${args.join(" ")}\n${out}${err}`).toBe(Exit.ok);
    return JSON.parse(out) as Json;
  };
  /** Runs a command against the cluster of machine `id`. */
  const on = (id: number, ...args: string[]) =>
    run(...args, "--nodes", at(id), "--secret-file", secretFile, "--timeout", "30s");
  const found = (...ids: number[]) => ids.map((id) => machines.start(id, "--nodes", machines.listOf(...ids)));
  const prepare = (id: number, seed: number) => machines.start(id, "--join", "--nodes", machines.listOf(id, seed));
  /** Runs a command that removes node `id`, and switches its machine off as soon as that returns. */
  const retire = async (id: number, command: () => Promise<unknown>): Promise<void> => {
    const node = machines.retire(id);
    await command();
    expect([Exit.removed, "SIGKILL"]).toContain(await node.kill());
    rmSync(machines.dataOf(id), { recursive: true });
  };

  await Promise.all([...found(1, 2, 3), ...found(4, 5, 6)]);
  await on(1, "shards", "init", "--count", "4");
  await on(1, "shards", "join", "east", at(1, 2, 3));
  await on(1, "shards", "join", "west", at(4, 5, 6));
  // The client's keys are in the group that changes most, and it knows only a machine that will run the trial.
  for (const key of [PREFIX, LOCK]) {
    await on(1, "shards", "move", String((await on(1, "shards", "where", key))["shard"]), "east");
  }
  const client = new SteadyClient(at(1), { secretFile });

  const operate = async (): Promise<void> => {
    await Promise.all([client.start(), prepare(7, 1), prepare(8, 2)]);
    await retire(3, () => on(1, "member", "remove", "3"));
    await prepare(3, 4);
    await on(4, "member", "add", machines.listOf(3));
    await client.progress();

    await retire(1, () => on(1, "member", "replace", "1", machines.listOf(7)));
    await retire(2, () => on(2, "member", "replace", "2", machines.listOf(8)));
    await client.progress();

    const file = join(machines.directory, "store.backup");
    await on(7, "backup", file);
    const layout = ["--nodes", machines.listOf(1), "--shard-groups", `west=${machines.listOf(2)}`];
    const restored = await run("restore", file, "--trial", "--data-dir", join(machines.directory, "trial"), ...layout);
    const report = restored as unknown as RestoreReport;
    const copies = [report, ...report.shardClusters!].flatMap(({ nodes }) => nodes);
    await Promise.all(
      copies.map(({ id, directory }) =>
        machines.start(id, "--nodes", machines.listOf(id), "--data-dir", dirname(directory)),
      ),
    );
    await on(1, "put", `${PREFIX}trial`, "only in the copy");
    await client.progress();

    await on(7, "shards", "leave", "east");
    await client.progress();
    expect(await on(7, "shards")).toMatchObject({ groups: [{ name: "west", shards: [0, 1, 2, 3], error: null }] });
    await using other = connect(at(8), { secretFile });
    await client.finish(other);
    expect(await other.clerk.read(`${PREFIX}trial`)).toBeNull();
  };
  await Promise.race([operate(), client.failed, machines.broken]);
  expect(machines.runningIds.sort()).toEqual(machines.ids);
});
