// The table of the etcd methods that kvraft serves, by their gRPC and JSON paths, and the errors for all others.

import { EtcdError, Status } from "../errors.js";
import type { Services } from "../rpc.js";
import { TYPES, type Type, type TypeName } from "./schema.js";

export type MethodName = Exclude<keyof Services, "health" | "checks" | "identify">;

export interface Method {
  readonly name: MethodName;
  readonly grpcPath: string;
  /** The paths below /v3/. All but the first are deprecated in etcd. gRPC's health service has none. */
  readonly jsonPaths: readonly string[];
  readonly request: Type;
  readonly response: Type;
  readonly isStream: boolean;
  /** Whether a unary call may wait for other clients, without a timeout. */
  readonly waitsForOthers: boolean;
  /** Whether the method is served without authentication, under the tighter limits of a login. */
  readonly isPublic: boolean;
  /** How many copies of a request's bytes its service holds. */
  readonly copies: number;
}

type Row = readonly [grpc: string, json: string, request: TypeName, response: TypeName, kind?: "stream" | "waits"];

const ROWS: Record<MethodName, Row> = {
  range: ["KV/Range", "kv/range", "RangeRequest", "RangeResponse"],
  put: ["KV/Put", "kv/put", "PutRequest", "PutResponse"],
  deleteRange: ["KV/DeleteRange", "kv/deleterange", "DeleteRangeRequest", "DeleteRangeResponse"],
  txn: ["KV/Txn", "kv/txn", "TxnRequest", "TxnResponse"],
  compact: ["KV/Compact", "kv/compaction", "CompactionRequest", "Response"],
  watch: ["Watch/Watch", "watch", "WatchRequest", "WatchResponse", "stream"],
  leaseGrant: ["Lease/LeaseGrant", "lease/grant", "LeaseGrantRequest", "LeaseResponse"],
  leaseRevoke: ["Lease/LeaseRevoke", "lease/revoke kv/lease/revoke", "LeaseRequest", "Response"],
  leaseKeepAlive: ["Lease/LeaseKeepAlive", "lease/keepalive", "LeaseRequest", "LeaseResponse", "stream"],
  leaseTimeToLive: [
    "Lease/LeaseTimeToLive",
    "lease/timetolive kv/lease/timetolive",
    "LeaseTimeToLiveRequest",
    "LeaseTimeToLiveResponse",
  ],
  leaseLeases: ["Lease/LeaseLeases", "lease/leases kv/lease/leases", "Empty", "LeaseLeasesResponse"],
  lock: ["v3lockpb.Lock/Lock", "lock/lock", "LockRequest", "LockResponse", "waits"],
  unlock: ["v3lockpb.Lock/Unlock", "lock/unlock", "UnlockRequest", "Response"],
  campaign: ["v3electionpb.Election/Campaign", "election/campaign", "CampaignRequest", "CampaignResponse", "waits"],
  proclaim: ["v3electionpb.Election/Proclaim", "election/proclaim", "ProclaimRequest", "Response"],
  leader: ["v3electionpb.Election/Leader", "election/leader", "LeaderRequest", "LeaderResponse"],
  observe: ["v3electionpb.Election/Observe", "election/observe", "LeaderRequest", "LeaderResponse", "stream"],
  resign: ["v3electionpb.Election/Resign", "election/resign", "ResignRequest", "Response"],
  memberList: ["Cluster/MemberList", "cluster/member/list", "Empty", "MemberListResponse"],
  status: ["Maintenance/Status", "maintenance/status", "Empty", "StatusResponse"],
  alarm: ["Maintenance/Alarm", "maintenance/alarm", "AlarmRequest", "AlarmResponse"],
  defragment: ["Maintenance/Defragment", "maintenance/defragment", "Empty", "Response"],
  snapshot: ["Maintenance/Snapshot", "maintenance/snapshot", "Empty", "SnapshotResponse", "stream"],
  moveLeader: ["Maintenance/MoveLeader", "maintenance/transfer-leadership", "MoveLeaderRequest", "Response"],
  hash: ["Maintenance/Hash", "maintenance/hash", "Empty", "HashResponse"],
  hashKv: ["Maintenance/HashKV", "maintenance/hashkv", "HashKvRequest", "HashKvResponse"],
  authStatus: ["Auth/AuthStatus", "auth/status", "Empty", "AuthStatusResponse"],
  authenticate: ["Auth/Authenticate", "auth/authenticate", "AuthenticateRequest", "AuthenticateResponse"],
  healthCheck: ["grpc.health.v1.Health/Check", "", "HealthCheckRequest", "HealthCheckResponse"],
  healthWatch: ["grpc.health.v1.Health/Watch", "", "HealthCheckRequest", "HealthCheckResponse", "stream"],
};

