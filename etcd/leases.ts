// etcd's Lease service. Grants and revocations go through the log. Only the leader knows the deadlines, so keep-alives
// and the time to live are queries to it. Lists of leases and of their keys come from this node's replica, in slices.
//
// A lease id in a command or a query is written `id || 0`. That turns -0, which the leader would refuse, into 0.

import { Queue } from "../runtime/index.js";
import { LeaseTtlResultAt, MAX_TTL_MS, OpKind, QueryKind } from "../kvraft/internal.js";
import type { ByteString, Granted, Int64, KvStore, LeaseTtlResult } from "../kvraft/internal.js";
import { untilConfirmed } from "./confirmed-calls.js";
import { etcdError, EtcdError, isEtcdError, Status } from "./errors.js";
import type * as M from "./messages.js";
import type { Replica } from "./replica.js";
import type { Call, Inbound, LeaseService, Outbound } from "./rpc.js";

/** etcd's bounds for a TTL, in seconds. It raises a shorter one, and refuses a longer one. */
const MIN_TTL = 2;
const MAX_TTL = 9_000_000_000;
/**
 * A keep-alive stream stops reading while this many of its requests are unanswered, or its user's share of the heap is
 * full.
 */
export const MAX_KEEP_ALIVES_IN_FLIGHT = 256;
/** Estimates of the heap that an unanswered keep-alive takes, and a lease or a key in a list. */
const KEEP_ALIVE_BYTES = 1536;
const LISTED_LEASE_BYTES = 64;
const LISTED_KEY_BYTES = 32;
/**
 * A list may take this fraction of the heap. The store keeps keys and their TTLs outside the heap, so it may hold far
 * more of them than a list can.
 */
const MAX_LIST_FRACTION = 1 / 3;
/** One slice lists this many keys or leases, which takes a few milliseconds. */
const SLICE = 4096;

export function leaseService(replica: Replica): LeaseService {
  return {
    async leaseGrant(request, { rights }) {
      rights.checkGrant();
      if (request.ttl > MAX_TTL) throw etcdError("leaseTtlTooLarge");
      const ttl = Math.min(Math.max(request.ttl, MIN_TTL), MAX_TTL_MS / 1000);
      for (;;) {
        // Id 0 asks the server to choose. The Clerk (kvraft's own client) can name only positive ids of 53 bits.
        const id = request.id || replica.runtime.random.int(1, Number.MAX_SAFE_INTEGER);
        try {
          const revision = await replica.write<number>([OpKind.etcdGrant, id, ttl * 1000, rights.user]);
          return { header: replica.header(revision), id, ttl };
        } catch (error) {
          if (request.id !== 0 || !isEtcdError(error, "leaseExists")) throw error;
        }
      }
    },

    async leaseRevoke({ id }, call) {
      await call.rights.checkLease("write", id, call);
      return { header: replica.header(await replica.write<number>([OpKind.etcdRevoke, id || 0])) };
    },

    leaseKeepAlive: (out, call) => new KeepAliveStream(replica, out, call),

    async leaseTimeToLive({ id, keys: wantsKeys }, call) {
      if (wantsKeys) await call.rights.checkLease("read", id, call);
      const [times] = await Promise.all([
        replica.query<LeaseTtlResult>([QueryKind.leaseTtl, id || 0]),
        replica.linearize(),
      ]);
      const keys = times !== null && wantsKeys ? await keysOf(replica, id, call) : [];
      const header = replica.header();
      if (times === null || keys === null) return { header, id, ttl: -1 };
      const ttl = Math.floor(times[LeaseTtlResultAt.remainingMs] / 1000);
      return { header, id, ttl, grantedTtl: secondsOf(times[LeaseTtlResultAt.ttlMs]), keys };
    },

    async leaseLeases(_request, call) {
      await replica.linearize();
      const { leases } = replica.store;
      // The user "" has every right, and sees all leases. Another user sees only its own, which are among
      // `leases.table.objects`: that list leaves out only the TTLs of single keys that have no owner.
      const count = call.rights.user === "" ? leases.size : leases.table.objects.length;
      checkListFits(replica, count * LISTED_LEASE_BYTES, `${count} leases`);
      await call.memory.reserveResponse(count * LISTED_LEASE_BYTES);
      return replica.whenReadable(async () => ({ header: replica.header(), leases: await leasesOf(replica, call) }));
    },
  };
}

