// The lab tester's subject for the labs 3A and 3B: kvraft's own store.

import { makeClerk, startKVServer } from "../../../kvraft/internal.js";
import type { StoreSubject } from "../subject.js";
import type { ShippedLog } from "./log.js";

export function storeOn(log: ShippedLog): ShippedLog & StoreSubject {
  return { ...log, makeClerk, startKVServer: (options) => startKVServer({ ...options, engine: log.make }) };
}
