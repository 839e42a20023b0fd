// Clients size their requests and take turns on a key by themselves, so both must work beside the latest release.
import { setTimeout as sleep } from "node:timers/promises";

import { describe, expect, onTestFinished, test, vi } from "vitest";

import { connect } from "../../server/index.js";
import { MAX_REQUEST_BYTES, SendWindow } from "../../service/client/send-window.js";
import { current, latest } from "./build.js";
import { FEW_NODES, LIMIT, MixedCluster } from "./cluster.js";

describe("the largest requests, to nodes of the latest release with a small maxValueBytes", () => {
  async function connectToRelease() {
    // On a busy machine the requests would stay small.
    vi.spyOn(SendWindow.prototype, "requestBytes", "get").mockReturnValue(MAX_REQUEST_BYTES);
    onTestFinished(() => void vi.restoreAllMocks());
    const cluster = await MixedCluster.create({ maxValueBytes: 1024 }, FEW_NODES);
    await cluster.startWith(latest);
    return connect({ nodes: cluster.nodes });
  }

  test("carry bursts of puts", async () => {
    await using client = await connectToRelease();
    const pages = Array.from({ length: 1500 }, (_, i) => ({ key: `page/${1000 + i}`, value: String(i).padEnd(1000) }));
    for (let first = 0; first < pages.length; first += 500) {
      const burst = pages.slice(first, first + 500);
      await Promise.all(burst.map(({ key, value }) => client.clerk.put(key, value, LIMIT)));
    }

    const { entries } = await client.clerk.list("page/", { ...LIMIT, limit: pages.length });
    expect(entries).toMatchObject(pages);
  });

  test("carry a burst of transactions with many tiny writes", async () => {
    await using client = await connectToRelease();
    const tag = (id: number) =>
      client.clerk.transaction((tx) => {
        for (let i = 0; i < 100; i++) tx.put(`tag/${id}/${i}`, "1");
      }, LIMIT);
    await Promise.all(Array.from({ length: 300 }, (_, id) => tag(id)));

    expect(await client.clerk.get("tag/299/99", LIMIT)).toBe("1");
  });
});

test.each([
  ["the current build", "the latest release", current, latest],
  ["the latest release", "the current build", latest, current],
])("a reading transaction of %s commits among overwriters of %s", async (_, __, readerBuild, overwriterBuild) => {
  const cluster = await MixedCluster.create({}, 1);
  await cluster.startWith(current);
  const reader = cluster.clientOf(readerBuild).clerk;
  await reader.put("last", "nobody", LIMIT);

  const stopped = new AbortController();
  const overwriters = ["a", "b", "c", "d"].map(async (name) => {
    const { clerk } = cluster.clientOf(overwriterBuild);
    while (!stopped.signal.aborted) await clerk.transaction((tx) => tx.put("last", name), LIMIT);
  });
  const committed = reader.transaction(async (tx) => {
    const last = await tx.get("last");
    // An attempt loses unless every overwriter waits for it.
    while ((await reader.list("locks/last/", LIMIT)).entries.length <= overwriters.length) {
      if ((await reader.entry("last", LIMIT))!.version > (await tx.entry("last"))!.version) break;
      await sleep(10);
    }
    tx.put("seen", last);
    return last;
  }, LIMIT);
  const last = await committed.finally(() => stopped.abort());
  await Promise.all(overwriters);

  expect(last).toMatch(/^[a-d]$/);
  expect(await reader.get("seen", LIMIT)).toBe(last);
});
