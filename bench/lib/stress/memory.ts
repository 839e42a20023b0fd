// The part "memory" of the benchmark `stress`: whether a node retains much more than its data.

import type { Clerk } from "../../../kvraft/index.js";
import type { KvClient } from "../../../server/index.js";
import { ask, finding, megabytes, storeOf, type Finding } from "../goals.js";
import { isLeader, type Nodes } from "../nodes.js";
import type { Memory } from "../probe.js";
import { fillState } from "./steady-load.js";

const CLERKS = 64;
const LIMIT_MS = 60_000;
const SMALL_VALUES = 20_000;
/** The number of small writes in one request. All but one of them overwrite the same few keys. */
const BATCH = 64;
const READS_TO_A_WRITE = 99;
const FEW_KEYS = 100;

/** Measures a leader's memory after loads that could make it retain far more than they write. */
export async function measureMemory(prepare: () => Promise<Nodes>, seconds: number): Promise<Finding[]> {
  const loads: [string, (clerks: readonly Clerk[]) => Promise<void>][] = [
    ["200 MB of state", (clerks) => fillState(clerks, { keys: 200_000, valueBytes: 1000 })],
    ["20,000 small values, each from a batch of 64", writeSmallValues],
    [`${seconds} s of 99 reads to a write`, (clerks) => readMostly(clerks, seconds)],
  ];
  const findings: Finding[] = [];
  for (const [name, load] of loads) {
    await using nodes = await prepare();
    await nodes.startAll();
    await using client = nodes.connect();
    const { id } = await nodes.until(client, isLeader);
    await client.clerk.put("key", "value");
    const idle = await ask(nodes, id, "memory");
    if (findings.length === 0) findings.push(finding("an idle leader: heap and buffers, resident", words(idle)));
    await load(Array.from({ length: CLERKS }, () => client.makeClerk()));
    findings.push(await compare(nodes, client, idle, id, name));
  }
  return findings;
}

async function compare(nodes: Nodes, client: KvClient, idle: Memory, id: number, name: string): Promise<Finding> {
  const { store, logBytes } = storeOf(await nodes.until(client, (status) => status.id === id));
  const now = await ask(nodes, id, "memory");
  const beyond = { used: now.used - idle.used, resident: now.resident - idle.resident };
  const data = (store?.bytes ?? 0) + (store?.historyBytes ?? 0) + logBytes;
  const goal = `at most twice ${megabytes(data)} of state and log`;
  return finding(`${name}: beyond the idle node`, words(beyond), goal, beyond.used <= 2 * data);
}

const words = ({ used, resident }: Memory): string => `${megabytes(used)}, ${megabytes(resident)}`;

/**
 * Writes each lasting value in a batch with many that are overwritten. A value that retained its whole batch would show
 * in the memory.
 */
async function writeSmallValues(clerks: readonly Clerk[]): Promise<void> {
  let next = 0;
  const client = async (clerk: Clerk): Promise<void> => {
    while (next < SMALL_VALUES) {
      const i = next++;
      const puts = [clerk.put(`stays${i}`, `value ${i} of a customer`, { timeoutMs: LIMIT_MS })];
      for (let j = 1; j < BATCH; j++) {
        puts.push(clerk.put(`goes${j}`, `value ${i} of a customer`, { timeoutMs: LIMIT_MS }));
      }
      await Promise.all(puts);
    }
  };
  await Promise.all(clerks.map(client));
}

async function readMostly(clerks: readonly Clerk[], seconds: number): Promise<void> {
  const [first] = clerks as [Clerk];
  const value = "v".repeat(256);
  for (let i = 0; i < FEW_KEYS; i++) await first.put(`key${i}`, value);
  // Send one large message first, so that reusable message buffers have already grown.
  await first.put("large", "v".repeat(1 << 20));
  const end = performance.now() + seconds * 1000;
  const client = async (clerk: Clerk, start: number): Promise<void> => {
    for (let i = start; performance.now() < end; i++) {
      if (i % (READS_TO_A_WRITE + 1) === 0) {
        await clerk.put(`key${i % FEW_KEYS}`, value);
      } else {
        await clerk.get(`key${i % FEW_KEYS}`);
      }
    }
  };
  await Promise.all(clerks.map(client));
}
