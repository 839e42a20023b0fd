export {
  checkRecord,
  EventKind,
  MESSAGE_FIELDS,
  MESSAGE_KINDS,
  RecordError,
  ROLES,
  type IllegalOperation,
  type RecordedOutcome,
  type RunRecord,
  type ShardFigures,
  type StepData,
  type StoreChange,
} from "./format.js";
export {
  clientActor,
  RunRecorder,
  type LogChange,
  type RecordEnding,
  type RecorderOptions,
  type ServerFigures,
  type StoredLog,
} from "./recorder.js";
export { findIllegal } from "./illegal.js";
export { MessageRecorder } from "./messages.js";
export { inspectorHtml, InspectorMissingError, pageWith } from "./page.js";
export type { KvEntry } from "./describe.js";
export { replicaRecording } from "./replica.js";
export { CutRecorder } from "./cuts.js";
