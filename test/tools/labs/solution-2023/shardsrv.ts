// A small correct solution of 4B in the shape of the skeleton. The old owner pushes each shard, and then deletes it.
// The groups run on the shipped Raft, because the student's Raft, which the controller uses, saves its whole log for
// each entry.

import {
  decode,
  encode,
  makeRaft,
  makeService,
  ownerOf,
  SHARD_COUNT_2023,
  shardOfKey2023,
} from "../../../../tools/labs/index.js";
import type { Clerk, ClientEnd, KVServer, Raft, Service, ShardConfig } from "../../../../tools/labs/index.js";
import type { ShardClerkOptions, ShardServerOptions } from "../../../../tools/labs/index.js";
import type { MoveArgs, Op, Reply } from "../../../../tools/labs/project/shardsrv.js";
import { makeConfigClerk, startConfigServer } from "./configsrv.js";
import { has, planted } from "./mistakes.js";
import { type Numbered, numbering, Waiters } from "./requests.js";

export { makeConfigClerk, startConfigServer };

interface Contents {
  data: Record<string, string>;
  lastRequests: Record<number, number>;
}

interface Shard extends Contents {
  state: "absent" | "arriving" | "served" | "leaving";
}

type Command =
  | (Op & Numbered)
  | { type: "config"; config: ShardConfig }
  | ({ type: "install" } & MoveArgs & Contents)
  | ({ type: "delete" } & MoveArgs)
  | { type: "nothing" };

const absent = (): Shard => ({ state: "absent", data: {}, lastRequests: {} });

async function callLeader(servers: readonly ClientEnd[], method: string, args: object): Promise<Reply | null> {
  for (const server of servers) {
    const reply = await server.call<Reply>(`ShardServer.${method}`, args);
    if (reply !== null && reply.err !== "ErrWrongLeader") return reply;
  }
  return null;
}

class Server implements KVServer {
  readonly options: ShardServerOptions;
  readonly raft: Raft;
  readonly service: Service;
  readonly waiters: Waiters<Reply>;
  readonly sending = new Set<number>();
  isKilled = false;
  config: ShardConfig = { number: 0, shards: new Array<null>(SHARD_COUNT_2023).fill(null), groups: [] };
  shards = Array.from({ length: SHARD_COUNT_2023 }, absent);

  constructor(options: ShardServerOptions) {
    const { servers, me, persister, runtime } = options;
    this.options = options;
    this.raft = makeRaft({ peers: servers, me, persister, runtime });
    this.waiters = new Waiters(this.raft, runtime);
    this.service = makeService("ShardServer", {
      Submit: (args: Op & Numbered) => this.submit(args),
      InstallShard: (args: MoveArgs & Contents) => this.submit({ type: "install", ...args }),
    });
    const snapshot = persister.readSnapshot();
    if (snapshot !== null) this.restore(snapshot);
    void this.applier();
    void this.poller();
  }

  restore(snapshot: Uint8Array): void {
    [this.config, this.shards] = decode(snapshot) as [ShardConfig, Shard[]];
    if (has("a snapshot lacks the keys")) for (const shard of this.shards) shard.data = {};
  }

  async applier(): Promise<void> {
    const { persister, maxRaftState } = this.options;
    for await (const msg of this.raft.applyCh) {
      if (msg.type === "snapshot") {
        this.restore(msg.snapshot);
        continue;
      }
      this.waiters.applied(msg, this.execute(msg.command as Command));
      const isLarge = maxRaftState > 0 && persister.raftStateSize() >= maxRaftState;
      if (isLarge) this.raft.snapshot(msg.index, encode([this.config, this.shards]));
    }
  }

  get isMoving(): boolean {
    return this.shards.some(({ state }) => state === "arriving" || state === "leaving");
  }

  execute(command: Command): Reply {
    if ("key" in command) return this.serve(command);
    if (command.type === "config") this.adopt(command.config);
    if (!("shard" in command)) return { err: "OK" };
    if (command.configNumber > this.config.number) return { err: "ErrNotReady" };
    if (command.configNumber < this.config.number) return { err: "OK" };
    const shard = this.shards[command.shard]!;
    if (command.type === "install" && shard.state === "arriving") {
      // The log still holds the command, so the shard needs its own copy.
      const lastRequests = has("the sessions stay behind") ? {} : { ...command.lastRequests };
      this.shards[command.shard] = { state: "served", data: { ...command.data }, lastRequests };
    } else if (command.type === "delete" && shard.state === "leaving") {
      this.shards[command.shard] = has("the old owner keeps a copy") ? { ...shard, state: "absent" } : absent();
    }
    return { err: "OK" };
  }

