// The calls of which the differential test builds its programs. A test fails if a method of the Clerk or of an adapter,
// or an exported function, has none.

import { ADAPTER_METHODS } from "./adapters.js";
import { CONFLICT_METHODS } from "./conflicts.js";
import { COORDINATION_METHODS } from "./coordination.js";
import { EDGE_METHODS } from "./edges.js";
import { FUNCTION_METHODS } from "./functions.js";
import { KEY_METHODS } from "./keys.js";
import type { Method, Methods } from "./method.js";
import { TRANSACTION_METHODS } from "./transactions.js";
import { WATCH_METHODS } from "./watches.js";

export const METHODS: Methods = {
  ...KEY_METHODS,
  ...TRANSACTION_METHODS,
  ...CONFLICT_METHODS,
  ...WATCH_METHODS,
  ...COORDINATION_METHODS,
  ...ADAPTER_METHODS,
  ...FUNCTION_METHODS,
  ...EDGE_METHODS,
};

export function namesOf(...kinds: Method["kind"][]): string[] {
  return Object.keys(METHODS).filter((name) => kinds.includes(METHODS[name].kind));
}
