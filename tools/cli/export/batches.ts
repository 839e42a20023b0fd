import type { Value } from "../../../kvraft/internal.js";

/** A batch is full at this many keys, or once its keys and values have `MAX_LENGTH` characters or bytes. */
const MAX_KEYS = 2000;
const MAX_LENGTH = 2 << 20;

/** Groups the keys of an export or import into batches, whose calls may be in flight together. */
export async function* batchesOf<T extends { readonly key: string; readonly value: Value }>(
  keys: AsyncIterable<T>,
): AsyncGenerator<T[]> {
  const batch: T[] = [];
  let length = 0;
  for await (const each of keys) {
    length += each.key.length + each.value.length;
    if (batch.push(each) < MAX_KEYS && length < MAX_LENGTH) continue;
    yield batch.splice(0);
    length = 0;
  }
  if (batch.length > 0) yield batch;
}
