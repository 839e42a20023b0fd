// @module-tag slow

import dns from "node:dns";
import { once } from "node:events";
import { isIP } from "node:net";
import { createServer } from "node:tls";

import { afterEach, describe, expect, test, vi } from "vitest";

import { simulate, startCluster, type Cluster, type Process, type SimRuntime } from "../../sim/index.js";
import { NameServer, SimResolver } from "../../sim/net/names.js";
import { NameCache } from "../../transport/dns/name-cache.js";
import { connectTo, listen, type ConnectOptions, type ListenOptions, type TcpEnd } from "../../transport/index.js";
import { nodeSockets } from "../../transport/sockets.js";
import { needs } from "../harness/platform.js";
import { SEED } from "../harness/runner/depth.js";
import { Authority } from "./certificates.js";
import { CLUSTER, serverOf, World } from "./world.js";

afterEach(() => void vi.restoreAllMocks());

/** Replaces the system's resolver, and returns the names that it is asked for. */
function resolveTo(addresses: readonly string[]): string[] {
  const asked: string[] = [];
  const found = addresses.map((address) => ({ address, family: isIP(address) }));
  const lookup = (name: string, _options: object, done: (error: null, all: typeof found) => void): void => {
    asked.push(name);
    setImmediate(done, null, found);
  };
  vi.spyOn(dns, "lookup").mockImplementation(lookup as never);
  return asked;
}

test("clients share one lookup, and try each address of a name", async () => {
  await using world = new World();
  const { port } = (await world.listen()).address;
  const asked = resolveTo(["::1", "127.0.0.1"]);
  await Promise.all([1, 2, 3].map(() => world.connect(port, { host: "both.test" }).ready()));
  expect(asked).toEqual(["both.test"]);
});

test("TLS shares lookups too, and checks the certificate against the name, not the address", async () => {
  await using world = new World();
  const authority = new Authority("test authority");
  const { port } = (await world.listen({ tls: authority.issue("right.test", "127.0.0.1") })).address;
  const asked = resolveTo(["::1", "127.0.0.1"]);
  const tls = authority.issue("somebody");
  await Promise.all([1, 2].map(() => world.connect(port, { host: "right.test", tls }).ready()));
  expect(asked).toEqual(["right.test"]);
  await expect(world.connect(port, { host: "wrong.test", tls }).ready()).rejects.toMatchObject({ reason: "auth" });
});

test("a user's sockets get the name, and nothing is looked up", async () => {
  await using world = new World();
  const { port } = (await world.listen()).address;
  const asked = resolveTo(["127.0.0.1"]);
  const connect = vi.fn<typeof nodeSockets.connect>(() => nodeSockets.connect({ host: "127.0.0.1", port }));
  await world.connect(port, { host: "tunnel.test", sockets: { ...nodeSockets, connect } }).ready();
  expect(connect.mock.calls).toStrictEqual([[{ host: "tunnel.test", port }]]);
  expect(asked).toEqual([]);
});

test.each([
  ["kv.test", "kv.test"],
  ["kv.test.", "kv.test"],
  ["127.0.0.1", false],
])("a client that calls %s sends the server name %s", async (host, servername) => {
  await using world = new World();
  const authority = new Authority("test authority");
  const { cert, key } = authority.issue("kv.test", "127.0.0.1");
  const server = createServer({ cert, key });
  const port = await world.bare((socket) => server.emit("connection", socket));
  resolveTo(["127.0.0.1"]);
  world.connect(port, { host, tls: authority.issue("somebody") });
  const [socket] = await once(server, "secureConnection");
  socket.destroy();
  expect(socket.servername).toBe(servername);
});

test("TLS passes over an address that is silent, and one with a foreign certificate", async () => {
  // Other systems have only one loopback address.
  needs("linux");
  await using world = new World();
  const authority = new Authority("test authority");
  const port = await world.bare(() => {});
  await world.listen({ host: "127.0.0.2", port, tls: new Authority("another authority").issue("three.test") });
  await world.listen({ host: "127.0.0.3", port, tls: authority.issue("three.test") });
  resolveTo(["127.0.0.1", "127.0.0.2", "127.0.0.3"]);
  await expect(
    world.connect(port, { host: "three.test", tls: authority.issue("somebody") }).ready(),
  ).resolves.toBeUndefined();
});

