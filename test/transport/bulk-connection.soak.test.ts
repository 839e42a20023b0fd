import { describe, expect, test } from "vitest";

import { serverOf, World } from "./world.js";

const BULK_BYTES = 256 << 10;
const BULK_CALLS = 8;
/** A link of 4 MB/s: the bulk takes half a second. */
const BYTES_PER_SECOND = 4e6;

/** Sends bulk data over a slow link, and a heartbeat once it flows. Resolves to the number of bulk calls that arrive before that. */
async function arrivedBeforeHeartbeat(bulkBytes: number): Promise<number> {
  await using world = new World();
  let arrived = 0;
  let heartbeat: Promise<{ arrived: number } | null> | undefined;
  const Bulk = (): object => {
    arrived++;
    heartbeat ??= end.call("Test.Heartbeat", [1, 2, 3]);
    return {};
  };
  const { address } = await world.listen({ server: serverOf({ Bulk, Heartbeat: () => ({ arrived }) }) });
  const proxy = await world.proxy(address.port);
  proxy.forward.bytesPerSecond = BYTES_PER_SECOND;
  const end = world.connect(proxy.port, { limits: { bulkBytes } });
  await end.ready();
  const calls = Array.from({ length: BULK_CALLS }, () => end.call("Test.Bulk", new Uint8Array(BULK_BYTES)));
  expect(await Promise.all(calls)).not.toContain(null);
  return (await heartbeat)!.arrived;
}

describe("the bulk connection", () => {
  test("heartbeats do not wait behind bulk data; on one connection they would", async () => {
    expect(await arrivedBeforeHeartbeat(32 << 10)).toBeLessThanOrEqual(BULK_CALLS / 2);
    expect(await arrivedBeforeHeartbeat(1 << 30)).toBe(BULK_CALLS);
  });
});
