import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, onTestFinished, test } from "vitest";

import { encode } from "../../runtime/index.js";
import { ENGINE_NAMES } from "../../server/config/settings.js";
import { connect, connectTo, type KvClient } from "../../server/index.js";
import { socketsOf } from "../../sim/internal.js";
import { parseUserSecret, userCredential } from "../../transport/auth/credentials.js";
import { FrameDecoder, FrameKind } from "../../transport/framing/frames.js";
import { PROTOCOL_VERSION, transcript } from "../../transport/handshake.js";
import { TestNodes } from "../harness/process/nodes.js";
import { stallFreeRuntime } from "../harness/process/stalls.js";
import { kvOf, nodeStory } from "../harness/sim/node-story.js";
import { Authority } from "../transport/certificates.js";
import { say, until, World } from "../transport/world.js";
import { client, DENIED, LIMIT, SECRET, start } from "./secured-cluster.js";

test("a client cannot move leadership, take snapshots or change users", { tags: "slow" }, async () => {
  const [nodes, owner] = await start();
  const web = client(nodes, (await owner.users.set("web", { read: [""], write: [""] })) as string);
  const leader = await nodes.leader();
  for (const act of [
    () => web.transferLeadership(1 + (leader.id % 3)),
    () => web.snapshot(1),
    () => web.users.list(),
    () => web.users.remove("default"),
  ]) {
    await expect(act()).rejects.toMatchObject({ code: "NOT_PERMITTED" });
  }
});

test("a node cannot impersonate another node", async () => {
  const [nodes] = await start();
  const { host, port } = nodes.addresses[0]!;
  const common = { runtime: stallFreeRuntime(), host, port, clusterId: "kvraft", secret: SECRET };
  const nobody = connectTo({ ...common, as: { nodeId: "web" } });
  const third = connectTo({ ...common, as: { nodeId: "3" } });
  onTestFinished(async () => void (await Promise.all([nobody.close(), third.close()])));
  await expect(nobody.ready(LIMIT)).rejects.toThrow(/there is no node "web"/);
  await expect(third.call("node/Peer.Meet", [2, "feedfeedfeedfeedfeedfeed", true])).rejects.toThrow(
    /node "3" cannot introduce node 2/,
  );
  // Node 3 knows the incarnation of node 2 as well as its own.
  const incarnation = (id: number): string => {
    const text = readFileSync(join(nodes.dataDir, `node-${id}`, "node.json"), "utf8");
    return (JSON.parse(text) as { incarnation: string }).incarnation;
  };
  const term = 100;
  const vote = (from: string | null): Promise<unknown> =>
    third.call("kv/Raft.RequestVote", [from, incarnation(1), [term, 2, 1, 100, 100, false, false]]);
  // The specific error appears only after the two nodes have exchanged incarnations.
  const refusal = (): Promise<string> => vote(incarnation(3)).then(String, (error: Error) => error.message);
  await expect.poll(refusal, { timeout: 20_000 }).toMatch(/node "3" cannot send messages as server 2/);
  await expect(vote(incarnation(2))).rejects.toThrow(/not the one that its peer knows/);
  await expect(vote(null)).rejects.toThrow(/not the one that its peer knows/);
  expect(nodes.node(1).status().groups["kv"]!.term).toBeLessThan(term);
});

describe("a user reads and writes only the keys it was given", { tags: "slow" }, () => {
  test.each(ENGINE_NAMES)("%s", async (engine) => {
    const [nodes, owner] = await start({ engine });
    const secret = (await owner.users.set("web", { read: ["app/", "shared"], write: ["app/"] })) as string;
    const { clerk } = client(nodes, secret);
    await owner.clerk.put("shared", "for all", LIMIT);
    // The calls share one request, and a denied call does not block the others.
    const writes = [
      clerk.put("app/1", "a"),
      clerk.put("shared", "b"),
      clerk.delete("my/app/"),
      clerk.append("app/1", "c"),
    ];
    expect(await Promise.allSettled(writes)).toMatchObject([
      { status: "fulfilled" },
      {
        status: "rejected",
        reason: {
          ...DENIED,
          message:
            'user "web" may not write "shared"; a grant is a prefix, so shorten it to cover similar keys; an operator can allow it: kvraft user add web --grant --write shared',
        },
      },
      { status: "rejected", reason: DENIED },
      { status: "fulfilled" },
    ]);
    const reads = [clerk.get("app/1"), clerk.get("secret"), clerk.get("shared")];
    expect(await Promise.allSettled(reads)).toMatchObject([{ value: "ac" }, { reason: DENIED }, { value: "for all" }]);
    // A change of permissions takes effect immediately.
    await owner.users.set("web", { write: [] });
    await expect(clerk.put("app/1", "d", LIMIT)).rejects.toMatchObject(DENIED);
  });
});

