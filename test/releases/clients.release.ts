import { expect, test } from "vitest";

import type { EngineName } from "../../server/config/settings.js";
import { connect, type KvClient } from "../../server/index.js";
import { Build, current, FORMAT_2, latest, OTHER_PROTOCOL, RELEASE_0_2, RELEASE_0_3 } from "./build.js";
import {
  awaitClusterVersion,
  codeOf,
  LIMIT,
  makeLeader,
  MixedCluster,
  SECRET,
  statuses,
  takeSnapshots,
} from "./cluster.js";
import { expectSample, readSample, useSample, writeSample } from "./sample.js";

/** These calls work from cluster version 3 on, and are refused below it. */
async function checkCallsOfVersion3(client: KvClient): Promise<void> {
  const { clerk } = client;
  const { clusterVersion = 1 } = (await statuses(client))[0]!;
  for (const key of ["ttl/a", "ttl/b"]) await clerk.put(key, "value", LIMIT);
  const touch = () => clerk.touch("ttl/a", 600_000, LIMIT);
  const list = () => clerk.list("ttl/", { ...LIMIT, reverse: true, withTtl: true });
  if (clusterVersion < 3) {
    expect([await codeOf(touch()), await codeOf(list())]).toEqual(["VERSION_TOO_LOW", "VERSION_TOO_LOW"]);
    return;
  }
  await touch();
  expect((await list()).entries).toMatchObject([{ key: "ttl/b" }, { key: "ttl/a", remainingMs: expect.any(Number) }]);
}

/** Uses the library and the command line of one build against the nodes of another. */
async function checkClient(clientBuild: Build, nodeBuild: Build, engine: EngineName): Promise<void> {
  const cluster = await MixedCluster.create({ engine, secret: SECRET });
  await cluster.startWith(nodeBuild);
  const client = cluster.clientOf(clientBuild);
  const native = cluster.clientOf(nodeBuild);
  await client.ready(LIMIT);
  if (nodeBuild === current) await awaitClusterVersion(native);

  const sample = await writeSample(client.clerk, "sample/");
  const [older, newer] = clientBuild === current ? [native, client] : [client, native];
  await expectSample(newer.clerk, sample, await readSample(older.clerk, sample));
  await useSample(client.clerk, sample);
  if ("touch" in client.clerk) await checkCallsOfVersion3(client);
  for (const id of cluster.ids) await makeLeader(client, id);
  await takeSnapshots(client, cluster.ids);

  const secret = (await client.users.set("reader", { read: ["sample/"] }, LIMIT))!;
  const reader = cluster.clientOf(clientBuild, { secret }).clerk;
  expect(await reader.get("sample/swapped", LIMIT)).toBe("new");
  expect(await codeOf(reader.put("sample/swapped", "", LIMIT))).toBe("NOT_PERMITTED");

  const flags = ["--config", cluster.configOf(1), "--timeout", String(LIMIT.timeoutMs)];
  expect(await clientBuild.run("put", "key", "value", ...flags)).toMatchObject({ exit: 0 });
  expect(await clientBuild.run("get", "key", ...flags)).toMatchObject({ exit: 0, stdout: "value" });
  await cluster.awaitStatus(clientBuild);
}

// A client does not know the engine, so each release meets one engine in each role.
test.each([
  [FORMAT_2.name, "raft", FORMAT_2],
  [RELEASE_0_2.name, "paxos", RELEASE_0_2],
  [RELEASE_0_3.name, "raft", RELEASE_0_3],
] as const)("a client of %s works with current nodes (%s)", (_, engine, release) =>
  checkClient(Build.of(release), current, engine),
);

test.each([
  [FORMAT_2.name, "paxos", FORMAT_2],
  [RELEASE_0_2.name, "raft", RELEASE_0_2],
  [RELEASE_0_3.name, "paxos", RELEASE_0_3],
] as const)("the current client works with nodes of %s (%s)", (_, engine, release) =>
  checkClient(current, Build.of(release), engine),
);

test("the check fails if the nodes refuse the release's protocol", async () => {
  await expect(checkClient(latest, current.damaged(OTHER_PROTOCOL), "raft")).rejects.toThrow("protocol version");
});

test("a client without ids works with a mixed cluster, whichever node leads", async () => {
  const cluster = await MixedCluster.create({ engine: "raft", secret: SECRET });
  // Nodes of this release neither list the members nor forward calls.
  await cluster.startWith(Build.of(FORMAT_2));
  const nodes = cluster.nodes.map(({ host, port }) => `${host}:${port}`);
  await using client = connect(nodes, { secret: SECRET });
  await client.clerk.put("k", "", LIMIT);
  await cluster.restartWith(1, current);
  for (const id of cluster.ids) {
    await makeLeader(client, id);
    await client.clerk.append("k", String(id), LIMIT);
  }
  expect(await client.clerk.get("k", LIMIT)).toBe(cluster.ids.join(""));
});
