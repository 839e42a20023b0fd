// How to make each public call that takes options. A row prepares the receiver and valid arguments, and leaves the
// options open. The rows of the Clerk come from its samples.

import { EventEmitter } from "node:events";

import { RateLimitStore } from "../../adapters/express-rate-limit.js";
import { sessionStore } from "../../adapters/express-session.js";
import { KeyvKvraft } from "../../adapters/keyv.js";
import configuredDriver, { kvraftDriver } from "../../adapters/unstorage.js";
import * as kv from "../../kvraft/index.js";
import { Network, Server } from "../../labrpc/index.js";
import * as paxos from "../../paxos/index.js";
import { openQueue } from "../../queue/index.js";
import { makeRaft, Persister } from "../../raft/index.js";
import type { Runtime } from "../../runtime/index.js";
import * as server from "../../server/index.js";
import * as service from "../../service/index.js";
import * as shards from "../../shards/index.js";
import * as sim from "../../sim/index.js";
import { socketsOf } from "../../sim/internal.js";
import { checkStateMachine, simulateStore } from "../../testing/index.js";
import * as labs from "../../tools/labs/index.js";
import { SEED } from "../harness/runner/depth.js";
import { CALL_SAMPLES, onKey, sampleArguments, type CallSample } from "../harness/samples.js";

/** Options that are wrong on purpose. */
type Wrong = never;
export type Call = (options: Wrong) => unknown;
type Row = (runtime: Runtime) => Call | Promise<Call>;

/** Returns a row for a call whose options have required members, which `required` supplies. */
function withRequired(
  required: (runtime: Runtime) => object,
  call: (options: Wrong, runtime: Runtime) => unknown,
): Row {
  return (runtime) => (options: unknown) =>
    call((typeof options === "object" ? { ...required(runtime), ...options } : options) as Wrong, runtime);
}

/** Returns the rows of the methods of one type. Each method has the arguments that come before its options. */
function methods(
  type: string,
  make: (runtime: Runtime) => object | Promise<object>,
  args: Record<string, unknown[]>,
): Record<string, Row> {
  const rows = Object.entries(args).map(([method, before]): [string, Row] => [
    `${type}.${method}`,
    async (runtime) => {
      const receiver = await make(runtime);
      return (options) => Reflect.apply(Reflect.get(receiver, method), receiver, [...before, options]);
    },
  ]);
  return Object.fromEntries(rows);
}

const nothing = (): void => {};
const nodes = [{ id: 1, host: "s0", port: 7001 }];
const secret = "a secret that is long enough for a test";
const ends = (runtime: Runtime) => [new Network(runtime).makeEnd("end")];
const idleClerk = (runtime: Runtime) => kv.makeClerk(ends(runtime), { runtime });
const disk = (runtime: Runtime) => new sim.SimDisk(runtime).mount();
const sockets = (runtime: Runtime) => socketsOf(new sim.LinkNetwork(runtime).host("s0"));
const machine = () => ({ apply: () => null, snapshot: () => [], restore: nothing });

const ofLog = (runtime: Runtime) => ({ peers: ends(runtime), me: 0, persister: new Persister(), runtime });
const ofServer = (runtime: Runtime) => ({
  servers: ends(runtime),
  me: 0,
  persister: new Persister(),
  maxRaftState: -1,
  runtime,
});
const ofService = (runtime: Runtime) => ({ ...ofServer(runtime), stateMachine: machine(), name: "Test" });
const ofClient = (runtime: Runtime) => ({ name: "Test", servers: ends(runtime), runtime });
const ofProposer = (runtime: Runtime) => ({ register: { key: "k", version: 0 }, acceptors: ends(runtime), runtime });
const ofNetwork = (runtime: Runtime) => ({ runtime, sockets: sockets(runtime), secret });
const ofConnect = (runtime: Runtime) => ({ ...ofNetwork(runtime), nodes });
const ofNode = (runtime: Runtime) => ({ ...ofConnect(runtime), myid: 1, enableDataPersistence: false });
const ofTcp = (runtime: Runtime) => ({ ...ofNetwork(runtime), host: "s0", port: 7001, clusterId: "test" });
const ofEnd = (runtime: Runtime) => ({ ...ofTcp(runtime), as: "client" as const });
const ofListen = (runtime: Runtime) => ({ ...ofTcp(runtime), nodeId: "1", server: new Server() });
const ofPaxosNode = (runtime: Runtime) => ({ ...ofNetwork(runtime), groups: { 1: nothing } });
const paxosConfig = { nodes, myid: 1, enableDataPersistence: false };
const ofRecorder = () => ({ title: "test", servers: 1, clients: 0 });
const onlyRuntime = (runtime: Runtime) => ({ runtime });

