// Hash and HashKV of etcd's Maintenance service.
//
// etcd hashes the revisions that a member stores. Replicas of kvraft keep different amounts of history, so this hashes
// the keys as they were at one revision instead. The read and the checksum both run in time slices, so that they do not
// block the event loop.

import { EtcdTxnResultAt, SLICE_WORK, type RangeResult } from "../kvraft/internal.js";
import { extendChecksum } from "../service/internal.js";
import { bytesOfReads } from "./kv-memory.js";
import { LOCAL_RANGE, rangeStepOf } from "./kv-requests.js";
import { rangeResponseOf } from "./kv-responses.js";
import type { HashKvResponse, KeyValue } from "./messages.js";
import type { Replica } from "./replica.js";
import type { Call, HashService } from "./rpc.js";

/** The work of hashing a key, and the bytes that add one unit to it, in the units of `SLICE_WORK`. */
const KEY_WORK = 4;
const BYTES_PER_WORK = 256;

export function hashService(replica: Replica): HashService {
  const hashAt = async (revision: number, call: Call): Promise<HashKvResponse> => {
    // Hashing takes long and changes nothing, so it runs outside of the node's queue of operator commands. The empty
    // command only checks the caller's role and writes the audit log.
    await call.rights.operate("hash the keys", async () => {});
    // The barrier lets a follower hash a revision that another node has just reported.
    if (replica.leader !== null) await replica.linearize();
    // In etcd's notation, this range covers all keys. Revision 0 means the latest.
    const step = rangeStepOf({ ...LOCAL_RANGE, key: "\0", rangeEnd: "\0", revision });
    await call.memory.reserveResponse(bytesOfReads(replica.store, [step]));
    const result = await replica.read([[], [step], []], call);
    const header = replica.header(result[EtcdTxnResultAt.revision]);
    const compactRevision = replica.store.view.compacted;
    const { kvs = [] } = rangeResponseOf(header, result[EtcdTxnResultAt.results][0] as RangeResult);
    const hash = await checksumOf(kvs, replica, call);
    return { header, hash, compactRevision, hashRevision: revision > 0 ? revision : result[EtcdTxnResultAt.revision] };
  };
  return {
    hash: (_request, call) => hashAt(0, call).then(({ header, hash }) => ({ header, hash })),
    hashKv: ({ revision }, call) => hashAt(revision, call),
  };
}

/** Returns a CRC-32 of the keys, values, revisions, versions and leases. */
async function checksumOf(kvs: Iterable<KeyValue>, replica: Replica, call: Call): Promise<number> {
  let checksum = 0;
  let work = 0;
  for (const { key, value = "", createRevision, modRevision, version, lease } of kvs) {
    const bytes = typeof value === "string" ? Buffer.from(value) : value;
    const fields = `${createRevision} ${modRevision} ${version} ${lease} ${key.length} ${bytes.length} ${key}`;
    checksum = extendChecksum(extendChecksum(checksum, Buffer.from(fields, "latin1")), bytes);
    work += KEY_WORK + (key.length + bytes.length) / BYTES_PER_WORK;
    if (work < SLICE_WORK) continue;
    work = 0;
    await replica.pause(call.holder);
    call.signal.throwIfAborted();
  }
  return checksum;
}
