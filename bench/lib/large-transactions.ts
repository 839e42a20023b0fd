// The large transactions of the scale benchmark: their cost for each write, and whether a stream of the largest ones
// deposes a leader or ends a lock.

import { deleteRangeOnCommit, incrementOnCommit, type Clerk, type Transaction } from "../../kvraft/index.js";
import type { KvClient } from "../../server/index.js";
import { numberedKey, SMALL_VALUE } from "./fill.js";
import { ask, countElections } from "./goals.js";
import type { Meter } from "./meter.js";
import type { Nodes } from "./nodes.js";

type Body = (tx: Transaction, keys: readonly string[], prefix: string) => void | Promise<unknown>;

export interface Stream {
  readonly name: string;
  readonly commits: number;
  readonly elections: number;
  readonly lostLocks: number;
  readonly pauseMs: number;
}

const MAX_WRITES = 10_000;
/** With its keys, a transaction of MAX_WRITES such values is just below 16 MiB. */
const LARGE_VALUE = "v".repeat(1640);
/** A stream has this many transactions in flight, each on keys of its own. */
const CALLERS = 4;

const keysOf = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, i) => numberedKey(prefix, i));
const readAll = (tx: Transaction, keys: readonly string[]): Promise<string[]> =>
  Promise.all(keys.map((key) => tx.get(key)));

function putEach(tx: Transaction, keys: readonly string[], value = SMALL_VALUE): void {
  for (const key of keys) tx.put(key, value);
}

async function readAndPut(tx: Transaction, keys: readonly string[]): Promise<void> {
  await readAll(tx, keys);
  putEach(tx, keys);
}

const MEASURED: Readonly<Record<string, Body>> = {
  put: (tx, keys) => putEach(tx, keys),
  "read and put": readAndPut,
  "increment and read back": (tx, keys) => {
    for (const key of keys) incrementOnCommit(tx, key);
    return readAll(tx, keys);
  },
  "increment after a range delete of all": (tx, keys, prefix) => {
    deleteRangeOnCommit(tx, prefix);
    // The range delete counts as a write.
    for (const key of keys.slice(1)) incrementOnCommit(tx, key);
  },
};

const STREAMED: Readonly<Record<string, Body>> = {
  "10,000 reads and small puts": readAndPut,
  "10,000 puts of 16 MiB in all": (tx, keys) => putEach(tx, keys, LARGE_VALUE),
};

/** Measures one write in transactions of `size` writes, which one caller commits in sequence. */
export async function measureWrites(clerk: Clerk, meter: Meter, size: number): Promise<void> {
  for (const [name, body] of Object.entries(MEASURED)) {
    const prefix = "transaction/";
    const keys = keysOf(prefix, size);
    await meter.repeat(name, async (ms) => {
      let writes = 0;
      for (const until = performance.now() + ms; performance.now() < until; writes += size) {
        await clerk.transaction((tx) => body(tx, keys, prefix));
      }
      return writes;
    });
    await clerk.deleteRange(prefix);
  }
}

/** Commits each kind of the largest transactions for `ms`, while their Clerk and a second one each hold a lock. */
export async function* streamLargest(nodes: Nodes, client: KvClient, ms: number): AsyncGenerator<Stream> {
  const { clerk } = client;
  for (const [name, body] of Object.entries(STREAMED)) {
    const locks = await Promise.all([clerk, client.makeClerk()].map((holder, i) => holder.lock(`held/${i}`)));
    const until = performance.now() + ms;
    let commits = 0;
    const caller = async (_: unknown, i: number): Promise<void> => {
      const prefix = `stream/${i}/`;
      const keys = keysOf(prefix, MAX_WRITES);
      for (; performance.now() < until; commits++) await clerk.transaction((tx) => body(tx, keys, prefix));
    };
    const { elections } = await countElections(nodes, client, () =>
      Promise.all(Array.from({ length: CALLERS }, caller)),
    );
    const lostLocks = locks.filter(({ signal }) => signal.aborted).length;
    await Promise.all(locks.map((lock) => lock.release()));
    const pauses = await Promise.all(nodes.ids.map((id) => ask(nodes, id, "pause")));
    yield { name, commits, elections, lostLocks, pauseMs: Math.max(...pauses.map(({ ownMs }) => ownMs)) };
  }
}
