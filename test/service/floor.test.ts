// A leader serves only from `MIN_SERVING_VERSION` on.
import { describe, expect, test } from "vitest";

import { Client, makePaxos, makeRaft, Network, Persister, Server, simulate } from "../../index.js";
import type { Runtime } from "../../runtime/index.js";
import { EntryKind, MIN_SERVING_VERSION, ReplicatedService, ServiceReplica } from "../../service/internal.js";
import { SEED } from "../harness/runner/depth.js";

const NAME = "Sum";

/** What the other servers hear if they poll a server. */
type Voice = "current" | "silent";

class Servers {
  readonly voices: Voice[];
  readonly all: ReplicatedService<number, number, null, number>[];
  /** The kinds of the entries that any server has proposed. */
  readonly proposed: number[] = [];
  readonly client: Client<number, number, null, number>;
  readonly #runtime: Runtime;

  constructor(runtime: Runtime, makeLog: typeof makeRaft, count: number, voice: Voice) {
    const network = new Network(runtime);
    const ids = Array.from({ length: count }, (_, id) => id);
    const endsOf = (from: string) => ids.map((to) => this.#muted(network.makeEnd(`${from}-${to}`, `s${to}`), to));
    this.#runtime = runtime;
    this.voices = ids.map(() => voice);
    this.all = ids.map((me) => {
      let sum = 0;
      const replica = new ServiceReplica<number, number, null, number>({
        name: NAME,
        stateMachine: { apply: (n) => (sum += n), query: () => sum, snapshot: () => [], restore: () => {} },
        servers: endsOf(`s${me}`),
        me,
        persister: new Persister(),
        maxRaftState: -1,
        runtime,
        engine: (options) => this.#recording(makeLog(options)),
      });
      const server = new ReplicatedService(replica);
      network.addServer(`s${me}`, new Server(server.raft.service, server.service));
      return server;
    });
    this.client = new Client({ name: NAME, servers: endsOf("client"), runtime });
  }

  #muted(end: ReturnType<Network["makeEnd"]>, to: number) {
    const call = (method: string, args: unknown) => {
      if (method !== `${NAME}.Rules` || this.voices[to] === "current") return end.call(method, args);
      return Promise.resolve(null);
    };
    return { call } as typeof end;
  }

  #recording(log: ReturnType<typeof makeRaft>) {
    const start = log.start.bind(log);
    log.start = (entry) => {
      const started = start(entry);
      if (started.isLeader) this.proposed.push((entry as number[])[0]!);
      return started;
    };
    return log;
  }

  async leader() {
    for (;;) {
      const leader = this.all.find(({ raft }) => raft.getState().isLeader);
      if (leader !== undefined) return leader;
      await this.#runtime.clock.sleep(10);
    }
  }
}

describe.each([
  ["raft", makeRaft],
  ["paxos", makePaxos as never],
])("a leader below the floor (%s)", (_, makeLog) => {
  const story = (count: number, voice: Voice, tell: (servers: Servers, runtime: Runtime) => Promise<void>) => () =>
    simulate({ seed: SEED, limitMs: 60_000 }, (runtime) => tell(new Servers(runtime, makeLog, count, voice), runtime));

  test(
    "holds writes, reads and its own entries until a majority has answered",
    story(5, "silent", async (servers, { clock }) => {
      const leader = await servers.leader();
      const [first, second] = servers.all.flatMap(({ raft }, id) => (raft === leader.raft ? [] : id));
      const settled: string[] = [];
      const calls = Object.entries({
        write: servers.client.submit(5),
        query: servers.client.query(null),
        read: leader.read(() => leader.replica.versions.cluster),
        comparison: leader.replica.compare(/* isUrgent */ false),
        own: leader.replica.commit(2),
      }).map(([name, call]) => call.finally(() => settled.push(name)));

      servers.voices[first!] = "current";
      await clock.sleep(5000);
      expect([settled, servers.proposed]).toEqual([[], []]);

      servers.voices[second!] = "current";
      expect((await Promise.all(calls))[2]).toBe(MIN_SERVING_VERSION);
      expect(servers.proposed[0]).toBe(EntryKind.rules);
      expect(await servers.client.query(null)).toBe(7);
    }),
  );

  test(
    "ends a read that it holds at its timeout, at an abort, and when it stops leading",
    story(3, "silent", async (servers) => {
      const leader = await servers.leader();
      await expect(leader.read(() => 0, { timeoutMs: 300 })).rejects.toMatchObject({
        code: "TIMEOUT",
        maybeApplied: false,
      });
      const abort = new AbortController();
      const aborted = leader.read(() => 0, { signal: abort.signal });
      const held = leader.read(() => 0);
      abort.abort();
      await expect(aborted).rejects.toMatchObject({ code: "ABORTED" });
      leader.raft.stepDown();
      await expect(held).rejects.toMatchObject({ code: "NOT_LEADER" });
    }),
  );
});
