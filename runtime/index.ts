export { Bulk, type BulkFile } from "./snapshot-blob.js";
export { BytePool, bytesIn, concatBytes, utf8Length } from "./bytes.js";
export { DirectoryLockedError } from "./disk.js";
export type { Disk, DiskFile, DiskLock } from "./disk.js";
export type { Listener, Socket, Sockets } from "./sockets.js";
export type { CallOptions, Clock, Random, Runtime, TimerHandle } from "./types.js";
export {
  AbortError,
  assert,
  describeHeard,
  errorOf,
  InvalidArgumentError,
  InvariantError,
  KvraftError,
  TimeoutError,
  type Heard,
} from "./errors.js";
export { closeWithin, onAbort, refusal, untilLimit, watchLimits, within, type LimitError } from "./deadlines.js";
export { getOrMake } from "./maps.js";
export { Numbered } from "./ring-map.js";
export { Backoff } from "./backoff.js";
export { forkRandom, hashString, randomBytes, SeededRandom } from "./random.js";
export { Queue } from "./queue.js";
export { Tail } from "./chunked-array.js";
export { TURN } from "./microtask.js";
export { formatTimeOfDay, realRuntime, sleepOn } from "./real.js";
export { encode, encodeBriefly, EncodeError, isWellFormed } from "./codec.js";
export { decode, DecodeError, valuesDecoded } from "./decode.js";
export {
  allOf,
  hidden,
  isCount,
  listOf,
  mustBe,
  nearest,
  nonEmpty,
  number,
  oneOf,
  portNumber,
  positive,
  readText,
  someOf,
  whole,
  yesOrNo,
} from "./checks.js";
export type { Check, Checked, Checks } from "./checks.js";
export {
  flagOf,
  isFlag,
  placesOf,
  setting,
  settle,
  type Setting,
  type Settings,
  type Place,
  type Settled,
} from "./settings.js";
