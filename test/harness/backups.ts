import { decode } from "../../runtime/index.js";
import { EntryType } from "../../consensus/index.js";
import { KvStore, oldFormat } from "../../kvraft/internal.js";
import { readBackup, type BackupBytes } from "../../server/backup/format.js";
import { Sessions, SnapshotChunks } from "../../service/internal.js";

/** Reads a stream to its end. */
export async function collect(stream: BackupBytes): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of stream) chunks.push(chunk);
  return Buffer.concat(chunks);
}

/** Returns the keys and values of a group in a backup. */
export async function contentsOf(backup: BackupBytes, name = "kv"): Promise<Record<string, unknown>> {
  const { snapshot, entries, index } = (await readBackup(backup)).groups.find((group) => group.name === name)!;
  const store = new KvStore();
  const state = new Sessions(store, { old: oldFormat });
  if (snapshot !== null) await state.restore(new SnapshotChunks(snapshot));
  for (const [i, [term, type, data]] of entries.entries()) {
    if (type === EntryType.command) state.apply(decode(data) as never, { index: index + 1 + i, term });
  }
  return Object.fromEntries(Array.from(store.entries(), ({ key, value }) => [key, value]));
}

/** Reads the first `count` chunks of a stream. `rest` reads on, and returns all bytes. */
export async function begin(stream: AsyncIterable<Uint8Array>, count: number) {
  const iterator = stream[Symbol.asyncIterator]();
  const first: Uint8Array[] = [];
  while (first.length < count) first.push((await iterator.next()).value as Uint8Array);
  const rest = async () => Buffer.concat([...first, await collect({ [Symbol.asyncIterator]: () => iterator })]);
  return { rest, leave: () => iterator.return!() };
}
