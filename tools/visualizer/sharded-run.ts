// Simulates a lesson of the visualizer about a sharded store. It runs the real shard servers, clerks and mover on the
// simulated cluster of the sweep.
//
// The sweep's faults, clients and interventions work unchanged. Its checks of invariants do not apply, because they
// assume that all servers form one Raft group. A run passes if the product throws nothing, every call and move ends,
// and the history is linearizable.
import { makeClerk, type Clerk } from "../../kvraft/internal.js";
import { makeRaft } from "../../raft/internal.js";
import { forkRandom, InvalidArgumentError, type Runtime } from "../../runtime/index.js";
import { makeShardClerk, moveShard, ShardController, startShardServer } from "../../shards/internal.js";
import type { NodeShardServer } from "../../shards/internal.js";
import type { ShardGroup, ShardOptions } from "../../shards/internal.js";
import { checkLinearizable, simulate, type Host } from "../../sim/internal.js";
import { openStorage } from "../../storage/index.js";
import { Load, Nemesis, SimulatedCluster } from "../sweep/index.js";
import type { Outcome, Plan, Program, RunOptions } from "../sweep/index.js";
import { FIRST_OWNER, MAP_SERVER, SHARD, type Sharding } from "./sharded-plan.js";

const DIRECTORY = "/data";

const groupOf = (server: number): ShardGroup => ({ name: `S${server}`, servers: [`s${server}`] });

/** Runs a plan whose servers form a sharded store. As with `runPlan`, a violation is part of the outcome. */
export async function runShardedPlan(
  plan: Plan,
  sharding: Sharding,
  { observers = [], pace, onHistory }: Pick<RunOptions, "observers" | "pace" | "onHistory">,
): Promise<Outcome> {
  let report = { traceHash: "", events: 0, virtualMs: 0 };
  const { seed } = plan;
  const load = await simulate({ seed, ...(pace && { pace }), onEnd: (end) => (report = end) }, async (runtime) => {
    const sim = new SimulatedCluster(plan, runtime, observers, shardedProgram(plan));
    const clients = new Load(sim);
    await Promise.race([sim.broken, play(sim, clients, sharding)]);
    return clients;
  });
  const history = load.end();
  onHistory?.(history);
  const { sim, operations, unanswered } = load;
  const { verdict, explanation } = checkLinearizable(history);
  if (verdict === "not-linearizable") sim.fail("linearizable", explanation);
  return {
    seed,
    ok: sim.violation === null,
    violation: sim.violation,
    operations,
    unanswered,
    coverage: {},
    hash: report.traceHash,
    events: sim.hub.seq,
    steps: report.events,
    simulatedMs: report.virtualMs,
  };
}

async function play(sim: SimulatedCluster, load: Load, sharding: Sharding): Promise<void> {
  const { clock, cluster, hub, plan } = sim;
  // The nemesis injects the plan's faults, and `load` runs its clients.
  const nemesis = new Nemesis(sim);
  hub.emit("phase", { phase: "chaos" });
  for (const machine of cluster.machines) machine.start();
  nemesis.start();
  const moving = runMover(sim, sharding).catch((error: unknown) => sim.failBy("the mover", error));
  const working = load.run();
  await clock.sleep(plan.chaosMs);
  nemesis.stop();
  load.hurry();
  hub.emit("phase", { phase: "liveness" });
  sim.heal(sim.core);
  const { livenessMs } = plan.limits;
  clock.setTimeout(
    () => sim.fail("liveness", `${livenessMs} ms after healing, a call or a move still waits`),
    livenessMs,
  );
  await Promise.all([moving, working, ...load.byHand]);
  hub.emit("phase", { phase: "reading" });
  await load.readAll();
}

/** Creates the store, and then makes the plan's moves in order. */
async function runMover(sim: SimulatedCluster, { mover, moves }: Sharding): Promise<void> {
  const { clock, cluster, plan } = sim;
  const runtime = { clock, random: forkRandom(sim.runtime.random, "mover") };
  const controller = new ShardController(optionsOn(cluster.client(mover), runtime));
  const groups = cluster.machines.flatMap(({ number }) => (number === MAP_SERVER ? [] : groupOf(number)));
  // Creating the store takes dozens of round trips that no lesson is about, so they have no latency.
  const links = cluster.machines.flatMap(({ number }) => cluster.clientLinks(mover, number));
  for (const link of links) link.conditions = { ...plan.network, delayMs: [0, 0] };
  await controller.init({ number: 0, shards: [groupOf(FIRST_OWNER).name], groups });
  for (const group of groups) await controller.admit(group);
  await controller.resume();
  let config = await controller.query();
  for (const link of links) link.conditions = null;
  for (const { atMs, server } of moves) {
    await clock.sleep(Math.max(0, atMs - clock.now()));
    config = moveShard(config, SHARD, groupOf(server).name);
    await controller.changeTo(config);
  }
}

function optionsOn(host: Host, runtime: Runtime): ShardOptions {
  const endsOf = ({ servers }: ShardGroup): ReturnType<ShardOptions["endsOf"]> => servers.map((name) => host.end(name));
  return { map: makeClerk(endsOf(groupOf(MAP_SERVER)), { runtime }), endsOf, runtime };
}

/** Runs a shard group of one server on each machine, and gives clients the clerk of a sharded store. */
function shardedProgram({ kv: { maxRaftState, sessionIdleMs }, storage: settings }: Plan): Program {
  const clientHosts = new Set<Host>();
  return {
    clientHosts,
    start: async (process, watch) => {
      const { disk, me } = process;
      const storage = await openStorage({ dir: DIRECTORY, disk, runtime: process, ...settings });
      const server = startShardServer({
        servers: process.servers.slice(me, me + 1),
        ids: [me],
        me: 0,
        runtime: process,
        maxRaftState,
        ...(sessionIdleMs !== undefined && { sessionIdleMs }),
        persister: watch.storage(storage, storage),
        engine: watch.engine(makeRaft),
        watch: (state) => watch.state(state),
        onFailure: (error) => watch.failed(error),
      }) as NodeShardServer;
      watch.begun(server);
      process.serve(server.service, server.raft.service);
    },
    pathsOf: () => ({ directory: DIRECTORY, identity: DIRECTORY, everything: DIRECTORY }),
    isLetIn: () => true,
    makeClerks: (host, runtime) => {
      clientHosts.add(host);
      const options = optionsOn(host, runtime);
      return { make: (): Clerk => makeShardClerk(options), close: () => options.map.close() };
    },
    makeCommands: () => {
      throw new InvalidArgumentError(
        "the groups of a sharded lesson have fixed members; remove `members` from the plan",
      );
    },
  };
}
