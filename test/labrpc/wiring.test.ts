// A harness with one slip says what is wrong.
import { beforeEach, describe, expect, test, vi } from "vitest";

import { makeClerk, startKVServer, type RaftKV } from "../../kvraft/index.js";
import { makeService, Network, Server } from "../../labrpc/index.js";
import {
  committedIndex,
  jointCommittedIndex,
  jointVoteResult,
  makeRaft,
  Persister,
  voteResult,
} from "../../raft/index.js";
import { checkLinearizable, simulate, startCluster, type SimRuntime } from "../../sim/index.js";
import { SEED } from "../harness/runner/depth.js";

const MINUTE_MS = 60_000;
let warnings: string[];

beforeEach(() => {
  warnings = [];
  const spy = vi.spyOn(process, "emitWarning").mockImplementation((text) => {
    // A logger reads the clock, which throws inside a run.
    Date.now();
    warnings.push(String(text));
  });
  return () => spy.mockRestore();
});

function validArguments(runtime: SimRuntime) {
  const network = new Network(runtime);
  const ends = [network.makeEnd("end")];
  const ids = new Set([0]);
  return {
    runtime,
    network,
    peers: ends,
    servers: ends,
    me: 0,
    maxRaftState: -1,
    persister: new Persister(),
    name: "Echo",
    handlers: {},
    service: makeService("Echo", {}),
    server: new Server(),
    serverName: "server",
    on: true,
    history: [],
    voters: ids,
    incoming: ids,
    outgoing: ids,
    acked: new Map(),
    votes: new Map(),
  };
}
type Arguments = ReturnType<typeof validArguments>;

const replica = ({ me, persister, runtime }: Arguments) => ({ me, persister, runtime });

/** A name with a question mark was accepted by a release if it was missing, so that causes a warning. */
const CONTRACT: [call: string, names: string, make: (args: Arguments) => unknown][] = [
  ["new Network", "runtime", (a) => new Network(a.runtime)],
  ["new Server", "service", (a) => new Server(a.service)],
  ["makeService", "name handlers", (a) => makeService(a.name, a.handlers)],
  ["makeRaft", "peers me persister runtime", (a) => makeRaft({ ...replica(a), peers: a.peers })],
  [
    "startKVServer",
    "servers me persister maxRaftState runtime",
    (a) => startKVServer({ ...replica(a), servers: a.servers, maxRaftState: a.maxRaftState }),
  ],
  ["makeClerk", "servers runtime", (a) => makeClerk(a.servers, { runtime: a.runtime })],
  ["checkLinearizable", "history", (a) => checkLinearizable(a.history)],
  ["committedIndex", "voters? acked", (a) => committedIndex(a.voters, a.acked)],
  ["voteResult", "voters? votes", (a) => voteResult(a.voters, a.votes)],
  ["jointCommittedIndex", "incoming? outgoing? acked", (a) => jointCommittedIndex(a.incoming, a.outgoing, a.acked)],
  ["jointVoteResult", "incoming? outgoing? votes", (a) => jointVoteResult(a.incoming, a.outgoing, a.votes)],
  ["network.addServer", "server?", (a) => a.network.addServer("server", a.server)],
  ["network.connect", "serverName?", (a) => a.network.connect("end", a.serverName)],
  ["network.enable", "on?", (a) => a.network.enable("end", a.on)],
  ["network.reliable", "on?", (a) => a.network.reliable(a.on)],
  ["network.longDelays", "on?", (a) => a.network.longDelays(a.on)],
  ["network.longReordering", "on?", (a) => a.network.longReordering(a.on)],
];

const naming = (name: string, call: string) => expect.stringMatching(`\\b${name}\\b.* The call is ${call}\\([^T]*$`);

describe("arguments", () => {
  test.each(CONTRACT)("%s names each of: %s", async (call, names, make) => {
    const attempt = (change: object) =>
      simulate({ seed: SEED }, async (runtime) => void make({ ...validArguments(runtime), ...change }));
    await attempt({});
    expect(warnings).toEqual([]);
    for (const word of names.split(" ")) {
      const name = word.replace("?", "");
      const message = naming(name, call);
      if (name !== word) {
        await attempt({ [name]: undefined });
        await attempt({ [name]: undefined });
        expect(warnings.splice(0)).toEqual([message]);
        continue;
      }
      for (const value of [undefined, null]) {
        await expect(attempt({ [name]: value })).rejects.toMatchObject({ code: "INVALID_ARGUMENT", message });
      }
      const said = await attempt({ [name]: -7 }).then(
        () => warnings.pop(),
        (error: Error) => error.message,
      );
      expect(said).toEqual(message);
    }
  });

  test.each([
    ["seed", []],
    ["seed", [{}, async () => {}]],
    ["options", [async () => {}]],
    ["main", [{ seed: SEED }]],
  ])("simulate names %s", async (name, args) => {
    const expected = { code: "INVALID_ARGUMENT", message: naming(name, "simulate") };
    await expect(Reflect.apply(simulate, undefined, args)).rejects.toMatchObject(expected);
  });

  test.each([undefined, null, "me"])("stand-ins work in silence, with %s as the server's own end", async (own) => {
    await simulate({ seed: SEED }, async ({ clock, random }) => {
      const runtime = { clock, random: { next: () => random.next(), int: random.int.bind(random) } };
      const real = new Persister();
      const persister = { load: () => real.load(), write: real.write.bind(real), stateSize: () => real.stateSize() };
      const kv = startKVServer({ servers: [own], me: 0, persister, maxRaftState: -1, runtime } as never);
      const network = new Network(runtime);
      network.addServer("server", new Server({ ...kv.service }));
      const end = network.makeEnd("end", "server");
      await makeClerk([{ call: end.call.bind(end) }], { runtime }).put("k", "v");
    });
    expect(warnings).toEqual([]);
  });
});

