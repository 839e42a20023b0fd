// The part "pause" of the benchmark `shards`: the longest wait of clients that write to a shard without a break while
// it moves between two clusters.

import { setTimeout as sleep } from "node:timers/promises";

import type { Clerk } from "../../../kvraft/index.js";
import { shardOf } from "../../../shards/index.js";
import { DEFAULT_SHARDS } from "../../../shards/internal.js";
import { grouped, markdownTable, median } from "../figures.js";
import { MB } from "../goals.js";
import { addressesOf, startNodes } from "../nodes.js";

const SHAPES = [
  { megabytes: 1, valueBytes: 1000, writers: 8 },
  { megabytes: 50, valueBytes: 1000, writers: 8 },
  { megabytes: 10, valueBytes: 100, writers: 8 },
  { megabytes: 50, valueBytes: 1000, writers: 256 },
];
const PUTS_AT_ONCE = 1000;
/** The snapshots that follow a move take this long to finish. */
const SETTLE_MS_PER_MB = 60;

type Shape = (typeof SHAPES)[number];

const medianCell = (values: readonly number[]): string => grouped(median(values));

/** `scale` multiplies the size of each shard. */
export async function measurePause(folder: string, rounds: number, scale: number): Promise<string> {
  await using east = await startNodes(folder);
  await using west = await startNodes(folder);
  await using client = east.connect();
  const { clerk, shards } = client;
  await shards.init();
  await shards.join("east", addressesOf(east));
  await shards.join("west", addressesOf(west));
  const rows = [["values in the shard", "writers", "puts/s", "move in ms", "pause in ms", "worst", "without a move"]];
  for (const [i, usual] of SHAPES.entries()) {
    const shape = { ...usual, megabytes: usual.megabytes * scale };
    const { megabytes, valueBytes, writers } = shape;
    const prefix = `tenant${i}/`;
    const value = "x".repeat(valueBytes);
    for (let key = 0; key < keysOf(shape); key += PUTS_AT_ONCE) {
      await Promise.all(Array.from({ length: PUTS_AT_ONCE }, (_, more) => clerk.put(`${prefix}${key + more}`, value)));
    }
    const moves: Sample[] = [];
    const controls: Sample[] = [];
    for (let round = 0; round < rounds; round++) {
      await sleep(megabytes * SETTLE_MS_PER_MB);
      const to = (await shards.where(prefix)).owner?.name === "east" ? "west" : "east";
      const move = await writeDuring(shards.move(shardOf(prefix, DEFAULT_SHARDS), to), clerk, prefix, shape);
      moves.push(move);
      await sleep(megabytes * SETTLE_MS_PER_MB);
      controls.push(await writeDuring(sleep(move.elapsedMs), clerk, prefix, shape));
    }
    const pauses = moves.map(({ longestMs }) => longestMs);
    rows.push([
      `${megabytes} MB of ${grouped(valueBytes)} bytes each`,
      String(writers),
      medianCell(moves.map(({ puts, elapsedMs }) => (1000 * puts) / elapsedMs)),
      medianCell(moves.map(({ elapsedMs }) => elapsedMs)),
      medianCell(pauses),
      grouped(Math.max(...pauses)),
      medianCell(controls.map(({ longestMs }) => longestMs)),
    ]);
    await clerk.deleteRange(prefix);
  }
  return markdownTable(rows);
}

interface Sample {
  readonly elapsedMs: number;
  readonly puts: number;
  readonly longestMs: number;
}

const keysOf = ({ megabytes, valueBytes }: Shape): number => Math.ceil((megabytes * MB) / valueBytes);

/** Overwrites the shard's keys in turn until `work` has ended. */
async function writeDuring(work: Promise<unknown>, clerk: Clerk, prefix: string, shape: Shape): Promise<Sample> {
  const value = "y".repeat(shape.valueBytes);
  const begunMs = performance.now();
  const run = { isOver: false, puts: 0, longestMs: 0 };
  const write = async (): Promise<void> => {
    while (!run.isOver) {
      const sentMs = performance.now();
      await clerk.put(`${prefix}${run.puts++ % keysOf(shape)}`, value);
      run.longestMs = Math.max(run.longestMs, performance.now() - sentMs);
    }
  };
  await Promise.all([work.finally(() => (run.isOver = true)), ...Array.from({ length: shape.writers }, write)]);
  return { elapsedMs: performance.now() - begunMs, puts: run.puts, longestMs: run.longestMs };
}
