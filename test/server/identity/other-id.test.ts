// @module-tag slow

import { expect, test } from "vitest";

import { realRuntime } from "../../../runtime/index.js";
import { startNode } from "../../../server/index.js";
import { scratch } from "../../harness/process/nodes.js";

test("a lone node warns if it starts an empty store beside the data of another id, or inside it", async () => {
  const root = scratch();
  const warningsAs = async (myid: number, dataDir = root): Promise<string[]> => {
    const warnings: string[] = [];
    const runtime = { ...realRuntime(), warn: (message: string) => void warnings.push(message) };
    const node = await startNode({ dataDir, myid, nodes: [{ id: myid, host: "127.0.0.1", port: 0 }], runtime });
    await node.close();
    return warnings;
  };
  expect(await warningsAs(11)).toEqual([]);
  expect(await warningsAs(1)).toEqual([expect.stringMatching(/node 1 starts an empty store beside .*node-11;/)]);
  expect(await warningsAs(11)).toEqual([]);
  expect(await warningsAs(1, `${root}/node-1`)).toEqual([expect.stringMatching(/empty store inside .*node-1;/)]);
});
