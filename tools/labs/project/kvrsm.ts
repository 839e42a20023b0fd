import {
  makeService,
  type ClerkOptions,
  type ClientEnd,
  type GetResult,
  type KVServer,
  type KVServerOptions,
  type PutResult,
  type Runtime,
  type StateMachine,
  type SubmitResult,
  type VersionedClerk,
} from "../index.js";
// To use the shipped rsm and Raft instead of yours, change "./rsm.js" to "kvraft/labs".
import { makeRsm } from "./rsm.js";

// The versioned store of kvsrv.ts, replicated by rsm. Run `npx kvraft lab kv` after each change.

type Op = { type: "get"; key: string } | { type: "put"; key: string; value: string; version: number };
type Result = GetResult | { err: "OK" | "ErrNoKey" | "ErrVersion" };

class Store implements StateMachine<Op, Result> {
  data = new Map<string, { value: string; version: number }>();

  doOp(_op: Op): Result {
    // TODO: get and put, by the same rules as in kvsrv.ts
    throw new Error("Store.doOp is not written yet");
  }

  snapshot(): Uint8Array {
    // TODO snapshots: `encode` from "kvraft/labs" turns plain values into bytes. Pass it a Map as `[...map]`.
    throw new Error("Store.snapshot is not written yet");
  }

  restore(_snapshot: Uint8Array): void {
    // TODO snapshots: replace the data with what `decode` returns.
    throw new Error("Store.restore is not written yet");
  }
}

class Clerk implements VersionedClerk {
  readonly servers: readonly ClientEnd[];
  readonly runtime: Runtime;

  constructor(servers: readonly ClientEnd[], { runtime }: ClerkOptions) {
    this.servers = servers;
    this.runtime = runtime;
  }

  async get(_key: string): Promise<GetResult> {
    // TODO: const reply = await this.servers[i].call<SubmitResult<GetResult>>("KVServer.Submit", { type: "get", key });
    // After null or ErrWrongLeader, try the next server, and sleep briefly after each full round. Remember the leader.
    throw new Error("Clerk.get is not written yet");
  }

  async put(_key: string, _value: string, _version: number): Promise<PutResult> {
    // TODO: retry as in get. A put that got ErrWrongLeader may still be applied, just like one whose reply was lost.
    throw new Error("Clerk.put is not written yet");
  }
}

export function startKVRsm(options: KVServerOptions): KVServer {
  const rsm = makeRsm(options, new Store());
  const service = makeService("KVServer", {
    // Gets go through the log too, because a deposed leader would answer them with stale values.
    Submit: (op: Op): Promise<SubmitResult<Result>> => rsm.submit(op),
  });
  return { raft: rsm.raft, service, kill: () => rsm.kill() };
}

export function makeKVRsmClerk(servers: readonly ClientEnd[], options: ClerkOptions): VersionedClerk {
  return new Clerk(servers, options);
}
