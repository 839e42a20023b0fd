// The messages of etcd's v3 API, as the services see them. wire/ converts them from and to protobuf and JSON.
//
// A decoded request has every field, with protobuf's default for an absent one. Keys are `ByteString`s, and a value is
// a string if it is valid UTF-8. Lease and watch ids keep all 64 bits. Other integers are numbers, clamped to the safe
// range, and may be negative. Enums are numbers, and may be unknown ones. A response may leave out the fields that have
// their default.

import type { ByteString, Int64, Value } from "../kvraft/internal.js";

export type { Int64 };

export interface ResponseHeader {
  readonly clusterId?: Int64;
  readonly memberId?: Int64;
  readonly revision?: number;
  readonly raftTerm?: number;
}

export interface Response {
  readonly header: ResponseHeader;
}

export interface KeyValue {
  readonly key: ByteString;
  readonly createRevision?: number;
  readonly modRevision?: number;
  readonly version?: number;
  readonly value?: Value;
  readonly lease?: Int64;
}

/** A list whose elements are made on demand, so that it takes little memory however long it is. */
export interface LazyKeyValues extends Iterable<KeyValue> {
  readonly length: number;
  at(index: number): KeyValue;
  /** Returns the size of an element's value, counting text as UTF-8. */
  valueBytesAt(index: number): number;
}

// ---- KV -------------------------------------------------------------------------------------------------------------

export interface RangeRequest {
  readonly key: ByteString;
  readonly rangeEnd: ByteString;
  readonly limit: number;
  readonly revision: number;
  readonly sortOrder: number;
  readonly sortTarget: number;
  readonly serializable: boolean;
  readonly keysOnly: boolean;
  readonly countOnly: boolean;
  readonly minModRevision: number;
  readonly maxModRevision: number;
  readonly minCreateRevision: number;
  readonly maxCreateRevision: number;
}

export interface RangeResponse extends Response {
  readonly kvs?: readonly KeyValue[] | LazyKeyValues;
  readonly more?: boolean;
  readonly count?: number;
}

export interface PutRequest {
  readonly key: ByteString;
  readonly value: Value;
  readonly lease: Int64;
  readonly prevKv: boolean;
  readonly ignoreValue: boolean;
  readonly ignoreLease: boolean;
}

export interface PutResponse extends Response {
  readonly prevKv?: KeyValue | undefined;
}

export interface DeleteRangeRequest {
  readonly key: ByteString;
  readonly rangeEnd: ByteString;
  readonly prevKv: boolean;
}

export interface DeleteRangeResponse extends Response {
  readonly deleted?: number;
  readonly prevKvs?: readonly KeyValue[];
}

/** The five operands are a oneof: those that were not sent have their default. */
export interface Compare {
  readonly result: number;
  readonly target: number;
  readonly key: ByteString;
  readonly version: number;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly value: Value;
  readonly lease: Int64;
  readonly rangeEnd: ByteString;
}

/** A oneof: at most one field is not null. */
export interface RequestOp {
  readonly requestRange: RangeRequest | null;
  readonly requestPut: PutRequest | null;
  readonly requestDeleteRange: DeleteRangeRequest | null;
  readonly requestTxn: TxnRequest | null;
}

export interface ResponseOp {
  readonly responseRange?: RangeResponse;
  readonly responsePut?: PutResponse;
  readonly responseDeleteRange?: DeleteRangeResponse;
  readonly responseTxn?: TxnResponse;
}

export interface TxnRequest {
  readonly compare: readonly Compare[];
  readonly success: readonly RequestOp[];
  readonly failure: readonly RequestOp[];
}

export interface TxnResponse extends Response {
  readonly succeeded?: boolean;
  readonly responses?: readonly ResponseOp[];
}

export interface CompactionRequest {
  readonly revision: number;
  readonly physical: boolean;
}

// ---- Watch ----------------------------------------------------------------------------------------------------------

export const EventType = { put: 0, delete: 1 } as const;
export const FilterType = { noPut: 0, noDelete: 1 } as const;

export interface WatchCreateRequest {
  readonly key: ByteString;
  readonly rangeEnd: ByteString;
  readonly startRevision: number;
  readonly progressNotify: boolean;
  readonly filters: readonly number[];
  readonly prevKv: boolean;
  readonly watchId: Int64;
  readonly fragment: boolean;
}

/** A oneof: at most one field is not null. */
export interface WatchRequest {
  readonly createRequest: WatchCreateRequest | null;
  readonly cancelRequest: { readonly watchId: Int64 } | null;
  readonly progressRequest: object | null;
}

