import { expect, test } from "vitest";

import { etcdError } from "../../../etcd/errors.js";
import type { PendingRights } from "../../../etcd/rpc.js";
import { Memory } from "../../../transport/index.js";
import { PROTOCOLS } from "../../harness/process/etcd-client.js";
import { callOf } from "../../harness/sim/etcd-story.js";
import { serve, until } from "./stubs.js";

/** Serves a port that identifies no caller until the test lets it. */
async function serveWaiting(memory = new Memory(256 << 20)) {
  const waiting = new Set<{ accept(): void; refuse(): void }>();
  const pending: PendingRights = (signal) =>
    new Promise((resolve, reject) => {
      const accept = () => resolve({ ...callOf().rights, user: "web" });
      const waiter = { accept, refuse: () => reject(etcdError("invalidAuthToken")) };
      waiting.add(waiter);
      signal.addEventListener("abort", () => (waiting.delete(waiter), waiter.refuse()));
    });
  return { waiting, ...(await serve({ identify: () => pending }, { memory })) };
}

test.each(PROTOCOLS)("a call waits until its caller is known, and then counts as that user's, %s", async (protocol) => {
  const { waiting, client, served, memory } = await serveWaiting();
  const put = client({ protocol }).call("put", { key: "a", value: "x".repeat(200_000) });
  client({ protocol }).stream("watch").send({ progressRequest: {} });
  await until(() => waiting.size === 2);
  expect(memory.calls.heldBy("stranger 127.0.0.1")).toBeGreaterThan(0);
  for (const { accept } of waiting) accept();
  await put;
  const { call, requests } = await served();
  await until(() => requests.length === 1);
  expect([call.holder, memory.calls.heldBy("stranger 127.0.0.1")]).toEqual(["web", 0]);
});

test.each(PROTOCOLS)(
  "a waiting call ends when it is refused or cancelled, or the port closes, %s",
  async (protocol) => {
    const { waiting, client, server, memory, calls } = await serveWaiting();
    const refused = client({ protocol }).call("put");
    await until(() => waiting.size === 1);
    for (const { refuse } of waiting) refuse();
    await expect(refused).rejects.toMatchObject({ status: 16 });
    waiting.clear();
    const stream = client({ protocol }).stream("watch");
    stream.send({ progressRequest: {} });
    await until(() => waiting.size === 1);
    stream.cancel();
    await until(() => calls.includes("watch 1"));
    const stopped = client({ protocol }).call("put");
    await until(() => waiting.size === 1);
    await Promise.all([expect(stopped).rejects.toThrow("server stopped"), server.close()]);
    expect([memory.bytes, memory.calls.total]).toEqual([0, 0]);
  },
);

test("a waiting call keeps its deadline", async () => {
  const { client, calls } = await serveWaiting();
  await expect(client().call("put", {}, { timeoutMs: 1000 })).rejects.toMatchObject({ status: 4 });
  expect(calls).toEqual(["put 4"]);
});

test("waiting calls take a bounded part of the buffers, and further ones may try another node", async () => {
  const { waiting, client, memory } = await serveWaiting(new Memory(4 << 20));
  const etcd = client();
  const statuses: number[] = [];
  const puts = Array.from({ length: 40 }, () => etcd.call("put").catch(({ status }) => statuses.push(status)));
  await until(() => waiting.size + statuses.length === puts.length);
  expect(new Set(statuses)).toEqual(new Set([14]));
  expect(memory.bytes).toBeLessThan(1.25 * (1 << 20));
  const refused = statuses.length;
  for (const { accept } of waiting) accept();
  await Promise.all(puts);
  expect(statuses).toHaveLength(refused);
});
