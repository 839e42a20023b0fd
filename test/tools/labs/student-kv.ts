// An ordinary solution of 3A and 3B, written as the skeleton suggests.
import { decode, encode, makeService } from "../../../tools/labs/index.js";
import type { Clerk, ClerkOptions, ClientEnd, KVServer, KVServerOptions } from "../../../tools/labs/index.js";
import { makeRaft } from "./student-raft.js";

interface Op {
  op: "get" | "put" | "append";
  key: string;
  value: string;
  clerk: number;
  sequence: number;
}

interface Reply {
  isLeader: boolean;
  value: string;
}

const WRONG_LEADER: Reply = { isLeader: false, value: "" };
const WAIT_MS = 500;
const RETRY_MS = 20;

export function startKVServer({ servers, me, persister, maxRaftState, runtime }: KVServerOptions): KVServer {
  const raft = makeRaft({ peers: servers, me, persister, runtime });
  let data = new Map<string, string>();
  let sequences = new Map<number, number>();
  const waiting = new Map<number, (applied: Op) => void>();

  const restore = (snapshot: Uint8Array | null): void => {
    if (snapshot === null) return;
    const [values, sessions] = decode(snapshot) as [[string, string][], [number, number][]];
    data = new Map(values);
    sequences = new Map(sessions);
  };

  const apply = (op: Op, index: number): void => {
    if (op.op !== "get" && op.sequence > (sequences.get(op.clerk) ?? 0)) {
      data.set(op.key, (op.op === "append" ? (data.get(op.key) ?? "") : "") + op.value);
      sequences.set(op.clerk, op.sequence);
    }
    waiting.get(index)?.(op);
    waiting.delete(index);
    if (maxRaftState < 0 || persister.raftStateSize() < maxRaftState) return;
    raft.snapshot(index, encode([[...data], [...sequences]]));
  };

  const submit = (op: Op): Promise<Reply> =>
    new Promise((resolve) => {
      const { index, isLeader } = raft.start(op);
      if (!isLeader) return resolve(WRONG_LEADER);
      const timer = runtime.clock.setTimeout(() => resolve(WRONG_LEADER), WAIT_MS);
      waiting.set(index, ({ clerk, sequence }) => {
        runtime.clock.clearTimeout(timer);
        if (clerk !== op.clerk || sequence !== op.sequence) resolve(WRONG_LEADER);
        else resolve({ isLeader: true, value: op.op === "get" ? (data.get(op.key) ?? "") : "" });
      });
    });

  restore(persister.readSnapshot());
  void (async () => {
    for await (const message of raft.applyCh) {
      if (message.type === "snapshot") restore(message.snapshot);
      else apply(message.command as Op, message.index);
    }
  })();
  return { raft, service: makeService("KVServer", { Submit: submit }), kill: () => raft.kill() };
}

export function makeClerk(servers: readonly ClientEnd[], { runtime }: ClerkOptions): Clerk {
  const clerk = runtime.random.int(1, 2 ** 48);
  let sequence = 0;
  let leader = 0;
  const submit = async (op: Op["op"], key: string, value: string): Promise<string> => {
    const args: Op = { op, key, value, clerk, sequence: ++sequence };
    for (;;) {
      const reply = await servers[leader]!.call<Reply>("KVServer.Submit", args);
      if (reply?.isLeader) return reply.value;
      leader = (leader + 1) % servers.length;
      await runtime.clock.sleep(RETRY_MS);
    }
  };
  return {
    get: (key) => submit("get", key, ""),
    put: async (key, value) => void (await submit("put", key, value)),
    append: async (key, value) => void (await submit("append", key, value)),
  };
}
