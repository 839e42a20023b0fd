// A key/value service on top of raft.ts, and its Clerk: §8 of the paper, and labs 3A and 3B.
import { decode, encode, makeService } from "kvraft/labs";
import type { Clerk, ClerkOptions, ClientEnd, KVServer, KVServerOptions, Raft, Service } from "kvraft/labs";

import { makeRaft } from "./raft.js";

/** A Clerk's request, which is also the command in the log. A retry has the same two ids. */
export interface Op {
  op: "get" | "put" | "append";
  key: string;
  value: string;
  clientId: number;
  requestId: number;
}

export interface Reply {
  isLeader: boolean;
  value: string;
}

const WRONG_LEADER: Reply = { isLeader: false, value: "" };
const COMMIT_TIMEOUT_MS = 500;
const RETRY_MS = 20;

export class RaftKV implements KVServer {
  readonly raft: Raft;
  readonly service: Service = makeService("KVServer", { Submit: (op: Op) => this.submit(op) });
  readonly options: KVServerOptions;
  data = new Map<string, string>();
  /** The id of each client's last applied write. Like the data, it is replicated and goes into snapshots. */
  lastRequestId = new Map<number, number>();
  /** The requests that wait for their entries, by log index. */
  readonly waiting = new Map<number, (applied: Op) => void>();

  constructor(options: KVServerOptions) {
    const { servers, me, persister, runtime } = options;
    this.options = options;
    this.raft = makeRaft({ peers: servers, me, persister, runtime });
    this.restore(persister.readSnapshot());
    void this.applier();
  }

  /**
   * Replies once the op is applied. A get goes through the log too, so a deposed leader cannot answer with an old
   * value.
   */
  async submit(op: Op): Promise<Reply> {
    const { index, isLeader } = this.raft.start(op);
    if (!isLeader) return WRONG_LEADER;
    return new Promise((resolve) => {
      this.options.runtime.clock.setTimeout(() => resolve(WRONG_LEADER), COMMIT_TIMEOUT_MS);
      this.waiting.set(index, ({ clientId, requestId }) => {
        // Another leader may have put another op at this index.
        if (clientId !== op.clientId || requestId !== op.requestId) {
          resolve(WRONG_LEADER);
        } else {
          resolve({ isLeader: true, value: op.op === "get" ? (this.data.get(op.key) ?? "") : "" });
        }
      });
    });
  }

  /** Every server applies the same ops in the same order, so all reach the same state. */
  async applier(): Promise<void> {
    for await (const message of this.raft.applyCh) {
      if (message.type === "snapshot") {
        this.restore(message.snapshot);
      } else {
        this.apply(message.command as Op, message.index);
      }
    }
  }

  /**
   * Dedup happens here and not in `submit`, because a new leader may hold the first copy without having applied it yet.
   */
  apply(op: Op, index: number): void {
    if (op.op !== "get" && op.requestId > (this.lastRequestId.get(op.clientId) ?? 0)) {
      const before = op.op === "append" ? (this.data.get(op.key) ?? "") : "";
      this.data.set(op.key, before + op.value);
      this.lastRequestId.set(op.clientId, op.requestId);
    }
    this.waiting.get(index)?.(op);
    this.waiting.delete(index);
    const { maxRaftState, persister } = this.options;
    if (maxRaftState < 0 || persister.raftStateSize() < maxRaftState) return;
    this.raft.snapshot(index, encode([[...this.data], [...this.lastRequestId]]));
  }

  restore(snapshot: Uint8Array | null): void {
    if (snapshot === null) return;
    const [values, requestIds] = decode(snapshot) as [[string, string][], [number, number][]];
    this.data = new Map(values);
    this.lastRequestId = new Map(requestIds);
  }

  kill(): void {
    this.raft.kill();
  }
}

export function startKVServer(options: KVServerOptions): KVServer {
  return new RaftKV(options);
}

/** A Clerk makes one call at a time, so one request id for each client is all that the servers need to remember. */
export function makeClerk(servers: readonly ClientEnd[], { runtime }: ClerkOptions): Clerk {
  const clientId = runtime.random.int(1, 2 ** 48);
  let requestId = 0;
  let leader = 0;
  let lastCall: Promise<unknown> = Promise.resolve();

  /** A null reply may mean a lost request or a lost reply. The Clerk cannot tell, so it sends the same op again. */
  async function send(op: Op["op"], key: string, value: string): Promise<string> {
    const args: Op = { op, key, value, clientId, requestId: ++requestId };
    for (;;) {
      const reply = await servers[leader]!.call<Reply>("KVServer.Submit", args);
      if (reply?.isLeader) return reply.value;
      leader = (leader + 1) % servers.length;
      await runtime.clock.sleep(RETRY_MS);
    }
  }

  /** Overlapping calls wait their turn. If a later one overtook, the servers would drop the earlier as a duplicate. */
  function call(op: Op["op"], key: string, value: string): Promise<string> {
    const result = lastCall.then(() => send(op, key, value));
    lastCall = result.catch(() => {});
    return result;
  }

  return {
    get: (key) => call("get", key, ""),
    put: (key, value) => call("put", key, value).then(() => {}),
    append: (key, value) => call("append", key, value).then(() => {}),
  };
}
