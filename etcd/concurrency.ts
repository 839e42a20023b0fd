// etcd's Lock and Election services, with the protocol of its Go package `concurrency`.
//
// A contender puts the key `NAME/LEASE`, with the lease id in hex. The key with the lowest creation revision under
// `NAME/` holds the lock, and every other contender waits until its predecessor is deleted. The locks of the Clerk
// (kvraft's own client) are queues under `locks/` in the same order, so Clerks and etcd's clients exclude each other.
// Unlike the Clerk, etcd counts every key under the prefix as a contender, including those of nested locks.
//
// These calls can last long, and a user's rights may change meanwhile. So before a call reads again, it waits until the
// node knows that its copy of the users is current (`untilConfirmed`).

import { onAbort } from "../runtime/index.js";
import { CompareResult, CompareTarget, OpKind, SortOrder, SortTarget, StepKind } from "../kvraft/internal.js";
import type { ByteString, EtcdCompare, Int64 } from "../kvraft/internal.js";
import { untilConfirmed } from "./confirmed-calls.js";
import { cancelledError, etcdError, EtcdError, Status, isEtcdError } from "./errors.js";
import { kvService } from "./kv.js";
import { leaseService } from "./leases.js";
import { EventType, FilterType } from "./messages.js";
import { LOCAL_RANGE } from "./kv-requests.js";
import type * as M from "./messages.js";
import type { Replica } from "./replica.js";
import { UNLIMITED_MEMORY } from "./rpc.js";
import type { Call, ConcurrencyService, Inbound, KvService, LeaseService, Outbound, WatchService } from "./rpc.js";

/** A call without a lease gets one with this TTL in seconds, which nothing renews. */
const DEFAULT_TTL = 60;
/** The maximum number of attempts to remove a cancelled contender's key. Each waits up to 7 s for a leader. */
const CLEANUP_ATTEMPTS = 10;

// Templates of requests, into which each use spreads its own fields.

/** The fields that a delete and a watch have in common. */
const KEY_DEFAULTS = { key: "", rangeEnd: "", prevKv: false } as const;
/** Reads the one key of a range that was created first. */
const OLDEST_KEY: M.RangeRequest = {
  ...LOCAL_RANGE,
  limit: 1,
  sortOrder: SortOrder.ascend,
  sortTarget: SortTarget.created,
};
/** Reads the one key of a range that was created last. */
const NEWEST_KEY: M.RangeRequest = { ...OLDEST_KEY, sortOrder: SortOrder.descend };
const PUT: M.PutRequest = { key: "", value: "", lease: 0, prevKv: false, ignoreValue: false, ignoreLease: false };
const NO_OP: M.RequestOp = { requestRange: null, requestPut: null, requestDeleteRange: null, requestTxn: null };
const WATCH = {
  ...KEY_DEFAULTS,
  startRevision: 0,
  progressNotify: false,
  filters: [],
  watchId: 0,
  fragment: false,
} as const;

type Span = { readonly key: ByteString; readonly rangeEnd: ByteString };

/** Returns the range of all keys under `name/`. The character after "/" is "0". */
const queueOf = (name: ByteString): Span => ({ key: `${name}/`, rangeEnd: `${name}0` });
/** etcd sends the errors of these services with the status "unknown". */
const failure = (message: string): EtcdError => new EtcdError(Status.unknown, message);

/** A contender that has reached the head of its queue. */
interface Holder {
  readonly key: ByteString;
  readonly lease: Int64;
  readonly created: number;
  /** The headers of the write that joined the queue, and of the read that found no predecessor. */
  readonly joined: M.ResponseHeader;
  readonly acquired: M.ResponseHeader;
}

