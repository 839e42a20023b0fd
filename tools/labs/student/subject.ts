// Tells the lab tester which file and exports each part (such as 2A) needs from a student, and turns those exports into
// the subject, the implementation under test.

import { errorWithCode } from "../../../runtime/index.js";
import type { Part } from "../test.js";
import { LAB_SIZES, type Solutions, type Subject } from "../subject.js";

/** The file lacks a function that the tests call. Code `NO_SUBJECT`. */
class SubjectError extends errorWithCode("NO_SUBJECT") {
  static kvraftName = "SubjectError";
}

/** The file of a student's project that a part tests, and the functions that the file must export. */
export interface Needs {
  readonly file: string;
  readonly exports: readonly (keyof Solutions | "makeRaft" | "startKVServer" | "makeClerk")[];
}

const RAFT: Needs = { file: "raft.ts", exports: ["makeRaft"] };
const STORE: Needs = { file: "kv.ts", exports: ["startKVServer", "makeClerk"] };
const SHARDS: Needs = {
  file: "shardkv.ts",
  exports: ["startShardGroup", "makeShardCtrler", "makeShardKVClerk", "startKVSrv"],
};

export const NEEDS: Readonly<Record<Part, Needs>> = {
  "2A": RAFT,
  "2B": RAFT,
  "2C": RAFT,
  "2D": RAFT,
  "3A": STORE,
  "3B": STORE,
  "4A": { file: "configsrv.ts", exports: ["startConfigServer", "makeConfigClerk"] },
  "4B": {
    file: "shardsrv.ts",
    exports: ["startShardServer", "makeShardClerk", "startConfigServer", "makeConfigClerk"],
  },
  kvsrv: { file: "kvsrv.ts", exports: ["startKVSrv", "makeKVSrvClerk"] },
  lock: { file: "lock.ts", exports: ["makeLock", "startKVSrv", "makeKVSrvClerk"] },
  rsm: { file: "rsm.ts", exports: ["makeRsm"] },
  kv: { file: "kvrsm.ts", exports: ["startKVRsm", "makeKVRsmClerk"] },
  "5A": SHARDS,
  "5B": SHARDS,
  "5C": SHARDS,
};

/** Converts the exports of a student's file into the subject of a part's tests. @throws SubjectError */
export function subjectOf(exports: Readonly<Record<string, unknown>>, file: string, part: Part): Subject {
  const missing = NEEDS[part].exports.filter((name) => typeof exports[name] !== "function");
  if (missing.length > 0) {
    const found = Object.keys(exports).join(", ") || "nothing";
    throw new SubjectError(
      `${file} must export the function ${missing.join(" and ")} for ${part}; it exports ${found}`,
    );
  }
  const { makeRaft, startKVServer, makeClerk, paperNames } = exports as unknown as Subject & {
    makeRaft: Subject["make"];
  };
  return {
    name: file,
    isRaft: true,
    fillsHoles: false,
    sizes: LAB_SIZES,
    make: makeRaft,
    paperNames,
    startKVServer,
    makeClerk,
    solutions: exports as unknown as Solutions,
  };
}
