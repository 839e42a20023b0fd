// `npm run tour` plays this on raft.ts and kv.ts: an Append is applied, a partition swallows its reply, and the Clerk
// retries.
import { Network, Server, type ClientEnd } from "kvraft/labrpc";
import { Persister } from "kvraft/raft";
import { simulate } from "kvraft/sim";

import { makeClerk, RaftKV, type Op, type Reply } from "./kv.js";

const SERVERS = [0, 1, 2];

const describe = ({ op, key, value, requestId }: Op): string =>
  `${op} ${key}${op === "get" ? "" : ` "${value}"`} (request ${requestId})`;

await simulate({ seed: 1 }, async (runtime) => {
  const network = new Network(runtime);
  const links: { name: string; from: string; to: string }[] = [];
  let isTelling = false;
  let hasCut = false;

  function tell(text: string): void {
    if (isTelling) console.log(`${(runtime.clock.now() / 1000).toFixed(2)}  ${text}`);
  }

  function endsOf(from: string): ClientEnd[] {
    return SERVERS.map((server) => {
      const link = { name: `${from} to ${server}`, from, to: `S${server}` };
      const end = network.makeEnd(link.name);
      network.connect(link.name, link.to);
      network.enable(link.name, true);
      links.push(link);
      return end;
    });
  }

  class NarratedKV extends RaftKV {
    override apply(op: Op, index: number): void {
      const name = `S${this.options.me}`;
      const before = this.data.get(op.key);
      super.apply(op, index);
      if (op.op !== "append") return;
      const after = this.data.get(op.key);
      tell(`${name} applies index ${index}: ${after === before ? "a duplicate, so " : ""}${op.key} is "${after}"`);
      if (hasCut) return;
      // The leader is the first to apply the append, and its reply has not left yet.
      hasCut = true;
      tell(`a partition cuts ${name} off`);
      for (const link of links) if (link.from === name || link.to === name) network.enable(link.name, false);
    }
  }

  for (const me of SERVERS) {
    const kv = new NarratedKV({ servers: endsOf(`S${me}`), me, persister: new Persister(), maxRaftState: -1, runtime });
    network.addServer(`S${me}`, new Server(kv.service, kv.raft.service));
  }

  const narratedEnds = endsOf("Clerk").map((end, server) => ({
    async call<Result>(method: string, op: unknown): Promise<Result | null> {
      const reply = await end.call<Reply>(method, op);
      const outcome = reply === null ? "no reply" : reply.isLeader ? `ok ${reply.value}` : "not the leader";
      tell(`Clerk → S${server}  ${describe(op as Op)}: ${outcome}`.trimEnd());
      return reply as Result | null;
    },
  }));
  const clerk = makeClerk(narratedEnds, { runtime });

  await clerk.put("x", "a");
  isTelling = true;
  tell('x is "a", and the Clerk appends "b"');
  await clerk.append("x", "b");
  await clerk.get("x");
});
