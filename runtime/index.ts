export { SnapshotBlob, type BlobFile } from "./snapshot-blob.js";
export { BytePool, bytesIn, concatBytes, isBytes, utf8Length } from "./bytes.js";
export { DirectoryLockedError } from "./disk.js";
export {
  charge,
  chargeBytes,
  mustPause,
  runSlice,
  runToEnd,
  SLICE_WORK,
  someInSteps,
  workDone,
  type Steps,
} from "./work.js";
export { abortingOnReturn, interruptible } from "./iterators.js";
export { KeyMap, KeySet, MAX_HASHED_LENGTH } from "./key-map.js";
export type { Disk, DiskFile, DiskLock, FileInspector, FileProbe, FileStamp } from "./disk.js";
export type { Listener, Resolver, Socket, Sockets } from "./sockets.js";
export { afterMicrotasks } from "./after-microtasks.js";
export { followingRuntime } from "./following-clock.js";
export type {
  CallOptions,
  CallTracer,
  Clock,
  FakeTime,
  Random,
  Runtime,
  TimerHandle,
  TracedCall,
  WaitReporter,
} from "./types.js";
export {
  AbortError,
  assert,
  describeLastReplies,
  errorOf,
  ignoreExpected,
  InvalidArgumentError,
  InvariantError,
  KvraftError,
  TimeoutError,
  type LastReply,
} from "./errors.js";
export { HeapTooSmallError } from "./heap.js";
export { guardHeap } from "./heap-guard.js";
export {
  alarmIn,
  closeWithin,
  onAbort,
  refusal,
  rejectAtCaller,
  withDeadline,
  watchDeadline,
  within,
} from "./deadlines.js";
export { argument, endsArgument, hasMethod, replicaArguments, runtimeArgument, withArguments } from "./arguments.js";
export type { Argument } from "./arguments.js";
export { CALL_OPTIONS, checkIsOptions, checkOptions, checkSettingNames } from "./options.js";
export { bisect, lowerBound } from "./bisect.js";
export { getOrMake } from "./maps.js";
export { allowShadowing } from "./subclasses.js";
export { RingMap } from "./ring-map.js";
export { poll } from "./poll.js";
export { TimeSlicer, turnsOf, WorkBudget } from "./time-slicer.js";
export { FairSlicer, RoundRobinQueue } from "./round-robin.js";
export { fitsReserve, heaviestGroup, Shares } from "./shares.js";
export { Backoff } from "./backoff.js";
export { forkRandom, hashString, randomBytes, SeededRandom } from "./random.js";
export { Queue } from "./queue.js";
export { ChunkedArray } from "./chunked-array.js";
export { MICROTASK } from "./microtask.js";
export {
  backgroundRuntime,
  emitWarning,
  heldWarnings,
  formatTimeOfDay,
  monotonicMs,
  processWide,
  readOrEmpty,
  realClockOf,
  realRuntime,
  refuseIfSimulated,
  simulatorFence,
  sleepOn,
  timeOfDay,
  warnOutsideRun,
} from "./real.js";
export { encode, encodeBriefly, EncodeError, isWellFormed } from "./codec.js";
export { decode, DecodeError, decodePooled, valuesDecoded } from "./decode.js";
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
  integer,
  boolean,
} from "./checks.js";
export type { Check, Checked, Checks } from "./checks.js";
export {
  flagOf,
  isFlag,
  sourcesOf,
  setting,
  resolveSettings,
  toCurrentNames,
  withDeprecatedNames,
  type Setting,
  type Settings,
  type SettingSource,
  type Resolved,
} from "./settings.js";
export { flagWords, shell, shellVariables, shellWord } from "./shell.js";
export { isFakeDate, isFakeTimer, MAX_TIMEOUT_MS, REAL_FUNCTION, realFunction } from "./fake-timers.js";
export * as Internal from "./internal-keys.js";
export { ProcessRef } from "./process-ref.js";
export { crc32, isIP } from "./lazy-builtins.js";