export function concurrencyService(replica: Replica, watchService: WatchService): ConcurrencyService {
  const kv = kvService(replica);
  const queues = new Queues(replica, kv, leaseService(replica), watchService);
  /** Runs a step if the leader's key is still the one that its campaign created. */
  const ifLeader = ({ key, rev }: M.LeaderKey, op: Partial<M.RequestOp>, call: Call): Promise<M.TxnResponse> => {
    const operands = { version: 0, createRevision: rev, modRevision: 0, value: "", lease: 0 };
    const compare = { key, rangeEnd: "", target: CompareTarget.created, result: CompareResult.equal, ...operands };
    return kv.txn({ compare: [compare], success: [{ ...NO_OP, ...op }], failure: [] }, call);
  };
  return {
    async lock(request, call) {
      const { key, acquired } = await queues.acquire("mutex", { ...request, value: "" }, call);
      return { header: acquired, key };
    },

    unlock: async ({ key }, call) => ({ header: (await kv.deleteRange({ ...KEY_DEFAULTS, key }, call)).header }),

    async campaign(request, call) {
      const { key, lease, created, joined } = await queues.acquire("election", request, call);
      return { header: joined, leader: { name: request.name, key, rev: created, lease } };
    },

    async proclaim(request, call) {
      const leader = leaderOf(request);
      call.rights.check("write", leader.key, "");
      const requestPut = { ...PUT, key: leader.key, value: request.value, lease: await queues.leaseFor(leader, call) };
      const { header, succeeded } = await ifLeader(leader, { requestPut }, call);
      if (succeeded !== true) throw failure("election: not leader");
      return { header };
    },

    async resign(request, call) {
      const leader = leaderOf(request);
      const requestDeleteRange = { ...KEY_DEFAULTS, key: leader.key };
      const { header } = await ifLeader(leader, { requestDeleteRange }, call);
      return { header };
    },

    async leader({ name }, call) {
      const { header, kvs } = await kv.range({ ...OLDEST_KEY, ...queueOf(name), serializable: false }, call);
      const [leader] = kvs ?? [];
      if (leader === undefined) throw failure("election: no leader");
      return { header, kv: leader };
    },

    observe: (out, call) => observer(queues, out, call),
  };
}

function leaderOf({ leader }: M.ResignRequest): M.LeaderKey {
  if (leader === null) throw failure('"leader" field must be provided');
  return leader;
}

/**
 * Whether two versions of a key are the same. The revision alone does not decide that, because a diverged replica may
 * have served another value under it.
 */
function isSameWrite(kv: M.KeyValue, other: M.KeyValue | undefined): boolean {
  const bytesOf = ({ value = "" }: M.KeyValue): Buffer => Buffer.from(value);
  return other !== undefined && kv.modRevision === other.modRevision && bytesOf(kv).equals(bytesOf(other));
}

/**
 * Returns a range that holds only the leader's key, for an observer's watch. If this replica turns out to differ from
 * the others, that watch must be cancelled, because it may have reported a wrong leader. The Watch service then cancels
 * every watch of a range, but would spare a watch of the single key, taking it for a lock waiter's.
 */
function rangeOfLeader(key: ByteString): Span {
  return { key, rangeEnd: `${key}\0` };
}

/** Serves an Observe stream, which sends each new leader of the election that its first request names. */
function observer(queues: Queues, out: Outbound<M.LeaderResponse>, call: Call): Inbound<M.LeaderRequest> {
  const stop = new AbortController();
  let hasBegun = false;
  /** Resumes `observe` while it waits for a slow client. */
  let resume = (): void => {};
  const observe = async (name: ByteString): Promise<void> => {
    for await (const response of queues.leaders(name, call, stop.signal)) {
      await untilConfirmed(call, Infinity);
      if (stop.signal.aborted) return;
      call.rights.check("read", response.kv.key, "");
      const isKeepingUp = out.send(response);
      if (!isKeepingUp && !stop.signal.aborted) await new Promise<void>((resolve) => (resume = resolve));
    }
  };
  return {
    onRequest({ name }) {
      if (!hasBegun) observe(name).catch((error: Error) => out.end(error));
      hasBegun = true;
    },
    onRequestsEnd: () => {
      if (!hasBegun) out.end();
    },
    onDrain: () => resume(),
    onClose() {
      stop.abort();
      resume();
    },
  };
}

