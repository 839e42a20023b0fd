// Upgrades a sharded store in which only certificates identify the nodes and users, and rolls it back. Its clusters
// have different node ids, so the nodes of one are no members of the other.

import { expect, onTestFinished, test } from "vitest";

import type * as Server from "../../server/index.js";
import { collect } from "../harness/backups.js";
import { addresses, scratch } from "../harness/process/nodes.js";
import { until } from "../harness/waiting.js";
import { Authority } from "../transport/certificates.js";
import { current, latest, type Build } from "./build.js";
import { codeOf, LIMIT, makeLeader, WAIT_MS } from "./cluster.js";
import { moveFolder } from "./sharded-store.js";

const MAP_IDS = [1, 2];
const GROUP_ID = 11;

test("a store with TLS and users keeps its certificates and rights through an upgrade and a rollback", async () => {
  const authority = new Authority("the store's");
  const dataDir = scratch();
  const [first, second, third] = await addresses(3);
  const east = [first, second];
  const west = [{ ...third, id: GROUP_ID }];

  const running = new Map<number, Server.KvNode>();
  onTestFinished(async () => void (await Promise.all([...running.values()].map((node) => node.close()))));
  async function runWith(build: Build, myid: number): Promise<void> {
    await running.get(myid)?.close();
    const { startNode } = build.load("kvraft/server") as typeof Server;
    const nodes = myid === GROUP_ID ? west : east;
    running.set(
      myid,
      await startNode({ nodes, myid, dataDir, tls: authority.issue(String(myid)), electionTimeout: 750 }),
    );
  }
  function clientAs(build: Build, name: string): Server.KvClient {
    const client = build.library.connect({ nodes: east, tls: authority.issue(name), connectTimeoutMs: WAIT_MS });
    onTestFinished(() => client.close());
    return client;
  }

  await Promise.all([...MAP_IDS, GROUP_ID].map((id) => runWith(latest, id)));
  const operator = clientAs(latest, "1");
  await operator.shards.init({ ...LIMIT, count: 4 });
  await operator.shards.join("east", east, LIMIT);
  await operator.shards.join("west", west, LIMIT);
  await operator.users.set("default", { read: [""], write: [""] }, LIMIT);
  await operator.users.set("web", { read: ["app/"], write: ["app/"] }, LIMIT);
  // A program without a user counts as "default". The others use the certificate of a node in either cluster.
  const programs = ["web", "no-user", "2", String(GROUP_ID)];
  const longRunning = programs.map((name) => clientAs(latest, name));

  let writes = 0;
  async function expectService(): Promise<void> {
    const started = [latest, current].flatMap((build) => programs.map((name) => clientAs(build, name)));
    for (const group of ["west", "east"]) {
      await moveFolder(operator, "app/", group);
      for (const { clerk } of [...longRunning, ...started]) {
        expect(await clerk.increment("app/n", 1, LIMIT)).toBe(++writes);
      }
      expect(await codeOf(started[0].clerk.get("other/k", LIMIT))).toBe("NOT_PERMITTED");
    }
    await collect(operator.backup({ requestTimeoutMs: WAIT_MS }));
    await Promise.all(started.map((client) => client.close()));
  }

  // Each cluster is ahead of the other once, and each node of the map's cluster moves shards with either build.
  const steps: [Build, number][] = [
    [current, GROUP_ID],
    [current, 1],
    [current, 2],
    [latest, GROUP_ID],
    [latest, 1],
    [latest, 2],
  ];
  for (const [build, id] of steps) {
    await runWith(build, id);
    const isCaughtUp = (): boolean => Object.values(running.get(id).status().groups).every((each) => each.isCaughtUp);
    await until(WAIT_MS, `node ${id} has caught up`, isCaughtUp);
    if (id !== GROUP_ID) await makeLeader(operator, id);
    await expectService();
  }
});
