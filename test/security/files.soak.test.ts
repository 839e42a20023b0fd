import { chmodSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { beforeEach, describe, expect, test } from "vitest";

import { connect, type NodeOptions } from "../../server/index.js";
import { needs } from "../harness/platform.js";
import { kvraft } from "../harness/process/command-line.js";
import { scratch } from "../harness/process/nodes.js";
import { Program } from "../harness/process/processes.js";
import { modeOf, openToOthers, withUsualRights } from "./files.shared.js";

beforeEach(() => needs("modes"));

async function startCluster(dataDir: string): Promise<{ cluster: Program; pids: number[] }> {
  const cluster = new Program(["cluster", "--port", "0", "--data-dir", dataDir]);
  const pids: number[] = [];
  await cluster.event((event) => {
    if (event["event"] === "node") pids.push(event["pid"] as number);
    return event["event"] === "ready";
  });
  return { cluster, pids };
}

describe("only its owner can use a cluster started by kvraft cluster", () => {
  test("even if no secret was given", async () => {
    withUsualRights();
    const dataDir = join(scratch(), "kvraft-data");
    const config = ["--config", join(dataDir, "cluster.json")];
    const first = await startCluster(dataDir);
    expect(await kvraft(["put", "k", "v", ...config])).toMatchObject({ code: 0 });
    expect([modeOf(dataDir), openToOthers(dataDir)]).toEqual([0o700, []]);
    const secret = readFileSync(join(dataDir, "secret"), "utf8").trim();
    expect(secret).toMatch(/^[0-9a-f]{64}$/);
    const { nodes } = JSON.parse(readFileSync(join(dataDir, "cluster.json"), "utf8")) as Pick<NodeOptions, "nodes">;
    await using other = connect({ nodes });
    await expect(other.clerk.get("k")).rejects.toMatchObject({ code: "REFUSED" });
    if (process.platform === "linux") {
      for (const pid of [first.cluster.pid, ...first.pids]) {
        expect(readFileSync(`/proc/${pid}/cmdline`, "utf8")).not.toContain(secret);
      }
    }
    first.cluster.signal("SIGINT");
    expect(await first.cluster.ended).toBe(0);

    // A directory from an earlier version has no secret and is world-readable.
    rmSync(join(dataDir, "secret"));
    for (const name of readdirSync(dataDir).filter((each) => each.endsWith(".json"))) {
      const { secretFile: _, ...rest } = JSON.parse(readFileSync(join(dataDir, name), "utf8")) as {
        secretFile: string;
      };
      writeFileSync(join(dataDir, name), JSON.stringify(rest));
      chmodSync(join(dataDir, name), 0o644);
    }
    chmodSync(join(dataDir, "node-1.log"), 0o644);
    chmodSync(dataDir, 0o755);
    const next = await startCluster(dataDir);
    expect(await kvraft(["get", "k", ...config])).toMatchObject({ code: 0, out: "v\n" });
    expect([modeOf(dataDir), openToOthers(dataDir)]).toEqual([0o700, []]);
    expect(readFileSync(join(dataDir, "secret"), "utf8").trim()).not.toBe(secret);
    next.cluster.signal("SIGINT");
    expect(await next.cluster.ended).toBe(0);
  });

  test("a directory with other contents keeps its permissions", async () => {
    withUsualRights();
    const dataDir = scratch();
    mkdirSync(join(dataDir, "photos"));
    chmodSync(dataDir, 0o755);
    const { cluster } = await startCluster(dataDir);
    cluster.signal("SIGINT");
    expect(await cluster.ended).toBe(0);
    expect(modeOf(dataDir)).toBe(0o755);
    expect(openToOthers(dataDir)).toEqual([join(dataDir, "photos")]);
  });
});
