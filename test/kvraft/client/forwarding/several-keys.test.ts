// A call on several keys resolves after the earlier calls of each key, and before the later ones, even while the read
// of a popular key is slow. So a cache that stores each value once its write has resolved ends with the store's value.

import { expect, test } from "vitest";

import { makeClerk, startKVServer, type Clerk } from "../../../../kvraft/index.js";
import { openStorage } from "../../../../server/index.js";
import { simulate, startCluster } from "../../../../sim/index.js";
import { SEED } from "../../../harness/runner/depth.js";

async function serve(machine) {
  const persister = await openStorage({ dir: "/data", disk: machine.disk, runtime: machine });
  const { me, servers } = machine;
  const server = startKVServer({ me, servers, persister, maxRaftState: -1, runtime: machine });
  machine.serve(server.service, server.raft.service);
}

/** Makes calls behind a slow read of "log", and returns their positions in the order in which they resolve. */
function orderBehindSlowRead(makeCalls: (kv: Clerk) => Promise<unknown>[]): Promise<(number | "read")[]> {
  return simulate({ seed: SEED }, async (runtime) => {
    const options = { servers: 1, disk: { syncMs: [8, 12] }, conditions: { delayMs: [0.2, 0.5] }, run: serve };
    const cluster = startCluster(runtime, options);
    const [kv, other] = [0, 1].map((client) => makeClerk(cluster.clientEnds(client), { runtime }));
    await kv.put("log", "");
    await other.put("ready", "");
    const pending: Promise<unknown>[] = [kv.put("other", "")];
    await runtime.clock.sleep(2);
    // The value becomes too large for a read in the log, so the Clerk has to look it up afterwards.
    pending.push(other.put("log", "x".repeat(1_200_000)));
    await runtime.clock.sleep(1);
    const order: (number | "read")[] = [];
    pending.push(kv.append("log", "1"));
    pending.push(kv.get("log").then(() => order.push("read")));
    pending.push(kv.append("log", "2"));
    const calls = makeCalls(kv).map((call, position) => call.then(() => order.push(position)));
    await Promise.all([...pending, ...calls]);
    await kv.close();
    return order;
  });
}

const putAll = (kv: Clerk, ...keys: string[]) =>
  kv.compare(
    [],
    keys.map((key) => ["put", key, "old"]),
  );

const deleteState = (kv: Clerk, ...more) => kv.compare([], [["deleteRange", "state/"], ...more]);

test.each([
  ["popular", (kv) => [kv.put("state", "a"), kv.get("state"), kv.put("state", "b")]],
  ["not popular", () => []],
])("a compare resolves before a later put of a key that is %s", async (_, prepare) => {
  const order = await orderBehindSlowRead((kv) => {
    void prepare(kv);
    return [putAll(kv, "state", "log"), kv.put("state", "new")];
  });
  expect(order).toEqual(["read", 0, 1]);
});

test.each([
  [
    "a put under the range that a compare deletes",
    (kv) => [deleteState(kv, ["put", "log", ""]), kv.put("state/a", "")],
  ],
  ["a range delete of a compare's key", (kv) => [putAll(kv, "state/a", "log"), kv.deleteRange("state/")]],
  ["a range delete in a later compare", (kv) => [putAll(kv, "state/a", "log"), deleteState(kv)]],
  ["a narrower range delete", (kv) => [deleteState(kv, ["put", "log", ""]), kv.deleteRange("state/a/")]],
  ["a put after a range delete of the key that is read", (kv) => [kv.deleteRange("lo"), kv.put("lot", "")]],
])("%s waits for its turn, and other keys do not", async (_, makeCalls) => {
  const order = await orderBehindSlowRead((kv) => [...makeCalls(kv), kv.put("apart", "")]);
  expect(order).toEqual([2, "read", 0, 1]);
});

test("a long chain of such calls keeps its order", { tags: "slow" }, async () => {
  const positions = Array.from({ length: 10_000 }, (_, i) => i);
  const order = await orderBehindSlowRead((kv) =>
    positions.map((i) => putAll(kv, i === 0 ? "log" : `account ${i}`, `account ${i + 1}`)),
  );
  expect(order).toEqual(["read", ...positions]);
});
