import { chmodSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { beforeEach, describe, expect, test } from "vitest";

import { startNode, type NodeOptions } from "../../server/index.js";
import { needs } from "../harness/platform.js";
import { addresses, scratch } from "../harness/process/nodes.js";
import { LogBook } from "../transport/world.js";
import { modeOf, openToOthers, withUsualRights } from "./files.shared.js";

beforeEach(() => needs("modes"));

describe("other users of the machine cannot read a node's data or secrets", () => {
  test("a node's data are private, even if an earlier version left them readable", async () => {
    withUsualRights();
    const dataDir = join(scratch(), "made", "data");
    const nodes = await addresses(1);
    const run = async (): Promise<void> => {
      const node = await startNode({ nodes, myid: 1, dataDir, timeout: 50 });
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
