import { describe, expect, test, vi } from "vitest";

import { shardedError } from "../../../etcd/errors.js";
import type { Services } from "../../../etcd/rpc.js";
import { Memory } from "../../../transport/index.js";
import { PROTOCOLS } from "../../harness/process/etcd-client.js";
import { socketlessEtcd } from "../../harness/sim/etcd-ports.js";
import { callOf } from "../../harness/sim/etcd-story.js";
import { withNodes } from "../../harness/sim/node-story.js";
import { serve, until } from "./stubs.js";

const WITH_LEADER = { requiresLeader: true };

/** Serves a port that has no leader until the test calls `elect`. */
async function serveLeaderless(stubs: Partial<Services> = {}, memory = new Memory(256 << 20)) {
  let hasLeader = false;
  const port = await serve(stubs, { memory, hasLeader: () => hasLeader, leaderWaitMs: 300 });
  return { ...port, elect: () => void (hasLeader = true), isWaiting: () => memory.calls.total > 0 };
}

describe.each(PROTOCOLS)("a stream that waits for an election, over %s", (protocol) => {
  test("is refused if the port has begun to refuse its caller meanwhile", async () => {
    let isSharded = false;
    const identify = () => {
      if (isSharded) throw shardedError();
      return callOf().rights;
    };
    const { client, server, streams, calls, elect, isWaiting } = await serveLeaderless({ identify });
    client({ protocol }).stream("watch", WITH_LEADER);
    await until(isWaiting);
    isSharded = true;
    server.endStreams(shardedError());
    elect();
    await until(() => streams.length + calls.length > 0);
    expect(calls).toEqual(["watch 9"]);
  });

  test("keeps its requests, also if it then waits for the users", async () => {
    const identify = () => async () => ({ ...callOf().rights, user: "web" });
    const { client, served, elect, isWaiting } = await serveLeaderless({ identify });
    client({ protocol }).stream("watch", WITH_LEADER).send({ progressRequest: {} });
    await until(isWaiting);
    elect();
    const { call, requests } = await served();
    await until(() => requests.length === 1);
    expect(call.holder).toBe("web");
  });
});

test("streams that find no room to wait are told of the election, and other calls are served", async () => {
  const { client, calls, streams, elect } = await serveLeaderless({}, new Memory(4 << 20));
  const etcd = client();
  const ends = Array.from({ length: 40 }, () => etcd.stream("watch", WITH_LEADER).ended);
  expect(await Promise.race(ends)).toMatchObject({ status: 14, message: expect.stringContaining("find a leader") });
  await etcd.call("put");
  elect();
  await until(() => streams.length + calls.filter((call) => call === "watch 14").length === ends.length);
});

test("a health stream needs no credentials after an election", async () => {
  const identify = vi.fn<Services["identify"]>();
  const inbound = { onRequest() {}, onRequestsEnd() {}, onDrain() {}, onClose() {} };
  const healthWatch = vi.fn<Services["healthWatch"]>(() => inbound);
  const { client, elect, isWaiting } = await serveLeaderless({ identify, healthWatch });
  client().stream("healthWatch", WITH_LEADER);
  await until(isWaiting);
  elect();
  await until(() => healthWatch.mock.calls.length + identify.mock.calls.length > 0);
  expect(identify).not.toHaveBeenCalled();
});

test("a node lets a new stream wait for a leader as long as an open one", () =>
  withNodes(async (cluster) => {
    const waits: unknown[] = [];
    const etcd = socketlessEtcd((_, { leaderWaitMs, leaderLossMs }) => waits.push(leaderWaitMs, leaderLossMs));
    await cluster.start(1, { ...etcd, electionTimeout: 700 });
    expect(waits).toEqual([2100, 2100]);
  }));
