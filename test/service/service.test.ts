// @module-tag quick

import { describe, expect, test } from "vitest";

import type { ClientEnd } from "../../labrpc/index.js";
import { decode, encode, type Runtime } from "../../runtime/index.js";
import {
  type ApplyContext,
  Client,
  type Entry,
  EntryKind,
  type ReplicatedService,
  Sessions,
  startService,
  type StateMachine,
} from "../../service/internal.js";
import { type NodeContext, ServiceCluster } from "../../tools/labs/clusters/service-cluster.js";
import { ENGINES } from "../../tools/labs/subjects.js";
import { byDepth } from "../harness/runner/depth.js";
import { forSeeds } from "../harness/sim/seeds.js";
import { eventually, track } from "../harness/waiting.js";

/** A state machine that sums numbers. In version 2 each number counts twice. */
class Sum implements StateMachine<number, number, number | "fail", number> {
  total = 0;
  readonly #waiting = new Map<number, () => void>();

  apply(value: number, { rules }: ApplyContext): number {
    this.total += rules < 2 ? value : 2 * value;
    for (const [least, resolve] of this.#waiting) if (least <= this.total) resolve();
    return this.total;
  }

  /** Returns the total once it has reached the given minimum. */
  query(least: number | "fail"): number | Promise<number> {
    if (least === "fail") throw new Error("no such query");
    if (least <= this.total) return this.total;
    return new Promise((resolve) => void this.#waiting.set(least, () => resolve(this.total)));
  }

  snapshot(): Uint8Array[] {
    return [encode(this.total)];
  }

  restore([total]: Iterable<Uint8Array>): void {
    this.total = decode(total!) as number;
  }
}

interface SumNode extends Pick<ReplicatedService<number, number, number, number>, "raft" | "service" | "kill"> {
  readonly sum: Sum;
  rules(): number;
}

function sumNode(
  context: NodeContext,
  runtime: Runtime,
  rules = 1,
  onFailure = (error: Error): void => void error,
): SumNode {
  const sum = new Sum();
  const node = startService({
    ...context,
    name: "Sum",
    stateMachine: sum,
    maxRaftState: -1,
    runtime,
    rules,
    onFailure,
  });
  return {
    raft: node.raft,
    service: node.service,
    sum,
    rules: () => node.replica.versions.rules,
    kill: () => node.kill(),
  };
}

const clientOf = (cluster: ServiceCluster<SumNode>): Client<number, number, number | "fail", number> =>
  new Client({ name: "Sum", servers: cluster.clientEnds(), runtime: cluster.runtime });

describe("queries", () => {
  test("a long poll or a failing query blocks neither other queries nor commands", () =>
    forSeeds(5, async (runtime) => {
      const cluster = new ServiceCluster<SumNode>(runtime, 3, (context) => sumNode(context, runtime));
      const client = clientOf(cluster);
      const waiting = track(client.query(10, { key: "a" }));
      const failing = track(client.query("fail"));
      expect(await client.query(0)).toBe(0);
      expect(await client.submit(4, { key: "a" })).toBe(4);
      expect(await client.query(1)).toBe(4);
      // This is longer than any attempt timeout.
      await runtime.clock.sleep(40_000);
      expect(failing.error).toMatchObject({
        code: "HANDLER_FAILED",
        message: expect.stringMatching(/no such query/),
      });
      expect(waiting.settled).toBe(false);
      await client.submit(8);
      await eventually(runtime, () => waiting.settled);
      expect(waiting.value).toBe(12);
      const given = track(client.query(100, { timeoutMs: 50 }));
      await runtime.clock.sleep(60);
      expect(given.error).toMatchObject({ code: "TIMEOUT", maybeApplied: false });
      await client.close();
    }));

  test("a query cancelled within a batch blocks no later command", () =>
    forSeeds(3, async (runtime) => {
      const cluster = new ServiceCluster<SumNode>(runtime, 3, (context) => sumNode(context, runtime));
      const servers = cluster.clientEnds().map((end): ClientEnd => ({
        async call<Reply>(method: string, args: unknown): Promise<Reply | null> {
          const reply = await end.call<Reply>(method, args);
          await runtime.clock.sleep(100);
          return reply;
        },
      }));
      const client = new Client<number, number, number, number>({ name: "Sum", servers, runtime });
      expect(await client.submit(1)).toBe(1);
      const waiting = track(client.query(10, { key: "a", timeoutMs: 50 }));
      expect(await client.query(1)).toBe(1);
      expect(waiting.error).toMatchObject({ code: "TIMEOUT" });
      expect(await client.submit(1, { key: "a", timeoutMs: 5000 })).toBe(2);
    }));

  test("a query without a key waits for nothing, and one with a key sees earlier commands", () =>
    forSeeds(3, async (runtime) => {
      const cluster = new ServiceCluster<SumNode>(runtime, 3, (context) => sumNode(context, runtime));
      const client = clientOf(cluster);
      const keyed = [client.submit(1, { key: "a" }), client.query(0, { key: "a" }), client.submit(1, { key: "a" })];
      expect(await Promise.all(keyed)).toEqual([1, 1, 2]);
    }));
});

describe("state machine versions", () => {
  test("take effect at one entry once every server supports them, also on replay", () =>
    forSeeds(5, async (runtime) => {
      const versions = [2, 2, 1];
      const cluster = new ServiceCluster<SumNode>(runtime, 3, (context) =>
        sumNode(context, runtime, versions[context.me]),
      );
      // One server still runs the previous release, so numbers count once under any leader.
      for (let total = 1; total <= 3; total++) expect(await clientOf(cluster).submit(1)).toBe(total);
      versions[2] = 2;
      cluster.shutdown(2);
      cluster.start(2);
      const client = clientOf(cluster);
      await eventually(runtime, () => cluster.nodes.every((node) => node!.rules() === 2));
      const before = await client.query(0);
      expect(await client.submit(1)).toBe(before + 2);
      cluster.shutdownAll();
      cluster.startAll();
      expect(await clientOf(cluster).submit(1)).toBe(before + 4);
      await eventually(runtime, () => cluster.nodes.every((node) => node!.sum.total === before + 4));
    }));

  test("a server that does not support the version stops, and says what to do", () =>
    forSeeds(1, async (runtime) => {
      const failures: Error[] = [];
      let rules = 2;
      const cluster = new ServiceCluster<SumNode>(runtime, 1, (context) =>
        sumNode(context, runtime, rules, (error) => void failures.push(error)),
      );
      await clientOf(cluster).submit(1);
      await clientOf(cluster).submit(1);
      rules = 1;
      cluster.shutdown(0);
      cluster.start(0);
      await eventually(runtime, () => failures.length > 0);
      expect(failures[0]).toMatchObject({ code: "STATE_MACHINE" });
      expect(failures[0]?.message).toMatch(
        /needs state machine version 2, and this server supports up to 1; run the release/,
      );
    }));
});

test("cached results are evicted in LRU order beyond the byte limit, except the newest", () => {
  const machine = { apply: (text: string) => text, query: () => null, snapshot: () => [], restore: () => {} };
  const sessions = new Sessions<string, string>(machine, { maxResultBytes: 100 });
  let index = 0;
  const apply = (entry: Entry<string>): unknown => sessions.apply(entry, { index: ++index, term: 1 });
  apply([EntryKind.rules, 1]);
  for (const token of ["a", "b"]) apply([EntryKind.open, token, 10]);
  expect(apply([EntryKind.batch, 2, "a", 1, ["x".repeat(60)]])).not.toBeNull();
  expect(apply([EntryKind.batch, 3, "b", 1, ["y".repeat(200)]])).not.toBeNull();
  const ofB = [new Uint8Array(encode("y".repeat(200)))];
  expect(apply([EntryKind.batch, 3, "b", 1, ["y"]])).toEqual(ofB);
  // The command is not applied again, and the session goes on: one client must not end the sessions of others.
  expect(apply([EntryKind.batch, 2, "a", 1, ["x"]])).toEqual([null]);
  expect(apply([EntryKind.batch, 2, "a", 2, ["z"]])).toEqual([new Uint8Array(encode("z"))]);
});

/** A state machine that adds to its first byte. It keeps and mutates the bytes that it gets, and returns its own. */
function tally(): StateMachine<Uint8Array, Uint8Array, null, Uint8Array> {
  let bytes: Uint8Array = new Uint8Array(1_000_000);
  return {
    apply: ([by = 0]) => bytes.fill(bytes[0]! + by, 0, 1),
    query: () => bytes,
    snapshot: () => [bytes],
    restore: ([found]) => void (bytes = found!),
  };
}

type LockCommand = readonly [what: "take" | "leave", lock: string, owner: string];

/** A state machine that records the holder of each lock. */
class Locks implements StateMachine<LockCommand, boolean, string, string | null> {
  #owners = new Map<string, string>();

  apply([what, lock, owner]: LockCommand): boolean {
    const holder = this.#owners.get(lock) ?? owner;
    if (holder !== owner) return false;
    return what === "take" ? this.#owners.set(lock, owner).has(lock) : this.#owners.delete(lock);
  }

  query(lock: string): string | null {
    return this.#owners.get(lock) ?? null;
  }

  snapshot(): Uint8Array[] {
    return [encode([...this.#owners])];
  }

  restore([owners]: Iterable<Uint8Array>): void {
    this.#owners = new Map(decode(owners!) as [string, string][]);
  }
}

test("bytes in commands and results are copied, and large results span several replies", { tags: "slow" }, () =>
  forSeeds(byDepth(1, 2), async (runtime) => {
    const cluster = new ServiceCluster(runtime, 3, (server) =>
      startService({ ...server, name: "Tally", stateMachine: tally(), maxRaftState: 300, runtime }),
    );
    let largest = 0;
    const servers = cluster.clientEnds().map((end): ClientEnd => ({
      call: async (method, args) => {
        const reply = await end.call(method, args);
        largest = Math.max(largest, encode(reply).length);
        return reply as never;
      },
    }));
    const client = new Client<Uint8Array, Uint8Array, null, Uint8Array>({ name: "Tally", servers, runtime });
    const mine = new Uint8Array(1);
    const ones = Array.from({ length: 12 }, (_, i) => i + 1);
    for (let sum = 0; sum < 48; sum += 12) {
      const added = await Promise.all(ones.map(() => client.submit(mine.fill(1))));
      expect(added.map(([first]) => first)).toEqual(ones.map((one) => sum + one));
      const asked = await Promise.all(ones.map(() => client.query(null)));
      expect(asked.map(([first]) => first)).toEqual(ones.map(() => sum + 12));
      cluster.shutdown((sum / 12) % 3);
      cluster.start((sum / 12) % 3);
    }
    expect(largest).toBeLessThan(8 << 20);
  }),
);

test.each(ENGINES)(
  "a new service is a state machine and three lines, over $name",
  { tags: "slow" },
  ({ make: engine }) =>
    forSeeds(5, async (runtime) => {
      const cluster = new ServiceCluster(runtime, 3, (server) =>
        startService({ ...server, name: "Locks", stateMachine: new Locks(), maxRaftState: 1000, runtime, engine }),
      );
      const makeClient = () =>
        new Client<LockCommand, boolean, string, string | null>({
          name: "Locks",
          servers: cluster.clientEnds(),
          runtime,
        });

      cluster.network.reliable(false);
      let holders = 0;
      const work = ["ann", "bob", "cy"].map(async (owner) => {
        await using client = makeClient();
        for (let taken = 0; taken < 10;) {
          if (await client.submit(["take", "door", owner])) {
            expect([++holders, await client.query("door")]).toEqual([1, owner]);
            holders--;
            // If a retry were applied again, its result would differ from the lost one.
            expect(await client.submit(["leave", "door", owner])).toBe(true);
            taken++;
          }
          await runtime.clock.sleep(runtime.random.int(1, 50));
        }
      });
      for (let i = 0; i < 4; i++) {
        await runtime.clock.sleep(700);
        const server = runtime.random.int(0, 2);
        cluster.shutdown(server);
        cluster.start(server);
      }
      await Promise.all(work);
      expect(await makeClient().query("door")).toBeNull();
    }),
);
