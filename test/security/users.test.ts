import { readFileSync } from "node:fs";
import { join } from "node:path";

import { expect, onTestFinished, test } from "vitest";

import { connectTo } from "../../server/index.js";
import { stallFreeRuntime } from "../harness/process/stalls.js";
import { client, LIMIT, SECRET, start } from "./users.shared.js";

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
