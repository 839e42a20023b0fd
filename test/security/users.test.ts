import { readFileSync } from "node:fs";
import { join } from "node:path";

import { expect, onTestFinished, test } from "vitest";

import { encode } from "../../runtime/index.js";
import { connect, connectTo } from "../../server/index.js";
import { parseUserSecret, userCredential } from "../../transport/credentials.js";
import { FrameDecoder, FrameKind } from "../../transport/frames.js";
import { PROTOCOL_VERSION, transcript } from "../../transport/handshake.js";
import { stallFreeRuntime } from "../harness/process/stalls.js";
import { say, until, World } from "../transport/world.js";
import { client, DENIED, LIMIT, SECRET, start } from "./users.shared.js";

test("a client cannot move leadership, take snapshots or change users", async () => {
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

test("a client cannot pose as a node to other clients", async () => {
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

test("a client cannot act as a node", async () => {
  const [nodes, owner] = await start();
  const secret = (await owner.users.set("web", { read: [""], write: [""] })) as string;
  const { host, port } = nodes.addresses[0]!;
  const common = { runtime: stallFreeRuntime(), host, port, clusterId: "kvraft" };
  const asNode = connectTo({ ...common, as: { nodeId: "2" }, secret });
  const asClient = connectTo({ ...common, as: "client", secret });
  onTestFinished(async () => void (await Promise.all([asNode.close(), asClient.close()])));
  await expect(asNode.ready(LIMIT)).rejects.toMatchObject({ code: "REFUSED", reason: "auth" });
  for (const method of ["kv/Raft.RequestVote", "kv/Raft.AppendEntries", "node/Peer.Meet", "users/Group.Request"]) {
    await expect(asClient.call(method, [])).rejects.toMatchObject({ code: "UNKNOWN_SERVICE" });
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

test("the log records what operators did and what was denied", async () => {
  const lines: string[] = [];
  const note = (details: object, message: string): void => {
    if ("audit" in details) lines.push(`${(details as { user?: string }).user}: ${message}`);
  };
  const logger = { debug: note, info: note, warn: note, error: note };
  const [nodes, owner] = await start({ logger });
  const web = client(nodes, (await owner.users.set("web", { read: ["app/"] })) as string);
  await expect(web.clerk.get("x", LIMIT)).rejects.toMatchObject(DENIED);
  await expect(web.snapshot(1)).rejects.toMatchObject({ code: "NOT_PERMITTED" });
  await until(() => lines.length === 3, "three lines");
  expect(lines).toEqual([
    ': make "web" a user: client, reads ["app/"], writes []',
    'web: denied: read "x"',
    "web: denied: take a snapshot of group kv",
  ]);
});
