import { setTimeout as sleep } from "node:timers/promises";

import { expect, onTestFinished, test, vi } from "vitest";

import { connect } from "../../server/index.js";
import { Pipeline } from "../../service/client/pipeline.js";
import { SendWindow } from "../../service/client/send-window.js";
import { Build, RELEASE_0_5 } from "./build.js";
import { LIMIT, makeLeader, MixedCluster } from "./cluster.js";

test("a node of 0.5.0 applies pipelined writes, and takes over from a leader that has some in flight", async () => {
  vi.spyOn(SendWindow.prototype, "isLinkLong", "get").mockReturnValue(true);
  const pushed = vi.spyOn(Pipeline.prototype, "push");
  onTestFinished(() => void vi.restoreAllMocks());
  const cluster = await MixedCluster.halfUpgraded(Build.of(RELEASE_0_5));
  await using client = connect({ nodes: cluster.nodes });
  await makeLeader(client, 1);

  const puts: Promise<unknown>[] = [];
  const burst = (): void => {
    for (let i = 0; i < 50; i++)
      puts.push(client.clerk.put(`page/${String(puts.length).padStart(6, "0")}`, "v".repeat(4096), LIMIT));
  };
  burst();
  await Promise.all(puts);
  expect(pushed).toHaveBeenCalled();
  const bursts = Array.from({ length: 10 }, (_, i) => sleep(5 * i).then(burst));
  await Promise.all([...bursts, makeLeader(client, 2)]);
  burst();
  await Promise.all(puts);

  const { entries } = await client.clerk.list("page/", { ...LIMIT, limit: puts.length });
  const first = entries[0]!.modified;
  expect(entries.map(({ version, modified }) => [version, modified])).toEqual(puts.map((_, i) => [1, first + i]));
});
