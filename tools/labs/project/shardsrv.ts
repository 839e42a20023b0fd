import {
  makeService,
  type ApplyMsg,
  type Clerk,
  type ConfigClerk,
  type KVServer,
  type Raft,
  type Service,
  type ShardClerkOptions,
  type ShardServerOptions,
} from "../index.js";
// To use the shipped solution of 4A instead of yours, change "./configsrv.js" to "kvraft/labs".
import { makeConfigClerk, startConfigServer } from "./configsrv.js";
// To use the shipped Raft instead of yours, change "./raft.js" to "kvraft/labs".
import { makeRaft } from "./raft.js";

export { makeConfigClerk, startConfigServer };

// The sharded store with append. Each group follows the configuration service, and the groups pass shards to each
// other. Run `npx kvraft lab 4B` after each change.

export interface Op {
  type: "get" | "put" | "append";
  key: string;
  value: string;
}

// TODO 4B: add the clerk's id and the number of its request, as in kv.ts
type Args = Op;

/** A request from one group to another. Keep the field `shard`: failure reports find a shard's moves by it. */
export interface MoveArgs {
  shard: number;
  /** The number of the configuration that moves the shard. */
  configNumber: number;
  // TODO 4B: what travels with the shard
}

export interface Reply {
  /**
   * ErrWrongGroup: this group does not serve the key's shard now. ErrNotReady: it has not reached `configNumber` yet.
   */
  err: "OK" | "ErrWrongLeader" | "ErrWrongGroup" | "ErrNotReady";
  value?: string;
}

class Server implements KVServer {
  readonly options: ShardServerOptions;
  readonly raft: Raft;
  readonly service: Service;
  readonly configClerk: ConfigClerk;
  isKilled = false;
  // TODO 4B: the configuration that this group has reached; for each shard its keys, and whether it is served or on its
  // way

  constructor(options: ShardServerOptions) {
    const { servers, me, persister, configServers, runtime } = options;
    this.options = options;
    this.raft = makeRaft({ peers: servers, me, persister, runtime });
    this.configClerk = makeConfigClerk(configServers, { runtime });
    this.service = makeService("ShardServer", {
      Submit: (args: Args) => this.submit(args),
      InstallShard: (args: MoveArgs) => this.installShard(args),
    });
    // TODO 4B: restore and take snapshots, as in 3B
    void this.applier();
    void this.poller();
  }

  async applier(): Promise<void> {
    for await (const msg of this.raft.applyCh) this.apply(msg);
  }

  apply(_msg: ApplyMsg): void {
    // TODO 4B: the log holds clerks' requests, new configurations, and the arrivals and departures of shards. Each can
    // be there twice. Decide here, in log order, whether the shard `shardOfKey2023(key)` is served.
  }

  async poller(): Promise<void> {
    while (!this.isKilled) {
      // TODO 4B: if this server leads and no shard is on its way, query the next configuration and put it into the log.
      // TODO 4B: send each shard that leaves to its new owner, at `options.endsOf(ownerOf(config, shard))`. Do not let
      // a group that is down delay the shards for the others. Delete a shard once its new owner has it.
      await this.options.runtime.clock.sleep(50);
    }
  }

  async submit(_args: Args): Promise<Reply> {
    // TODO 4B: put the request into the log, and wait until it is applied here, as in kv.ts
    return { err: "ErrWrongLeader" };
  }

  async installShard(_args: MoveArgs): Promise<Reply> {
    // TODO 4B: reply OK only when the shard's arrival is committed. The request can come early, twice, or late.
    return { err: "ErrWrongLeader" };
  }

  kill(): void {
    this.isKilled = true;
    this.raft.kill();
  }
}

class ShardClerk implements Clerk {
  readonly options: ShardClerkOptions;
  readonly configClerk: ConfigClerk;

  constructor(options: ShardClerkOptions) {
    this.options = options;
    this.configClerk = makeConfigClerk(options.configServers, { runtime: options.runtime });
  }

  async submit(_op: Op): Promise<string> {
    // TODO 4B: call "ShardServer.Submit" on the servers of `ownerOf(config, shardOfKey2023(key))`. After ErrWrongGroup,
    // or if no leader answers, sleep 100 ms, query the newest configuration, and send the same request again.
    throw new Error("ShardClerk.submit is not written yet");
  }

  get(key: string): Promise<string> {
    return this.submit({ type: "get", key, value: "" });
  }

  async put(key: string, value: string): Promise<void> {
    await this.submit({ type: "put", key, value });
  }

  async append(key: string, value: string): Promise<void> {
    await this.submit({ type: "append", key, value });
  }
}

export function startShardServer(options: ShardServerOptions): KVServer {
  return new Server(options);
}

export function makeShardClerk(options: ShardClerkOptions): Clerk {
  return new ShardClerk(options);
}
