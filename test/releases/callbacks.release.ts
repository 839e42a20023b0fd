// From cluster version 6 on, `submitAll` copies each result. The sizes of results decide how many of a request's
// commands an entry applies, so below that version the current build must give exactly the results of 0.10.0.
import { expect, onTestFinished, test } from "vitest";

import { ENGINE_NAMES, type EngineName } from "../../server/config/settings.js";
import type * as Server from "../../server/index.js";
import { CLUSTER_VERSION } from "../../service/versions.js";
import { addresses, scratch } from "../harness/process/nodes.js";
import { until } from "../harness/waiting.js";
import { Build, current, RELEASE_0_10 } from "./build.js";
import { LIMIT, WAIT_MS } from "./cluster.js";

const old = Build.of(RELEASE_0_10);
const GROUP = 1;
/** A full queue has this many jobs of 1 MiB, and so exceeds the 4 MiB of results after which a request is cut off. */
const JOBS = 5;

/** "list" returns the queue's own array, which "clear" empties. Any other item but "fill" is only recorded. */
class Queue implements Server.PaxosStateMachine {
  readonly jobs: string[] = [];
  /** Every item that has been applied. */
  items: string[] = [];
  isRestored = false;

  apply(bytes: Uint8Array): unknown {
    const item = Buffer.from(bytes).toString();
    this.items.push(item);
    if (item === "fill") this.jobs.push(...Array.from({ length: JOBS }, () => "x".repeat(1 << 20)));
    if (item === "clear") this.jobs.length = 0;
    return item === "list" ? this.jobs : item;
  }

  snapshot(): Uint8Array {
    return Buffer.from(JSON.stringify([this.jobs, this.items]));
  }

  restore(snapshot: Uint8Array): void {
    const [jobs, items] = JSON.parse(Buffer.from(snapshot).toString());
    this.jobs.splice(0, Infinity, ...jobs);
    this.items = items;
    this.isRestored = true;
  }
}

/** Two nodes of any builds in this process, and a client of 0.10.0. If the builds differ, node 1 leads. */
async function makeGroup(engine: EngineName) {
  const nodes = await addresses(2);
  const dataDir = scratch();
  const running = new Map<number, { node: Server.PaxosNode; queue: Queue }>();
  const client = new (old.load("kvraft/server") as typeof Server).PaxosClient({ nodes });
  const acknowledged: string[] = [];
  const statuses = () => Array.from(running.values(), ({ node }) => node.status().groups[`group-${GROUP}`]!);
  const stop = () => Promise.all(Array.from(running.values(), ({ node }) => node.close({ timeoutMs: 0 })));
  onTestFinished(async () => void (await Promise.all([client.close({ timeoutMs: 0 }), stop()])));

  /** Stops both nodes, starts each from its build with an empty queue, and waits for this cluster version. */
  async function restart(builds: readonly Build[], version: number, options: Server.PaxosNodeOptions = {}) {
    await stop();
    const leaders = builds[0] === builds[1] ? [1, 2] : [1];
    for (const [i, build] of builds.entries()) {
      const { startPaxosNode } = build.load("kvraft/server") as typeof Server;
      const queue = new Queue();
      const settings = { engine, preferredLeaders: leaders, groups: { [GROUP]: queue }, ...options };
      running.set(i + 1, {
        node: await startPaxosNode({ nodes, myid: i + 1, dataDir, timeout: 500 }, settings),
        queue,
      });
    }
    await until(WAIT_MS, `the group has its leader and cluster version ${version}`, () =>
      statuses().every(({ leader, clusterVersion }) => leaders.includes(leader!) && clusterVersion === version),
    );
  }

  async function submitAll(...items: string[]): Promise<unknown[]> {
    const results = await client.submitAll(items, GROUP, LIMIT);
    acknowledged.push(...items);
    return results;
  }

  /** Lists and clears a full queue, with another command in the same request. Resolves to the length of the list. */
  async function drain(): Promise<number> {
    await submitAll("fill");
    const [[listed]] = await Promise.all([submitAll("list", "clear"), submitAll("third")]);
    await submitAll("last");
    await until(WAIT_MS, "both nodes have applied the last item", () =>
      [...running.values()].every(({ queue }) => countOfLast(queue.items) === countOfLast(acknowledged)),
    );
    for (const [id, { queue }] of running) expect(queue.items, `the items of node ${id}`).toEqual(acknowledged);
    return (listed as string[]).length;
  }

  /** Writes until both nodes have saved a snapshot that is newer than their present log. */
  async function compact(): Promise<void> {
    const { lastIndex } = statuses()[0]!;
    await until(WAIT_MS, "both nodes have a new snapshot", async () => {
      await submitAll("padding".repeat(100));
      return statuses().every(({ snapshotIndex, disk }) => snapshotIndex > lastIndex && !disk?.isSavingSnapshot);
    });
  }

  const areRestored = (): boolean => [...running.values()].every(({ queue }) => queue.isRestored);
  return { restart, drain, compact, areRestored };
}

const countOfLast = (items: readonly string[]): number => items.filter((item) => item === "last").length;

test.each([
  ["0.10.0", "paxos", [old, current]],
  ["the current build", "raft", [current, old]],
] as const)(
  "a mixed group that %s leads applies every command, and copies once upgraded (%s)",
  async (_, engine, builds) => {
    const group = await makeGroup(engine);
    await group.restart(builds, 5);
    expect(await group.drain()).toBe(0);
    // The nodes replay the first request under version 5, in which it was complete.
    await group.restart([current, current], CLUSTER_VERSION);
    expect(await group.drain()).toBe(JOBS);
    await group.restart([current, current], CLUSTER_VERSION);
    expect(await group.drain()).toBe(JOBS);
  },
);

test.each(ENGINE_NAMES)("a group that is held at version 5 rolls back from its snapshot (%s)", async (engine) => {
  const group = await makeGroup(engine);
  const held = { maxClusterVersion: 5 };
  await group.restart([old, old], 5);
  expect(await group.drain()).toBe(0);
  await group.restart([current, current], 5, { ...held, maxRaftState: 2000 });
  await group.compact();
  // This request stays in the log, behind the current build's snapshot.
  await group.restart([current, current], 5, held);
  expect([await group.drain(), group.areRestored()]).toEqual([0, true]);

  await group.restart([old, old], 5);
  expect([await group.drain(), group.areRestored()]).toEqual([0, true]);
});

test("the check fails if a follower copies below version 6", async () => {
  const damaged = current.damaged({ files: /\.c?js$/, from: "copiedBatchResults: 6", to: "copiedBatchResults: 5" });
  const group = await makeGroup("raft");
  await group.restart([old, damaged], 5);
  await expect(group.drain()).rejects.toThrow("the items of node 2");
});
