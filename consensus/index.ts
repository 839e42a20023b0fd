export { ApplyChannel } from "./apply-channel.js";
export type { Engine, LogOptions, MemberOptions, ReplicaOptions } from "./engine.js";
export { KilledError, NotLeaderError, StorageFailedError, TransferError } from "./errors.js";
export type { ReplicaInput, ReplicaObserver } from "./observer.js";
export { makeReplicatedLog } from "./driver.js";
export type { ApplyMsg, ReplicatedLog, ReplicaStatus } from "./types.js";
export * from "./core/index.js";
export { Persister, type Storage, type StorageWrite, type StoredState } from "../storage/index.js";
