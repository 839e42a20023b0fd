// The pause of a move: the longest wait of a client that writes to a shard without a break while it moves between two clusters.

import { shardOf } from "../../shards/index.js";
import { DEFAULT_SHARDS } from "../../shards/internal.js";
import { grouped, markdownTable, percentile } from "../figures.js";
import { addressesOf, startNodes } from "./clusters.js";

const MB = 1_000_000;
const SHAPES = [
  { megabytes: 0, valueBytes: 1000 },
  { megabytes: 1, valueBytes: 1000 },
  { megabytes: 10, valueBytes: 1000 },
  { megabytes: 50, valueBytes: 1000 },
  { megabytes: 10, valueBytes: 100 },
];
const PUTS_AT_ONCE = 1000;
/** The snapshots that follow a move take this long to finish. */
const SETTLE_MS_PER_MB = 60;

export async function measurePause(folder: string, rounds: number): Promise<string> {
  await using east = await startNodes(folder);
  await using west = await startNodes(folder);
  await using client = east.connect();
  const { clerk, shards } = client;
  await shards.init();
  await shards.join("east", addressesOf(east));
  await shards.join("west", addressesOf(west));
  const rows = [["values in the shard", "pause in ms", "ms per MB"]];
  for (const [i, { megabytes, valueBytes }] of SHAPES.entries()) {
    const prefix = `tenant${i}/`;
    const value = "x".repeat(valueBytes);
    for (let key = 0; key < (megabytes * MB) / valueBytes; key += PUTS_AT_ONCE)
      await Promise.all(Array.from({ length: PUTS_AT_ONCE }, (_, more) => clerk.put(`${prefix}${key + more}`, value)));
    const pauses: number[] = [];
    for (let round = 0; round < rounds; round++) {
      await new Promise((resolve) => setTimeout(resolve, megabytes * SETTLE_MS_PER_MB));
      const { owner } = await shards.where(prefix);
      const move = { isOver: false };
      const moved = shards.move(shardOf(prefix, DEFAULT_SHARDS), owner?.name === "east" ? "west" : "east");
      const ended = moved.finally(() => (move.isOver = true));
      let longestMs = 0;
      while (!move.isOver) {
        const begun = performance.now();
        await clerk.put(`${prefix}probe`, "");
        longestMs = Math.max(longestMs, performance.now() - begun);
      }
      await ended;
      pauses.push(longestMs);
    }
    const pauseMs = percentile(pauses, 0.5);
    const what = megabytes === 0 ? "none" : `${megabytes} MB of ${grouped(valueBytes)} bytes each`;
    rows.push([what, grouped(pauseMs), megabytes === 0 ? "" : grouped(pauseMs / megabytes)]);
    await clerk.deleteRange(prefix);
  }
  return markdownTable(rows);
}
