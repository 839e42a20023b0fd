import { chmodSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { beforeEach, describe, expect, onTestFinished, test } from "vitest";

import { connect, type NodeOptions, startNode } from "../../server/index.js";
import { needs } from "../harness/platform.js";
import { kvraft } from "../harness/process/command-line.js";
import { addresses, scratch } from "../harness/process/nodes.js";
import { Program } from "../harness/process/processes.js";
import { byDepth } from "../harness/runner/depth.js";
import { LogBook } from "../transport/world.js";

const modeOf = (path: string): number => statSync(path).mode & 0o777;

/** Lists the paths below a directory that other users have access to. They cannot reach the lock sockets. */
function openToOthers(directory: string): string[] {
  return readdirSync(directory, { withFileTypes: true }).flatMap((entry) => {
    const path = join(directory, entry.name);
    // A running node may have renamed a temporary file since the listing.
    const mode = statSync(path, { throwIfNoEntry: false })?.mode ?? 0;
    const found = entry.isSocket() || (mode & 0o077) === 0 ? [] : [path];
    return entry.isDirectory() ? [...found, ...openToOthers(path)] : found;
  });
}

/** The usual umask: new files are world-readable unless the process restricts them. */
function withUsualRights(): void {
  const before = process.umask(0o022);
  onTestFinished(() => void process.umask(before));
}

beforeEach(() => needs("modes"));

describe("other users of the machine cannot read a node's data or secrets", () => {
  test("a node's data are private, even if an earlier version left them readable", async () => {
    withUsualRights();
    const dataDir = join(scratch(), "made", "data");
    const nodes = await addresses(1);
    const run = async (): Promise<void> => {
      const node = await startNode({ nodes, myid: 1, dataDir, electionTimeout: 50 });
      await node.clerk.append("k", "v");
      await node.snapshot("kv");
      await node.close();
    };
    await run();
    expect([modeOf(dataDir), openToOthers(dataDir)]).toEqual([0o700, []]);
    const wide = [join(dataDir, "node-1"), join(dataDir, "node-1", "kv")];
    for (const path of wide) chmodSync(path, 0o755);
    // The directory may hold files that are not the node's.
    chmodSync(dataDir, 0o755);
    await run();
    expect([modeOf(dataDir), openToOthers(dataDir)]).toEqual([0o755, []]);
  });

  test("a world-readable secret file causes a warning in the log", async () => {
    const secretFile = join(scratch(), "secret");
    writeFileSync(secretFile, "a secret of many bytes");
    const warnings = async (mode: number): Promise<string[]> => {
      chmodSync(secretFile, mode);
      const logger = new LogBook();
      const common: NodeOptions = {
        nodes: await addresses(1),
        myid: 1,
        enableDataPersistence: false,
        secretFile,
        logger,
      };
      await (await startNode(common)).close();
      return logger.lines.filter((line) => line.startsWith("warn") && !line.includes("memory"));
    };
    expect(await warnings(0o600)).toEqual([]);
    expect(await warnings(0o644)).toEqual([
      expect.stringMatching(/every user .* can read the file that secretFile names/),
    ]);
  });
});

async function startCluster(dataDir: string): Promise<{ cluster: Program; pids: number[] }> {
  const cluster = new Program(["cluster", "--port", "0", "--size", byDepth("1", "3"), "--data-dir", dataDir]);
  const pids: number[] = [];
  await cluster.event((event) => {
    if (event["event"] === "node") pids.push(event["pid"] as number);
    return event["event"] === "ready";
  });
  return { cluster, pids };
}

describe("only its owner can use a cluster started by kvraft cluster", { tags: "slow" }, () => {
  test("even if no secret was given", async () => {
    withUsualRights();
    const dataDir = join(scratch(), "kvraft-data");
    const config = ["--config", join(dataDir, "cluster.json"), "--timeout", "30s"];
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
