// @module-tag slow
// A caller with one call in flight waits for syncs and round trips, and for no timer. Messages and syncs are so fast
// here that the shortest timer, of a millisecond, would outlast any call.

import { expect, test, vi } from "vitest";

import { ENGINE_NAMES } from "../../server/config/settings.js";
import { describeVariants } from "../harness/runner/variants.js";
import { socketlessEtcd } from "../harness/sim/etcd-ports.js";
import { compare, put, range, txn } from "../harness/sim/etcd-requests.js";
import { callOf } from "../harness/sim/etcd-story.js";
import { withNodes } from "../harness/sim/node-story.js";

/** The time of one message, and of one sync. */
const STEP_MS = 1 / 64;
const REPEATS = 12;
/** The caller either calls back to back, or rests for so long that the leader does its bookkeeping in between. */
const PAUSES_MS = [0, 700];
/** After this time without a call, the leader has stopped sending commit notices. */
const IDLE_MS = 8000;

/**
 * Each row prepares what its call needs, and returns the function to time. `port` has the services of a node's etcd
 * port, and `clerk` is that node's Clerk.
 */
const PORT_CALLS = {
  put:
    ({ port }) =>
    () =>
      port.put(put("k", "v"), callOf()),
  get:
    ({ port }) =>
    () =>
      port.range(range("k"), callOf()),
  transaction:
    ({ port }) =>
    () =>
      port.txn(txn([put("k", "v")], [], compare("absent")), callOf()),
  "lock handover": async ({ port, settle, lockName: name }) => {
    const first = await port.leaseGrant({ id: 0, ttl: 60 }, callOf());
    const second = await port.leaseGrant({ id: 0, ttl: 60 }, callOf());
    const { key } = await port.lock({ name, lease: first.id }, callOf());
    const waiting = port.lock({ name, lease: second.id }, callOf());
    await settle();
    return () => Promise.all([port.unlock({ key }, callOf()), waiting]);
  },
  "watch event": async ({ port, writer = port, settle }) => {
    let onEvent;
    const event = new Promise((resolve) => (onEvent = resolve));
    const send = ({ events }) => (events?.length > 0 && onEvent(), true);
    const stream = port.watch({ send, pause() {}, resume() {}, end() {} }, callOf());
    const createRequest = { key: "k", rangeEnd: "", startRevision: 0, filters: [], watchId: 0 };
    stream.onRequest({ createRequest, cancelRequest: null, progressRequest: null });
    await settle();
    return () => Promise.all([writer.put(put("k", "v"), callOf()), event]).then(() => stream.onClose());
  },
};

const CLERK_CALLS = {
  put:
    ({ clerk }) =>
    () =>
      clerk.put("k", "v"),
  get:
    ({ clerk }) =>
    () =>
      clerk.get("k"),
  transaction:
    ({ clerk }) =>
    () =>
      clerk.transaction(async (tx) => tx.put("k", `${(await tx.get("k")).length}`)),
  "lock handover": async ({ clerk, settle, lockName }) => {
    const lock = await clerk.lock(lockName);
    const waiting = clerk.lock(lockName);
    await settle();
    return () => Promise.all([lock.release(), waiting]);
  },
  "watch event": async ({ clerk, settle }) => {
    const changes = clerk.watch("k")[Symbol.asyncIterator]();
    const event = changes.next();
    await settle();
    return () => Promise.all([clerk.put("k", "v"), event]).then(() => void changes.return());
  },
};

/** Runs `tell` on a cluster that has settled, with the scene of one of its nodes. */
function withScene(engine, role, tell) {
  const step = [STEP_MS, STEP_MS];
  return withNodes(
    async (cluster) => {
      const { clock } = cluster.runtime;
      const ports = {};
      await Promise.all(
        cluster.ids.map((id) =>
          cluster.start(
            id,
            socketlessEtcd((port) => (ports[id] = port)),
          ),
        ),
      );
      await cluster.node(1).clerk.put("k", "first");
      await clock.sleep(5000);
      const leader = (await cluster.leader()).id;
      const id = role === "leader" ? leader : (leader % 3) + 1;
      const settle = () => clock.sleep(32 * STEP_MS);
      await tell({ cluster, clock, id, ports, port: ports[id], clerk: cluster.node(id).clerk, settle });
    },
    { settings: { engine }, conditions: { delayMs: step }, disk: { syncMs: step } },
  );
}