test(
  "no number of operators' commands keeps a cluster busy",
  { tags: "slow" },
  nodeStory(async (cluster, leader, clerk) => {
    const { runtime, secret } = cluster;
    const { term } = kvOf(cluster, leader);
    const begun = runtime.clock.now();
    let puts = 0;
    const isOver = (): boolean => puts > 10 && runtime.clock.now() - begun >= 1000;
    const sockets = socketsOf(cluster.cluster.client(99));
    const common = { runtime, sockets, clusterId: "kvraft", as: "client", secret } as const;
    const ends = cluster.addresses.map(({ host, port }) => connectTo({ ...common, host, port }));
    const moving = [...ends, ...ends, ...ends].map(async (each) => {
      while (!isOver()) await each.call("node/Node.Transfer", ["kv", null]);
    });
    for (; !isOver(); puts++) await clerk.put("k", String(puts));
    await Promise.all(moving);
    const seconds = (runtime.clock.now() - begun) / 1000;
    expect(seconds, "the time for eleven writes").toBeLessThan(5);
    // Each node carries out ten a second at most, and many of them while it does not lead.
    const now = Math.max(...cluster.ids.map((id) => kvOf(cluster, id).term));
    expect(now).toBeGreaterThan(term);
    expect(now - term).toBeLessThan(40 * seconds);
  }),
);

describe("a certificate authenticates only the user or node it names", { tags: "slow" }, () => {
  const authority = new Authority("the cluster's");
  const tlsOf = (...names: [string, ...string[]]) => authority.issue(...names);

  test("node 3's certificate cannot act as node 1, and creating the first users requires a node's certificate", async () => {
    const nodes = await TestNodes.prepare(3);
    await Promise.all([1, 2, 3].map((id) => nodes.start(id, { tls: tlsOf(String(id)) })));
    const as = (...names: [string, ...string[]]): KvClient => {
      const made = connect({ nodes: nodes.addresses, tls: tlsOf(...names), runtime: stallFreeRuntime() });
      onTestFinished(() => made.close());
      return made;
    };
    const { host, port } = nodes.addresses[0]!;
    const common = { runtime: stallFreeRuntime(), host, port, clusterId: "kvraft", expectNodeId: "1" };
    const liar = connectTo({ ...common, as: { nodeId: "2" }, tls: tlsOf("3") });
    onTestFinished(() => liar.close());
    await expect(liar.ready(LIMIT)).rejects.toMatchObject({ code: "REFUSED", reason: "auth" });
    // Until an operator changes the users, all certificates from the CA have the same permissions.
    const web = as("web");
    await web.clerk.put("x", "1", LIMIT);
    await expect(web.users.list()).rejects.toMatchObject({ code: "NOT_PERMITTED" });
    const owner = as("3");
    await owner.users.remove("default");
    expect(await owner.users.set("web", { read: ["app/"] })).toBeNull();
    const again = as("web");
    expect(await again.clerk.get("app/x", LIMIT)).toBe("");
    await expect(again.clerk.get("x", LIMIT)).rejects.toMatchObject(DENIED);
    await expect(as("somebody").clerk.get("x", LIMIT)).rejects.toMatchObject({ code: "REFUSED" });
  });
});

test("a node's disk holds no user's secret", { tags: "slow" }, async () => {
  const [nodes, owner] = await start();
  const secret = (await owner.users.set("web", { read: [""] })) as string;
  await nodes.node(1).snapshot("users");
  await Promise.all([1, 2, 3].map((id) => nodes.stop(id)));
  const { seed } = parseUserSecret(secret)!;
  const directory = join(nodes.dataDir, "node-1", "users");
  const files = readdirSync(directory, { withFileTypes: true }).filter((entry) => entry.isFile());
  expect(files.length).toBeGreaterThan(1);
  for (const { name } of files) {
    const bytes = readFileSync(join(directory, name));
    expect(bytes.includes(Buffer.from(seed))).toBe(false);
    expect(bytes.includes(SECRET)).toBe(false);
  }
  await Promise.all([1, 2, 3].map((id) => nodes.start(id)));
  expect(await client(nodes, secret).clerk.get("k", LIMIT)).toBe("");
});

test("the nodes' secret can replace an operator's lost secret", { tags: "slow" }, async () => {
  const [nodes, owner] = await start();
  const lost = (await owner.users.set("alice", { role: "operator" })) as string;
  expect((await client(nodes, lost).users.list()).map(({ name }) => name)).toEqual(["alice", "default"]);
  const found = (await client(nodes, SECRET).users.set("alice", { newSecret: true })) as string;
  await expect(client(nodes, lost).users.list()).rejects.toMatchObject({ code: "REFUSED" });
  const alice = client(nodes, found);
  expect(await alice.transferLeadership()).toBeGreaterThan(0);
  // The operator role grants no access to keys.
  await expect(alice.clerk.get("k", LIMIT)).rejects.toMatchObject(DENIED);
  // Secrets that the operator generates work like those generated with the nodes' secret.
  expect(await client(nodes, (await alice.users.set("bob", { read: [""] })) as string).clerk.get("k", LIMIT)).toBe("");
});

