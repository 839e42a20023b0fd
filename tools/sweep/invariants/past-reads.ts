// Reads earlier revisions from each server at the end of a simulated run, and compares them with the reference model.
// Clients read mostly from the leader, and seldom far back. So they would miss a history that a restart or a snapshot
// transfer has restored wrongly.

import { runToEnd } from "../../../runtime/index.js";
import { etcdRowOf, EtcdTxnResultAt, fromStored, isFailed, readTxn, StepKind } from "../../../kvraft/internal.js";
import type { EtcdRow, KvStore, LocalRangeResult, RangeStep } from "../../../kvraft/internal.js";
import { bytesOf } from "./model-keys.js";
import type { ModelStore } from "./model-store.js";
import { showData } from "./reference-model.js";

/** The number of revisions that are read, spread evenly over the history. */
const SAMPLES = 6;

/** Describes a read of the past that differs from the model, or returns null. */
export function wrongPastIn(store: KvStore, model: ModelStore): string | null {
  const oldest = Math.max(1, store.history.oldest - 1);
  const step = Math.ceil((store.revision - oldest) / SAMPLES);
  for (let revision = oldest; revision < store.revision; revision += step) {
    const problem = wrongKeyAt(store, model, revision) ?? wrongRangeAt(store, model, revision);
    if (problem !== null) return `at revision ${revision} ${problem}`;
  }
  return null;
}

/** Compares each key's value, version and recorded size. The size decides where a page ends, and encoders trust it. */
function wrongKeyAt({ view }: KvStore, model: ModelStore, revision: number): string | null {
  for (const { key, value, version } of model.at(revision, "")) {
    const item = view.history.itemAt(bytesOf(key), revision, (each) => view.items.get(each));
    const found = showData(item && [fromStored(item.value), item.bytes, item.version]);
    const expected = showData([value, Buffer.byteLength(value), version]);
    if (found !== expected) return `has ${found} as the value, size and version of ${key}, and not ${expected}`;
  }
  return null;
}

function wrongRangeAt({ view }: KvStore, model: ModelStore, revision: number): string | null {
  if (revision < view.compacted) return null;
  const everything: RangeStep = [StepKind.range, "", "\0", 0, revision, 0, 0, 0, 0, 0, 0, 0];
  const result = runToEnd(readTxn(view, [[], [everything], []]));
  if (isFailed(result)) return "fails a range on etcd's port";
  const [range] = result[EtcdTxnResultAt.results];
  const [, rows, , , found] = range as LocalRangeResult;
  const own = found?.items.map((item) => etcdRowOf(item)) ?? rows ?? [];
  return showRows(own) === showRows(model.rowsAt(revision)) ? null : "has a wrong range on etcd's port";
}

function showRows(rows: readonly EtcdRow[]): string {
  return showData(rows.map(([key, value, ...numbers]) => [key, fromStored(value), ...numbers]));
}
