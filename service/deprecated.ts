// The deprecated names of "kvraft/service". The comment on each name gives its replacement.

export {
  /** @deprecated Use `Client`, which batches and retries calls. */
  BatcherPool as Lanes,
} from "./client/batcher-pool.js";
export {
  /** @deprecated Use the `onWaiting` option, which is called after this delay. */
  WAITING_MS,
} from "./client/batcher.js";
export {
  /** @deprecated Use `Client`, which batches and retries calls. */
  type Call,
  /** @deprecated Cancel a call with `signal` or `timeoutMs` in its options. */
  endEarly,
} from "./client/call.js";
export {
  /** @deprecated Pass your own `timeoutMs` to `Client.close`. */
  DISPOSE_TIMEOUT_MS,
} from "./client/client.js";
export {
  /** @deprecated Use `StateMachine.apply`, which receives each command of an entry. */
  batchesIn,
} from "./entries.js";
export type {
  /** @deprecated Use `Result`. */
  Result as Answer,
} from "./results.js";
export {
  /** @deprecated Omit `maxPendingBytes` to get the default. */
  DEFAULT_MAX_PENDING_BYTES,
  /** @deprecated Use `startService`, which adds sessions and retries. */
  Rsm,
} from "./server/rsm.js";
export {
  /** @deprecated Omit `maxSessions` to get the default. */
  DEFAULT_MAX_SESSIONS,
} from "./server/options.js";
export {
  /** @deprecated Use `Results`. */
  type Results as Answers,
  /** @deprecated Use `startService`, which manages the sessions. */
  Sessions,
} from "./server/sessions.js";
export {
  /** @deprecated Implement `snapshot` and `restore` of `StateMachine`; the service frames the chunks. */
  SnapshotChunks as SnapshotParts,
  /** @deprecated Implement `snapshot` and `restore` of `StateMachine`; the service frames the chunks. */
  joinChunks as joinParts,
  /** @deprecated Implement `snapshot` and `restore` of `StateMachine`; the service frames the chunks. */
  splitChunks as splitParts,
} from "./snapshot-chunks.js";
export {
  /** @deprecated Use `LogPosition`. */
  type LogPosition as Place,
  /** @deprecated Use a `StateLimits` object of your own. */
  NO_LIMITS,
} from "./state-machine.js";
// This type is marked as deprecated where it is declared. Use `StateMachine`.
export type { OnePieceStateMachine } from "./deprecated-machine.js";
