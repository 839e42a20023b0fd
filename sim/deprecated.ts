// The deprecated names of "kvraft/sim". The comment on each name gives its replacement.

export {
  /** @deprecated Use `inspect` of "node:util". */
  describeData,
} from "./describe.js";
export {
  /** @deprecated Use `simulate`, which installs the guard for each run. */
  keepGuard,
} from "./guard.js";
export {
  /** @deprecated Use `JSON.stringify`. */
  show,
  /** @deprecated Use `parseHistory` or `checkLinearizable`, which validate every event. */
  validateEvent,
} from "./history.js";
export {
  /** @deprecated Compute `min + fraction * (max - min)`. */
  within,
  /** @deprecated Use `Process.sockets`. */
  socketsOf,
} from "./net/index.js";
export {
  /** @deprecated Use `inspectorHtml`. */
  pageWith,
  /** @deprecated Use `checkLinearizable`. */
  findIllegal,
  /** @deprecated Record with `RunRecorder`, and view the record with `inspectorHtml`. */
  checkRecord,
  /** @deprecated Record with `RunRecorder`, and view the record with `inspectorHtml`. */
  EventKind,
  /** @deprecated Record with `RunRecorder`, and view the record with `inspectorHtml`. */
  MESSAGE_FIELDS,
  /** @deprecated Record with `RunRecorder`, and view the record with `inspectorHtml`. */
  MESSAGE_KINDS,
  /** @deprecated Record with `RunRecorder`, and view the record with `inspectorHtml`. */
  type StepData,
  /** @deprecated Record with `RunRecorder`, and view the record with `inspectorHtml`. */
  type StoreChange,
  /** @deprecated Record with `RunRecorder`, and view the record with `inspectorHtml`. */
  clientActor,
  /** @deprecated Record with `RunRecorder`, and view the record with `inspectorHtml`. */
  MessageRecorder,
  /** @deprecated Record with `RunRecorder`, and view the record with `inspectorHtml`. */
  type KvEntry,
} from "./record/index.js";
