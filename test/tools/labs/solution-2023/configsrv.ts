// A small correct solution of 4A in the shape of the skeleton, on a student's Raft.

import { makeService, SHARD_COUNT_2023 } from "../../../../tools/labs/index.js";
import type { ClerkOptions, ClientEnd, ConfigClerk, KVServer, KVServerOptions } from "../../../../tools/labs/index.js";
import type { ShardConfig } from "../../../../tools/labs/index.js";
import type { Op, Reply } from "../../../../tools/labs/project/configsrv.js";
import { makeRaft } from "../../../../examples/minimal/raft.js";
import { has } from "./mistakes.js";
import { type Numbered, numbering, Waiters } from "./requests.js";

function rebalanced({ shards: before, groups }: ShardConfig): (string | null)[] {
  const names = groups.map(({ name }) => name);
  if (names.length === 0) return before.map(() => null);
  if (has("a join deals all shards afresh")) return before.map((_, shard) => names[shard % names.length]!);
  const shards = before.map((owner) => (owner !== null && names.includes(owner) ? owner : null));
  const countOf = (name: string) => shards.filter((owner) => owner === name).length;
  for (;;) {
    const byCount = names.toSorted((a, b) => countOf(a) - countOf(b));
    const least = byCount[0]!;
    const most = byCount.at(-1)!;
    const isEven = countOf(most) - countOf(least) <= 1 || has("a join takes no shard from the others");
    if (isEven && !shards.includes(null)) return shards;
    shards[shards.indexOf(shards.includes(null) ? null : most)] = least;
  }
}

function changed(config: ShardConfig, op: Exclude<Op, { type: "Query" }>): ShardConfig {
  const number = config.number + 1;
  if (op.type === "Move") {
    const shards = config.shards.with(op.shard, op.name);
    if (has("a move changes the previous configuration too")) Object.assign(config, { shards });
    return { ...config, number, shards };
  }
  const groups =
    op.type === "Join"
      ? [...config.groups, ...op.groups]
      : config.groups.filter(({ name }) => !op.names.includes(name));
  return { number, groups, shards: rebalanced({ ...config, groups }) };
}

export function startConfigServer({ servers, me, persister, runtime }: KVServerOptions): KVServer {
  const raft = makeRaft({ peers: servers, me, persister, runtime });
  const waiters = new Waiters<Reply>(raft, runtime);
  const configs: ShardConfig[] = [{ number: 0, shards: new Array<null>(SHARD_COUNT_2023).fill(null), groups: [] }];
  const lastRequests = new Map<number, number>();
  const execute = (args: Op & Numbered): Reply => {
    const newest = configs.at(-1)!;
    if (args.type === "Query") return { isLeader: true, config: configs[args.number ?? newest.number] ?? newest };
    if (args.request > (lastRequests.get(args.clerk) ?? 0) || has("a resent change is applied again")) {
      lastRequests.set(args.clerk, args.request);
      configs.push(changed(newest, args));
    }
    return { isLeader: true };
  };
  void (async () => {
    for await (const msg of raft.applyCh) {
      if (msg.type === "command") waiters.applied(msg, execute(msg.command as Op & Numbered));
    }
  })();
  const Submit = async (args: Op & Numbered) => (await waiters.submit(args)) ?? { isLeader: false };
  return { raft, service: makeService("ConfigServer", { Submit }), kill: () => raft.kill() };
}

export function makeConfigClerk(servers: readonly ClientEnd[], { runtime }: ClerkOptions): ConfigClerk {
  const numbered = numbering(runtime);
  let leader = 0;
  const submit = async (op: Op): Promise<Reply> => {
    const args = numbered(op);
    for (let tries = 1; ; tries++) {
      const reply = await servers[leader]!.call<Reply>("ConfigServer.Submit", args);
      if (reply?.isLeader) return reply;
      leader = (leader + 1) % servers.length;
      if (tries % servers.length === 0) await runtime.clock.sleep(20);
    }
  };
  return {
    async query(number) {
      const reply = await submit({ type: "Query", number: number ?? null });
      return (has("a query returns the whole reply") ? reply : reply.config) as ShardConfig;
    },
    join: async (groups) => void (await submit({ type: "Join", groups })),
    leave: async (names) => void (await submit({ type: "Leave", names })),
    move: async (shard, name) => void (await submit({ type: "Move", shard, name })),
  };
}