test("removing a user closes its connections, and a new secret replaces the old one", { tags: "slow" }, async () => {
  const [nodes, owner] = await start();
  const first = (await owner.users.set("web", { read: [""] })) as string;
  const old = client(nodes, first);
  await old.ready();
  const second = (await owner.users.set("web", { newSecret: true })) as string;
  await expect(old.clerk.get("k", LIMIT)).rejects.toMatchObject({ code: "REFUSED" });
  const renewed = client(nodes, second);
  expect(await renewed.clerk.get("k", LIMIT)).toBe("");
  await owner.users.remove("web");
  await expect(renewed.clerk.get("k", LIMIT)).rejects.toMatchObject({ code: "REFUSED" });
  await expect(owner.users.remove("web")).rejects.toMatchObject({ code: "NO_SUCH_USER" });
  for (const node of nodes.all) expect(node.status().clients).toBeLessThanOrEqual(1);
});

test("a client cannot pose as a node to other clients", { tags: "slow" }, async () => {
  const [nodes, owner] = await start();
  const mine = (await owner.users.set("mallory", { read: [""] })) as string;
  const theirs = (await owner.users.set("alice", { read: [""], write: [""] })) as string;
  await using world = new World();
  await expect(world.listen({ secret: mine })).rejects.toThrow(/the secret of a user/);
  // The fake node admits every caller, and authenticates itself with everything that mallory knows.
  const kinds = new Set<number>();
  const { seed, nodes: known } = parseUserSecret(mine)!;
  const port = await world.bare((socket) => {
    const decoder = new FrameDecoder(10_000);
    let hello: Uint8Array;
    const challenge = encode(["kvraft", PROTOCOL_VERSION, "kvraft", "1", "secret", new Uint8Array(32)]);
    const onFrame = (kind: number, _id: number, body: Buffer): boolean => {
      kinds.add(kind);
      const proof = (): Uint8Array =>
        userCredential({ name: "mallory", seed, nodes: known }).prove("called", transcript(hello, challenge));
      if (kind === FrameKind.hello) hello = Uint8Array.from(body);
      if (kind === FrameKind.hello) say(socket, FrameKind.challenge, challenge);
      if (kind === FrameKind.proof) say(socket, FrameKind.welcome, encode([proof(), [], "", 1 << 20, 5000]));
      return true;
    };
    socket.on("data", (chunk) => decoder.push(chunk, onFrame));
  });
  const alice = connect({ nodes: [{ id: 1, host: "127.0.0.1", port }], secret: theirs });
  onTestFinished(() => alice.close());
  await expect(alice.clerk.put("password", "hunter2", LIMIT)).rejects.toMatchObject({ code: "REFUSED" });
  await until(() => kinds.has(FrameKind.refused), "it is told that it was found out");
  expect([...kinds].sort()).toEqual([FrameKind.hello, FrameKind.proof, FrameKind.refused]);
  expect(await client(nodes, theirs).clerk.get("k", LIMIT)).toBe("");
});

test("a client cannot act as a node", { tags: "slow" }, async () => {
  const [nodes, owner] = await start();
  const secret = (await owner.users.set("web", { read: [""], write: [""] })) as string;
  const { host, port } = nodes.addresses[0]!;
  const common = { runtime: stallFreeRuntime(), host, port, clusterId: "kvraft" };
  const asNode = connectTo({ ...common, as: { nodeId: "2" }, secret });
  const asClient = connectTo({ ...common, as: "client", secret });
  onTestFinished(async () => void (await Promise.all([asNode.close(), asClient.close()])));
  await expect(asNode.ready(LIMIT)).rejects.toMatchObject({ code: "REFUSED", reason: "auth" });
  await asClient.ready(LIMIT);
  for (const method of ["kv/Raft.RequestVote", "kv/Raft.AppendEntries", "node/Peer.Meet", "users/Group.Request"]) {
    await expect(asClient.call(method, [])).rejects.toMatchObject({ code: "UNKNOWN_SERVICE" });
  }
});

test("the log records what operators did and what was denied", { tags: "slow" }, async () => {
  const lines: string[] = [];
  const note = (details: object, message: string): void => {
    if ("audit" in details && !message.startsWith("log in")) {
      lines.push(`${(details as { user?: string }).user}: ${message}`);
    }
  };
  const logger = { debug: note, info: note, warn: note, error: note };
  const [nodes, owner] = await start({ logger });
  const web = client(nodes, (await owner.users.set("web", { read: ["app/"] })) as string);
  await expect(web.clerk.get("x", LIMIT)).rejects.toMatchObject(DENIED);
  await expect(web.snapshot(1)).rejects.toMatchObject({ code: "NOT_PERMITTED" });
  await until(() => lines.length === 4, "four lines");
  expect(lines).toEqual([
    ": list the users",
    ': make "web" a user: client, reads ["app/"], writes []; give it a new secret',
    'web: denied: read "x"',
    'web: denied: take a snapshot of group "kv"',
  ]);
});
