import {
  makeService,
  SHARD_COUNT_2023,
  type ApplyMsg,
  type ClerkOptions,
  type ClientEnd,
  type ConfigClerk,
  type KVServer,
  type KVServerOptions,
  type Raft,
  type Runtime,
  type Service,
  type ShardConfig,
  type ShardGroup,
} from "../index.js";
// To use the shipped Raft instead of yours, change "./raft.js" to "kvraft/labs".
import { makeRaft } from "./raft.js";

// The configuration service: a replicated list of configurations, each of which assigns every shard to a group.
// Run `npx kvraft lab 4A` after each change.

export type Op =
  /** A `number` of null asks for the newest configuration. */
  | { type: "Query"; number: number | null }
  | { type: "Join"; groups: readonly ShardGroup[] }
  | { type: "Leave"; names: readonly string[] }
  | { type: "Move"; shard: number; name: string };

// TODO 4A: add the clerk's id and the number of its request, as in kv.ts
type Args = Op;

/** `isLeader: false`: the clerk should ask another server. Only a query gets a `config`. */
export interface Reply {
  isLeader: boolean;
  config?: ShardConfig;
}

class Server implements KVServer {
  readonly raft: Raft;
  readonly service: Service;
  /** `configs[n]` is configuration n. Never change one that is in the list. */
  configs: ShardConfig[] = [{ number: 0, shards: new Array<null>(SHARD_COUNT_2023).fill(null), groups: [] }];

  constructor({ servers, me, persister, runtime }: KVServerOptions) {
    this.raft = makeRaft({ peers: servers, me, persister, runtime });
    this.service = makeService("ConfigServer", { Submit: (args: Args) => this.submit(args) });
    void this.applier();
  }

  async applier(): Promise<void> {
    for await (const msg of this.raft.applyCh) this.apply(msg);
  }

  apply(_msg: ApplyMsg): void {
    // TODO 4A: a Join, Leave or Move appends one configuration, unless it repeats an earlier request. After a Join or
    // Leave, rebalance. Every server must compute the same result, so use no randomness.
  }

  async submit(_args: Args): Promise<Reply> {
    // TODO 4A: put the request into the log, and wait until it is applied here, as in kv.ts
    return { isLeader: false };
  }

  kill(): void {
    this.raft.kill();
  }
}

class ServiceClerk implements ConfigClerk {
  readonly servers: readonly ClientEnd[];
  readonly runtime: Runtime;

  constructor(servers: readonly ClientEnd[], { runtime }: ClerkOptions) {
    this.servers = servers;
    this.runtime = runtime;
  }

  async submit(_op: Op): Promise<Reply> {
    // TODO 4A: call "ConfigServer.Submit" on one server after the other, until the leader has answered
    throw new Error("ConfigClerk.submit is not written yet");
  }

  async query(number?: number): Promise<ShardConfig> {
    return (await this.submit({ type: "Query", number: number ?? null })).config as ShardConfig;
  }

  async join(groups: readonly ShardGroup[]): Promise<void> {
    await this.submit({ type: "Join", groups });
  }

  async leave(names: readonly string[]): Promise<void> {
    await this.submit({ type: "Leave", names });
  }

  async move(shard: number, name: string): Promise<void> {
    await this.submit({ type: "Move", shard, name });
  }
}

export function startConfigServer(options: KVServerOptions): KVServer {
  return new Server(options);
}

export function makeConfigClerk(servers: readonly ClientEnd[], options: ClerkOptions): ConfigClerk {
  return new ServiceClerk(servers, options);
}
