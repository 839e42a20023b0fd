// @module-tag slow

import { expect, test } from "vitest";

import { Server } from "../../../labrpc/index.js";
import { MemberPolls } from "../../../server/client/member-polls.js";
import { Link } from "../../../server/client/link.js";
import { Followers } from "../../../server/protocol/followers.js";
import { digestOf, makeMembersService, MEMBERS_POLL } from "../../../server/protocol/members.js";
import { ParkedPolls } from "../../../server/protocol/parked-polls.js";
import { simulate, socketsOf, startCluster, type SimRuntime } from "../../../sim/internal.js";
import { ConnectionBudget, connectTo, listen, type ListenOptions } from "../../../transport/index.js";
import { SEED } from "../../harness/runner/depth.js";
import { CLUSTER, LogBook } from "../../transport/world.js";

const ADDRESS = { host: "c0", port: 7000 };

/** Starts a server that lists the members and believes that it has this many clients. */
async function serve(runtime: SimRuntime, clients: number, options: Partial<ListenOptions> = {}) {
  const cluster = startCluster(runtime, { servers: 1, run: () => {} });
  const list = { generation: 0, members: [], cluster: { identity: null, instanceId: null, hasLeader: false } };
  const listeners = new Set<() => void>();
  const onMembership = (listener: () => void) => {
    listeners.add(listener);
    return () => void listeners.delete(listener);
  };
  const followers: Followers = new Followers(runtime.clock, () =>
    transport.connections().map(({ remoteAddress }) => remoteAddress),
  );
  const node = {
    clock: runtime.clock,
    signal: new AbortController().signal,
    observer: followers,
    clients: () => clients,
  };
  const server = new Server(makeMembersService({ membership: () => list, onMembership }, node));
  const logger = new LogBook();
  const common = { runtime, clusterId: CLUSTER, secret: "sixteen bytes or more" };
  const transport = await listen({
    ...common,
    ...ADDRESS,
    sockets: socketsOf(cluster.client(0)),
    nodeId: "1",
    server: { accept: (method: string) => server.accept(method.replace("node/", "")) },
    forwarding: { bootId: "boot", peerOf: () => undefined },
    ...options,
  });
  const change = (): void => {
    list.generation++;
    for (const listener of listeners) listener();
  };
  return { list, change, followers, client: { ...common, logger, sockets: socketsOf(cluster.client(1)) } };
}

test.each([
  { clients: 300, seconds: [2, 4, 6] },
  { clients: 10_000, seconds: [12, 72, 132] },
])("with $clients clients, polls end after $seconds s, or at once on a change", ({ clients, seconds }) =>
  simulate({ seed: SEED, limitMs: 300_000 }, async (runtime) => {
    const { clock } = runtime;
    const { client, change, followers } = await serve(runtime, clients);
    const link = new Link(ADDRESS, true, client, () => {});
    await link.end.ready();
    const repliedAt: number[] = [];
    const polls = new MemberPolls(clock, (_, reply) => {
      link.list = reply;
      repliedAt.push(Math.round(clock.now() / 1000));
    });
    polls.update([link]);
    await clock.sleep(170_000);
    expect(repliedAt.slice(0, 3)).toEqual(seconds);
    expect(followers.someLack({ id: 2, host: "new", port: 1, bootId: "" })).toBe(true);
    change();
    await clock.sleep(100);
    expect(link.list?.generation).toBe(1);
    expect(client.logger.lines).toEqual([]);
  }),
);

test("a client's first poll is answered within its RPC timeout", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const { client, list } = await serve(runtime, 10_000);
    const end = connectTo({ ...client, ...ADDRESS, as: "client" });
    await end.ready();
    expect(await end.call(MEMBERS_POLL, [digestOf(list)])).toEqual(list);
  }));

test("a change answers many polls in batches", () =>
  simulate({ seed: SEED }, async ({ clock }) => {
    const listeners: (() => void)[] = [];
    const subject = { digest: () => 2, onChange: (listener: () => void) => void listeners.push(listener) };
    const parked = new ParkedPolls(clock, new AbortController().signal, subject);
    let answered = 0;
    for (let i = 0; i < 1000; i++) parked.add(1, 60_000, () => answered++);
    for (const listener of listeners) listener();
    expect(answered).toBe(256);
    await clock.sleep(100);
    expect(answered).toBe(1000);
  }));

test.each([
  { name: "all succeed in the budget's free room", clients: 50, limits: {}, hasFailures: false },
  { name: "stay within the budget", clients: 10, limits: {}, hasFailures: true },
  { name: "stay within a given maxHandshakes", clients: 50, limits: { maxHandshakes: 2 }, hasFailures: true },
])("simultaneous handshakes $name", ({ clients, limits, hasFailures }) =>
  simulate({ seed: SEED }, async (runtime) => {
    const connectionBudget = new ConnectionBudget({ clients, setBy: "maxConnections", reserve: 0, handshakes: 2 });
    const logger = new LogBook();
    const { client } = await serve(runtime, 0, { connectionBudget, limits, logger });
    const ends = Array.from({ length: 40 }, () => connectTo({ ...client, ...ADDRESS, as: "client" }));
    await runtime.clock.sleep(100);
    expect(logger.lines.some((line) => line.includes("dropped the oldest"))).toBe(hasFailures);
    expect(connectionBudget.used === ends.length).toBe(!hasFailures);
    await Promise.all(ends.map((end) => end.close()));
    await runtime.clock.sleep(100);
    expect(connectionBudget).toMatchObject({ used: 0, hasFreeRoom: true });
  }),
);
