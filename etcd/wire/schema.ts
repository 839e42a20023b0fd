// The schema of etcd's messages, which drives both the protobuf and the JSON codec.
//
// A field is `name:type`, with etcd's spelling; a bare name is an int64. Fields are numbered from 1 unless `=n` says
// otherwise. A trailing `*` marks a repeated field, and `?` a member of the message's oneof. The scalar types say how a
// field appears in ../messages.ts: `key` is a `ByteString`, `value` a `Value`, and `id` (int64) and `uid` (uint64) are
// integers that keep all their 64 bits.

const ENUMS: Record<string, string> = {
  SortOrder: "NONE ASCEND DESCEND",
  SortTarget: "KEY VERSION CREATE MOD VALUE",
  CompareResult: "EQUAL GREATER LESS NOT_EQUAL",
  CompareTarget: "VERSION CREATE MOD VALUE LEASE",
  EventType: "PUT DELETE",
  FilterType: "NOPUT NODELETE",
  AlarmAction: "GET ACTIVATE DEACTIVATE",
  AlarmType: "NONE NOSPACE CORRUPT",
  ServingStatus: "UNKNOWN SERVING NOT_SERVING SERVICE_UNKNOWN",
};

const MESSAGES = {
  Empty: "",
  Header: "cluster_id:uid member_id:uid revision raft_term",
  Response: "header:Header",
  KeyValue: "key:key create_revision mod_revision version value:value lease:id",

  RangeRequest: `key:key range_end:key limit revision sort_order:SortOrder sort_target:SortTarget serializable:bool
    keys_only:bool count_only:bool min_mod_revision max_mod_revision min_create_revision max_create_revision`,
  RangeResponse: "header:Header kvs:KeyValue* more:bool count",
  PutRequest: "key:key value:value lease:id prev_kv:bool ignore_value:bool ignore_lease:bool",
  PutResponse: "header:Header prev_kv:KeyValue",
  DeleteRangeRequest: "key:key range_end:key prev_kv:bool",
  DeleteRangeResponse: "header:Header deleted prev_kvs:KeyValue*",
  Compare: `result:CompareResult target:CompareTarget key:key
    version? create_revision? mod_revision? value:value? lease:id? range_end:key=64`,
  RequestOp: `request_range:RangeRequest? request_put:PutRequest? request_delete_range:DeleteRangeRequest?
    request_txn:TxnRequest?`,
  ResponseOp: `response_range:RangeResponse? response_put:PutResponse? response_delete_range:DeleteRangeResponse?
    response_txn:TxnResponse?`,
  TxnRequest: "compare:Compare* success:RequestOp* failure:RequestOp*",
  TxnResponse: "header:Header succeeded:bool responses:ResponseOp*",
  CompactionRequest: "revision physical:bool",

  WatchRequest: "create_request:WatchCreateRequest? cancel_request:WatchCancelRequest? progress_request:Empty?",
  WatchCreateRequest: `key:key range_end:key start_revision progress_notify:bool filters:FilterType* prev_kv:bool
    watch_id:id fragment:bool`,
  WatchCancelRequest: "watch_id:id",
  WatchEvent: "type:EventType kv:KeyValue prev_kv:KeyValue",
  WatchResponse: `header:Header watch_id:id created:bool canceled:bool compact_revision cancel_reason:string
    fragment:bool events:WatchEvent*=11`,

  LeaseRequest: "ID:id",
  LeaseGrantRequest: "TTL ID:id",
  LeaseResponse: "header:Header ID:id TTL",
  LeaseTimeToLiveRequest: "ID:id keys:bool",
  LeaseTimeToLiveResponse: "header:Header ID:id TTL grantedTTL keys:key*",
  LeaseLeasesResponse: "header:Header leases:LeaseRequest*",
  StoredLease: "ID:id TTL RemainingTTL",

  LockRequest: "name:key lease:id",
  LockResponse: "header:Header key:key",
  UnlockRequest: "key:key",
  LeaderKey: "name:key key:key rev lease:id",
  CampaignRequest: "name:key lease:id value:value",
  CampaignResponse: "header:Header leader:LeaderKey",
  ProclaimRequest: "leader:LeaderKey value:value",
  ResignRequest: "leader:LeaderKey",
  LeaderRequest: "name:key",
  LeaderResponse: "header:Header kv:KeyValue",

  Member: "ID:uid name:string peerURLs:string* clientURLs:string* isLearner:bool",
  MemberListResponse: "header:Header members:Member*",
  DowngradeInfo: "enabled:bool targetVersion:string",
  StatusResponse: `header:Header version:string dbSize leader:uid raftIndex raftTerm raftAppliedIndex errors:string*
    dbSizeInUse isLearner:bool storageVersion:string dbSizeQuota downgradeInfo:DowngradeInfo`,
  AlarmRequest: "action:AlarmAction memberID:uid alarm:AlarmType",
  AlarmMember: "memberID:uid alarm:AlarmType",
  AlarmResponse: "header:Header alarms:AlarmMember*",
  SnapshotResponse: "header:Header remaining_bytes blob:value",
  MoveLeaderRequest: "targetID:uid",
  HashResponse: "header:Header hash:uint32",
  HashKvRequest: "revision",
  HashKvResponse: "header:Header hash:uint32 compact_revision hash_revision",
  AuthStatusResponse: "header:Header enabled:bool",
  AuthenticateRequest: "name:string password:string",
  AuthenticateResponse: "header:Header token:string",

  HealthCheckRequest: "service:string",
  HealthCheckResponse: "status:ServingStatus",
};