  adopt(next: ShardConfig): void {
    if (next.number !== this.config.number + 1 || this.isMoving) return;
    const { group } = this.options;
    for (const [i, shard] of this.shards.entries()) {
      const from = this.config.shards[i];
      if (from === next.shards[i]) continue;
      if (from === group) {
        shard.state = "leaving";
      } else if (next.shards[i] === group) {
        shard.state = from === null ? "served" : "arriving";
      }
    }
    this.config = next;
  }

  serve({ type, key, value, clerk, request }: Op & Numbered): Reply {
    const { state, data, lastRequests } = this.shards[shardOfKey2023(key)]!;
    const isServed =
      (state === "served" && !(this.isMoving && has("a group serves nothing while shards move"))) ||
      (state === "arriving" && has("a group serves a shard before it arrives")) ||
      (state === "absent" && this.config.number > 1 && has("a group serves shards that it does not own"));
    if (!isServed) return { err: "ErrWrongGroup" };
    if (type === "get") return { err: "OK", value: data[key] ?? "" };
    if (request > (lastRequests[clerk] ?? 0)) {
      lastRequests[clerk] = request;
      data[key] = type === "put" ? value : (data[key] ?? "") + value;
    }
    return { err: "OK" };
  }

  async poller(): Promise<void> {
    const { configServers, runtime } = this.options;
    const configClerk = makeConfigClerk(configServers, { runtime });
    for (let ledTerm = 0; !this.isKilled; await runtime.clock.sleep(50)) {
      const { term, isLeader } = this.raft.getState();
      if (!isLeader) continue;
      // Until an entry of this term commits, the entries of earlier terms are not applied.
      if (term !== ledTerm) this.raft.start({ type: "nothing" });
      ledTerm = term;
      for (const [shard, { state }] of this.shards.entries()) if (state === "leaving") void this.send(shard);
      if (this.isMoving) continue;
      const config = await configClerk.query(this.config.number + 1);
      if (config.number > this.config.number) await this.submit({ type: "config", config });
    }
  }

  async send(shard: number): Promise<void> {
    if (this.sending.has(shard)) return;
    this.sending.add(shard);
    const { data, lastRequests } = this.shards[shard]!;
    const move = { shard, configNumber: this.config.number };
    const servers = this.options.endsOf(ownerOf(this.config, shard)!);
    const reply = await callLeader(servers, "InstallShard", { ...move, data, lastRequests });
    if (reply?.err === "OK") await this.submit({ type: "delete", ...move });
    this.sending.delete(shard);
  }

  async submit(command: Command): Promise<Reply> {
    return (await this.waiters.submit(command)) ?? { err: "ErrWrongLeader" };
  }

  kill(): void {
    this.isKilled = true;
    this.raft.kill();
  }
}

export function startShardServer(options: ShardServerOptions): KVServer {
  return new Server(options);
}

export function makeShardClerk({ configServers, endsOf, runtime }: ShardClerkOptions): Clerk {
  const configClerk = makeConfigClerk(configServers, { runtime });
  const numbered = numbering(runtime);
  let config: ShardConfig | undefined;
  const submit = async (op: Op): Promise<string> => {
    const args = numbered(op);
    for (; ; config = undefined) {
      config ??= await configClerk.query();
      const owner = ownerOf(config, shardOfKey2023(op.key));
      const reply = owner && (await callLeader(endsOf(owner), "Submit", args));
      if (reply?.err === "OK") return reply.value ?? "";
      await runtime.clock.sleep(has("a rejected clerk does not pause") ? planted.shortPauseMs : 100);
    }
  };
  return {
    get: (key) => submit({ type: "get", key, value: "" }),
    put: async (key, value) => void (await submit({ type: "put", key, value })),
    append: async (key, value) => void (await submit({ type: "append", key, value })),
  };
}
