import type { ApplyContext } from "../../service/index.js";
import { Refused, type Refusal } from "../commands.js";
import type { Item } from "./items.js";
import { growthOf, type Keyspace } from "./keyspace.js";

/** No limit allows more for a value: V8 cannot make a text of more than 512 MiB, nor read one of so many bytes. */
export const MAX_VALUE_BYTES = 256 << 20;

/** Rules and limits: a write has the same result wherever these are the same. */
export type Rules = Pick<ApplyContext, "rules" | "limits">;

/** null: the write may happen. Writes that make nothing larger are allowed even above the limits. */
export function refusalOf(
  keys: Keyspace,
  key: string,
  item: Item | undefined,
  next: Pick<Item, "value" | "bytes" | "lease">,
  by: Rules,
): Refusal | null {
  const { limits } = by;
  const maxBytes = Math.min(limits.valueBytes, MAX_VALUE_BYTES);
  if (next.bytes > maxBytes && next.bytes > (item?.bytes ?? 0)) return [Refused.valueBytes, next.bytes, maxBytes];
  if (item === undefined && keys.items.size >= limits.keys) return [Refused.keys, keys.items.size + 1, limits.keys];
  const growth = growthOf(key, item, next, by.rules);
  if (growth <= 0 || keys.bytesIn(by.rules) + growth <= limits.stateBytes) return null;
  const wanted = (): number => keys.bytesIn(by.rules) + growth;
  return keys.hasRoom(wanted, limits.stateBytes) ? null : [Refused.stateBytes, wanted(), limits.stateBytes];
}
