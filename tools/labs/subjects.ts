// The two subjects that ship with kvraft, Raft and Paxos, each with its default settings and the solutions of all labs.

import { makeClerk, startKVServer } from "../../kvraft/internal.js";
import { makePaxos } from "../../paxos/internal.js";
import { adaptClerk } from "./shipped/kv.js";
import { makeKVSrvClerk, startKVSrv } from "./shipped/kvsrv.js";
import { makeLock } from "./shipped/lock.js";
import { DEFAULT_RAFT, shippedLog, type ShippedLog } from "./shipped/log.js";
import { adaptRsm } from "./shipped/rsm.js";
import { shippedShards2023 } from "./shipped/shards-2023.js";
import { shippedShards } from "./shipped/shards.js";
import { storeOn } from "./shipped/store.js";
import type { Solutions, Subject } from "./subject.js";

/** A consensus engine that ships, under the store that ships. */
export type LabEngine = ShippedLog & Subject;

function engineOf(log: ShippedLog): LabEngine {
  return { ...storeOn(log), solutions: shippedOn(log.make) };
}

function shippedOn(engine: ShippedLog["make"]): Solutions {
  return {
    ...shippedShards(engine),
    ...shippedShards2023(engine),
    startKVSrv,
    makeKVSrvClerk,
    makeLock,
    makeRsm: (options, machine) => adaptRsm({ ...options, engine }, machine),
    startKVRsm: (options) => startKVServer({ ...options, engine }),
    makeKVRsmClerk: (servers, options) => adaptClerk(makeClerk(servers, options)),
  };
}

export const RAFT = engineOf(DEFAULT_RAFT);

export const PAXOS = engineOf(shippedLog("Paxos", makePaxos));

export const ENGINES: readonly LabEngine[] = [RAFT, PAXOS];