/** The wait queues of locks and elections. They use the other services, which check the caller's rights. */
class Queues {
  readonly #replica: Replica;
  readonly #kv: KvService;
  readonly #leases: LeaseService;
  readonly #watches: WatchService;

  constructor(replica: Replica, kv: KvService, leases: LeaseService, watches: WatchService) {
    this.#replica = replica;
    this.#kv = kv;
    this.#leases = leases;
    this.#watches = watches;
  }

  async leaseFor({ lease }: { readonly lease: Int64 }, call: Call): Promise<Int64> {
    return lease || (await this.#leases.leaseGrant({ id: 0, ttl: DEFAULT_TTL }, call)).id;
  }

  /**
   * Joins a queue and waits until all earlier keys are gone. A second call with the same lease keeps the first one's
   * position.
   */
  async acquire(kind: "mutex" | "election", request: M.CampaignRequest, call: Call): Promise<Holder> {
    const queue = queueOf(request.name);
    for (const right of ["read", "write"] as const) call.rights.check(right, queue.key, queue.rangeEnd);

    const lease = await this.leaseFor(request, call);
    const key = `${queue.key}${lease.toString(16)}`;
    const value = request.value;
    // Unlike etcd, a second call writes the key again. The cleanup of a cancelled first call then leaves the key alone,
    // and so cannot delete a lock that the second call has acquired.
    const { header: joined, prevKv } = await this.#kv.put({ ...PUT, key, value, lease, prevKv: true }, call);
    const written = joined.revision as number;
    const created = prevKv?.createRevision ?? written;

    // If this call fails, it leaves the queue by removing its key. But an earlier call with the same lease may hold the
    // lock through that key. So the key is removed only if it is new, or has been seen waiting behind a predecessor.
    let mayRemove = prevKv === undefined;
    try {
      for (;;) {
        const [acquired, own, predecessor] = await this.#position(queue, key, created, call);
        if (own?.createRevision !== created) throw failure(`${kind}: session is expired`);
        mayRemove ||= predecessor !== undefined;
        if (call.signal.aborted) throw cancelledError();
        if (predecessor === undefined) return { key, lease, created, joined, acquired };

        // Wait until the predecessor's key or the contender's own is deleted, and then look again.
        const deletes = [predecessor.key, key].map((each) => ({ key: each, filters: [FilterType.noPut] }));
        await this.#nextEvents(deletes, acquired.revision as number, call, call.signal);
      }
    } catch (error) {
      if (mayRemove) void this.#remove(key, written);
      throw error;
    }
  }

  /**
   * Reads a contender's key and its predecessor at one revision. A serializable read is enough: it includes the
   * contender's own write, and no key can appear ahead of that later. A waiter therefore outlasts any time without a
   * leader.
   */
  async #position(
    queue: Span,
    key: ByteString,
    created: number,
    call: Call,
  ): Promise<[header: M.ResponseHeader, own: M.KeyValue | undefined, predecessor: M.KeyValue | undefined]> {
    // The predecessor is the newest key that was created before `created`. A maximum of 0 would mean "no limit", so for
    // a key of revision 1 the maximum is -1, which matches no key.
    const maxCreateRevision = created > 1 ? created - 1 : -1;
    const ranges = [
      { ...OLDEST_KEY, key, keysOnly: true },
      { ...NEWEST_KEY, ...queue, maxCreateRevision, keysOnly: true },
    ];
    const success = ranges.map((requestRange) => ({ ...NO_OP, requestRange }));

    await untilConfirmed(call, Infinity);
    const { header, responses = [] } = await this.#kv.txn({ compare: [], success, failure: [] }, call);
    const [own, predecessor] = responses.map(({ responseRange }) => responseRange?.kvs?.at(0));
    return [header, own, predecessor];
  }

