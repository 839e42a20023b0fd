import { describe, expect, test } from "vitest";

import { OpKind, QueryKind, startKVServer, type KVServer, type KVServerOptions } from "../../../kvraft/internal.js";
import { MICROTASK, type Runtime } from "../../../runtime/index.js";
import { Status, type Reply } from "../../../service/internal.js";
import { QueryHandler } from "../../../service/server/queries.js";
import { ServiceCluster } from "../../../tools/labs/clusters/service-cluster.js";
import { forSeeds } from "../../harness/sim/seeds.js";
import { track } from "../../harness/waiting.js";

const TOKEN = "t".repeat(22);

/** The labs' runtime has no end-of-tick hook, and handles each message separately. This adds the hook. */
function withTickEnd({ clock, random }: Runtime): Runtime {
  return { clock, random, atTickEnd: (fn) => void clock.setTimeout(fn, 0) };
}

/** Starts three servers and opens three sessions. `append` sends the first request of one to the leader. */
async function start(runtime: Runtime, options: Partial<KVServerOptions> = {}) {
  const cluster = new ServiceCluster<KVServer>(runtime, 3, (context) =>
    startKVServer({ ...context, maxRaftState: -1, runtime: withTickEnd(runtime), ...options }),
  );
  const leader = cluster.node(await cluster.leader());
  const call = async (method: string, args: unknown) => (await leader.service.handlers.get(method)!(args)) as Reply;
  const sessions: number[] = [];
  for (let i = 0; i < 3; i++) sessions.push(((await call("Register", [TOKEN]))[2] as number[])[0]!);
  const append = (client: number, text: string, token = TOKEN) =>
    call("Request", [sessions[client], token, 1, [[OpKind.append, "x", text]]]);
  const before = leader.lastApplied;
  return { cluster, id: leader.raft.id, call, append, entries: () => leader.lastApplied - before };
}

describe("requests that reach the leader in one tick", () => {
  test("share an entry, and each is applied once with its own result", () =>
    forSeeds(1, async (runtime) => {
      const { id, call, append, entries } = await start(runtime);
      for (const round of [1, 2]) {
        const replies = await Promise.all([append(0, "a"), append(1, "b", "u".repeat(22)), append(2, "c")]);
        expect(replies).toEqual([
          [Status.ok, id, [1]],
          [Status.expired, id],
          [Status.ok, id, [2]],
        ]);
        expect(entries()).toBe(round);
      }
      expect(await call("Ask", [["x"]])).toEqual([Status.ok, id, [["ac", 2]]]);
    }));

  test("keep their order around a large one, which gets its own entry", () =>
    forSeeds(1, async (runtime) => {
      const { append, entries } = await start(runtime);
      const replies = await Promise.all([append(0, "a"), append(1, "b".repeat(20_000)), append(2, "c")]);
      expect(replies.map((reply) => reply[2])).toEqual([[1], [2], [3]]);
      expect(entries()).toBe(3);
    }));

  test("are not refused because a neighbour is too large for the log", () =>
    forSeeds(1, async (runtime) => {
      const { append } = await start(runtime, { config: { maxEntryBytes: 200 } });
      const replies = await Promise.all([append(0, "a"), append(1, "b".repeat(300)), append(2, "c")]);
      expect(replies.map(([status]) => status)).toEqual([Status.ok, Status.refused, Status.ok]);
    }));

  test("all fail when leadership is lost", () =>
    forSeeds(3, async (runtime) => {
      const { cluster, id, append } = await start(runtime);
      cluster.isolate(id);
      const replies = track(Promise.all([append(0, "a"), append(1, "b")]));
      await runtime.clock.sleep(3000);
      cluster.heal();
      await runtime.clock.sleep(1000);
      expect(replies.value?.map(([status]) => status)).toEqual([Status.retry, Status.retry]);
    }));

  test("share a read barrier, which no later query joins", () =>
    forSeeds(1, async (runtime) => {
      const barriers: ((refusal: null) => void)[] = [];
      const pass = (): Promise<null> => new Promise((resolve) => barriers.push(resolve));
      const leader = { id: 0, runtime: withTickEnd(runtime), isReady: () => true, authorize: () => null };
      const host = { answer: () => null, isHistorical: () => false };
      const queries = new QueryHandler<string, null>({ ...leader, host }, { pass });
      const ask = () => track(queries.handle({ kind: "read", calls: ["x"], isLongPoll: false, caller: undefined }));
      const asked = [ask(), ask()];
      await runtime.clock.sleep(1);
      asked.push(ask());
      barriers[0]!(null);
      await runtime.clock.sleep(1);
      expect(asked.map(({ settled }) => settled)).toEqual([true, true, false]);
      expect(barriers).toHaveLength(2);
    }));
});

test("a pending request that is repeated in a later tick takes no second entry", () =>
  forSeeds(1, async (runtime) => {
    const { cluster, id, append, entries } = await start(runtime);
    cluster.isolate(id);
    const first = append(0, "a");
    await runtime.clock.sleep(10);
    const second = append(0, "a");
    cluster.heal();
    expect(await second).toEqual(await first);
    expect(entries()).toBe(1);
  }));

test("a write gets its reply one tick before the watchers that it wakes", () =>
  forSeeds(1, async (runtime) => {
    const { call, append } = await start(runtime);
    const watched = track(call("Ask", [[[QueryKind.changes, "x", 1]], true]));
    await runtime.clock.sleep(100);
    await append(0, "a");
    // All promises of this tick settle, and no timer runs.
    for (let i = 0; i < 100; i++) await MICROTASK;
    expect(watched.settled).toBe(false);
    await runtime.clock.sleep(1);
    expect(watched.value?.[2]).toEqual([[2, [[1, ["x", "a", 1, 1, 1]]]]]);
  }));

test("historical reads wait for the end of the tick, and compute no more results than fit into one reply", () =>
  forSeeds(1, async (runtime) => {
    let asked = 0;
    // Each result takes 1.5 MB as UTF-8.
    const query = (): unknown => [asked++, "語".repeat(500_000)];
    const leader = {
      id: 0,
      runtime: withTickEnd(runtime),
      isReady: () => true,
      isReadable: () => true,
      whenReadable: (reply) => reply(),
      authorize: () => null,
    };
    const host = { answer: query, isHistorical: () => true };
    const queries = new QueryHandler<number, unknown>({ ...leader, host }, { pass: async () => null });
    for (const round of [0, 1]) {
      const reply = queries.handle({
        kind: "read",
        calls: new Array<number>(100).fill(0),
        isLongPoll: false,
        caller: undefined,
      });
      expect(asked).toBe(3 * round);
      expect(((await reply)[2] as unknown[]).length).toBe(2);
    }
  }));
