import { cpSync } from "node:fs";
import { join } from "node:path";

import { expect, onTestFinished, test } from "vitest";

import type { ApplyContext } from "../../kvraft/index.js";
import { startNode, type KvNode, type NodeOptions } from "../../server/index.js";
import { ROOT } from "../harness/documents.js";
import { freePorts, scratch } from "../harness/process/nodes.js";
import { Counter } from "./counter.js";

const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString();

test.each(["raft", "paxos"] as const)(
  "an old machine opens the %s data that 0.1.0 (format 1) wrote",
  async (engine) => {
    const dataDir = scratch();
    cpSync(join(ROOT, "test/fixtures/0.1", engine), dataDir, { recursive: true });
    const ports = await freePorts(3);
    const nodes = [3, 5, 9].map((id, i) => ({ id, host: "127.0.0.1", port: ports[i] as number }));
    const start = (myid: number): Promise<KvNode> => {
      let count = 0;
      let total = 0;
      return startNode({
        clusterId: "old",
        timeout: 300,
        learningInterval: 50,
        engine,
        nodes,
        myid,
        dataDir,
        stateMachines: {
          sum: {
            apply: (value: number) => [++count, (total += value)],
            snapshot: () => Buffer.from(JSON.stringify([count, total])),
            // The parameter has no annotation: it must be inferred as a Uint8Array.
            restore: (bytes) => void ([count, total] = JSON.parse(text(bytes)) as [number, number]),
          },
        },
      });
    };
    const running = await Promise.all(nodes.map(({ id }) => start(id)));
    onTestFinished(async () => void (await Promise.all(running.map((node) => node.close()))));
    expect(await running[0]!.rsm("sum").submit(1000)).toEqual([7, 1115]);
  },
);

test("an old machine that takes the context gets a distinct index for each command", async () => {
  const ports = await freePorts(3);
  const nodes = ports.map((port, i) => ({ id: i + 1, host: "127.0.0.1", port }));
  class Ids extends Counter {
    override apply(_command: number, context?: ApplyContext): number {
      return context!.index;
    }
  }
  const dataDir = scratch();
  const running = await Promise.all(
    nodes.map(({ id }) => {
      const options: NodeOptions = { nodes, myid: id, dataDir, timeout: 300, stateMachines: { ids: new Ids() } };
      return startNode(options);
    }),
  );
  onTestFinished(async () => void (await Promise.all(running.map((node) => node.close()))));
  const submits = running.flatMap((node) => Array.from({ length: 30 }, () => node.rsm("ids").submit(1)));
  expect(new Set(await Promise.all(submits)).size).toBe(90);
});
