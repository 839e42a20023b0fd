import type { WatchCreateRequest, WatchEvent, WatchRequest, WatchResponse } from "../../../etcd/messages.js";
import { Replica } from "../../../etcd/replica.js";
import type { Call, Inbound, WatchService } from "../../../etcd/rpc.js";
import { Watches } from "../../../etcd/watch/index.js";
import type { WriteOp } from "../../../kvraft/commands.js";
import { KvStore, OpKind, StepKind } from "../../../kvraft/internal.js";
import type { EtcdOp, EtcdStep, Int64, NodeKVServer, StoreClient, Value } from "../../../kvraft/internal.js";
import { type Runtime } from "../../../runtime/index.js";
import { StateAccess } from "../../../service/server/state-access.js";
import { NO_LIMITS } from "../../../service/internal.js";
import { Memory } from "../../../transport/index.js";
import { callOf } from "../../harness/sim/etcd-story.js";
import { forSeeds, type Seeds } from "../../harness/sim/seeds.js";

export const putStep = (key: string, value: Value = "v", lease: Int64 = 0): EtcdStep => [
  StepKind.put,
  key,
  value,
  lease,
  0,
];
export const deleteStep = (key: string, rangeEnd = ""): EtcdStep => [StepKind.delete, key, rangeEnd, false];
export const txn = (...steps: EtcdStep[]): EtcdOp => [OpKind.etcdTxn, [], steps, []];
export const put = (key: string, value?: Value): EtcdOp => txn(putStep(key, value));
export const ALL = { key: "\0", rangeEnd: "\0" } as const;

const NO_REQUEST = { createRequest: null, cancelRequest: null, progressRequest: null };
const DEFAULTS = { key: "", rangeEnd: "", startRevision: 0, progressNotify: false, filters: [], prevKv: false };

/** The client's side of a watch stream. */
export class Client {
  readonly responses: WatchResponse[] = [];
  readonly stream: Inbound<WatchRequest>;
  /** The stream blocks after this many further responses. */
  credit = Infinity;
  isPaused = false;
  error: Error | undefined;

  constructor(service: WatchService, call: Call = callOf()) {
    const send = (response: WatchResponse): boolean => {
      if (this.credit <= 0) throw new Error("a response was sent to a blocked stream");
      this.responses.push(response);
      return --this.credit > 0;
    };
    const end = (error?: Error): void => {
      this.error = error;
      this.stream.onClose();
    };
    const pause = () => void (this.isPaused = true);
    const resume = () => void (this.isPaused = false);
    this.stream = service.watch({ send, end, pause, resume }, call);
  }

  create(request: Partial<WatchCreateRequest>): void {
    const createRequest = { ...DEFAULTS, watchId: 0, fragment: false, ...request };
    this.stream.onRequest({ ...NO_REQUEST, createRequest });
  }

  cancel(watchId: Int64): void {
    this.stream.onRequest({ ...NO_REQUEST, cancelRequest: { watchId } });
  }

  requestProgress(): void {
    this.stream.onRequest({ ...NO_REQUEST, progressRequest: {} });
  }

  drain(credit = Infinity): void {
    const wasBlocked = this.credit <= 0;
    this.credit = credit;
    if (wasBlocked) this.stream.onDrain();
  }

  /** Removes and returns the responses so far. */
  take(): WatchResponse[] {
    return this.responses.splice(0);
  }

  /**
   * Removes the responses so far, and returns them as lines like "0 @3 put a@3", which name the watch and the header's
   * revision.
   */
  lines(): string[] {
    return this.take().map((response) => {
      const { cancelReason, compactRevision, events = [], header, watchId } = response;
      const flags = (["created", "canceled", "fragment"] as const).filter((flag) => response[flag]);
      const parts = [...flags, compactRevision, cancelReason, ...events.map(lineOf)].filter(Boolean);
      return `${watchId} @${header.revision} ${parts.join(" ") || "progress"}`;
    });
  }
}

const lineOf = ({ kv, type }: WatchEvent): string => `${type === 0 ? "put" : "delete"} ${kv.key}@${kv.modRevision}`;

const chunksOf = (store: KvStore): Uint8Array[] => Array.from(store.snapshot(), (chunk) => new Uint8Array(chunk));

export interface NodeOptions {
  readonly historyBytes?: number;
  readonly memoryBytes?: number;
  readonly maxWatches?: number;
}

/**
 * The Watch service on a store without a log, to which a test applies commands directly. The store begins at revision
 * 1.
 */
export class Node {
  readonly store = new KvStore();
  /** The end of the restore in progress. */
  restoring: Promise<void> | null = null;
  readonly server = {
    store: this.store,
    access: new StateAccess(() => this.restoring),
    replica: { rsm: { onApplied: undefined as (() => void) | undefined }, state: { isServing: true } },
    lastApplied: 0,
    raft: { getState: () => ({ term: 1 }) },
  };
  readonly runtime: Runtime;
  readonly memory: Memory;
  readonly replica: Replica;
  readonly service: Watches;
  readonly #historyBytes: number;

  constructor(runtime: Runtime, { historyBytes = 64 << 20, maxWatches = 1e6, memoryBytes = 256 << 20 }: NodeOptions) {
    const server = this.server as object as NodeKVServer;
    const client = { query: () => Promise.resolve(0) } as object as StoreClient;
    this.runtime = runtime;
    this.memory = new Memory(memoryBytes);
    this.#historyBytes = historyBytes;
    this.replica = new Replica({ server, client, runtime, clusterId: () => 7, memberId: 1 });
    this.service = new Watches(this.replica, { memory: this.memory, maxWatches });
    this.apply(txn());
  }

  apply(op: WriteOp, store = this.store): void {
    store.apply(op, { rules: 2, limits: { ...NO_LIMITS, historyBytes: this.#historyBytes } });
  }

  /** Replaces the store by a snapshot in which `ops` have been applied, and which keeps `savedBytes` of history. */
  install(ops: readonly WriteOp[], savedBytes = Infinity): void {
    const leader = new KvStore(savedBytes);
    void leader.restore(chunksOf(this.store));
    for (const op of ops) this.apply(op, leader);
    void this.store.restore(chunksOf(leader));
  }

  /** Lets the service finish its work. */
  settle(ms = 1): Promise<void> {
    return this.runtime.clock.sleep(ms);
  }

  /** Opens a stream, creates watches on it, and discards the responses to that. */
  async watch(...requests: Partial<WatchCreateRequest>[]): Promise<Client> {
    const client = new Client(this.service);
    for (const request of requests) client.create(request);
    await this.settle();
    client.take();
    return client;
  }
}

/** A test on a `Node`, which also checks that closing the service releases the listener and all memory. */
export const nodeStory =
  (tell: (node: Node) => Promise<void>, options: NodeOptions = {}, seeds: Seeds = 1) =>
  (): Promise<void> =>
    forSeeds(seeds, async (runtime) => {
      const node = new Node(runtime, options);
      await tell(node);
      node.service.close();
      if (node.memory.bytes !== 0) throw new Error(`${node.memory.bytes} bytes are still charged`);
      if (node.store.hooks.listener !== undefined) throw new Error("the store still has a listener");
    });
