import { sizeOf, type Item } from "../../kvraft/store/items/items.js";
import type { KvStore } from "../../kvraft/store/kv-store.js";

/** Changes an item in one replica without a command, as a bug or bad memory would. */
export function corruptItem(store: Pick<KvStore, "view">, key: string, change: Partial<Item>): void {
  const { items } = store.view;
  const item = items.get(key)!;
  const wrong = { ...item, ...change, bytes: sizeOf(change.value ?? item.value) };
  const leaf = [...items.all.leaves()].find((each) => each.search(key) >= 0)!;
  // Without copy-on-write, the views that share the leaf see the change too.
  leaf.slots[leaf.search(key)] = wrong;
}