const PORT = 7000;
const SECRET = "sixteen bytes or more";
const OTHER_SECRET = "another secret of that length";

/** One name has the addresses of machines 0 and 1, in that order. Machine 2 calls it. */
class TwoAddresses {
  readonly cluster: Cluster;
  readonly #processes: Process[] = [];
  readonly #names: NameServer;

  constructor(runtime: SimRuntime) {
    this.cluster = startCluster(runtime, {
      servers: 3,
      run: (process) => void (this.#processes[process.me] = process),
    });
    this.#names = new NameServer(this.cluster.network);
    this.resolveTo(["s0", "s1"]);
  }

  /** Gives the name the addresses of these hosts. Lookups end when `answer` settles. */
  resolveTo(hosts: string[], answer: () => Promise<void> = async () => {}): void {
    const addresses = hosts.map((host) => this.#names.addressOf(host));
    vi.spyOn(SimResolver.prototype, "lookup").mockImplementation(() => answer().then(() => addresses));
  }

  serve(machine: number, options: Partial<ListenOptions> = {}) {
    const runtime = this.#processes[machine];
    const server = serverOf({ Where: () => ({ machine }) });
    const identity = { clusterId: CLUSTER, nodeId: "n1", secret: SECRET };
    return listen({
      runtime,
      sockets: runtime.sockets,
      host: `s${machine}`,
      port: PORT,
      server,
      ...identity,
      ...options,
    });
  }

  connect(options: Partial<ConnectOptions> = {}): TcpEnd {
    const runtime = this.#processes[2];
    const to = { host: "both", port: PORT, as: "client", clusterId: CLUSTER, secret: SECRET } as const;
    return connectTo({ runtime, sockets: runtime.sockets, ...to, expectNodeId: "n1", ...options });
  }
}

const withTwoAddresses = (story: (world: TwoAddresses, runtime: SimRuntime) => Promise<void>): Promise<void> =>
  simulate({ seed: SEED }, (runtime) => story(new TwoAddresses(runtime), runtime));

/** What can be wrong at the first address. */
const FAULTS: [string, (world: TwoAddresses) => unknown][] = [
  ["nothing listens", () => {}],
  ["no packet arrives", (world) => world.cluster.link(2, 0).cut()],
  ["the node is frozen", (world) => world.serve(0).then(() => world.cluster.machine(0).pause())],
  ["another node answers", (world) => world.serve(0, { nodeId: "n2" })],
  ["another cluster answers", (world) => world.serve(0, { clusterId: "another" })],
  ["the secret differs", (world) => world.serve(0, { secret: OTHER_SECRET })],
];

describe.each([
  ["a client", "client"],
  ["a peer", { nodeId: "n3" }],
] as const)("%s of a name with two addresses", (_, as) => {
  test.each(FAULTS)("reaches the second if at the first %s", (_name, spoil) =>
    withTwoAddresses(async (world) => {
      await spoil(world);
      await world.serve(1);
      const end = world.connect({ as });
      await end.ready({ timeoutMs: 500 });
      expect(await end.call("Test.Where", {})).toEqual({ machine: 1 });
    }),
  );

  test.each(FAULTS)("is told of the second's refusal of its secret if at the first %s", (_name, spoil) =>
    withTwoAddresses(async (world) => {
      await spoil(world);
      await world.serve(1, { secret: OTHER_SECRET });
      await expect(world.connect({ as }).ready()).rejects.toMatchObject({ reason: "auth" });
    }),
  );
});

test("a race of addresses leaves only its winner open, and nothing if it is cancelled", () =>
  withTwoAddresses(async (world, { clock }) => {
    const servers = [await world.serve(0), await world.serve(1)];
    const connectionsAfterThaw = async (): Promise<number[]> => {
      world.cluster.machine(0).resume();
      await clock.sleep(1000);
      return servers.map((server) => server.connections().length);
    };
    world.cluster.machine(0).pause();
    const cancelled = world.connect();
    await clock.sleep(100);
    await cancelled.close();
    expect(await connectionsAfterThaw()).toEqual([0, 0]);

    world.cluster.machine(0).pause();
    await world.connect().ready();
    expect(await connectionsAfterThaw()).toEqual([0, 1]);

    await world.connect().ready();
    expect(await connectionsAfterThaw()).toEqual([1, 1]);
  }));

const OURS = { clusterIdentity: () => "0123456789abcdef" };
const THEIRS = { clusterIdentity: () => "fedcba9876543210" };

describe("a new client of a name that an earlier client has used", () => {
  const fail = (): Promise<void> => Promise.reject(new Error("no name server answers"));

  /** Returns the machine that a new client reaches. */
  async function visit(world: TwoAddresses): Promise<number> {
    const end = world.connect({ clusterIdentity: () => null });
    await end.ready();
    const { machine } = await end.call("Test.Where", {});
    await end.close();
    return machine;
  }

  describe.each([80, 900])("follows the name to another cluster after a lookup of %i ms", (lookupMs) => {
    test.each<[string, (clock: SimRuntime["clock"]) => Promise<void>]>([
      ["was quick", async () => {}],
      ["was slow", (clock) => clock.sleep(2000)],
      ["has failed", fail],
    ])("if the previous lookup %s", (_name, previous) =>
      withTwoAddresses(async (world, { clock }) => {
        await world.serve(0, THEIRS);
        await world.serve(1, OURS);
        world.resolveTo(["s0"]);
        expect(await visit(world)).toBe(0);
        world.resolveTo(["s0"], () => previous(clock));
        expect(await visit(world)).toBe(0);
        await clock.sleep(10_000);

        world.resolveTo(["s1"], () => clock.sleep(lookupMs));
        expect(await visit(world)).toBe(1);
      }),
    );
  });

  test.each<[string, (clock: SimRuntime["clock"]) => Promise<void>, number[]]>([
    ["fails at once", fail, [0, 0, 0]],
    ["is silent", (clock) => clock.sleep(10_000).then(fail), [1, 0, 0]],
  ])("reaches its cluster while DNS %s, and waits only for a lookup's first second", (_name, outage, expected) =>
    withTwoAddresses(async (world, { clock }) => {
      await world.serve(0, OURS);
      world.resolveTo(["s0"]);
      await visit(world);

      world.resolveTo([], () => outage(clock));
      for (const seconds of expected) {
        const startMs = clock.now();
        expect(await visit(world)).toBe(0);
        expect(Math.round((clock.now() - startMs) / 1000)).toBe(seconds);
      }
    }),
  );

  test("waits for the lookup if an older release in the process has made the cache", () =>
    withTwoAddresses(async (world, { clock }) => {
      const { watch } = NameCache.prototype;
      vi.spyOn(NameCache.prototype, "watch").mockImplementation(function (...args) {
        const { msUntilSlow: _, ...older } = watch.apply(this, args);
        return older;
      });
      await world.serve(0, THEIRS);
      await world.serve(1, OURS);
      world.resolveTo(["s0"]);
      await visit(world);
      world.resolveTo(["s1"], () => clock.sleep(900));
      expect(await visit(world)).toBe(1);
    }));

  test("does not wait for the lookup once it knows its cluster", () =>
    withTwoAddresses(async (world, { clock }) => {
      await world.serve(0, OURS);
      world.resolveTo(["s0"]);
      await visit(world);
      world.resolveTo(["s0"], () => clock.sleep(900));
      await expect(world.connect(OURS).ready({ timeoutMs: 500 })).resolves.toBeUndefined();
    }));
});

describe("a new client of a name whose last address has gone to another cluster", () => {
  /**
   * An earlier client has found our node on machine 0. The node then moves to machine 1, and a stranger takes its
   * address.
   */
  async function moveAway(
    world: TwoAddresses,
    stranger: Partial<ListenOptions>,
    before: Partial<ListenOptions> = OURS,
  ): Promise<void> {
    world.resolveTo(["s0"]);
    const old = await world.serve(0, before);
    await world.connect({ expectNodeId: "" }).ready();
    await old.close();
    await world.serve(0, stranger);
    await world.serve(1, OURS);
  }

  test.each([
    ["the same secret", THEIRS],
    ["another secret", { ...THEIRS, secret: OTHER_SECRET }],
  ])("with %s waits for a slow lookup", (_name, stranger) =>
    withTwoAddresses(async (world, { clock }) => {
      await moveAway(world, stranger);
      world.resolveTo(["s1"], () => clock.sleep(2000));
      const end = world.connect({ expectNodeId: "" });
      await end.ready();
      expect(await end.call("Test.Where", {})).toEqual({ machine: 1 });
    }),
  );

  test("waits for the lookup if no earlier handshake has shown an identity", () =>
    withTwoAddresses(async (world, { clock }) => {
      await moveAway(world, THEIRS, { clusterIdentity: () => null });
      world.resolveTo(["s1"], () => clock.sleep(900));
      const end = world.connect({ expectNodeId: "", clusterIdentity: () => null });
      await end.ready();
      expect(await end.call("Test.Where", {})).toEqual({ machine: 1 });
    }));

  test("does not use that cluster while lookups fail", () =>
    withTwoAddresses(async (world) => {
      await moveAway(world, THEIRS);
      world.resolveTo([], () => Promise.reject(new Error("no name server answers")));
      await expect(world.connect({ expectNodeId: "" }).ready({ timeoutMs: 3000 })).rejects.toThrow(
        /DNS lookup of both/,
      );
    }));

  test("uses that cluster if a lookup confirms the address", () =>
    withTwoAddresses(async (world, { clock }) => {
      await moveAway(world, THEIRS);
      world.resolveTo(["s0"], () => clock.sleep(2000));
      const end = world.connect({ expectNodeId: "" });
      await end.ready();
      expect(await end.call("Test.Where", {})).toEqual({ machine: 0 });
    }));
});

test.each([
  [300, "node", { nodeId: "n2" }],
  [2000, "node", { nodeId: "n2" }],
  [2000, "cluster", { clusterId: "another" }],
])(
  "a new client retries if a lookup of %i ms leads to another %s, but not if a quick one does",
  (ms, reason, stranger) =>
    withTwoAddresses(async (world, { clock }) => {
      await world.serve(0, stranger);
      await world.serve(1);
      world.resolveTo(["s0"], () => clock.sleep(ms));
      const end = world.connect();
      // The address changes while the first lookup is in flight.
      await clock.sleep(ms / 2);
      world.resolveTo(["s1"], () => clock.sleep(ms));
      await end.ready();
      expect(await end.call("Test.Where", {})).toEqual({ machine: 1 });

      world.resolveTo(["s0"]);
      await expect(world.connect().ready()).rejects.toMatchObject({ reason });
    }),
);

test.each([300, 2000])("a new client is refused once a second lookup of %i ms leads to the same wrong cluster", (ms) =>
  withTwoAddresses(async (world, { clock }) => {
    await world.serve(0, { clusterId: "another" });
    world.resolveTo(["s0"], () => clock.sleep(ms));
    await expect(world.connect().ready({ timeoutMs: 3 * ms })).rejects.toMatchObject({ reason: "cluster" });
  }),
);

test("a caller that never checks a cluster's identity does not wait for the lookup of a cached name", () =>
  withTwoAddresses(async (world, { clock }) => {
    await world.serve(0);
    await world.connect().ready();
    world.resolveTo(["s0"], () => clock.sleep(800));
    const end = world.connect();
    await end.ready({ timeoutMs: 500 });
    expect(await end.call("Test.Where", {})).toEqual({ machine: 0 });
  }));
