// Runs unmodified packages from npm under virtual globals, each twice.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

// eslint-disable-next-line import/no-unassigned-import -- It must come first, because tinyraft saves the timer functions.
import "kvraft/testing";
import { makeService } from "kvraft/labrpc";
import { simulate, startCluster } from "kvraft/sim";
import { LRUCache } from "lru-cache";
import PQueue from "p-queue";
import pRetry from "p-retry";
import TinyRaft from "tinyraft";

const MINUTE = 60_000;

function scenario(name, main) {
  async function hashOf(seed) {
    let hash;
    await simulate({ seed, globals: "virtual", onEnd: (report) => (hash = report.traceHash) }, main);
    return hash;
  }
  void test(name, async () => {
    const first = await hashOf(1);
    assert.equal(await hashOf(1), first);
    assert.notEqual(await hashOf(2), first);
  });
}

scenario("p-retry backs off at random until its time limit", async ({ clock }) => {
  let attempts = 0;
  const attempt = () => Promise.reject(new Error(`attempt ${++attempts}`));
  await assert.rejects(pRetry(attempt, { retries: Infinity, randomize: true, maxRetryTime: 60 * MINUTE }), /attempt/);
  assert.equal(clock.now(), 60 * MINUTE);
  assert.ok(attempts > 10 && attempts < 15, `${attempts} attempts`);
});

scenario("p-queue keeps its rate limit and its timeout", async ({ clock }) => {
  const queue = new PQueue({ intervalCap: 2, interval: MINUTE, timeout: 5000 });
  const task = async () => {
    await sleep(Math.random() * 1000);
    return Math.floor(clock.now() / MINUTE);
  };
  assert.deepEqual(await queue.addAll(Array(6).fill(task)), [0, 0, 1, 1, 2, 2]);
  await assert.rejects(
    queue.add(() => sleep(MINUTE)),
    { name: "TimeoutError" },
  );
});

scenario("lru-cache expires and purges an entry at its TTL", async () => {
  const ttl = MINUTE + Math.floor(Math.random() * MINUTE);
  const cache = new LRUCache({ ttl, ttlAutopurge: true });
  cache.set("key", "value");
  await sleep(ttl - 5);
  assert.equal(cache.get("key"), "value");
  await sleep(10);
  assert.equal(cache.size, 0);
});

scenario("tinyraft elects a new leader after a partition, and after a crash", async (runtime) => {
  const rafts = [];
  const cluster = startCluster(runtime, {
    servers: 5,
    run({ me, servers, serve }) {
      // Its ids begin at 1. Its messages have undefined fields, which JSON leaves out.
      const send = (to, message) =>
        servers[to - 1].call("Tiny.Receive", { from: me + 1, text: JSON.stringify(message) });
      const raft = new TinyRaft({ nodes: [1, 2, 3, 4, 5], nodeId: me + 1, send });
      const Receive = ({ from, text }) => {
        raft.onReceive(from, JSON.parse(text));
        return {};
      };
      serve(makeService("Tiny", { Receive }));
      rafts[me] = raft;
      raft.start();
    },
  });
  async function leaderExcept(...gone) {
    await sleep(MINUTE);
    const leaders = [...rafts.keys()].filter((server) => rafts[server].state === "leader" && !gone.includes(server));
    assert.equal(leaders.length, 1);
    return leaders[0];
  }
  const first = await leaderExcept();
  cluster.cut(cluster.linksOf(first));
  const second = await leaderExcept(first);
  cluster.machine(second).crash(false);
  const third = await leaderExcept(first, second);
  assert.ok(rafts[third].term > rafts[second].term);
});
