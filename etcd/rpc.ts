// The interfaces between the etcd services (KV, Watch, Lease and others) and the two protocols in wire/ that carry
// them, gRPC and the JSON gateway: a call, its caller's rights, the two sides of a stream, and each service's methods.
// "The port" is the code in wire/, which accepts the connections and calls the services.

import type { X509Certificate } from "node:crypto";

import type { ByteString } from "../kvraft/internal.js";
import type { Confirmation } from "./confirmation.js";
import type * as M from "./messages.js";

/** The identity claims that arrive with a call. */
export interface Credentials {
  /** The `token` metadata of gRPC, or the `authorization` header. */
  readonly token: string | undefined;
  /** The client's certificate, if the cluster's authority has signed it. */
  readonly certificate: X509Certificate | undefined;
  readonly address: string;
}

/**
 * The login of a user. Its rights come from the node's copy of the cluster's users, which may be stale. `confirmation`
 * tells whether that copy is *confirmed*, which means known to be current.
 */
export interface UserLogin {
  readonly confirmation: Confirmation;
  /** @throws EtcdError if the user or the credential of this login has been revoked. */
  check(): void;
  /** Like `Rights.check` for a read, but it returns the verdict and logs nothing. */
  mayRead(key: ByteString, rangeEnd: ByteString): boolean;
}

/**
 * A caller's rights. They are looked up at each check, so a change of the user applies to open streams too. The checks
 * use the users that the node has, so a service first waits until those are confirmed to be current: see
 * confirmed-calls.ts.
 */
export interface Rights {
  /** The user's name, or "" for a caller with every right. */
  readonly user: string;
  /** The login is absent for a caller with every right, which never waits for the users. */
  readonly login?: UserLogin | undefined;
  /** Checks a range in etcd's form. @throws EtcdError if the range does not lie within one permitted prefix. */
  check(right: "read" | "write", key: ByteString, rangeEnd: ByteString): void;
  /**
   * Checks two things before a caller uses a lease:
   * - The caller has `right` on all keys of the lease. Listing them needs "read", and any other use "write".
   * - The lease's owner may write the keys in `attaching`, which the caller is about to attach.
   *
   * Returns undefined if the check has passed at once, or else a promise, because it must wait for a read barrier.
   */
  checkLease(
    right: "read" | "write",
    lease: M.Int64,
    call: Call,
    attaching?: readonly ByteString[],
  ): Promise<void> | undefined;
  /** @throws EtcdError if the caller may write no key, and so may not store a lease either. */
  checkGrant(): void;
  /** Runs a command that needs the operator role, through the node's audit log and its queue of such commands. */
  operate<T>(what: string, act: () => Promise<T>): Promise<T>;
}

/** Identifies a caller once the node has confirmed its users. @throws EtcdError */
export type PendingRights = (signal: AbortSignal) => Promise<Rights>;

export function isPending(rights: Rights | PendingRights): rights is PendingRights {
  return typeof rights === "function";
}

/** The heap that a service takes for a call, beyond its request. The port gives it back when the call ends. */
export interface CallMemory {
  /**
   * Sets the size of the response. Call it before building one of more than a kilobyte. Returns a promise if it has to
   * wait for room, which rejects if the call ends first.
   */
  reserveResponse(bytes: number): Promise<void> | undefined;
  /**
   * Replaces that estimate with the size of a response that exists. Such a correction may overdraw the node's
   * budget for responses, up to twice that budget. Beyond that it returns false, and the service must fail the call.
   */
  correctResponse(bytes: number): boolean;
  /**
   * Adds `by` bytes to the memory of the requests that a stream has received and not answered. Returns false if the
   * stream should pause until it has answered them all.
   */
  changeBacklog(by: number): boolean;
}

/** The memory of a call that has not come through a port, as in a simulation or from another service. */
export const UNLIMITED_MEMORY: CallMemory = {
  reserveResponse: () => undefined,
  correctResponse: () => true,
  changeBacklog: () => true,
};

/** One call or stream of a client. */
export interface Call {
  /** The name under which the call counts against the shared limits: its user, or else its address. */
  readonly holder: string;
  readonly memory: CallMemory;
  readonly credentials: Credentials;
  /** The rights of the authenticated caller. */
  readonly rights: Rights;
  /** Whether the client has sent `hasleader: true`. */
  readonly requiresLeader: boolean;
  /** The client's deadline, on the node's clock. */
  readonly deadlineMs?: number;
  /**
   * Aborts when the client cancels, its deadline passes or its connection closes. It is created on first use, which is
   * slow.
   */
  readonly signal: AbortSignal;
}

