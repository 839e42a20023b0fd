/** Fills a node to its default limit with each class of keys, and measures its peak memory under load. See --help. */

import type { Clerk } from "../kvraft/index.js";
import { beginBenchmark } from "./lib/command.js";
import { markdownTable } from "./lib/figures.js";
import { putAll } from "./lib/fill.js";
import { storeOf } from "./lib/goals.js";
import { isLeader, Nodes, serving } from "./lib/nodes.js";
import { INSTALLED, loadPackage, loadRival } from "./lib/package.js";
import { takePeakOf } from "./lib/resident.js";

const MIB = 1 << 20;
const DAY_MS = 86_400_000;
const CLERKS = 16;
const DELETED_PERCENT = 40;
const SIZES = ["30/100", "30/1000", "200/1", "500/1", "500/1000", "30/1024", "600/1"];
const KINDS = ["plain", "ttl", "lease"];
const CLASSES = SIZES.flatMap((size) => KINDS.map((kind) => `${size}/${kind}`));

const NOTES = `Fills one node until a put fails with STORE_FULL. It then deletes ${DELETED_PERCENT} % of the keys at random,
fills the node again, and overwrites random keys until the node has finished another snapshot.`;
const OPTIONS = {
  classes: [CLASSES.join(), `each is the bytes of a key / the bytes of a value / ${KINDS.join(", ")}`],
  memory: ["512", "the node's maxMemoryBytes in MiB; its heap gets half, as in a container"],
  release: [undefined, "measures the release of this version instead"],
} as const;

const options = beginBenchmark(OPTIONS, NOTES);
const memoryMib = Number(options.memory);

const hash = (i: number): number => Math.imul(i, 2654435761) >>> 0;

/** Resolves to whether a put has found room. */
async function fits(put: Promise<unknown>): Promise<boolean> {
  try {
    await put;
    return true;
  } catch (error) {
    if ((error as { code?: string }).code === "STORE_FULL") return false;
    throw error;
  }
}

async function measure(script: string, name: string): Promise<string[]> {
  const [keyBytes, valueBytes, kind] = name.split("/") as [string, string, string];
  const heap = `--max-old-space-size=${memoryMib / 2}`;
  await using nodes = await Nodes.prepare(script, options.dir, 1, serving({ maxMemoryBytes: memoryMib * MIB }), [heap]);
  await nodes.startAll();
  await using client = nodes.connect();
  const clerks = Array.from({ length: CLERKS }, () => client.makeClerk());
  const status = async () => storeOf(await nodes.until(client, isLeader));
  const lease = kind === "lease" ? await client.clerk.lease({ ttlMs: DAY_MS }) : undefined;
  const putOptions = lease ? { lease } : kind === "ttl" ? { ttlMs: DAY_MS } : {};
  const value = "v".repeat(Number(valueBytes));
  const keyOf = (i: number): string => hash(i).toString(16).padStart(Number(keyBytes), "k");
  const put = (clerk: Clerk, i: number): Promise<boolean> => fits(clerk.put(keyOf(i), value, putOptions));

  const step = 10_000;
  let written = 0;
  const fill = async (): Promise<void> => {
    for (const room = { isLeft: true }; room.isLeft; written += step) {
      await putAll(clerks, step, async (clerk, i) => (room.isLeft &&= await put(clerk, written + i)));
    }
  };
  const isDeleted = (i: number): boolean => hash(i + 1) % 100 < DELETED_PERCENT;
  await fill();
  await putAll(clerks, written, async (clerk, i) => isDeleted(i) && (await clerk.delete(keyOf(i))));
  await fill();
  // The first snapshot that ends may have begun before the store was full.
  const snapshots = new Set<number>();
  while (snapshots.add((await status()).snapshotIndex).size < 3) {
    await putAll(clerks, step, (clerk) => put(clerk, Math.floor(Math.random() * written)));
  }

  const peakMib = takePeakOf(nodes.running(1).pid) / MIB;
  const { keys = 0, bytes = 0 } = (await status()).store ?? {};
  await lease?.release();
  return [
    name,
    String(keys),
    (bytes / MIB).toFixed(0),
    peakMib.toFixed(0),
    `${((100 * peakMib) / memoryMib).toFixed(0)} %`,
  ];
}

const { script } = await (options.release === undefined
  ? loadPackage("kvraft", INSTALLED)
  : loadRival(options.release));
const rows: string[][] = [];
for (const name of options.classes.split(",")) rows.push(await measure(script, name));
const worstFirst = rows.sort((a, b) => Number(b[3]) - Number(a[3]));
console.log(markdownTable([["class", "keys", "counted MiB", "peak MiB", `of ${memoryMib} MiB`], ...worstFirst]));
