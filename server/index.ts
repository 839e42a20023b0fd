/**
 * A store in this process, or a real cluster: nodes with a disk and TCP, and their clients.
 * @module kvraft/server
 */
export { DataLostError } from "./identity/admission.js";
export { backupFromDirectory, type DirectoryBackupOptions } from "./backup/directory.js";
export { BackupError, BackupFileError } from "./backup/errors.js";
export type { EtcdContents, EtcdUser } from "./backup/etcd-contents.js";
export type { BackupBytes, BackupHeader, GroupKind } from "./backup/format.js";
export { inspectBackup, type BackupInspection, type InspectedGroup } from "./backup/inspect.js";
export type { BackupOptions, BackupProgress, CommonBackupOptions } from "./backup/options.js";
export { restore, type RestoredCluster, type RestoreOptions, type RestoreReport } from "./backup/restore.js";
export type { ClusterMembers, MemberChange, MemberChangeOptions } from "./membership/cluster-members.js";
export { MemberChangeError } from "./membership/member-change.js";
export type { MemberOverview, MemberProgress, MemberStatus } from "./monitoring/member-overview.js";
export type { ClusterUsers, ListedUser, UserSettings } from "./client/cluster-users.js";
export { ConfigError } from "./config/error.js";
export type { CredentialSettings } from "./config/credential-files.js";
export type { ClusterConfig, LogLevel, NodeAddress, NodeConfig, TlsConfig } from "./config/settings.js";
export type { Duration, Size, WithUnits } from "./config/settings.js";
export { connect, KvClient, RequestRefusedError, UnavailableError, type ClientOptions } from "./connect.js";
export type { ClientSettings, SeedOptions } from "./connect.js";
export type { SeedAddress, Seeds } from "./config/seed-addresses.js";
export type { UserRecord } from "./protocol/admin.js";
export type {
  ClusterShards,
  KeyPlace,
  ShardChangeOptions,
  ShardJoinOptions,
  ShardLeaveOptions,
} from "./shards/cluster-shards.js";
export type { AbandonReport, LostShard, PlannedMove, ShardMove, ShardPlan, ShardProgress } from "./shards/plan.js";
export type { ShardFigures, ShardGroupStatus, ShardsStatus, ShardStatus } from "./shards/store-status.js";
export { connectTo, listen } from "./deprecated-transport.js";
export type { ConnectOptions, ListenOptions, TcpEnd, TransportServer } from "./deprecated-transport.js";
export type { GroupClient } from "./group/client.js";
export { CloseTimeoutError, type GroupSettings } from "./group/group.js";
export { WrongDirectoryError } from "./identity/identity.js";
export { inspect } from "./group/inspect.js";
export { KvNode } from "./node.js";
export type { GroupWatcher } from "./group/observer.js";
export type { StopVerdict } from "./monitoring/readiness.js";
export { openStore, type Store, type StoreOptions } from "./open-store.js";
export { startNode } from "./start.js";
export type { CloseOptions, NodeEvents, NodeOptions } from "./parts/node-options.js";
export {
  CallbackError,
  ClientClosedError,
  GroupStoppedError,
  NoAddressError,
  UnknownGroupError,
} from "./mypaxos/errors.js";
export type { PaxosCallback, PaxosStateMachine } from "./mypaxos/callback.js";
export { PaxosClient, type PaxosClientOptions } from "./mypaxos/client.js";
export type { PaxosConfig } from "./mypaxos/config.js";
export { PaxosNode, startPaxosNode, type PaxosNodeEvents, type PaxosNodeOptions } from "./mypaxos/node.js";
export type {
  EtcdStatus,
  GroupStatus,
  MemberStateName,
  NodeStatus,
  PeerStatus,
  Sample as NodeAnswer,
  Slowness,
  ShardingStatus,
  StoreStatus,
} from "./protocol/status.js";
export { VersionError, type Waiting } from "../service/internal.js";
export {
  CorruptLogError,
  DiskFailedError,
  DiskFullError,
  formatInspection,
  FormatTooNewError,
  openStorage,
  type DurableStorage,
  type Inspection,
  type StorageOptions,
} from "../storage/index.js";
export { ListenError, RefusedError, UnsafeBindError, type Logger, type TransportLimits } from "../transport/index.js";
export type { RecoveryReport, StorageHealth, StorageStats } from "../storage/index.js";
export type { EndState, RefusalReason } from "../transport/index.js";
export type {
  Change,
  Changes,
  Clerk,
  Comparison,
  Entry,
  EveryOptions,
  Followed,
  FollowOptions,
  Holder,
  Job,
  JobRun,
} from "../kvraft/internal.js";
export type {
  KvCallOptions,
  Lease,
  LeaseId,
  LeaseOptions,
  ListOptions,
  Lock,
  LockOptions,
} from "../kvraft/internal.js";
export type { DeleteBounds, IncrementOptions, TransactionOptions } from "../kvraft/internal.js";
export type { PutOptions, Transaction, TxnOp, TxnResult, Value, WatchOptions } from "../kvraft/internal.js";
export {
  countKeys,
  deleteRangeOnCommit,
  incrementOnCommit,
  listOptions,
  parseJSON,
  type IncrementOnCommitOptions,
  type ReadBounds,
} from "../kvraft/internal.js";
export type { HeldLock, Lifetime, RangeOptions } from "../kvraft/internal.js";
export {
  ClockSkewError,
  ClosedError,
  CompactedError,
  CrossFolderError,
  LeaseEndedError,
  LockLostError,
  NotIntegerError,
  NotJsonError,
  NotTextError,
  OutOfBoundsError,
  OverflowError,
  ReadTooLargeError,
  SessionExpiredError,
  StateMachineError,
  StoppedError,
  StoreFullError,
  TooManyWatchesError,
  ValueTooLargeError,
} from "../kvraft/internal.js";
export { AlreadyShardedError, GroupInUseError, GroupLeftError, NotShardedError } from "../shards/internal.js";
export { AbortError, InvalidArgumentError, KvraftError, TimeoutError, type CallOptions } from "../runtime/index.js";
export type { ReplicaVerification, Verification, VerifyOptions } from "./client/verification.js";
export type { ComparisonStatus, Verdict } from "./protocol/comparison.js";
export * from "./deprecated.js";
