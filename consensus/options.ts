import { checkOptions } from "../runtime/index.js";
import type { LogOptions } from "./engine.js";

const OPTIONS = [
  "peers",
  "me",
  "ids",
  "endOf",
  "incarnation",
  "isJoining",
  "persister",
  "runtime",
  "config",
  "observer",
  "onFailure",
  "onFollowerDataLoss",
  "onAmnesia",
  "sendsChecksums",
  "onBadSnapshot",
  "isFull",
  "maxLogEntries",
];

/** Checks the names in the options of `makeRaft` or `makePaxos`. @throws InvalidArgumentError */
export function checkLogOptions(call: string, options: LogOptions): void {
  // A service passes all of its own options to its engine, and has already checked their names. Such options are
  // recognized by having `servers` and `maxRaftState`, which only a service knows, in addition to `peers`.
  const isFromService = ["peers", "servers", "maxRaftState"].every((name) => name in Object(options));
  if (!isFromService) checkOptions(call, options, OPTIONS);
}
