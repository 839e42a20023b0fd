// @module-tag slow
// Moves between whole nodes, over the thinnest link that the manual allows.

import { expect, test } from "vitest";

import { folderAt, shardedStory, SHARDS, type ShardedNodes } from "../../../harness/sim/sharded-nodes.js";
import { shardOf } from "../../../../shards/index.js";

/** A link of 16 KB/s, without the headers of Ethernet, IP and TCP, which the simulator does not count. */
const BYTES_PER_MS = (16 * 1448) / 1514;
/** With the default, a whole part would arrive at once, and not packet by packet. */
const SEND_BUFFER_BYTES = 4 << 10;
/** The map's node runs the mover. */
const MAP = 1;
const EAST = 2;
const WEST = 3;

function thin({ machines }: ShardedNodes, one: number, other: number): void {
  const a = machines.machine(one).host;
  const b = machines.machine(other).host;
  a.sendBufferBytes = b.sendBufferBytes = SEND_BUFFER_BYTES;
  a.linkTo(b).mostBytesPerMs = BYTES_PER_MS;
  b.linkTo(a).mostBytesPerMs = BYTES_PER_MS;
}

test.each([
  ["target", WEST],
  ["owner", EAST],
])("a move under writes ends at its first try, over a thin link to its %s", (_, far) =>
  shardedStory(async (nodes) => {
    const operator = await nodes.startStore();
    const { clerk, shards } = operator;
    const folder = await folderAt(operator, "east");
    for (let i = 0; i < 6; i++) await clerk.put(`${folder}/${i}`, "x".repeat(100_000));
    const lock = await clerk.lock(`${folder}/lock`);
    thin(nodes, MAP, far);
    nodes.log.length = 0;

    const move = { isOver: false };
    const moving = shards
      .move(shardOf(folder, SHARDS), "west", { timeoutMs: 90_000 })
      .finally(() => (move.isOver = true));
    const write = async () => {
      let count = 0;
      for (; !move.isOver; await nodes.sleep(1000)) count = await clerk.increment(`${folder}/count`);
      return count;
    };
    const [count] = await Promise.all([write(), moving]);

    expect(nodes.log.filter((line) => /cancelled|too slowly|starts over|does not reply/.test(line))).toEqual([]);
    expect(await clerk.get(`${folder}/count`)).toBe(`${count}`);
    expect(lock.signal.aborted).toBe(false);
  })(),
);
