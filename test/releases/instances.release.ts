// Options may be instances of a class. This walks the options of `startNode`, `connect` and `openStore`, also the
// nested ones, and moves one member at a time into a class, as a getter or a method that needs `this`. What worked that
// way on a release must still work.

import net from "node:net";
import { isDeepStrictEqual } from "node:util";

import { beforeAll, expect, test, vi } from "vitest";

import type * as Server from "../../server/index.js";
import type { SimRuntime } from "../../sim/index.js";
import { RELEASES } from "../../tools/launcher/index.js";
import { scratch } from "../harness/process/nodes.js";
import { Sum } from "../harness/sim/sum.js";
import { Authority } from "../transport/certificates.js";
import { Build, current, RELEASE_0_10 } from "./build.js";
import { codeOf, LIMIT, SECRET } from "./cluster.js";

type Options = Record<string, unknown>;

/** Runs a program, which passes its options through `vary`. Resolves to what the program has seen. */
type Program = (build: Build, vary: (options: Options) => never) => Promise<unknown>;

const HOST = "127.0.0.1";
const CERTIFICATE = new Authority("the cluster's").issue("1");

const nothing = (): void => {};
const serverOf = (build: Build) => build.load("kvraft/server") as typeof Server;
const logger = () => ({ debug: nothing, info: nothing, warn: nothing, error: nothing });
const nodes = () => [{ id: 1, host: HOST, port: 7001 }];

/** Returns the named methods of an object as a plain object. */
function methodsOf(object: object, names: string): Options {
  return Object.fromEntries(names.split(" ").map((name) => [name, object[name].bind(object)]));
}

function refuseSocket(): never {
  throw new Error("the call used a real socket");
}

/** Runs `body` in a build's simulator, with a runtime, a disk and sockets that are plain objects. */
function simulated(build: Build, body: (world: Options) => Promise<unknown>): Promise<unknown> {
  const { simulate, LinkNetwork, SimDisk, socketsOf } = build.load("kvraft/sim") as Options;
  const main = (simulation: SimRuntime) => {
    const runtime = {
      clock: methodsOf(simulation.clock, "now sleep setTimeout clearTimeout"),
      random: methodsOf(simulation.random, "next int"),
      atTurnEnd: (fn: () => void) => void simulation.clock.setTimeout(fn, 0),
      randomBytes: (count: number) => Uint8Array.from({ length: count }, () => simulation.random.int(0, 255)),
      timeOfDay: () => 1e12 + simulation.clock.now(),
      suspendedMs: () => 0,
      warn: nothing,
      hostname: "host",
      pid: 1,
      heapBytes: 2 ** 30,
      memoryBytes: 2 ** 32,
    };
    const disk = new SimDisk(simulation).mount();
    const sockets = socketsOf(new LinkNetwork(simulation).host(HOST));
    return body({
      runtime,
      disk: methodsOf(disk, "makeDirectory list read open rename remove syncDirectory freeBytes lock"),
      sockets: methodsOf(sockets, "connect makeListener"),
    });
  };

  // A call that drops the option `sockets` falls back to real ones, which must not reach any address.
  const spies = [vi.spyOn(net.Socket.prototype, "connect"), vi.spyOn(net.Server.prototype, "listen")];
  for (const spy of spies) spy.mockImplementation(refuseSocket);
  return simulate({ seed: 1, limitMs: 600_000 }, main).finally(() => spies.forEach((spy) => spy.mockRestore()));
}

async function useClerk(clerk: Server.KvClient["clerk"]): Promise<unknown[]> {
  await clerk.withLock("lock", LIMIT, () => clerk.put("key", "value", { ...LIMIT, ttlMs: 600_000 }));
  return [await clerk.get("key", LIMIT), await codeOf(clerk.put("large", "x".repeat(2000), LIMIT))];
}

