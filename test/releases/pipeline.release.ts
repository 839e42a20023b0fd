import { setTimeout as sleep } from "node:timers/promises";

import { expect, onTestFinished, test, vi } from "vitest";

import { connect } from "../../server/index.js";
import { MAX_REQUEST_BYTES, SendWindow } from "../../service/client/send-window.js";
import { spyOnPipelining } from "../harness/pipelining.js";
import { LIMIT, makeLeader, MixedCluster } from "./cluster.js";

test("a node of the latest release applies pipelined writes, and takes over from a leader that has some in flight", async () => {
  vi.spyOn(SendWindow.prototype, "isLinkLong", "get").mockReturnValue(true);
  const pipelined = spyOnPipelining();
  onTestFinished(() => void vi.restoreAllMocks());
  const cluster = await MixedCluster.halfUpgraded();
  await using client = connect({ nodes: cluster.nodes });
  await makeLeader(client, 1);

  const puts: Promise<unknown>[] = [];
  const burst = (): void => {
    for (let i = 0; i < 50; i++) {
      puts.push(client.clerk.put(`page/${String(puts.length).padStart(6, "0")}`, "v".repeat(4096), LIMIT));
    }
  };
  burst();
  await Promise.all(puts);
  expect(pipelined).toHaveBeenCalled();
  const bursts = Array.from({ length: 10 }, (_, i) => sleep(5 * i).then(burst));
  await Promise.all([...bursts, makeLeader(client, 2)]);
  burst();
  await Promise.all(puts);

  const { entries } = await client.clerk.list("page/", { ...LIMIT, limit: puts.length });
  const first = entries[0]!.modified;
  expect(entries.map(({ version, modified }) => [version, modified])).toEqual(puts.map((_, i) => [1, first + i]));
});

test("a leader of the latest release takes grown requests, and a follower of it too", async () => {
  // On busy cores, the client would otherwise pipeline its writes, or find the link too slow for larger requests.
  vi.spyOn(SendWindow.prototype, "isLinkLong", "get").mockReturnValue(false);
  vi.spyOn(SendWindow.prototype, "requestBytes", "get").mockReturnValue(MAX_REQUEST_BYTES);
  const samples = vi.spyOn(SendWindow.prototype, "sample");
  onTestFinished(() => void vi.restoreAllMocks());
  const cluster = await MixedCluster.halfUpgraded();
  await using client = connect({ nodes: cluster.nodes });

  for (const leader of [2, 1]) {
    await makeLeader(client, leader);
    const keys = Array.from({ length: 1000 }, (_, i) => `${leader}/${1000 + i}`);
    await Promise.all(keys.map((key) => client.clerk.put(key, "v".repeat(1000), LIMIT)));
    const { entries } = await client.clerk.list(`${leader}/`, { ...LIMIT, limit: keys.length, keysOnly: true });
    expect(entries.map(({ key, version }) => [key, version])).toEqual(keys.map((key) => [key, 1]));
    expect(Math.max(...samples.mock.calls.map(([bytes]) => bytes))).toBeGreaterThan(200 << 10);
    samples.mockClear();
  }
});
