/**
 * Measures the simulator's speed in simulated seconds per real second, in one thread and on a reliable network. One
 * load is five idle servers. The other is five key/value servers with fifteen clients, which pause 0 to 200 ms between
 * operations, half of them gets.
 */
import { makeClerk, startKVServer } from "../kvraft/index.js";
import { Network, Server, type ClientEnd, type Service } from "../labrpc/index.js";
import { makeRaft, Persister } from "../raft/index.js";
import { simulate, type SimRuntime } from "../sim/index.js";
import { timed } from "./lib/figures.js";

const SERVERS = Array.from({ length: 5 }, (_, i) => i);

const endsOf = (network: Network, from: string): ClientEnd[] =>
  SERVERS.map((to) => network.makeEnd(`${from} to ${to}`, `server ${to}`));

/** `serve` starts server `me` and returns its services. */
function startServers(runtime: SimRuntime, serve: (ends: readonly ClientEnd[], me: number) => Service[]): Network {
  const network = new Network(runtime);
  for (const me of SERVERS) network.addServer(`server ${me}`, new Server(...serve(endsOf(network, `${me}`), me)));
  return network;
}

function heartbeats(seconds: number): Promise<number> {
  return simulate({ seed: 1 }, async (runtime) => {
    const network = startServers(runtime, (peers, me) => [
      makeRaft({ peers, me, persister: new Persister(), runtime }).service,
    ]);
    await runtime.clock.sleep(seconds * 1000);
    return network.getTotalCount();
  });
}

async function client(runtime: SimRuntime, network: Network, id: number, untilMs: number): Promise<number> {
  const { clock, random } = runtime;
  const clerk = makeClerk(endsOf(network, `client ${id}`), { runtime });
  let operations = 0;
  for (; clock.now() < untilMs; operations++) {
    await clock.sleep(random.int(0, 200));
    const key = `k${random.int(0, 9)}`;
    if (random.int(0, 1) === 0) {
      await clerk.get(key);
    } else {
      await clerk.put(key, `${id} ${operations}`);
    }
  }
  return operations;
}

function clients(seconds: number): Promise<number> {
  return simulate({ seed: 1 }, async (runtime) => {
    const network = startServers(runtime, (servers, me) => {
      const kv = startKVServer({ servers, me, persister: new Persister(), maxRaftState: 100_000, runtime });
      return [kv.service, kv.raft.service];
    });
    const counts = Array.from({ length: 15 }, (_, id) => client(runtime, network, id, seconds * 1000));
    return (await Promise.all(counts)).reduce((sum, count) => sum + count, 0);
  });
}

async function measure(
  what: string,
  seconds: number,
  run: (seconds: number) => Promise<number>,
  unit: string,
): Promise<void> {
  await run(seconds / 4);
  let count = 0;
  const times = await timed(5, async () => (count = await run(seconds)));
  const [fastest, , median, , slowest] = times.map((ms) => Math.round((seconds * 1000) / ms));
  console.log(
    `simulation, ${what}: ${median} simulated s/s median of 5 (${slowest}-${fastest}), ${Math.round(count / seconds)} ${unit} a simulated second`,
  );
}

await measure("5 servers, heartbeats only", 3000, heartbeats, "RPCs");
await measure("5 servers, 15 clients thinking 0-200 ms", 200, clients, "operations");
