import { checkOptions } from "../runtime/index.js";
import type { LogOptions } from "./engine.js";

const OPTION_NAMES = [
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
  // `startService` hands its whole options object on to the engine, and has already checked the names in it. Skip the
  // check for such an object. It has both the engine's `peers`, and the service's `servers` and `maxRaftState`.
  const isFromService = ["peers", "servers", "maxRaftState"].every((name) => name in Object(options));
  if (!isFromService) checkOptions(call, options, OPTION_NAMES);
}