const PROGRAMS: Readonly<Record<string, Program>> = {
  startNode: (build, vary) =>
    simulated(build, async (world) => {
      const { startNode, connectTo } = serverOf(build);
      const settings = {
        isCommand: (command: number) => command > 0,
        isQuery: () => true,
        isOpen: true,
        addsNoData: () => false,
        rules: 2,
        maxRules: 1,
        old: { entry: (entry: unknown) => entry, snapshot: nothing },
      };
      const machine = () => methodsOf(new Sum(), "apply query snapshot restore");
      const node = await startNode(
        vary({
          ...world,
          nodes: nodes(),
          myid: 1,
          dataDir: scratch(),
          secret: { peer: `${SECRET} for peers`, client: SECRET },
          bind: { host: HOST, port: 7001 },
          maxValueBytes: 1000,
          limits: { maxConnections: 2000 },
          logger: logger(),
          stateMachines: { sum: machine(), sized: machine() },
          groupSettings: { sum: settings, sized: { isOpen: true, maxRaftState: "1MiB" } },
          maxRaftStates: { sum: 1000 },
          services: { sum: () => build.load("kvraft").makeService("Own", {}) },
          watch: nothing,
        }),
      );
      const { runtime, sockets } = world;
      const end = connectTo({ runtime, sockets, ...nodes()[0], clusterId: "kvraft", as: "client", secret: SECRET });
      const seen = await useClerk(node.clerk);
      for (const group of ["sum", "sized"]) {
        const client = new (build.load("kvraft/service").Client)({ name: `${group}/Group`, servers: [end], runtime });
        seen.push(await codeOf(client.submit(1, LIMIT)), await codeOf(client.query("total", LIMIT)));
      }
      await node.close();
      return seen;
    }),

  connect: (build, vary) =>
    simulated(build, async ({ runtime, sockets }) => {
      const { startNode, connect } = serverOf(build);
      const cluster = { runtime, sockets, nodes: nodes(), secret: { peer: `${SECRET} for peers`, client: SECRET } };
      await startNode({ ...cluster, myid: 1, enableDataPersistence: false, maxValueBytes: 1000 });
      const own = { group: "kv", timeoutMs: 60_000, connectTimeoutMs: 60_000, useReserve: false, onWaiting: nothing };
      const client = connect(vary({ ...cluster, ...own, logger: logger(), limits: { maxConnections: 2000 } }));
      const seen = await useClerk(client.clerk);
      seen.push(await codeOf(client.users.set("web")), await codeOf(client.members.list()));
      seen.push(await codeOf(client.shards.status()));
      await client.close();
      return seen;
    }),

  openStore: (build, vary) =>
    simulated(build, async ({ runtime, disk }) => {
      const own = { dataDir: scratch(), engine: "paxos", maxValueBytes: 1000, maxKeys: 10, timeoutMs: 60_000 };
      await using store = await serverOf(build).openStore(vary({ runtime, disk, logger: logger(), ...own }));
      return await useClerk(store);
    }),

  "openStore with shared": async (build, vary) => {
    await using store = await serverOf(build).openStore(
      vary({ dataDir: scratch(), shared: true, maxValueBytes: 1000 }),
    );
    return await useClerk(store);
  },

  "startNode and connect with TLS": async (build, vary) => {
    const { startNode, connect } = serverOf(build);
    const { tls, etcdTls } = vary({
      tls: { ...CERTIFICATE },
      etcdTls: { cert: CERTIFICATE.cert, key: CERTIFICATE.key },
    });
    const address = { id: 1, host: HOST, port: 0 };
    const own = { myid: 1, enableDataPersistence: false, etcdPort: 0, etcdTls };
    await using node = await startNode({ nodes: [address], tls, ...own });
    await using client = connect({ nodes: [{ ...address, port: node.address.port }], tls });
    return await useClerk(client.clerk);
  },
};

/** Returns the path of every member, and of the members of nested options. */
function pathsIn(options: Options): string[][] {
  return Object.entries(options).flatMap(([name, value]) => {
    const nested = typeof value === "object" ? pathsIn(value).map((path) => [name, ...path]) : [];
    return Array.isArray(options) ? nested : [[name], ...nested];
  });
}

/** Returns a copy in which the member at `path` belongs to a class. `onUse` learns of each read or call. */
function withInherited(options: Options, [name, ...rest]: readonly string[], onUse: () => void): Options {
  const { [name]: value, ...others } = options;
  if (rest.length > 0) {
    return Object.assign(Array.isArray(options) ? [] : {}, others, { [name]: withInherited(value, rest, onUse) });
  }

  class Instance {
    readonly #value = value;

    get [name]() {
      if (typeof value === "function") return this.#method;
      onUse();
      return this.#value;
    }

    #method(...args: unknown[]) {
      onUse();
      return this.#value(...args);
    }
  }
  return Object.assign(new Instance(), others);
}

/** Says whether the program runs as it does with plain options, and if so, whether the member is used. */
async function verdictOf(program: Program, build: Build, path: readonly string[], plain: unknown) {
  let wasUsed = false;
  const vary = (options: Options) => withInherited(options, path, () => (wasUsed = true)) as never;
  const seen = await program(build, vary).catch((error: unknown) => error);
  const runs = isDeepStrictEqual(seen, plain);
  return { runs, isUsed: runs && wasUsed };
}

beforeAll(() => {
  const spy = vi.spyOn(process, "emitWarning").mockImplementation(nothing);
  return () => spy.mockRestore();
});

test.for(Object.keys(PROGRAMS))("%s takes each inherited option that a release took", async (name) => {
  const program = PROGRAMS[name];
  let paths: string[][] = [];
  const plain = await program(current, (options) => {
    paths = pathsIn(options);
    return options as never;
  });
  expect(plain).toContain("value");

  const broken: string[] = [];
  for (const path of paths) {
    const now = await verdictOf(program, current, path, plain);
    if (now.isUsed) continue;

    for (const release of RELEASES.slice(RELEASES.indexOf(RELEASE_0_10))) {
      const then = await verdictOf(program, Build.of(release), path, plain);
      if (then.isUsed || (then.runs && !now.runs)) broken.push(`${path.join(".")} worked on ${release.name}`);
    }
  }
  expect(broken).toEqual([]);
});