describe("a stuck harness", () => {
  function wire(runtime: SimRuntime, serverOf: (kv: RaftKV) => Server) {
    const network = new Network(runtime);
    const endsOf = (from: number | string) => [0, 1].map((to) => network.makeEnd(`${from} to ${to}`, `server ${to}`));
    for (const me of [0, 1]) {
      const kv = startKVServer({ servers: endsOf(me), me, persister: new Persister(), maxRaftState: -1, runtime });
      network.addServer(`server ${me}`, serverOf(kv));
    }
    return makeClerk(endsOf("clerk"), { runtime });
  }

  test("warns of the service and of the wait while it runs, and runs the same", { tags: "slow" }, async () => {
    const main = async (runtime: SimRuntime) => {
      void wire(runtime, (kv) => new Server(kv.service)).put("k", "v");
      await runtime.clock.sleep(9.9 * MINUTE_MS);
      const early = warnings.splice(0);
      await runtime.clock.sleep(5 * MINUTE_MS);
      return { early, late: warnings.splice(0), hash: runtime.trace.hash() };
    };
    const run = await simulate({ seed: SEED }, main);
    expect(run.early).toEqual([expect.stringMatching(/has no service "Raft".*kv\.raft\.service/)]);
    expect(run.late).toEqual([expect.stringMatching(/Waiting:\n {2}- put of "k".*last refusals:.*no service "Raft"/s)]);
    expect(await simulate({ seed: SEED, limitMs: Infinity }, main)).toEqual({ ...run, late: [] });
  });

  test.each([
    [undefined, "the end is not connected"],
    ["typo", 'there is no server "typo"'],
    ["server", "has not returned"],
  ])("calls to %s: %s", async (serverName, reason) => {
    await simulate({ seed: SEED }, async (runtime) => {
      const network = new Network(runtime);
      network.addServer("server", new Server(makeService("Test", { Hang: () => new Promise(() => {}) })));
      const end = network.makeEnd("end", serverName);
      for (let minute = 0; minute < 30; minute++) {
        void end.call("Test.Hang", {});
        await runtime.clock.sleep(MINUTE_MS);
      }
    });
    expect(warnings).toEqual([expect.stringContaining(reason)]);
  });

  test("a waiting call's time is rounded", async () => {
    const run = simulate({ seed: SEED }, async (runtime) => {
      const network = new Network(runtime);
      network.addServer("server", new Server(makeService("Test", { Hang: () => new Promise(() => {}) })));
      await Promise.all([network.makeEnd("end", "server").call("Test.Hang", {}), runtime.clock.sleep(100.25)]);
    });
    await expect(run).rejects.toThrow(/^at \d+ ms .*has not returned for \d+ ms/s);
  });

  test.each([
    ["failed calls that are an hour apart", "absent", 60],
    ["calls that a handler answers with an error", "server", 1],
  ])("%s are not stuck", async (_, serverName, minutes) => {
    await simulate({ seed: SEED }, async (runtime) => {
      const network = new Network(runtime);
      network.addServer("server", new Server(makeService("Test", { Fail: () => Promise.reject(new Error("no")) })));
      const end = network.makeEnd("end", serverName);
      for (let i = 0; i < 30; i++) {
        await end.call("Test.Fail", {}).catch(() => {});
        await runtime.clock.sleep(minutes * MINUTE_MS);
      }
    });
    expect(warnings).toEqual([]);
  });

  test("a cluster of machines warns of a missing service too", async () => {
    await simulate({ seed: SEED }, async (runtime) => {
      startCluster(runtime, {
        servers: 3,
        run: async (process) => {
          const { servers, me } = process;
          process.serve(
            startKVServer({ servers, me, persister: new Persister(), maxRaftState: -1, runtime: process }).service,
          );
        },
      });
      await runtime.clock.sleep(5000);
    });
    expect(warnings).toEqual([expect.stringContaining('has no service "Raft"')]);
  });

  test("an idle watch and a queue for a lock are not stuck", { tags: "slow" }, async () => {
    await simulate({ seed: SEED }, async (runtime) => {
      const clerk = wire(runtime, (kv) => new Server(kv.service, kv.raft.service));
      await clerk.lock("lock");
      void clerk.lock("lock");
      void clerk.watch("k")[Symbol.asyncIterator]().next();
      await runtime.clock.sleep(12 * MINUTE_MS);
    });
    expect(warnings).toEqual([]);
  });
});

test("a loss rate in place of true or false causes a warning", async () => {
  await simulate({ seed: SEED }, async (runtime) => new Network(runtime).reliable(0.7 as never));
  expect(warnings).toEqual([expect.stringContaining("on must be true or false, not a number")]);
});

test("the error of a time limit names the server that the network could not reach", async () => {
  const run = simulate({ seed: SEED, limitMs: 1000 }, async (runtime) => {
    await makeClerk([new Network(runtime).makeEnd("end", "host7")], { runtime }).put("a", "1");
  });
  await expect(run).rejects.toThrow(/last refusals:.*host7/s);
});
