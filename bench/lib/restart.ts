// The part "restart" of the benchmark `cluster`: how long nodes take to start from a long log.

import { cpSync } from "node:fs";
import { join } from "node:path";

import { OpKind, type WriteOp } from "../../kvraft/internal.js";
import { encode } from "../../runtime/index.js";
import { EntryKind, type Entry } from "../../service/internal.js";
import { NO_CHANGE, openStorage, type Row } from "../../storage/index.js";
import type { Nodes } from "./nodes.js";

/** The results of the restart benchmark. */
export interface Restart {
  readonly entries: number;
  readonly "log MB": number;
  /** The time to write the log through kvraft's storage layer, in writes of `BATCH` entries. */
  readonly "building the log, ms": number;
  /**
   * The time from starting all nodes at once to the first successful read. It includes an election and applying the
   * whole log.
   */
  readonly "whole cluster to its first read, ms": number;
  /**
   * The times from restarting one node of a running cluster until it serves, and until it has applied the whole log.
   */
  readonly "one node until it serves, ms": number;
  readonly "one node until it has applied all, ms": number;
}

const LIMIT_MS = 60_000;
const BATCH = 2000;
const VALUE = "v".repeat(256);
const KEYS = 10_000;
const TOKEN = "t".repeat(22);

/** Measures restarts with a long log and no snapshot, so that every entry must be read, checked and applied. */
export async function measureRestart(nodes: Nodes, entries: number): Promise<Restart> {
  // Run the cluster once, so that each node creates its identity and records those of its peers.
  await nodes.startAll();
  {
    await using client = nodes.connect();
    await client.clerk.get("key", { timeoutMs: LIMIT_MS });
  }
  await Promise.all(nodes.ids.map((id) => nodes.kill(id)));
  const first = logOf(nodes, 1);
  const begun = performance.now();
  const bytes = await appendEntries(first, entries);
  const buildMs = performance.now() - begun;
  for (const id of nodes.ids.slice(1)) cpSync(first, logOf(nodes, id), { recursive: true, force: true });

  const started = performance.now();
  await nodes.startAll();
  await using client = nodes.connect();
  await client.clerk.get("key", { timeoutMs: LIMIT_MS });
  const clusterMs = performance.now() - started;

  const last = nodes.ids.at(-1) as number;
  const hasAll = (id: number): Promise<unknown> =>
    nodes.until(client, (status) => status.id === id && (status.groups["kv"]?.appliedIndex ?? 0) >= entries);
  await hasAll(last);
  await nodes.kill(last);
  const again = performance.now();
  await nodes.start(last);
  const servesMs = performance.now() - again;
  await hasAll(last);
  return {
    entries,
    "log MB": bytes / 1e6,
    "building the log, ms": buildMs,
    "whole cluster to its first read, ms": clusterMs,
    "one node until it serves, ms": servesMs,
    "one node until it has applied all, ms": performance.now() - again,
  };
}

const logOf = (nodes: Nodes, id: number): string => join(nodes.dataOf(id), "kv");

/**
 * Extends an existing log to `entries` entries, by opening a session and writing in it. Returns the log's size in
 * bytes.
 */
async function appendEntries(dir: string, entries: number): Promise<number> {
  await using storage = await openStorage({ dir });
  const { hardState, entries: rows } = storage.load();
  const term = hardState?.[0] ?? 0;
  const last = rows.length;
  // The new entries set the version of the service's rules, open a session whose id is that entry's index, and then put
  // keys.
  const session = last + 2;
  const entryAt = (index: number): Entry<WriteOp> => {
    if (index < session) return [EntryKind.rules, 1];
    if (index === session) return [EntryKind.open, TOKEN, 1000];
    return [EntryKind.batch, session, TOKEN, index - session, [[OpKind.put, keyAt(index), VALUE]]];
  };
  for (let from = last + 1; from <= entries; from += BATCH) {
    const batch: Row[] = [];
    for (let index = from; index < from + BATCH && index <= entries; index++) {
      batch.push([term, 0, encode(entryAt(index))]);
    }
    await new Promise<void>((resolve, reject) => {
      storage.write({ ...NO_CHANGE, firstIndex: from, entries: batch }, (error) =>
        error === null ? resolve() : reject(error),
      );
    });
  }
  return storage.stats().logBytes;
}

const keyAt = (index: number): string => `key${String(index % KEYS).padStart(5, "0")}`;
