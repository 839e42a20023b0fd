import { describe, expect, test } from "vitest";

import { runtime, serverOf, until, World } from "./world.js";

describe("the bulk connection", () => {
  test("requests of one method keep their order, small after large", async () => {
    await using world = new World();
    const arrived: number[] = [];
    const append = ([n]: [number, Uint8Array]): object => {
      arrived.push(n);
      return {};
    };
    const server = await world.listen({ server: serverOf({ Append: append, Vote: append }) });
    const proxy = await world.proxy(server.address.port);
    proxy.forward.bytesPerSecond = 20e6;
    const end = world.connect(proxy.port);
    await end.ready();
    const sizes = [10, 100_000, 10, 10, 50_000, 10];
    const appends = sizes.map((size, n) => end.call("Test.Append", [n, new Uint8Array(size)]));
    const vote = end.call("Test.Vote", [100, new Uint8Array(0)]);
    await Promise.all([...appends, vote]);
    expect(arrived.filter((n) => n < 100)).toEqual([0, 1, 2, 3, 4, 5]);
    expect(arrived.indexOf(100)).toBeLessThan(2);
    expect(server.connections()).toHaveLength(2);
    // Once the bulk data has arrived, small requests use the main connection again.
    proxy.heal();
    await end.call("Test.Append", [200, new Uint8Array(0)]);
    expect(arrived.at(-1)).toBe(200);
  });

  test("is opened on first use, and reopened when it is lost", async () => {
    await using world = new World();
    const server = await world.listen({ limits: { pingMs: 20, idleMs: 80 } });
    const proxy = await world.proxy(server.address.port);
    const end = world.connect(proxy.port, { limits: { pingMs: 20, idleMs: 80 } });
    await end.call("Test.Echo", "small");
    expect(server.connections()).toHaveLength(1);
    await end.call("Test.Echo", "x".repeat(100_000));
    expect(server.connections()).toHaveLength(2);
    proxy.block();
    await until(() => end.state().status !== "ready", "the loss is noticed");
    proxy.heal();
    await end.ready({ timeoutMs: 2000 });
    // The second one may still have to notice; then it answers null, and comes back.
    let reply: unknown = null;
    for (let i = 0; i < 500 && reply === null; i++) {
      reply = await end.call("Test.Echo", "x".repeat(100_000));
      if (reply === null) await runtime.clock.sleep(10);
    }
    expect(reply).not.toBeNull();
  });

  test("heartbeats do not wait behind bulk data; on one connection they would", { tags: "slow" }, async () => {
    expect(await arrivedBeforeHeartbeat(32 << 10)).toBeLessThanOrEqual(BULK_CALLS / 2);
    expect(await arrivedBeforeHeartbeat(1 << 30)).toBe(BULK_CALLS);
  });
});

const BULK_BYTES = 256 << 10;
const BULK_CALLS = 8;
/** A link of 4 MB/s: the bulk takes half a second. */
const BYTES_PER_SECOND = 4e6;

/**
 * Sends bulk data over a slow link, and a heartbeat once it flows. Resolves to the number of bulk calls that arrive
 * before that.
 */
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
