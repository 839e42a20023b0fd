import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, test } from "vitest";

import type { Persister, Storage } from "../../raft/index.js";
import { ENGINE_NAMES } from "../../server/config/settings.js";
import { engines } from "../../server/group/engines.js";
import { startNode } from "../../server/index.js";
import { GroupWatch } from "../../server/monitoring/observer.js";
import { simulate } from "../../sim/index.js";
import { addresses, scratch } from "../harness/process/nodes.js";
import { DriverCluster } from "../harness/sim/driver-cluster.js";

/** Returns the contents of a node's files by name, without the sockets that lock a directory. */
function filesIn(directory: string): Record<string, string> {
  const entries = readdirSync(directory, { withFileTypes: true, recursive: true }).filter((entry) => entry.isFile());
  const paths = entries.map((entry) => join(entry.parentPath, entry.name)).sort();
  return Object.fromEntries(paths.map((path) => [path, readFileSync(path, "hex")]));
}

test.each(ENGINE_NAMES)("commands are timed from the storage to the state machine, and nothing else is (%s)", (name) =>
  simulate({ seed: 1 }, async (runtime) => {
    const times: number[] = [];
    const nothing = (): void => {};
    const observer = { synced: nothing, stored: nothing, applied: nothing, answered: nothing, snapshotTaken: nothing };
    const watch = new GroupWatch(runtime.clock, { ...observer, committed: (ms) => void times.push(ms) });
    const config = { noopOnElection: true };
    const storage = (_: number, persister: Persister): Storage => watch.storage(persister);
    const cluster = new DriverCluster(runtime, 1, { engine: engines[name].make, config, storage });
    await cluster.leader();
    const { raft, applied } = cluster.nodes[0]!;
    const machine = watch.state({ apply: nothing, snapshot: () => [], restore: nothing });
    for (const [i, command] of ["a", "b", "c"].entries()) {
      raft.start(command);
      await cluster.until(() => applied.length === i + 1);
      // The new leader's first entry, which is no command, is the first in the log.
      machine.apply(command, { index: i + 2, term: 1 });
      if (command === "b") raft.snapshot(2, Uint8Array.of(1));
    }
    expect(times).toHaveLength(3);
  }),
);

describe("two engines", () => {
  test.each(ENGINE_NAMES)("data of %s are refused by the other engine, and left unchanged", async (engine) => {
    const options = { nodes: await addresses(1), myid: 1, dataDir: scratch(), timeout: 50 };
    {
      await using node = await startNode({ ...options, engine });
      await node.clerk.put("k", "v");
      await node.snapshot("kv");
      await node.clerk.put("k", "w");
    }
    const before = filesIn(options.dataDir);
    expect(Object.keys(before).length).toBeGreaterThan(2);
    const other = ENGINE_NAMES.find((name) => name !== engine)!;
    await expect(startNode({ ...options, engine: other })).rejects.toMatchObject({
      code: "WRONG_DIRECTORY",
      message: expect.stringContaining(
        `belongs to engine "${engine}", but the configuration says "${other}"; use the right directory`,
      ) as string,
    });
    expect(filesIn(options.dataDir)).toEqual(before);
    await using node = await startNode({ ...options, engine });
    expect(await node.clerk.get("k")).toBe("w");
  });
});