/** The Clerk's TTLs are in milliseconds. They are rounded down, but not to 0, which means "expired". */
function secondsOf(ttlMs: number): number {
  return ttlMs === 0 ? 0 : Math.max(1, Math.floor(ttlMs / 1000));
}

function checkListFits({ runtime }: Replica, bytes: number, what: string): void {
  if (bytes <= (runtime.heapBytes ?? Infinity) * MAX_LIST_FRACTION) return;
  const advice = "read the keys with their leases in pages, or raise --max-old-space-size";
  throw new EtcdError(Status.resourceExhausted, `kvraft: a list of ${what} does not fit this node's heap; ${advice}`);
}

/**
 * Lists the keys of a lease in order, or returns null if the lease is gone. A key that changes between two slices may
 * be left out.
 */
async function keysOf(replica: Replica, id: Int64, { holder, memory, rights }: Call): Promise<ByteString[] | null> {
  const estimate = estimateKeyListBytes(replica.store.leases.get(id));
  await memory.reserveResponse(estimate);

  const keys: ByteString[] = [];
  let bytes = 0;
  const listFrom = async (from: ByteString): Promise<ByteString[] | null> => {
    const lease = replica.store.leaseOf(id);
    if (lease === undefined) return null;

    const slice = sliceOfKeys(replica.store, lease, from);
    for (const key of slice.keys) {
      // The key may have been attached since the check of the whole lease.
      rights.check("read", key, "");
      keys.push(key);
      bytes += LISTED_KEY_BYTES + key.length;
    }

    // Check the list's real size. The reservation is corrected only once the list has outgrown twice the estimate.
    checkListFits(replica, bytes, `the ${lease.keyCount} keys of lease ${id}`);
    if (bytes > 2 * estimate) {
      const hasRoom = memory.correctResponse(bytes);
      if (!hasRoom) throw etcdError("tooManyRequests");
    }

    const { nextKey } = slice;
    if (nextKey === undefined) return keys;
    await replica.pause(holder);
    return replica.whenReadable(() => listFrom(nextKey));
  };
  return replica.whenReadable(() => listFrom(""));
}

/** Each listed key is a copy. The estimate assumes that all are as long as the first. */
function estimateKeyListBytes(lease: Granted | undefined): number {
  if (lease === undefined) return 0;
  const firstKey = lease.keyFrom("") ?? "";
  return lease.keyCount * (LISTED_KEY_BYTES + firstKey.length);
}

/** Returns one slice of a lease's keys, and the key at which the next slice begins, if any are left. */
function sliceOfKeys(store: KvStore, lease: Granted, from: ByteString): { keys: ByteString[]; nextKey?: ByteString } {
  // A lookup in the lazy view does not copy the item's value.
  const items = store.view.items.lazy();
  const keys: ByteString[] = [];
  let visited = 0;
  for (const key of lease.keysFrom(from)) {
    if (visited === SLICE) return { keys, nextKey: key };
    visited++;
    // A deleted key stays attached until it is garbage-collected.
    if (items.get(key)?.lease === lease.id) keys.push(key);
  }
  return { keys };
}

async function leasesOf(replica: Replica, { holder, rights: { user } }: Call): Promise<{ id: Int64 }[]> {
  const { store } = replica;
  // Either iterator covers the leases that exist now, whatever changes between the slices.
  const candidates = user === "" ? store.leases.each() : store.leases.table.objects.slice().values();
  let next = candidates.next();

  const leases: { id: Int64 }[] = [];
  const listSlice = (): void => {
    for (let visited = 0; visited < SLICE && next.done !== true; visited++) {
      const lease = next.value;
      if (isVisibleTo(user, lease) && !hasEndedWithKey(store, lease)) leases.push({ id: lease.id });
      next = candidates.next();
    }
  };

  for (let slice = 0; next.done !== true; slice++) {
    if (slice > 0) await replica.pause(holder);
    await replica.whenReadable(listSlice);
  }
  return leases;
}

/** A user sees only the leases that it has granted, because the id of a lease without keys is enough to revoke it. */
function isVisibleTo(user: string, { owner }: Granted): boolean {
  return user === "" || owner === user;
}