const ofShards = (runtime: Runtime) => ({ map: kv.makeClerk(ends(runtime), { runtime }), endsOf: () => [], runtime });

const store = (runtime: Runtime) => server.openStore({ runtime });
const queue = async (runtime: Runtime) => openQueue(await store(runtime), "q");
async function task(runtime: Runtime): Promise<object> {
  const tasks = await queue(runtime);
  await tasks.add(1);
  return new Promise((resolve) => tasks.work((running) => new Promise(() => resolve(running))));
}
const client = (runtime: Runtime) => server.connect(ofConnect(runtime));
const ofClerk =
  (name: string, sample: CallSample): Row =>
  async (runtime) => {
    const clerk = await store(runtime);
    return (options) => clerk[name](...sampleArguments(sample, { ...onKey("k"), name: "l" }, options));
  };
const inTransaction =
  (use: (tx: kv.Transaction, options: Wrong) => unknown): Row =>
  async (runtime) => {
    const clerk = await store(runtime);
    return (options) => clerk.transaction((tx) => use(tx, options));
  };

export const TABLE: Record<string, Row> = {
  makeRaft: withRequired(ofLog, makeRaft),
  makePaxos: withRequired(ofLog, paxos.makePaxos),
  ...methods("ReplicatedLog", (runtime) => makeRaft(ofLog(runtime)), {
    readBarrier: [],
    transferLeadership: [0],
    changeMembers: [{ generation: 1, members: [] }],
  }),

  makePaxosKV: withRequired(onlyRuntime, (options, runtime) => paxos.makePaxosKV(ends(runtime), options)),
  ...methods("PaxosKV", (runtime) => paxos.makePaxosKV(ends(runtime), { runtime }), {
    set: ["k", 0, "v"],
    get: ["k", 0],
    put: ["k", "v"],
    latest: ["k"],
    versions: ["k"],
    trim: ["k", 0],
  }),
  startAcceptor: withRequired(() => ({ storage: new Persister() }), paxos.startAcceptor),
  "new Proposer": withRequired(ofProposer, (options) => new paxos.Proposer(options)),
  ...methods("Proposer", (runtime) => new paxos.Proposer(ofProposer(runtime)), { runPaxos: ["v"], finish: [null] }),

  makeClerk: withRequired(onlyRuntime, (options, runtime) => kv.makeClerk(ends(runtime), options)),
  ...Object.fromEntries(
    Object.entries(CALL_SAMPLES)
      .filter(([name]) => name !== "close")
      .map(([name, sample]) => [`Clerk.${name}`, ofClerk(name, sample)]),
  ),
  countKeys: async (runtime) => {
    const clerk = await store(runtime);
    return (options) => kv.countKeys(clerk, "k", options);
  },
  deleteRangeOnCommit: inTransaction((tx, options) => kv.deleteRangeOnCommit(tx, "k", options)),
  incrementOnCommit: inTransaction((tx, options) => kv.incrementOnCommit(tx, "k", 1, options)),
  listOptions: () => kv.listOptions,
  "Transaction.list": inTransaction((tx, options) => tx.list("k", options)),
  "Transaction.put": inTransaction((tx, options) => tx.put("k", "v", options)),
  "Transaction.putJSON": inTransaction((tx, options) => tx.putJSON("k", 1, options)),
  ...methods("Queue", queue, {
    add: [1],
    counts: [],
    deadLetters: [],
    status: [],
    tasks: [],
    remove: ["id"],
    clear: [],
    retry: ["key"],
    pause: [],
    resume: [],
    work: [nothing],
  }),
  ...methods("Task", task, { finish: [nothing] }),
  startKVServer: withRequired(ofServer, (options) => kv.startKVServer(options)),

  startShardServer: withRequired(ofServer, shards.startShardServer),
  makeShardClerk: withRequired(ofShards, shards.makeShardClerk),
  "new ShardController": withRequired(ofShards, (options) => new shards.ShardController(options)),
  ...methods("ShardController", (runtime) => new shards.ShardController(ofShards(runtime)), {
    init: [shards.firstConfig()],
    propose: [shards.firstConfig()],
    changeTo: [shards.firstConfig()],
    query: [0],
    current: [],
    state: [],
    resume: [],
    run: [],
    whilePaused: [nothing],
    admit: [{ name: "a", servers: ["a"] }],
    reports: [{}],
  }),

  startService: withRequired(ofService, service.startService),
  ...methods("ServiceServer", (runtime) => kv.startKVServer(ofServer(runtime)), { read: [nothing] }),
  ...methods("ReplicatedService", (runtime) => kv.startKVServer(ofServer(runtime)), { read: [nothing] }),
  "new Client": withRequired(ofClient, (options) => new service.Client(options)),
  ...methods("Client", (runtime) => new service.Client(ofClient(runtime)), {
    submit: [1],
    query: [1],
  }),

  "labs.makeRaft": withRequired(ofLog, labs.makeRaft),
  "labs.makeRsm": withRequired(ofServer, (options) => labs.makeRsm(options, { ...machine(), doOp: nothing })),
  "labs.startConfigServer": withRequired(ofServer, labs.startConfigServer),
  "labs.makeConfigClerk": withRequired(onlyRuntime, (options, runtime) => labs.makeConfigClerk(ends(runtime), options)),
  "labs.startKVSrv": withRequired(onlyRuntime, labs.startKVSrv),
  "labs.makeKVSrvClerk": withRequired(onlyRuntime, (options, runtime) =>
    labs.makeKVSrvClerk(ends(runtime)[0]!, options),
  ),

  simulate: withRequired(
    () => ({ seed: SEED }),
    (options) => sim.simulate(options, async () => {}),
  ),
  simulateStore: () => (options) => simulateStore(options, nothing),
  checkStateMachine: () => (options) => checkStateMachine(options),
  checkLinearizable: () => (options) => sim.checkLinearizable([], options),
  startCluster: withRequired(
    () => ({ servers: 1, run: nothing }),
    (options, runtime) => sim.startCluster(runtime, options),
  ),
  "new SimDisk": (runtime) => (options) => new sim.SimDisk(runtime, options),
  "new LinkNetwork": (runtime) => (options) => new sim.LinkNetwork(runtime, options),
  "new RunRecorder": withRequired(ofRecorder, (options) => new sim.RunRecorder(options)),
  ...methods("RunRecorder", () => new sim.RunRecorder(ofRecorder()), { finish: [] }),

  openStore: withRequired(onlyRuntime, server.openStore),
  restore: withRequired(
    (runtime) => ({ dataDir: "/data", disk: disk(runtime), runtime }),
    (options) => server.restore([], options),
  ),
  ...methods("Store", store, { backup: [] }),
  ...methods("KvNode", (runtime) => server.startNode(ofNode(runtime)), { backup: [] }),
  ...methods("KvClient", client, { backup: [] }),
  backupFromDirectory: () => (options) => server.backupFromDirectory("no such directory", options),
  inspectBackup: () => (options) => server.inspectBackup([], options),
  openStorage: withRequired((runtime) => ({ dir: "/data", disk: disk(runtime), runtime }), server.openStorage),
  startNode: withRequired(ofNode, server.startNode),
  ...methods("KvNode", (runtime) => server.startNode(ofNode(runtime)), {
    reload: [],
    transferLeadership: ["kv", 1],
  }),
  ...methods(
    "GroupClient",
    async (runtime) => {
      const node = await server.startNode({ ...ofNode(runtime), stateMachines: { own: machine() } });
      return node.rsm("own");
    },
    { read: [nothing] },
  ),
  connect: withRequired(ofConnect, (options) => server.connect(options)),
  "new KvClient": withRequired(ofConnect, (options) => new server.KvClient(options)),
  ...methods("KvClient", client, {
    ready: [],
    status: [],
    verify: [],
    rsm: ["own"],
    canStop: [1],
    transferLeadership: [1],
    snapshot: [1],
  }),
  ...methods("ClusterMembers", (runtime) => client(runtime).members, {
    list: [],
    add: ["2=127.0.0.1:1"],
    remove: [2],
    replace: [2, undefined],
  }),
  ...methods("ClusterShards", (runtime) => client(runtime).shards, {
    init: [],
    join: ["east", "127.0.0.1:1"],
    leave: ["east"],
    move: [0, "east"],
    status: [],
    where: ["key"],
    isSharded: [],
    groups: [],
  }),
  ...methods("ClusterUsers", (runtime) => client(runtime).users, { list: [], set: ["ada"], remove: ["ada"] }),
  "ClusterUsers.set 2": (runtime) => (options) => client(runtime).users.set("ada", {}, options),
  connectTo: withRequired(ofEnd, server.connectTo),
  ...methods("TcpEnd", (runtime) => server.connectTo(ofEnd(runtime)), { ready: [] }),
  listen: withRequired(ofListen, server.listen),

  "new KeyvKvraft": (runtime) => (options) => new KeyvKvraft(idleClerk(runtime), options),
  kvraftDriver: (runtime) => (options) => kvraftDriver(idleClerk(runtime), options),
  // This is the default export of kvraft/unstorage, with a dataDir and with nodes.
  default: () => configuredDriver,
  "default 2": () => configuredDriver,
  sessionStore: (runtime) => (options) => sessionStore({ Store: EventEmitter }, idleClerk(runtime), options),
  "new RateLimitStore": (runtime) => (options) => new RateLimitStore(idleClerk(runtime), options),

  "new PaxosClient": withRequired(onlyRuntime, (options) => new server.PaxosClient(options)),
  ...methods("PaxosClient", (runtime) => new server.PaxosClient({ runtime }), {
    submit: ["v", 1],
    submitAll: [["v"], 1],
  }),
  "new PaxosNode": withRequired(ofPaxosNode, (options) => new server.PaxosNode(paxosConfig, options).start()),
};