/** The server's side of a stream. */
export interface Outbound<T> {
  /**
   * Queues a message. Returns false if the client is behind; send no more until `onDrain`. Does nothing after the end.
   */
  send(message: T): boolean;
  /** Stops or resumes the delivery of requests, as backpressure on the client. */
  pause(): void;
  resume(): void;
  /** Ends the stream after the queued messages, with an error or with status OK. */
  end(error?: Error): void;
}

/** A service's side of a stream. A method that throws ends the stream with that error. */
export interface Inbound<T> {
  onRequest(request: T): void;
  /** The client has sent its last request. The stream stays open until `Outbound.end`. */
  onRequestsEnd(): void;
  onDrain(): void;
  /** The stream is over, for whatever reason. Called exactly once. */
  onClose(): void;
}

export type Unary<Request, Response> = (request: Request, call: Call) => Promise<Response>;
export type Stream<Request, Response> = (out: Outbound<Response>, call: Call) => Inbound<Request>;

export interface KvService {
  readonly range: Unary<M.RangeRequest, M.RangeResponse>;
  readonly put: Unary<M.PutRequest, M.PutResponse>;
  readonly deleteRange: Unary<M.DeleteRangeRequest, M.DeleteRangeResponse>;
  readonly txn: Unary<M.TxnRequest, M.TxnResponse>;
  readonly compact: Unary<M.CompactionRequest, M.Response>;
}

export interface WatchService {
  readonly watch: Stream<M.WatchRequest, M.WatchResponse>;
}

export interface LeaseService {
  readonly leaseGrant: Unary<M.LeaseGrantRequest, M.LeaseResponse>;
  readonly leaseRevoke: Unary<M.LeaseRequest, M.Response>;
  readonly leaseKeepAlive: Stream<M.LeaseRequest, M.LeaseResponse>;
  readonly leaseTimeToLive: Unary<M.LeaseTimeToLiveRequest, M.LeaseTimeToLiveResponse>;
  readonly leaseLeases: Unary<object, M.LeaseLeasesResponse>;
}

export interface ConcurrencyService {
  readonly lock: Unary<M.LockRequest, M.LockResponse>;
  readonly unlock: Unary<{ readonly key: ByteString }, M.Response>;
  readonly campaign: Unary<M.CampaignRequest, M.CampaignResponse>;
  readonly proclaim: Unary<M.ProclaimRequest, M.Response>;
  readonly leader: Unary<M.LeaderRequest, M.LeaderResponse>;
  readonly observe: Stream<M.LeaderRequest, M.LeaderResponse>;
  readonly resign: Unary<M.ResignRequest, M.Response>;
}

export interface ClusterService {
  readonly memberList: Unary<object, M.MemberListResponse>;
  readonly status: Unary<object, M.StatusResponse>;
  readonly alarm: Unary<M.AlarmRequest, M.AlarmResponse>;
  readonly defragment: Unary<object, M.Response>;
  readonly moveLeader: Unary<{ readonly targetId: M.Int64 }, M.Response>;
  /**
   * Whether the node can serve a linearizable read, for `GET /health`. It needs no authentication. The checks for
   * `/livez` and `/readyz` are in `ProbeService`.
   */
  readonly health: () => Promise<boolean>;
}

export interface SnapshotService {
  readonly snapshot: Stream<object, M.SnapshotResponse>;
}

export interface HashService {
  readonly hash: Unary<object, M.HashResponse>;
  readonly hashKv: Unary<{ readonly revision: number }, M.HashKvResponse>;
}

/** The checks of a probe, by name. Each returns why it fails, or null. */
export type Checks = Readonly<Record<string, () => string | null | Promise<string | null>>>;

/** The port does not authenticate the callers of these methods, so the methods must not use `call.rights`. */
export interface ProbeService {
  readonly checks: { readonly livez: Checks; readonly readyz: Checks };
  readonly healthCheck: Unary<M.HealthCheckRequest, M.HealthCheckResponse>;
  readonly healthWatch: Stream<M.HealthCheckRequest, M.HealthCheckResponse>;
}

export interface AuthService {
  readonly authStatus: Unary<object, M.AuthStatusResponse>;
  /** The port does not authenticate the callers of this method, so the method must not use `call.rights`. */
  readonly authenticate: Unary<M.AuthenticateRequest, M.AuthenticateResponse>;
  /** Authenticates a call before its request is read. @throws EtcdError */
  readonly identify: (credentials: Credentials) => Rights | PendingRights;
}

export type Services = KvService &
  WatchService &
  LeaseService &
  ConcurrencyService &
  ClusterService &
  SnapshotService &
  HashService &
  ProbeService &
  AuthService;

/** etcd's default limit for the encoded size of a request, and the size at which a watch response is fragmented. */
export const MAX_REQUEST_BYTES = 1.5 * 2 ** 20;
