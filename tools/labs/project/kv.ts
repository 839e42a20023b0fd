import {
  makeService,
  type ApplyMsg,
  type Clerk,
  type ClerkOptions,
  type ClientEnd,
  type KVServer,
  type KVServerOptions,
  type Raft,
  type Runtime,
  type Service,
} from "../index.js";
// To use the shipped Raft instead of yours, change "./raft.js" to "kvraft/labs".
import { makeRaft } from "./raft.js";

// The key/value service on top of your Raft (§8 of the paper). Parts: 3A the service, 3B snapshots.

interface GetArgs {
  key: string;
}

interface PutAppendArgs {
  op: "put" | "append";
  key: string;
  value: string;
  // TODO 3A: the clerk's random id and the number of its request, so that a resent request takes effect once
}

/** `isLeader: false`: the clerk should ask another server. */
interface Reply {
  isLeader: boolean;
  value: string;
}

class Server implements KVServer {
  readonly raft: Raft;
  readonly service: Service;
  data = new Map<string, string>();

  constructor({ servers, me, persister, maxRaftState: _maxRaftState, runtime }: KVServerOptions) {
    this.raft = makeRaft({ peers: servers, me, persister, runtime });
    this.service = makeService("KVServer", {
      Get: (args: GetArgs) => this.get(args),
      PutAppend: (args: PutAppendArgs) => this.putAppend(args),
    });
    // TODO 3B: begin with `persister.readSnapshot()`. When `persister.raftStateSize()` reaches maxRaftState, put
    // everything into a snapshot and call raft.snapshot. `encode` and `decode` turn plain values into bytes; a Map is
    // `[...map]` there.
    void this.applier();
  }

  async applier(): Promise<void> {
    for await (const msg of this.raft.applyCh) this.apply(msg);
  }

  apply(_msg: ApplyMsg): void {
    // TODO 3A: apply the command, and reply to the request that waits for this index
  }

  async get(_args: GetArgs): Promise<Reply> {
    // TODO 3A: reads go through the log too: raft.start(...), then wait until the command is applied here. It may never
    // be: another leader may put another command at that index, or none. So stop waiting when the term changes, too:
    // compare raft.getState() from time to time (`runtime.clock.sleep`).
    return { isLeader: false, value: "" };
  }

  async putAppend(_args: PutAppendArgs): Promise<Reply> {
    // TODO 3A
    return { isLeader: false, value: "" };
  }

  kill(): void {
    this.raft.kill();
  }
}

class ServiceClerk implements Clerk {
  readonly servers: readonly ClientEnd[];
  readonly runtime: Runtime;

  constructor(servers: readonly ClientEnd[], { runtime }: ClerkOptions) {
    this.servers = servers;
    this.runtime = runtime;
  }

  get(_key: string): Promise<string> {
    // TODO 3A: ask one server after the other until one has answered; remember which one leads
    throw new Error("Clerk.get is not written yet");
  }

  put(_key: string, _value: string): Promise<void> {
    throw new Error("Clerk.put is not written yet");
  }

  append(_key: string, _value: string): Promise<void> {
    throw new Error("Clerk.append is not written yet");
  }
}

export function startKVServer(options: KVServerOptions): KVServer {
  return new Server(options);
}

export function makeClerk(servers: readonly ClientEnd[], options: ClerkOptions): Clerk {
  return new ServiceClerk(servers, options);
}