/**
 * These methods hold three copies of the name in their request: the name itself, and both ends of the key range of its
 * wait queue.
 */
const QUEUE_METHODS: ReadonlySet<MethodName> = new Set(["lock", "campaign", "observe"]);
const PUBLIC_METHODS: ReadonlySet<MethodName> = new Set(["authenticate", "healthCheck", "healthWatch"]);

export const METHODS = {} as Record<MethodName, Method>;
export const BY_GRPC_PATH = new Map<string, Method>();
export const BY_JSON_PATH = new Map<string, Method>();

for (const name of Object.keys(ROWS) as MethodName[]) {
  const [grpc, json, request, response, kind] = ROWS[name];
  const grpcPath = grpc.includes(".") ? `/${grpc}` : `/etcdserverpb.${grpc}`;
  const jsonPaths = json === "" ? [] : json.split(" ");
  const kinds = {
    isStream: kind === "stream",
    waitsForOthers: kind === "waits",
    isPublic: PUBLIC_METHODS.has(name),
    copies: QUEUE_METHODS.has(name) ? 3 : 1,
  };
  const method = { name, grpcPath, jsonPaths, request: TYPES[request], response: TYPES[response], ...kinds };
  METHODS[name] = method;
  BY_GRPC_PATH.set(grpcPath, method);
  for (const path of jsonPaths) BY_JSON_PATH.set(`/v3/${path}`, method).set(`/v3beta/${path}`, method);
}

/**
 * The advice for the methods of etcd that kvraft does not serve. The first pattern that matches the gRPC or JSON path
 * applies.
 */
const ALTERNATIVES: readonly (readonly [RegExp, string])[] = [
  [/member\/?add$/i, "use `kvraft member add ID=HOST:PORT`"],
  [/member\/?remove$/i, "use `kvraft member remove ID`"],
  [/member\/?update$/i, "use `kvraft member replace ID ID=HOST:PORT`"],
  [/member\/?promote$/i, "use `kvraft member add ID=HOST:PORT` without --learner"],
  [/downgrade$/i, "`kvraft status` shows the versions of the nodes and of the cluster"],
  [/auth\/(auth)?(enable|disable)$/i, "authentication is on if the cluster has a secret; see `kvraft user add --help`"],
  [/auth\/(user|role)\/?(get|list)$/i, "use `kvraft user list`"],
  [/auth\/user\/?delete$/i, "use `kvraft user remove NAME`"],
  [
    /auth\/(user|role)/i,
    "use `kvraft user add NAME --read PREFIXES --write PREFIXES`, which sets a user's secret, role and prefixes; --grant keeps the rights that it has",
  ],
];

/** Returns the error for a method that is not in `METHODS`. */
export function unimplemented(fullPath: string): EtcdError {
  const path = fullPath.slice(0, 100);
  const [, advice = "`kvraft --help` lists kvraft's commands"] =
    ALTERNATIVES.find(([pattern]) => pattern.test(path)) ?? [];
  return new EtcdError(Status.unimplemented, `kvraft: ${path} is not implemented; ${advice}`);
}