/** The lease behind a key's own TTL ends with that key, but stays in the table until garbage collection. */
function hasEndedWithKey(store: KvStore, lease: Granted): boolean {
  return lease.isDedicated && store.leaseOf(lease.id) === undefined;
}

/** Renews leases concurrently, and answers in the order of the requests. */
class KeepAliveStream implements Inbound<M.LeaseRequest> {
  readonly #replica: Replica;
  readonly #out: Outbound<M.LeaseResponse>;
  readonly #call: Call;
  /** One slot per unanswered request. */
  readonly #slots = new Queue<{ outcome?: M.LeaseResponse | Error }>();
  /** While the stream is paused, the number of unanswered requests at which it resumes. */
  #resumeAt: number | undefined;
  #isClientBehind = false;
  #hasAllRequests = false;
  #isOver = false;

  constructor(replica: Replica, out: Outbound<M.LeaseResponse>, call: Call) {
    this.#replica = replica;
    this.#out = out;
    this.#call = call;
  }

  onRequest({ id }: M.LeaseRequest): void {
    if (this.#isOver) return;
    const slot: { outcome?: M.LeaseResponse | Error } = {};
    this.#slots.push(slot);
    const settle = (outcome: M.LeaseResponse | Error): void => {
      slot.outcome = outcome;
      this.#flush();
    };
    this.#renew(id).then(settle, settle);

    const hasMemory = this.#call.memory.changeBacklog(KEEP_ALIVE_BYTES);
    if (!hasMemory) {
      this.#pauseUntil(0);
    } else if (this.#slots.length >= MAX_KEEP_ALIVES_IN_FLIGHT) {
      this.#pauseUntil(MAX_KEEP_ALIVES_IN_FLIGHT / 2);
    }
  }

  /** Stops reading until at most this many requests are unanswered. Does nothing if the stream is paused already. */
  #pauseUntil(unanswered: number): void {
    if (this.#resumeAt !== undefined) return;
    this.#resumeAt = unanswered;
    this.#out.pause();
  }

  onRequestsEnd(): void {
    this.#hasAllRequests = true;
    this.#flush();
  }

  onDrain(): void {
    this.#isClientBehind = false;
    this.#flush();
  }

  onClose(): void {
    this.#isOver = true;
  }

  async #renew(id: Int64): Promise<M.LeaseResponse> {
    const replica = this.#replica;
    const { rights } = this.#call;
    const waiting = untilConfirmed(this.#call);
    if (waiting !== undefined) await waiting;
    // Checking a lease's keys would wait until this replica has applied its backlog of entries. So the lease's owner
    // skips that check: its right to write each key was checked when the key was attached. It only has to be still
    // allowed to hold a lease (`checkGrant`).
    if (replica.server.replica.rsm.isBacklogged && replica.store.leases.get(id)?.owner === rights.user) {
      rights.checkGrant();
    } else {
      await rights.checkLease("write", id, this.#call);
    }

    // The header is taken first, so that it never names a revision at which the lease had already ended. An empty store
    // is at revision 0, which etcd never shows.
    const header = replica.header(replica.store.revision || 1);
    const ttlMs = await replica.query<number>([QueryKind.renewLease, id || 0], /* isUrgent */ true);
    return { header, id, ttl: secondsOf(ttlMs) };
  }

  #flush(): void {
    while (!this.#isOver && !this.#isClientBehind) {
      const outcome = this.#slots.at(0)?.outcome;
      if (outcome === undefined) break;
      this.#slots.shift();
      this.#call.memory.changeBacklog(-KEEP_ALIVE_BYTES);
      if (outcome instanceof Error) {
        this.#end(outcome);
      } else {
        this.#isClientBehind = !this.#out.send(outcome);
      }
    }
    if (this.#isOver) return;
    if (this.#hasAllRequests && this.#slots.length === 0) {
      this.#end();
    } else if (this.#resumeAt !== undefined && this.#slots.length <= this.#resumeAt) {
      this.#resumeAt = undefined;
      this.#out.resume();
    }
  }

  #end(error?: Error): void {
    this.#isOver = true;
    this.#out.end(error);
  }
}