/** Returns the steps that the slowest call of each kind takes. The first call opens a session, and does not count. */
async function stepsOf(calls, scene, pauseMs) {
  const { clock } = scene;
  const slowest = {};
  for (const [name, prepare] of Object.entries(calls)) {
    const steps = [];
    for (let round = 0; round <= REPEATS; round++) {
      if (pauseMs > 0) await clock.sleep(pauseMs);
      const call = await prepare({ ...scene, lockName: `lock-${pauseMs}-${round}` });
      const begun = clock.now();
      await call();
      steps.push(Math.round((clock.now() - begun) / STEP_MS));
    }
    slowest[name] = Math.max(...steps.slice(1));
  }
  return slowest;
}

/** On the leader, a write takes a round trip and a sync, and a read takes a round trip. */
const ON_LEADER = { write: 3, read: 2 };
/** Elsewhere, each takes one more round trip. */
const ELSEWHERE = { write: 5, read: 4 };

const expectedOf = ({ write, read }, transaction) => ({
  put: write,
  get: read,
  transaction,
  "lock handover": write,
  "watch event": write,
});

describeVariants(ENGINE_NAMES)("%s", (engine) => {
  test.each([
    ["leader", ON_LEADER],
    ["follower", ELSEWHERE],
  ])("a lone caller of the etcd port of a %s waits for no timer", (role, steps) =>
    withScene(engine, role, async (scene) => {
      // The first write and the first lease each make the leader add an entry, which together count as overlaps.
      await scene.port.leaseGrant({ id: 0, ttl: 60 }, callOf());
      await scene.clock.sleep(20);
      for (const pauseMs of PAUSES_MS) {
        expect(await stepsOf(PORT_CALLS, scene, pauseMs)).toEqual(expectedOf(steps, steps.write));
      }
    }),
  );

  test.each([
    ["leader", ON_LEADER],
    ["follower", ELSEWHERE],
    ["client", ELSEWHERE],
  ])("a lone caller of the Clerk of a %s waits for no timer", (role, steps) =>
    withScene(engine, role, async (scene) => {
      const clerk = role === "client" ? scene.cluster.connect().clerk : scene.clerk;
      for (const pauseMs of PAUSES_MS) {
        const expected = expectedOf(steps, steps.read + steps.write);
        expect(await stepsOf(CLERK_CALLS, { ...scene, clerk }, pauseMs)).toEqual(expected);
      }
    }),
  );

  test("a watch on a follower that has been idle hears at once of each put through the leader", () =>
    withScene(engine, "follower", async (scene) => {
      const writer = scene.ports[(await scene.cluster.leader()).id];
      await writer.put(put("k", "v"), callOf());
      const calls = { event: () => PORT_CALLS["watch event"]({ ...scene, writer }) };
      // The event takes the leader's write, and then its notice.
      for (const pauseMs of [IDLE_MS, 0]) {
        expect(await stepsOf(calls, scene, pauseMs)).toEqual({ event: ON_LEADER.write + 1 });
      }
    }));

  test("a follower that has been idle answers a put at once, and asks for no notices in between", () =>
    withScene(engine, "follower", async (scene) => {
      const { cluster, clock, port } = scene;
      expect(await stepsOf({ put: PORT_CALLS.put }, scene, IDLE_MS)).toEqual({ put: ELSEWHERE.write });
      await clock.sleep(IDLE_MS);
      const announce = vi.spyOn((await cluster.leader()).groupOf("kv").raft, "announceCommits");
      await port.status({}, callOf());
      await clock.sleep(IDLE_MS);
      expect(announce).not.toHaveBeenCalled();
    }));

  // This timer stays on purpose. While writes overlap, the next append usually carries the commit index, so the leader
  // saves a message to each follower by delaying its notice (`LINGER_MS` in consensus/core/commit-notices.ts).
  test("after writes have overlapped, a put through a follower's port waits up to 2 ms, for 20 ms", () =>
    withScene(engine, "follower", async (scene) => {
      const { cluster, clock } = scene;
      const calls = { put: PORT_CALLS.put };
      await scene.port.put(put("k", "v"), callOf());
      const putThrice = async ({ clerk }) => {
        for (let i = 0; i < 3; i++) await clerk.put("other", "v");
      };
      await Promise.all(cluster.running.map(putThrice));
      expect(await stepsOf(calls, scene, 0)).toEqual({ put: ELSEWHERE.write + 2 / STEP_MS });
      await clock.sleep(20);
      expect(await stepsOf(calls, scene, 0)).toEqual({ put: ELSEWHERE.write });
    }));
});