  /** Deletes a key unless it has been written since `revision`. If that fails, the key expires with its lease. */
  async #remove(key: ByteString, revision: number): Promise<void> {
    const isUnchanged: EtcdCompare = [key, "", CompareTarget.modified, CompareResult.equal, revision];
    for (let attempt = 0; attempt < CLEANUP_ATTEMPTS; attempt++) {
      try {
        await this.#replica.write([OpKind.etcdTxn, [isUnchanged], [[StepKind.delete, key, "", false]], []]);
        return;
      } catch (error) {
        if (!isEtcdError(error, "timeout")) return;
      }
    }
  }

  /**
   * Yields the leader of an election, and then each new value or leader. It skips leaders that are gone again before it
   * has read them.
   */
  async *leaders(name: ByteString, call: Call, signal: AbortSignal): AsyncGenerator<M.LeaderResponse> {
    const queue = queueOf(name);
    let last: M.KeyValue | undefined;
    let isReread = false;
    for (;;) {
      // Read the head of the queue. Only the first read is linearizable.
      if (isReread) await untilConfirmed(call, Infinity);
      const { header, kvs } = await this.#kv.range({ ...OLDEST_KEY, ...queue, serializable: isReread }, call);
      let [leader] = kvs ?? [];
      if (leader !== undefined && !isSameWrite(leader, last)) yield { header, kv: leader };

      // Follow the leader's key, or the first key to appear, until it is deleted or the watch has been compacted.
      let revision = header.revision as number;
      let isDeleted = false;
      while (!isDeleted) {
        const watched = leader === undefined ? queue : rangeOfLeader(leader.key);
        const events = await this.#nextEvents([watched], revision, call, signal);
        if (events.length === 0) break;

        for (const { type, kv } of events) {
          revision = kv.modRevision as number;
          if (leader !== undefined && kv.key !== leader.key) continue;
          isDeleted = type !== EventType.put;
          if (isDeleted) break;
          leader = kv;
          yield { header: this.#replica.header(revision), kv };
        }
      }
      last = leader;
      isReread = true;
    }
  }

  /** Returns the first events after `revision` of any of these watches, or none if that revision has been compacted. */
  async #nextEvents(
    watches: readonly Partial<M.WatchCreateRequest>[],
    revision: number,
    call: Call,
    signal: AbortSignal,
  ): Promise<readonly M.WatchEvent[]> {
    if (signal.aborted) throw cancelledError();
    let stream: Inbound<M.WatchRequest> | undefined;
    let removeListener = (): void => {};
    try {
      return await new Promise((resolve, reject) => {
        const send = ({ canceled, cancelReason, compactRevision = 0, events = [] }: M.WatchResponse): boolean => {
          if (events.length > 0) {
            resolve(events);
          } else if (compactRevision > 0) {
            // The watch was compacted, so the caller will read again. Wait until the state is readable, because that
            // read would time out while a diverged replica is being rebuilt.
            this.#replica.server.access.whenReadable(() => resolve([]));
          } else if (canceled === true) {
            reject(failure(cancelReason || "lost watcher waiting for delete"));
          }
          // False is backpressure (`Outbound.send`): after the first events, the stream need send nothing more.
          return events.length === 0;
        };
        const end = (error?: Error): void => reject(error ?? etcdError("stopped"));
        removeListener = onAbort(signal, () => reject(cancelledError()));

        // Open a watch stream inside this process. Its watches hold little besides keys that contain the lock's
        // name. The port has reserved that memory with the client's request (`copies` in wire/methods.ts).
        const { holder, credentials, rights, requiresLeader } = call;
        const inner = { holder, credentials, rights, requiresLeader, signal, memory: UNLIMITED_MEMORY };
        stream = this.#watches.watch({ send, end, pause: () => {}, resume: () => {} }, inner);
        for (const watch of watches) {
          const createRequest = { ...WATCH, ...watch, startRevision: revision + 1 };
          stream.onRequest({ createRequest, cancelRequest: null, progressRequest: null });
        }
      });
    } finally {
      removeListener();
      stream?.onClose();
    }
  }
}