export interface WatchEvent {
  readonly type: number;
  readonly kv: KeyValue;
  readonly prevKv?: KeyValue | undefined;
}

export interface WatchResponse extends Response {
  readonly watchId?: Int64;
  readonly created?: boolean;
  readonly canceled?: boolean;
  readonly compactRevision?: number;
  readonly cancelReason?: string;
  readonly fragment?: boolean;
  readonly events?: readonly WatchEvent[];
}

// ---- Lease: etcd spells these fields ID, TTL and grantedTTL ---------------------------------------------------------

/** The request of LeaseRevoke and LeaseKeepAlive. */
export interface LeaseRequest {
  readonly id: Int64;
}

export interface LeaseGrantRequest extends LeaseRequest {
  readonly ttl: number;
}

/** The response of LeaseGrant and LeaseKeepAlive. */
export interface LeaseResponse extends Response {
  readonly id: Int64;
  readonly ttl: number;
}

export interface LeaseTimeToLiveRequest extends LeaseRequest {
  readonly keys: boolean;
}

export interface LeaseTimeToLiveResponse extends LeaseResponse {
  readonly grantedTtl?: number;
  readonly keys?: readonly ByteString[];
}

export interface LeaseLeasesResponse extends Response {
  readonly leases: readonly { readonly id: Int64 }[];
}

// ---- Lock and Election ----------------------------------------------------------------------------------------------

export interface LockRequest {
  readonly name: ByteString;
  readonly lease: Int64;
}

export interface LockResponse extends Response {
  readonly key: ByteString;
}

export interface LeaderKey {
  readonly name: ByteString;
  readonly key: ByteString;
  readonly rev: number;
  readonly lease: Int64;
}

export interface CampaignRequest extends LockRequest {
  readonly value: Value;
}

export interface CampaignResponse extends Response {
  readonly leader: LeaderKey;
}

export interface ResignRequest {
  readonly leader: LeaderKey | null;
}

export interface ProclaimRequest extends ResignRequest {
  readonly value: Value;
}

/** The request of Leader and Observe. */
export interface LeaderRequest {
  readonly name: ByteString;
}

export interface LeaderResponse extends Response {
  readonly kv: KeyValue;
}

// ---- Cluster, Maintenance and Auth ----------------------------------------------------------------------------------

export interface Member {
  readonly id: Int64;
  readonly name: string;
  readonly peerUrls: readonly string[];
  readonly clientUrls: readonly string[];
  readonly isLearner: boolean;
}

export interface MemberListResponse extends Response {
  readonly members: readonly Member[];
}

export interface StatusResponse extends Response {
  readonly version: string;
  readonly dbSize: number;
  readonly leader: Int64;
  readonly raftIndex: number;
  readonly raftTerm: number;
  readonly raftAppliedIndex: number;
  readonly errors: readonly string[];
  readonly dbSizeInUse: number;
  readonly isLearner: boolean;
  readonly storageVersion?: string;
  readonly dbSizeQuota?: number;
  readonly downgradeInfo?: { readonly enabled: boolean };
}

export const AlarmAction = { get: 0, activate: 1, deactivate: 2 } as const;
export const AlarmType = { none: 0, noSpace: 1, corrupt: 2 } as const;

export interface AlarmMember {
  readonly memberId: Int64;
  readonly alarm: number;
}

export interface AlarmRequest extends AlarmMember {
  readonly action: number;
}

export interface AlarmResponse extends Response {
  readonly alarms?: readonly AlarmMember[];
}

export interface SnapshotResponse extends Response {
  /** The bytes of the database that follow this blob. The last blob is the hash, which does not count. */
  readonly remainingBytes: number;
  readonly blob: Uint8Array;
}

export interface HashResponse extends Response {
  readonly hash: number;
}

export interface HashKvResponse extends HashResponse {
  /** The revision of the last compaction, or -1. */
  readonly compactRevision: number;
  readonly hashRevision: number;
}

export interface AuthStatusResponse extends Response {
  readonly enabled: boolean;
}

export interface AuthenticateRequest {
  readonly name: string;
  readonly password: string;
}

export interface AuthenticateResponse extends Response {
  readonly token: string;
}

// ---- gRPC's health service ------------------------------------------------------------------------------------------

export const ServingStatus = { serving: 1, notServing: 2, serviceUnknown: 3 } as const;

export interface HealthCheckRequest {
  readonly service: string;
}

export interface HealthCheckResponse {
  readonly status: number;
}
