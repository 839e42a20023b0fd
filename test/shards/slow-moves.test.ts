// @module-tag slow
// A move ends whenever its parts keep arriving. The groups here have one server and rare heartbeats, so that minutes of
// virtual time cost little.

import { describe, expect, test } from "vitest";

import { makeClerk, startKVServer } from "../../kvraft/index.js";
import type { ClientEnd } from "../../labrpc/index.js";
import { getOrMake, type Runtime } from "../../runtime/index.js";
import { firstConfig, joinGroups, makeShardClerk, moveShard, ShardController } from "../../shards/index.js";
import { startShardServer, type MoveEvent } from "../../shards/index.js";
import { InstallAt, ShardKind } from "../../shards/internal.js";
import { simulate } from "../../sim/index.js";
import { ServiceCluster } from "../../tools/labs/clusters/service-cluster.js";
import { SEED } from "../harness/runner/depth.js";

const THINNEST_BYTES_PER_MS = 16;
const UNINTERRUPTED = ["recorded", "frozen", "installed", "published"];

/** Returns how long a part of this size takes to reach the target. */
type Link = (bytes: number) => number;

async function startStore(runtime: Runtime, partBytes: number) {
  const { clock } = runtime;
  const config = {
    maxEntryBytes: 2 * partBytes,
    heartbeatMs: 500,
    electionTimeoutMinMs: 2000,
    electionTimeoutMaxMs: 3000,
  };
  const settings = { maxRaftState: -1, runtime, config };
  const map = new ServiceCluster(runtime, 1, (context) => startKVServer({ ...context, ...settings }));
  const startGroup = () => new ServiceCluster(runtime, 1, (context) => startShardServer({ ...context, ...settings }));
  const groups = { a: startGroup(), b: startGroup() };

  /** The time that the reply to a read of the export takes. */
  const owner = { readMs: 0 };
  const optionsOf = (link: Link = () => 0) => {
    const arrivals = new Map<string, Promise<void>>();
    const slowed = (end: ClientEnd) => ({
      async call(method: string, args) {
        const command = method.endsWith("Request") ? args[3][0] : undefined;
        if (command?.[0] === ShardKind.install) {
          // A client resends a slow request, and its copies arrive together.
          const part = `${command[InstallAt.source]} ${command[InstallAt.offset]}`;
          await getOrMake(arrivals, part, () => clock.sleep(link(command[InstallAt.bytes].length)));
        }
        if (method.endsWith("Ask") && args[0][0][0] === ShardKind.export) await clock.sleep(owner.readMs);
        return end.call(method, args);
      },
    });
    const endsOf = ({ name }) => groups[name].clientEnds().map(slowed);
    return { runtime, map: makeClerk(map.clientEnds(), { runtime }), endsOf };
  };
  const operator = new ShardController(optionsOf());
  const [a, b] = ["a", "b"].map((name) => ({ name, servers: [name] }));
  await operator.init(joinGroups(firstConfig(1), [a]));
  await operator.resume();
  await operator.propose(moveShard({ ...(await operator.query()), groups: [a, b] }, 0, "b"));

  const events: MoveEvent[] = [];
  let stop = new AbortController();
  return {
    clock,
    groups,
    owner,
    clerk: makeShardClerk(optionsOf()),
    newClerk: () => makeShardClerk(optionsOf()),
    steps: () => events.map(({ step }) => step).filter((step) => step !== "blocked" && step !== "dropped"),
    problems: () => events.flatMap(({ problem }) => problem ?? []),
    killMover() {
      stop.abort();
      stop = new AbortController();
    },
    move: (link: Link, react?: (event: MoveEvent) => void) =>
      new ShardController(optionsOf(link)).resume({
        signal: stop.signal,
        timeoutMs: 600_000,
        onEvent: (event) => (events.push(event), react?.(event)),
      }),
  };
}

type Store = Awaited<ReturnType<typeof startStore>>;

const story = (partBytes: number, tell: (store: Store) => Promise<void>) => () =>
  simulate({ seed: SEED, limitMs: 3_600_000 }, async (runtime) => tell(await startStore(runtime, partBytes)));

async function fill({ clerk }: Store, keys: number, bytes: number): Promise<void> {
  for (let i = 0; i < keys; i++) await clerk.put(`acme/${i}`, "x".repeat(bytes));
}

/** Overwrites a key until `moving` settles, and checks that the last value has survived. */
async function writeDuring(store: Store, moving: Promise<unknown>, key: string, bytes: number, pauseMs: number) {
  const clerk = store.newClerk();
  const state = { isMoving: true };
  const write = async () => {
    let value = "";
    for (let i = 0; state.isMoving; i++) {
      value = `${i}`.padEnd(bytes);
      await clerk.put(key, value);
      await store.clock.sleep(pauseMs);
    }
    return value;
  };
  const [last] = await Promise.all([write(), moving.finally(() => (state.isMoving = false))]);
  expect(await clerk.get(key)).toBe(last);
}