/** Calls whose parameter looks like options, but to which the rule does not apply. */
export const EXEMPT: readonly string[] = [
  // These exist only inside their own simulation. test/testing/cluster.test.ts checks their options.
  "SimulatedCluster.chaos",
  "SimulatedCluster.spawn",
  "SimulatedCluster.run",
  "SimulatedService.exited",
  "SimulatedService.listening",
  // Only a node calls these.
  "Identity.advance",
  "KvNode.prepareToClose",
  "KvNode.transferOnce",
  "ShardController.runMover",
  "ShardController.readdress",
  "ShardController.identify",
  "Handlers.serve",
  "Proposer.keepReserve",
  "Rsm.read",
  "StateAccess.whenReadable",
  // The parameter is data, or a runtime.
  "Leaf.put",
  "SortedList.add",
  "SortedList.delete",
  "CallOwner.moveTo",
  "BatcherPool.freeIfLongPoll",
  "Session.assignNumbers",
  "Session.hasHighestNumbers",
  // Only kvraft's own clients pass these, and the published types leave them out.
  "new Client 2",
  "PendingWork.accepts",
  // unstorage passes the options of all drivers to each.
  "KvraftDriver.setItem",
  "KvraftDriver.setItemRaw",
  // Only the router calls this method, with calls that their own client has checked.
  "Client.relay",
  // These are base classes and parts, which receive all options of the object that owns and has checked them.
  "new Machine",
  "new KvNode",
  "NodeBackups.backup",
];