/** The kinds before `key` are varints in protobuf, and the others are length-delimited. */
export const Kind = {
  int: 0,
  id: 1,
  uid: 2,
  bool: 3,
  enum: 4,
  uint32: 5,
  key: 6,
  value: 7,
  string: 8,
  message: 9,
} as const;
export type Kind = (typeof Kind)[keyof typeof Kind];

export type TypeName = keyof typeof MESSAGES;
export type Message = Record<string, unknown>;

export interface Field {
  /** The name in JSON. */
  readonly name: string;
  /** The name in ../messages.ts. */
  readonly property: string;
  readonly number: number;
  /** The field's number and wire type, as protobuf writes them. */
  readonly tag: number;
  readonly kind: Kind;
  readonly isRepeated: boolean;
  readonly isOneof: boolean;
  /** The type of a message field. */
  readonly type: Type | undefined;
  /** The names of an enum's values. */
  readonly names: readonly string[];
}

export interface Type {
  readonly name: string;
  readonly fields: Field[];
  readonly byNumber: (Field | undefined)[];
  /** The fields by their name and by its camelCase form. */
  readonly byName: Map<string, Field>;
  /** A message in which every field has its default. */
  readonly defaults: Message;
  /** Whether the message can contain a repeated field, at any depth. Only such a message is encoded in slices. */
  hasLists: boolean;
}

/** The parts of a field. "events:WatchEvent*=11" has a name, a type, the mark "*" and a number. */
const FIELD_SYNTAX = /^(?<name>\w+)(?::(?<typeName>\w+))?(?<mark>[*?])?(?:=(?<explicitNumber>\d+))?$/;

/** The default of every repeated field. */
export const NO_ITEMS: readonly unknown[] = Object.freeze([]);

export const TYPES: Record<TypeName, Type> = typesOf(MESSAGES);

/** Compiles the schema of messages that refer only to each other. */
export function typesOf<Name extends string>(messages: Readonly<Record<Name, string>>): Record<Name, Type> {
  const types: Record<string, Type> = {};
  for (const name of Object.keys(messages)) {
    types[name] = { name, fields: [], byNumber: [], byName: new Map(), defaults: {}, hasLists: false };
  }
  for (const type of Object.values(types)) {
    for (const text of messages[type.name as Name].match(/\S+/g) ?? []) addField(type, text, types);
  }
  for (const type of Object.values(types)) type.hasLists = hasLists(type);
  return types;
}

/** Parses one field of the schema, and adds it to its message. */
function addField(owner: Type, text: string, types: Readonly<Record<string, Type>>): void {
  const { name = "", typeName = "int", mark, explicitNumber } = FIELD_SYNTAX.exec(text)?.groups ?? {};
  const type = types[typeName];
  const names = ENUMS[typeName]?.split(" ") ?? [];
  const kind = type === undefined ? scalarKindOf(typeName) : Kind.message;
  const number = explicitNumber === undefined ? owner.fields.length + 1 : Number(explicitNumber);

  const camelCase = name.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase());
  // Acronyms lose their capitals: "TTL" becomes "ttl", and "memberID" becomes "memberId".
  const property = camelCase.replace(/^[A-Z]+|(?<=[A-Z])[A-Z]+/g, (letters) => letters.toLowerCase());

  // The low three bits are the wire type: 0 for a varint, and 2 for a length-delimited field.
  const tag = number * 8 + (kind < Kind.key ? 0 : 2);
  const field = { name, property, number, tag, kind, isRepeated: mark === "*", isOneof: mark === "?", type, names };
  owner.fields.push(field);
  owner.byNumber[number] = field;
  owner.byName.set(name, field).set(camelCase, field);
  owner.defaults[property] = defaultOf(field);
}

function scalarKindOf(typeName: string): Kind {
  return typeName in ENUMS ? Kind.enum : Kind[typeName as keyof typeof Kind];
}

function defaultOf({ isRepeated, kind }: Field): unknown {
  if (isRepeated) return NO_ITEMS;
  if (kind === Kind.message) return null;
  if (kind === Kind.bool) return false;
  if (kind === Kind.key || kind === Kind.value || kind === Kind.string) return "";
  return 0;
}

/** The recursion ends, because every cycle in the schema passes through a repeated field. */
function hasLists({ fields }: Type): boolean {
  return fields.some(({ isRepeated, type }) => isRepeated || (type !== undefined && hasLists(type)));
}

/** Whether a singular field has its default, which neither protobuf nor JSON sends. */
export function isDefault(value: unknown): boolean {
  return !value || (value instanceof Uint8Array && value.length === 0);
}
