import { describe, expect, test } from "vitest";

import { makeClerk, startKVServer } from "../../kvraft/index.js";
import type { ClientEnd } from "../../labrpc/index.js";
import { decode, encode, type Runtime } from "../../runtime/index.js";
import { Client, startService, Status, type Reply, type StateMachine } from "../../service/internal.js";
import { ServiceCluster } from "../../tools/labs/clusters/service-cluster.js";
import { ENGINES, type LabEngine } from "../../tools/labs/subjects.js";
import { byDepth } from "../harness/runner/depth.js";
import { forSeeds } from "../harness/sim/seeds.js";
import { shardStory } from "../harness/sim/shard-story.js";

const PAGE = "v".repeat(4096);
const CLIENT_RTT_MS = 80;
const PEER_RTT_MS = 60;
/** The time of a single write. */
const TRIP_MS = CLIENT_RTT_MS + PEER_RTT_MS;
const SEEDS = byDepth(3, 100);
const SLOW = { tags: "slow" };

const upTo = (count: number): number[] => Array.from({ length: count }, (_, i) => i);
const isPipelined = (method: string, args): boolean => method.endsWith(".Request") && args.length === 5;

/** A long link, which can delay, lose and duplicate each message by itself. */
class Link {
  jitterMs = 0;
  loss = 0;
  pipelined = 0;
  inFlight = 0;
  mostInFlight = 0;
  /** Runs at the far side. */
  deliver = (end: ClientEnd, method: string, args): Promise<Reply | null> => end.call(method, args);
  rttMs: number;
  readonly #runtime: Runtime;

  constructor(runtime: Runtime, rttMs: number) {
    this.#runtime = runtime;
    this.rttMs = rttMs;
  }

