// `Queue.add`: puts a task's key (layout.ts), and the record of its id (ids.ts).

import { toJson, type Comparison, type Entry, type Transaction } from "../kvraft/internal.js";
import { InvalidArgumentError, timeOfDay, utf8Length, type CallOptions } from "../runtime/index.js";
import type { QueueContext } from "./context.js";
import type { AddOptions } from "./contract.js";
import { decodeRecord, firstRecordOf, putRecord, type IdWrite } from "./ids.js";
import { FIRST_ATTEMPT, firstKeyOf, uniqueOf } from "./layout.js";
import { checkAddOptions } from "./options.js";
import { findTask } from "./scans.js";
import { inTurn, writeThrough } from "./transactions.js";

/** A move must fit into a transaction of 16 MiB, whatever the store's own limit for a value is. */
const MAX_DATA_BYTES = 8 << 20;

export async function add(context: QueueContext, data: unknown, options: AddOptions = {}): Promise<boolean> {
  checkAddOptions(options);
  const { kv, keys, names, runtime } = context;
  const { tx, delayMs = 0, id = "", signal, timeoutMs } = options;
  const json = toJson("add", data);
  if (utf8Length(json) > MAX_DATA_BYTES) {
    throw new InvalidArgumentError("the data of a task may take 8 MiB as JSON; store it elsewhere, and add its name");
  }

  const nowMs = timeOfDay(runtime);
  const timeMs = delayMs > 0 ? nowMs + Math.ceil(delayMs) : names.readyTime(nowMs);
  const state = { timeMs, unique: names.next(), id, moves: 0, ...FIRST_ATTEMPT };
  const prefix = keys.lane(delayMs > 0 ? "delayed" : "ready");
  const key = firstKeyOf(prefix, state);
  const limits = { signal, timeoutMs } as CallOptions;
  if (id === "") {
    await (tx === undefined ? kv.put(key, json, limits) : tx.put(key, json));
    return true;
  }

  const idKey = keys.ids + id;
  const writes: IdWrite[] = [putRecord(context, firstRecordOf(prefix, state), prefix, state), ["put", key, json]];
  if (tx === undefined) return await writeUnlessKnown(context, idKey, writes, limits);
  return await inTurn(tx, idKey, () => bufferUnlessKnown(context, idKey, writes, tx));
}

async function writeUnlessKnown(
  context: QueueContext,
  idKey: string,
  writes: IdWrite[],
  call: CallOptions,
): Promise<boolean> {
  let modified = 0;
  for (;;) {
    const isUnchanged: Comparison = [idKey, "modified", "=", modified];
    if ((await context.kv.compare([isUnchanged], writes, [], call)).ok) return true;
    const entry = await context.kv.entry(idKey, call);
    if (await isKnown(context, entry, call)) return false;
    modified = entry?.modified ?? 0;
  }
}

async function bufferUnlessKnown(
  context: QueueContext,
  idKey: string,
  writes: IdWrite[],
  tx: Transaction,
): Promise<boolean> {
  if (await isKnown(context, await tx.entry(idKey), {})) return false;
  writeThrough(tx, writes);
  return true;
}

/** Whether the record of an id still keeps a new task out. */
async function isKnown(context: QueueContext, entry: Entry | null, call: CallOptions): Promise<boolean> {
  const { kv, keys, runtime } = context;
  const record = decodeRecord(context, entry);
  if (record === undefined) return entry !== null;
  if (timeOfDay(runtime) < record.knownUntilMs) return true;

  const { entries } = await kv.list(record.stem, { ...call, keysOnly: true });
  // A dead letter no longer waits.
  if (entries.length > 0) return record.stem.startsWith(keys.tasks);
  const unique = `-${uniqueOf(record.stem)}/`;
  return (await findTask(context, keys.lanes, (key) => key.includes(unique), call)) !== undefined;
}
