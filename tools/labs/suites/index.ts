import type { Part, Suite } from "../test.js";
import { suite2A } from "./2a.js";
import { suite2B } from "./2b.js";
import { suite2C } from "./2c.js";
import { suite2D } from "./2d.js";
import { suite3A } from "./3a.js";
import { suite3B } from "./3b.js";
import { suite4A } from "./4a.js";
import { suite4B } from "./4b.js";
import { suite5A } from "./5a.js";
import { suite5B } from "./5b.js";
import { suite5C } from "./5c.js";
import { suiteKvsrv } from "./kvsrv.js";
import { suiteLock } from "./lock.js";
import { suiteRsm } from "./rsm.js";
import { suiteKv } from "./kv.js";

/** The lab tester's suites for MIT 6.824 by part, in the order in which students solve them. */
export const SUITES: Readonly<Record<Part, Suite>> = {
  "2A": suite2A,
  "2B": suite2B,
  "2C": suite2C,
  "2D": suite2D,
  "3A": suite3A,
  "3B": suite3B,
  "4A": suite4A,
  "4B": suite4B,
  kvsrv: suiteKvsrv,
  lock: suiteLock,
  rsm: suiteRsm,
  kv: suiteKv,
  "5A": suite5A,
  "5B": suite5B,
  "5C": suite5C,
};
