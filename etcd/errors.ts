// The errors that the etcd port sends to its clients: gRPC's status codes, etcd's own messages, and the conversion of
// the store's failures to them.

import { KvraftError } from "../runtime/index.js";
import { Failure } from "../kvraft/internal.js";

/** gRPC's status codes. */
export const Status = {
  ok: 0,
  cancelled: 1,
  unknown: 2,
  invalidArgument: 3,
  deadlineExceeded: 4,
  notFound: 5,
  permissionDenied: 7,
  resourceExhausted: 8,
  failedPrecondition: 9,
  outOfRange: 11,
  unimplemented: 12,
  internal: 13,
  unavailable: 14,
  unauthenticated: 16,
} as const;

/** An error that is sent to an etcd client, with this gRPC status and message. Code `ETCD`. */
export class EtcdError extends KvraftError {
  static override kvraftName = "EtcdError";
  readonly status: number;

  constructor(status: number, message: string) {
    super("ETCD", message);
    this.status = status;
  }
}

/** etcd's clients recognize its errors by their status and exact text. */
const ERRORS = {
  emptyKey: [Status.invalidArgument, "key is not provided"],
  keyNotFound: [Status.invalidArgument, "key not found"],
  valueProvided: [Status.invalidArgument, "value is provided"],
  leaseProvided: [Status.invalidArgument, "lease is provided"],
  tooManyOps: [Status.invalidArgument, "too many operations in txn request"],
  duplicateKey: [Status.invalidArgument, "duplicate key given in txn request"],
  invalidSortOption: [Status.invalidArgument, "invalid sort option"],
  requestTooLarge: [Status.invalidArgument, "request is too large"],
  leaseNotFound: [Status.notFound, "requested lease not found"],
  noSpace: [Status.resourceExhausted, "mvcc: database space exceeded"],
  tooManyRequests: [Status.resourceExhausted, "too many requests"],
  leaseExists: [Status.failedPrecondition, "lease already exists"],
  compacted: [Status.outOfRange, "mvcc: required revision has been compacted"],
  futureRevision: [Status.outOfRange, "mvcc: required revision is a future revision"],
  leaseTtlTooLarge: [Status.outOfRange, "too large lease TTL"],
  noLeader: [Status.unavailable, "no leader"],
  notLeader: [Status.failedPrecondition, "not leader"],
  badLeaderTransferee: [Status.failedPrecondition, "bad leader transferee"],
  timeout: [Status.unavailable, "request timed out"],
  stopped: [Status.unavailable, "server stopped"],
  authNotEnabled: [Status.failedPrecondition, "authentication is not enabled"],
  authFailed: [Status.invalidArgument, "authentication failed, invalid user ID or password"],
  userEmpty: [Status.invalidArgument, "user name is empty"],
  invalidAuthToken: [Status.unauthenticated, "invalid auth token"],
  permissionDenied: [Status.permissionDenied, "permission denied"],
} as const;

/** Returns one of etcd's own errors. */
export function etcdError(name: keyof typeof ERRORS): EtcdError {
  const [status, text] = ERRORS[name];
  return new EtcdError(status, `etcdserver: ${text}`);
}

/** Returns gRPC's error for a call that its client has cancelled. */
export const cancelledError = (): EtcdError => new EtcdError(Status.cancelled, "context canceled");
/** Returns gRPC's error for a call whose deadline has passed. */
export const deadlineError = (): EtcdError => new EtcdError(Status.deadlineExceeded, "context deadline exceeded");

export const SHARDED_REASON =
  "this store is sharded, and etcd's API needs one sequence of revisions for all keys, while each shard has its own; " +
  "use kvraft's client, or a store that is not sharded";

/** Returns the error of every call to a group of a sharded store. etcd's clients do not retry its status. */
export function shardedError(): EtcdError {
  return new EtcdError(Status.failedPrecondition, `kvraft: ${SHARDED_REASON}`);
}

const FAILURES = {
  [Failure.keyNotFound]: "keyNotFound",
  [Failure.leaseNotFound]: "leaseNotFound",
  [Failure.leaseExists]: "leaseExists",
  [Failure.compacted]: "compacted",
  [Failure.futureRevision]: "futureRevision",
  [Failure.noSpace]: "noSpace",
  [Failure.valueTooLarge]: "requestTooLarge",
} as const;

/** Returns the error for a command or read that the store has refused. */
export function errorOfFailure(failure: Failure): EtcdError {
  if (failure !== Failure.readsTooMuch) return etcdError(FAILURES[failure]);
  const advice = "read large ranges outside of a write, or delete them in parts or without prev_kv";
  return new EtcdError(Status.resourceExhausted, `kvraft: this write reads too many keys or bytes; ${advice}`);
}

/** Whether an error is the one of etcd's own errors that has this name. */
export function isEtcdError(error: unknown, name: keyof typeof ERRORS): boolean {
  return error instanceof EtcdError && error.message === etcdError(name).message;
}
