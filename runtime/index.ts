// What the other layers import from the runtime. README.md lists the parts by topic.

export { SnapshotBlob, type BlobFile } from "./encoding/snapshot-blob.js";
export { BytePool, bytesIn, concatBytes, isBytes, utf8Length } from "./encoding/bytes.js";
export { DirectoryLockedError } from "./disk.js";
// Counting work, so that a long computation can pause for the event loop.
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
} from "./scheduling/work.js";
export { abortingOnReturn, interruptible } from "./iterators.js";
export { KeyMap, KeySet, MAX_HASHED_LENGTH } from "./collections/key-map.js";
export type { Disk, DiskFile, DiskLock, FileInspector, FileProbe, FileStamp } from "./disk.js";
export type { Listener, Resolver, Socket, Sockets } from "./sockets.js";
export { afterMicrotasks } from "./time/after-microtasks.js";
export { followingRuntime } from "./time/following-clock.js";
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
export { HeapTooSmallError } from "./memory/heap.js";
export { guardHeap } from "./memory/heap-guard.js";
// The `timeoutMs` and `signal` options of calls. `refusal` returns the error for a call that must not start, `within`
// runs several calls under one deadline, and `alarmIn` makes a test's fake timers stop at a deadline.
export {
  alarmIn,
  closeWithin,
  onAbort,
  refusal,
  rejectAtCaller,
  withDeadline,
  watchDeadline,
  within,
  type Stall,
} from "./time/deadlines.js";
export { pausesOf } from "./time/pauses.js";
// Explanations of wrong arguments. `endsArgument` checks an array of RPC endpoints, which MIT's labs call "ends".
export {
  argument,
  endsArgument,
  hasMethod,
  replicaArguments,
  runtimeArgument,
  withArguments,
} from "./options/arguments.js";
export type { Argument } from "./options/arguments.js";
export { CALL_OPTIONS, checkIsOptions, checkOptions, checkSettingNames } from "./options/options.js";
export { bisect, lowerBound } from "./collections/bisect.js";
export { getOrMake } from "./collections/maps.js";
export { allowShadowing } from "./subclasses.js";
export { RingMap } from "./collections/ring-map.js";
export { poll } from "./time/poll.js";
export { TimeSlicer, turnsOf, WorkBudget } from "./scheduling/time-slicer.js";
export { FairSlicer, RoundRobinQueue } from "./scheduling/round-robin.js";
export { fitsReserve, heaviestGroup, Shares } from "./scheduling/shares.js";
export { Backoff } from "./time/backoff.js";
export { forkRandom, hashString, randomBytes, SeededRandom, withClock } from "./random.js";
export { Queue } from "./collections/queue.js";
export { ChunkedArray } from "./collections/chunked-array.js";
export { MICROTASK } from "./time/microtask.js";
// The production runtime, process warnings and process-wide values.
export {
  backgroundRuntime,
  emitWarning,
  heldWarnings,
  formatTimeOfDay,
  monotonicMs,
  processWide,
  protectFromJest,
  readOrEmpty,
  realClockOf,
  realRuntime,
  refuseIfSimulated,
  simulatorFence,
  sleepOn,
  timeOfDay,
  warnOutsideRun,
} from "./real.js";
export { encode, encodeIntoSharedBuffer, EncodeError, isWellFormed } from "./encoding/codec.js";
export { decode, DecodeError, decodePooled, valuesDecoded, valuesIn } from "./encoding/decode.js";
// Validators of untrusted values, such as `number(0, 1)`. `hidden` keeps a secret out of a validator's errors, and
// `nearest` finds the name for a "did you mean" hint.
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
} from "./options/checks.js";
export type { Check, Checked, Checks } from "./options/checks.js";
// Tables of settings, with their flags and environment variables.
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
} from "./options/settings.js";
export { flagWords, shell, shellVariables, shellWord } from "./shell.js";
export { visible, visibleJson, visibleLine } from "./visible.js";
export { isFakeDate, isFakeTimer, MAX_TIMEOUT_MS, REAL_FUNCTION, realFunction } from "./time/fake-timers.js";
export * as Internal from "./internal-keys.js";
export { ProcessRef } from "./process-ref.js";
export { crc32, isIP } from "./lazy-builtins.js";