describe("a move over a thin link", () => {
  test(
    "has large parts only while they are quick, and is not cancelled while one crosses three such links",
    story(256 << 10, async (store) => {
      await fill(store, 17, 100_000);
      const sizes: number[] = [];
      await store.move((bytes) => {
        if (sizes.at(-1) !== bytes) sizes.push(bytes);
        return sizes.includes(256 << 10) ? (3 * bytes) / THINNEST_BYTES_PER_MS : 0;
      });
      expect(sizes.slice(0, 7).map((bytes) => bytes >> 10)).toEqual([32, 64, 128, 256, 128, 64, 32]);
      expect([store.steps(), store.problems()]).toEqual([UNINTERRUPTED, []]);
    }),
  );

  test(
    "keeps its export under writes, although the mover needs no part of it for a minute",
    story(16 << 10, async (store) => {
      await fill(store, 6, 10_000);
      let parts = 0;
      // The parts slow down gradually, because a target that suddenly takes this long counts as dead.
      const moving = store.move(() => Math.min(5000 * 2.5 ** parts++, 60_000));
      await writeDuring(store, moving, "acme/beat", 1, 2000);
      expect(store.steps()).toEqual(UNINTERRUPTED);
      expect(store.problems().filter((problem) => problem.includes("starts over"))).toEqual([]);
    }),
  );

  test(
    "does not call its owner silent while a part is crossing it",
    story(256 << 10, async (store) => {
      await fill(store, 1, 100_000);
      store.owner.readMs = 3200;
      await store.move(() => 0);
      expect([store.steps(), store.problems()]).toEqual([UNINTERRUPTED, []]);
    }),
  );

  /** Moves a small shard, which gets a large write while its first part is on the way. */
  async function moveWithLargeLastPart(store: Store, react?: (event: MoveEvent) => void): Promise<void> {
    await fill(store, 1, 1000);
    let written;
    const link: Link = (bytes) => {
      written ??= store.clerk.put("acme/large", "x".repeat(200_000));
      return bytes / THINNEST_BYTES_PER_MS;
    };
    await store.move(link, react);
  }

  test(
    "is not cancelled while the last writes of the frozen shard cross it",
    story(256 << 10, async (store) => {
      await moveWithLargeLastPart(store);
      expect(store.steps()).toEqual(UNINTERRUPTED);
    }),
  );

  test(
    "does not keep the shard frozen for a large part if the target has died",
    story(256 << 10, async (store) => {
      let reading;
      await moveWithLargeLastPart(store, ({ step }) => {
        if (step !== "frozen" || reading !== undefined) return;
        store.groups.b.shutdownAll();
        reading = store.clerk.get("acme/0", { timeoutMs: 3000 }).catch(({ code }) => code);
        void reading.then(() => store.groups.b.startAll());
      });
      expect(await reading).toBe("x".repeat(1000));
    }),
  );
});

describe("writers that no delay slows down enough", () => {
  const PART_BYTES = 1000;
  const secondPerPart: Link = () => 1000;
  const writeHeavily = (store: Store, moving: Promise<unknown>) =>
    Promise.all([0, 1, 2, 3].map((writer) => writeDuring(store, moving, `acme/w${writer}`, 800, 0)));

  test(
    "are held until the copy catches up",
    story(PART_BYTES, async (store) => {
      await fill(store, 5, 800);
      await writeHeavily(store, store.move(secondPerPart));
      expect([store.steps(), store.problems()]).toEqual([UNINTERRUPTED, []]);
    }),
  );

  test(
    "go on if the mover dies",
    story(PART_BYTES, async (store) => {
      await fill(store, 5, 800);
      const writing = writeHeavily(store, store.clock.sleep(20_000));
      const moving = store.move(secondPerPart);
      await store.clock.sleep(15_000);
      store.killMover();
      await expect(moving).rejects.toMatchObject({ code: "ABORTED" });
      await expect(store.clerk.put("acme/0", "held", { timeoutMs: 10_000 })).rejects.toMatchObject({ code: "TIMEOUT" });
      await store.newClerk().put("acme/1", "later", { timeoutMs: 30_000 });
      await writing;
    }),
  );
});

test(
  "the next mover continues the copy of a frozen shard, although it begins with a small part",
  story(256 << 10, async (store) => {
    await fill(store, 1, 100_000);
    const dieWhenFrozen = ({ step }: MoveEvent) => void (step === "frozen" && store.killMover());
    await expect(store.move(() => 0, dieWhenFrozen)).rejects.toMatchObject({ code: "ABORTED" });
    await store.move(() => 0);
    expect(store.steps()).toEqual(UNINTERRUPTED);
  }),
);

test(
  "a copy that starts over says so",
  story(1000, async (store) => {
    await fill(store, 5, 800);
    let parts = 0;
    await store.move(() => {
      if (++parts === 2) store.groups.a.shutdownAll();
      if (parts === 2) store.groups.a.startAll();
      return 0;
    });
    expect(store.problems()).toContainEqual(expect.stringMatching(/interrupted after \d+ bytes.*group a.*starts over/));
  }),
);
