// Five RaftKV servers and three Clerks on a lossy labrpc network. Between rounds of calls, the leader is cut off, the
// network heals, and the next leader crashes and restarts. A checker then verifies everything that the Clerks saw.
//
//   npm run partition -- 7      The same seed gives the same run. docs/use/layers.md explains the faults.
//   npx tsx faults.mts 7        Runs your copy, named faults.mts.
import { makeClerk, startKVServer, type RaftKV } from "kvraft/kvraft";
import { Network, Server, type ClientEnd } from "kvraft/labrpc";
import { Persister } from "kvraft/raft";
import { checkLinearizable, HistoryRecorder, simulate, SimulationTimeout } from "kvraft/sim";

const IDS = [0, 1, 2, 3, 4];
const [seed = 1] = process.argv.slice(2).map(Number);

// Without a majority the Clerks retry forever. The limit, in virtual time, then ends the run and lists the unanswered
// calls.
await simulate({ seed, limitMs: 120_000 }, async (runtime) => {
  const { clock } = runtime;
  const network = new Network(runtime);
  const history = new HistoryRecorder(clock);
  const tell = (text: string): void => console.log(`${(clock.now() / 1000).toFixed(2).padStart(6)}  ${text}`);
  const endsOf = (from: string): ClientEnd[] => IDS.map((to) => network.makeEnd(`${from} to S${to}`, `S${to}`));

  function start(me: number, ends: ClientEnd[], persister: Persister): RaftKV {
    const kv = startKVServer({ servers: ends, me, persister, maxRaftState: -1, runtime });
    network.addServer(`S${me}`, new Server(kv.raft.service, kv.service));
    return kv;
  }
  const servers = IDS.map((id) => {
    const ends = endsOf(`S${id}`);
    const persister = new Persister();
    return { id, ends, persister, kv: start(id, ends, persister) };
  });

  /**
   * An end carries calls in one direction, so a partition disables two for each peer. The Clerks still reach both
   * sides.
   */
  function setConnected(id: number, isConnected: boolean): void {
    for (const peer of IDS) {
      network.enable(`S${id} to S${peer}`, isConnected);
      network.enable(`S${peer} to S${id}`, isConnected);
    }
  }

  /** A deposed leader may still claim to lead, so only a claim in the highest term counts. */
  async function findLeader(): Promise<(typeof servers)[number]> {
    for (;;) {
      const states = servers.map(({ kv }) => kv.raft.getState());
      const highest = Math.max(...states.map(({ term }) => term));
      const leader = servers[states.findIndex(({ term, isLeader }) => isLeader && term === highest)];
      if (leader !== undefined) return leader;
      await clock.sleep(50);
    }
  }

  /** The Clerks call concurrently: each appends its own letter to x, and then gets x. */
  const clerks = ["a", "b", "c"].map((letter) => ({ letter, clerk: makeClerk(endsOf(letter), { runtime }) }));
  async function work(): Promise<void> {
    const calls = clerks.map(async ({ letter, clerk }, client) => {
      const append = history.invoke(client, "append", "x", letter);
      await clerk.append("x", letter);
      history.ok(append);
      const get = history.invoke(client, "get", "x");
      const value = await clerk.get("x");
      history.ok(get, value);
      tell(`  Clerk ${client} appends "${letter}" and gets "${value}"`);
    });
    await Promise.all(calls);
  }

  network.reliable(false);
  tell(`seed ${seed}: the network loses a tenth of the requests and of the replies`);
  await work();

  const isolated = await findLeader();
  setConnected(isolated.id, false);
  tell(`S${isolated.id} leads, and a partition cuts it off`);
  await work();

  setConnected(isolated.id, true);
  tell("the network heals");
  await work();

  const crashed = await findLeader();
  network.deleteServer(`S${crashed.id}`);
  crashed.kv.kill();
  // The copy is what the disk held at the crash. The old instance cannot write to it.
  crashed.persister = crashed.persister.copy();
  tell(`S${crashed.id} leads, and crashes`);
  await work();

  crashed.kv = start(crashed.id, crashed.ends, crashed.persister);
  tell(`S${crashed.id} restarts from its Persister, in term ${crashed.kv.raft.getState().term}`);
  await work();

  const { verdict, explanation } = checkLinearizable(history.events);
  tell(`the history is ${verdict}`);
  if (verdict !== "linearizable") throw new Error(explanation);
}).catch((error: unknown) => {
  if (!(error instanceof SimulationTimeout)) throw error;
  console.error(error.message);
  console.error("Calls are answered only while a majority of the servers is up and connected.");
  console.error("Heal the faults before you await a call, or raise limitMs if your run needs more time.");
  process.exitCode = 1;
});
