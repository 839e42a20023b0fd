// @module-tag slow

import { cpSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, onTestFinished, test } from "vitest";

import type { ApplyContext } from "../../kvraft/index.js";
import { SnapshotBlob } from "../../runtime/index.js";
import { type KvNode, type NodeOptions, startNode } from "../../server/index.js";
import { joinChunks, Sessions, SnapshotChunks, type StateMachine } from "../../service/internal.js";
import { ROOT } from "../harness/documents.js";
import { freePorts, scratch } from "../harness/process/nodes.js";
import { withNodes } from "../harness/sim/node-story.js";
import { Counter } from "./counter.js";

const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString();

test("an old machine takes new snapshots, installs the leader's, restarts, and can move to the current shape", () =>
  withNodes(
    async (cluster) => {
      const start = async (id: number): Promise<Counter> => {
        const sum = new Counter();
        await cluster.start(id, { stateMachines: { sum } });
        return sum;
      };
      await Promise.all(cluster.ids.map(start));
      await cluster.node(1).rsm("sum").submit(0);
      cluster.crash(3);
      for (let i = 0; i < 400; i++) await cluster.node(1).rsm("sum").submit(1);
      expect(cluster.node(1).status().groups["sum"]!.snapshotIndex).toBeGreaterThan(0);
      await cluster.runtime.clock.sleep(1000);
      for (const id of [1, 2]) await cluster.node(id).snapshot("sum");
      await cluster.runtime.clock.sleep(1000);
      for (const id of [1, 2]) cluster.crash(id);
      const counters = await Promise.all(cluster.ids.map(start));
      await cluster.until(() => counters.every(({ sum }) => sum === 400));
      expect(counters.map(({ restores }) => restores)).toEqual([1, 1, 1]);

      cluster.crash(1);
      let restored = "";
      await cluster.start(1, {
        stateMachines: {
          // The parameters have no annotations: they must be inferred as in the current shape.
          sum: {
            apply: (_command, context) => context.rules,
            query: () => restored,
            snapshot: () => [Buffer.from(restored)],
            restore: ([part]) => void (restored = text(part!)),
          },
        },
      });
      expect(restored).toBe("400");
    },
    { settings: { groups: [], maxRaftState: 1000 } },
  ));

describe("shape detection", () => {
  const sessionsOf = (machine: object): Sessions<unknown, unknown> =>
    new Sessions({ apply: () => 0, ...machine } as unknown as StateMachine<unknown, unknown>);
  /** Returns the argument that `restore` gets for a stored snapshot with these parts. */
  function restoreArgument(machine: { snapshot(isRestored: boolean): unknown }, parts = ["400"]): unknown {
    const stream = joinChunks(sessionsOf({ snapshot: () => parts.map((part) => Buffer.from(part)) }).snapshot());
    let given: unknown;
    const restore = (argument: Uint8Array | Iterable<Uint8Array>): void => {
      given = argument instanceof Uint8Array ? text(argument) : Array.from(argument, text);
    };
    const snapshot = (): unknown => machine.snapshot(given !== undefined);
    void sessionsOf({ ...machine, snapshot, restore }).restore(new SnapshotChunks(new SnapshotBlob(stream)));
    return given;
  }
  const bytes = new Uint8Array(1);
  const query = { query: () => 0 };
  const failsWhileEmpty = (result: unknown) => (isRestored: boolean) => {
    if (!isRestored) throw new Error("there is no state yet");
    return result;
  };

  test("follows the result of snapshot(), with or without a method named query", () => {
    expect(restoreArgument({ snapshot: () => bytes })).toBe("400");
    expect(restoreArgument({ ...query, snapshot: () => bytes })).toBe("400");
    expect(restoreArgument({ snapshot: () => [bytes] })).toEqual(["400"]);
    expect(restoreArgument({ ...query, snapshot: () => [bytes].values() })).toEqual(["400"]);
  });

  test("does not call snapshot() of a machine that declares hasStableSnapshots", () => {
    let calls = 0;
    const machine = { hasStableSnapshots: false, snapshot: () => calls++ };
    expect(restoreArgument(machine)).toEqual(["400"]);
    expect(calls).toBe(0);
  });

  test("checks its guess if snapshot() throws on the empty state", () => {
    expect(restoreArgument({ snapshot: failsWhileEmpty(bytes) })).toBe("400");
    expect(restoreArgument({ ...query, snapshot: failsWhileEmpty([bytes]) })).toEqual(["400"]);
    expect(() => restoreArgument({ ...query, snapshot: failsWhileEmpty(bytes) })).toThrow(/given a list of chunks/);
    expect(() => restoreArgument({ snapshot: failsWhileEmpty([bytes]) })).toThrow(/given one Uint8Array/);
  });

  test("refuses to give several parts to an old machine", () => {
    expect(() => restoreArgument({ snapshot: () => bytes }, ["4", "00"])).toThrow(/has 2 chunks/);
  });
});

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