  to(ends: readonly ClientEnd[]): ClientEnd[] {
    return ends.map((end) => ({ call: (method, args) => this.#call(end, method, decode(encode(args))) as never }));
  }

  async #call(end: ClientEnd, method: string, args: unknown): Promise<Reply | null> {
    const { clock, random } = this.#runtime;
    const travel = () => clock.sleep(this.rttMs / 2 + random.next() * this.jitterMs);
    const isHit = () => random.next() < this.loss;
    if (isPipelined(method, args)) this.pipelined++;
    this.mostInFlight = Math.max(this.mostInFlight, ++this.inFlight);
    if (isHit()) void clock.sleep(random.int(0, 1000)).then(() => this.deliver(end, method, args));
    await travel();
    const reply = isHit() ? null : await this.deliver(end, method, args);
    await travel();
    this.inFlight--;
    return isHit() ? null : reply;
  }
}

type Note = readonly [id: number, payload: string, resultBytes?: number];

/** Records the order of its commands, and returns the position of each. */
class Journal implements StateMachine<Note, [number, string], null, number[]> {
  #ids: number[] = [];

  apply([id, , resultBytes = 0]: Note): [number, string] {
    return [this.#ids.push(id) - 1, "r".repeat(resultBytes)];
  }

  query(): number[] {
    return this.#ids;
  }

  snapshot(): Uint8Array[] {
    return [encode(this.#ids)];
  }

  restore([ids]: Iterable<Uint8Array>): void {
    this.#ids = decode(ids!) as number[];
  }
}

async function distantStore(runtime: Runtime, { make: engine }: LabEngine, rttMs = [CLIENT_RTT_MS, PEER_RTT_MS]) {
  const [link, peers] = rttMs.map((ms) => new Link(runtime, ms)) as [Link, Link];
  const cluster = new ServiceCluster(runtime, 3, (context) =>
    startKVServer({ ...context, servers: peers.to(context.servers), maxRaftState: -1, runtime, engine }),
  );
  const clerk = makeClerk(link.to(cluster.clientEnds()), { runtime });
  await clerk.put("first", "");
  const tripsOf = async (work: () => Promise<unknown>): Promise<number> => {
    const begun = runtime.clock.now();
    await work();
    return (runtime.clock.now() - begun) / TRIP_MS;
  };
  const burst = (count: number) => Promise.all(upTo(count).map((i) => clerk.put(`page/${i}`, PAGE)));
  return { link, clerk, tripsOf, burst };
}

describe.each(ENGINES)("one Clerk over a long link ($name)", (engine) => {
  test.each([0, 10])("400 puts of 4 KB take a few round trips, with %i ms of jitter", SLOW, (jitterMs) =>
    forSeeds(1, async (runtime) => {
      const { link, tripsOf, burst } = await distantStore(runtime, engine);
      link.jitterMs = jitterMs;
      expect(await tripsOf(() => burst(400))).toBeLessThanOrEqual(4);
    }),
  );

  test("a small put does not wait for the reply to the one before it", () =>
    forSeeds(1, async (runtime) => {
      const { clerk, tripsOf } = await distantStore(runtime, engine);
      const puts = upTo(80).map((i) => runtime.clock.sleep(12.5 * i).then(() => tripsOf(() => clerk.put(`k${i}`, ""))));
      const steady = (await Promise.all(puts)).slice(20);
      expect(Math.max(...steady)).toBeLessThan(1.05 + (engine.isRaft ? 0 : PEER_RTT_MS / TRIP_MS));
    }));

  test("the bytes in flight are bounded", SLOW, () =>
    forSeeds(1, async (runtime) => {
      const { link, burst } = await distantStore(runtime, engine, [200, 0]);
      await burst(4000);
      // Each request has 60 KiB.
      expect(link.mostInFlight).toBeGreaterThan(60);
      expect(link.mostInFlight).toBeLessThan(72);
    }),
  );

  test("over a short link it waits for each reply", () =>
    forSeeds(1, async (runtime) => {
      const { link, burst } = await distantStore(runtime, engine, [1, 1]);
      await burst(50);
      expect(link.pipelined).toBe(0);
    }));
});

describe.each(ENGINES.flatMap((engine) => [false, true].map((knowsSizes) => ({ ...engine, knowsSizes }))))(
  "pipelined commands apply once and in order ($name, result sizes known: $knowsSizes)",
  ({ make: engine, knowsSizes }) => {
    function distantJournal(runtime: Runtime, options: { maxPendingBytes?: number; maxSessions?: number } = {}) {
      const link = new Link(runtime, CLIENT_RTT_MS);
      const peers = new Link(runtime, PEER_RTT_MS);
      const cluster = new ServiceCluster(runtime, 3, (context) => {
        const own = { name: "Journal", stateMachine: new Journal(), servers: peers.to(context.servers) };
        const node = startService({ ...context, ...own, ...options, maxRaftState: 200_000, runtime, engine });
        if (knowsSizes) node.handlers.host.hasSmallResult = (note) => note.length === 2;
        return node;
      });
      const newClient = () =>
        new Client<Note, [number, string], null, number[]>({
          name: "Journal",
          servers: link.to(cluster.clientEnds()),
          runtime,
        });
      const client = newClient();

      /** Submits a command every 10 ms, checks each outcome against the journal, and returns the errors' codes. */
      async function stream(count: number, submit = (id: number) => client.submit([id, id % 3 ? "" : PAGE])) {
        await client.submit([-1, ""]);
        const outcomes = await Promise.allSettled(
          upTo(count).map((id) => runtime.clock.sleep(10 * id).then(() => submit(id))),
        );
        await runtime.clock.sleep(2000);
        const ids = await client.query(null);
        const own = ids.filter((id) => id >= 0);
        expect(own).toEqual(upTo(count).filter((id) => own.includes(id)));
        const codes = new Set<string>();
        for (const [id, outcome] of outcomes.entries()) {
          if (outcome.status === "fulfilled") {
            expect(ids[outcome.value[0]]).toBe(id);
          } else {
            codes.add(outcome.reason.code);
            if (!outcome.reason.maybeApplied) expect(ids).not.toContain(id);
          }
        }
        return [...codes];
      }
      return { link, peers, cluster, client, newClient, stream };
    }

    test.each([{}, { maxPendingBytes: 6000 }])(
      "under loss, reordering, duplication and failover, with %o",
      SLOW,
      (options) =>
        forSeeds(SEEDS, async (runtime) => {
          const { link, peers, cluster, stream } = distantJournal(runtime, options);
          Object.assign(link, { loss: 0.03, jitterMs: 40 });
          Object.assign(peers, { loss: 0.05, jitterMs: 40 });
          const crashLeaders = async () => {
            for (const _ of upTo(3)) {
              const leader = await cluster.leader();
              await runtime.clock.sleep(runtime.random.int(800, 1500));
              cluster.shutdown(leader);
              cluster.start(leader);
            }
          };
          const [codes] = await Promise.all([stream(800), crashLeaders()]);
          expect(codes).toEqual([]);
          expect(link.pipelined).toBeGreaterThan(0);
        }),
    );

    test("if a leader crashes after the others have missed one entry, but not the later ones", SLOW, () =>
      forSeeds(SEEDS, async (runtime) => {
        const { peers, cluster, client, stream } = distantJournal(runtime);
        const { deliver } = peers;
        peers.deliver = (end, method, args) =>
          Buffer.from(encode(args)).includes("missed") ? new Promise(() => {}) : deliver(end, method, args);
        const submitAndCrash = async (id: number) => {
          const result = client.submit([id, "missed"]);
          await runtime.clock.sleep(TRIP_MS);
          cluster.shutdown(await cluster.leader());
          peers.deliver = deliver;
          return result;
        };
        expect(await stream(80, (id) => (id === 50 ? submitAndCrash(id) : client.submit([id, ""])))).toEqual([]);
      }),
    );

    test("if some are cancelled", SLOW, () =>
      forSeeds(SEEDS, async (runtime) => {
        const { link, client, stream } = distantJournal(runtime);
        Object.assign(link, { loss: 0.03, jitterMs: 40 });
        const limitOf = (id: number) => (id % 7 < 2 ? { timeoutMs: runtime.random.int(1, 300) } : {});
        expect(await stream(300, (id) => client.submit([id, ""], limitOf(id)))).toEqual(["TIMEOUT"]);
      }),
    );

    test("if some are denied, and the leader holds others back", SLOW, () =>
      forSeeds(SEEDS, async (runtime) => {
        const { cluster, stream } = distantJournal(runtime);
        for (const i of cluster.all) {
          const { host } = cluster.node(i).handlers;
          host.denyUnserved = (notes) => {
            const at = notes.findIndex((note) => note !== null && note[0] % 50 === 49);
            return at < 0 ? null : [[at, "not this one"]];
          };
          host.throttle = ([note]) => (note?.[1] ? runtime.clock.sleep(50).then(() => null) : null);
        }
        expect(await stream(300)).toEqual(["NOT_PERMITTED"]);
      }),
    );

    test("if large results end a batch early", SLOW, () =>
      forSeeds(1, async (runtime) => {
        const { client, stream } = distantJournal(runtime);
        // Only two results together fill a reply.
        const sizes = { 30: 900_000, 41: 3_500_000, 120: 2_200_000, 122: 2_200_000 };
        const noteOf = (id: number): Note => (id in sizes ? [id, "", sizes[id]] : [id, ""]);
        expect(await stream(160, (id) => client.submit(noteOf(id)))).toEqual([]);
      }),
    );

    test("if the session ends", SLOW, () =>
      forSeeds(SEEDS, async (runtime) => {
        const { link, stream } = distantJournal(runtime);
        let count = 0;
        link.deliver = (end, method, args) => {
          if (isPipelined(method, args) && ++count === 20) void end.call("Journal.EndSession", args.slice(0, 2));
          return end.call(method, args);
        };
        expect(await stream(150)).toEqual(["SESSION_EXPIRED"]);
      }),
    );

    test("if another client waits for the only session", SLOW, () =>
      forSeeds(SEEDS, async (runtime) => {
        const { client, newClient, stream } = distantJournal(runtime, { maxSessions: 1 });
        await client.submit([-1, ""]);
        const other = newClient();
        const visit = runtime.clock.sleep(600).then(() => other.submit([-2, ""]).finally(() => other.close()));
        expect(await stream(400)).toEqual([]);
        expect((await visit)[0]).toBeLessThan(300);
      }),
    );

    test("if the leader fails on one pipelined request", SLOW, () =>
      forSeeds(SEEDS, async (runtime) => {
        const { link, stream } = distantJournal(runtime);
        let count = 0;
        let failingSeq;
        link.deliver = (end, method, args) => {
          if (isPipelined(method, args) && ++count === 30) failingSeq = args[2];
          return end.call(method, method.endsWith("Request") && args[2] === failingSeq ? [] : args);
        };
        expect(await stream(200)).toEqual(["HANDLER_FAILED"]);
      }),
    );

    test("a server that does not offer pipelining gets no such request", () =>
      forSeeds(1, async (runtime) => {
        const { link, stream } = distantJournal(runtime);
        link.deliver = async (end, method, args) => {
          const reply = await end.call<Reply>(method, args);
          return method.endsWith("Register") && reply?.[0] === Status.ok
            ? [reply[0], reply[1], reply[2].slice(0, 2)]
            : reply;
        };
        expect(await stream(40)).toEqual([]);
        expect(link.pipelined).toBe(0);
      }));
  },
);

test(
  "pipelined writes keep their order while their shard moves",
  SLOW,
  shardStory(
    async (scene) => {
      const { clock } = scene.runtime;
      const link = Object.assign(new Link(scene.runtime, CLIENT_RTT_MS), { jitterMs: 30, loss: 0.02 });
      const clerk = scene.clerk(undefined, { endsOf: ({ name }) => link.to(scene.groups[name]!.clientEnds()) });
      await clerk.put("acme/log", "");
      const appends = upTo(400).map((i) => clock.sleep(10 * i).then(() => clerk.append("acme/log", `${i},`)));
      for (const group of ["b", "a"]) await clock.sleep(700).then(() => scene.move("acme", group));
      await Promise.all(appends);
      expect(await clerk.get("acme/log")).toBe(`${upTo(400).join()},`);
      expect(link.pipelined).toBeGreaterThan(0);
    },
    undefined,
    SEEDS,
  ),
);
