import { expect, test } from "vitest";

import { ENGINE_NAMES, type EngineName } from "../../server/config/settings.js";
import { connect } from "../../server/index.js";
import { current, latest, OTHER_PROTOCOL, type Build } from "./build.js";
import {
  awaitNewestClusterVersion,
  codeOf,
  LIMIT,
  makeLeader,
  MixedCluster,
  SECRET,
  takeSnapshots,
} from "./cluster.js";
import { expectSample, readSample, useSample, writeSample } from "./sample.js";

/** Uses the library and the command line of one build against the nodes of another. */
async function checkClient(clientBuild: Build, nodeBuild: Build, engine: EngineName): Promise<void> {
  const cluster = await MixedCluster.create({ engine, secret: SECRET });
  await cluster.startWith(nodeBuild);
  const [client, native] = [cluster.clientOf(clientBuild), cluster.clientOf(nodeBuild)];
  await client.ready(LIMIT);
  if (nodeBuild === current) await awaitNewestClusterVersion(native);

  const sample = await writeSample(client.clerk, "sample/");
  const [older, newer] = clientBuild === latest ? [client, native] : [native, client];
  await expectSample(newer.clerk, sample, await readSample(older.clerk, sample));
  await useSample(client.clerk, sample);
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

test.each(ENGINE_NAMES)("the latest release's client works with current nodes (%s)", (engine) =>
  checkClient(latest, current, engine),
);

test.each(ENGINE_NAMES)("the current client works with the latest release's nodes (%s)", (engine) =>
  checkClient(current, latest, engine),
);

test("the check fails if the nodes refuse the release's protocol", async () => {
  await expect(checkClient(latest, current.damaged(OTHER_PROTOCOL), "raft")).rejects.toThrow("protocol version");
});

test("a client without ids works with a mixed cluster, whichever node leads", async () => {
  const cluster = await MixedCluster.create({ engine: "raft", secret: SECRET });
  await cluster.startWith(latest);
  const nodes = cluster.nodes.map(({ host, port }) => `${host}:${port}`);
  await using client = connect(nodes, { secret: SECRET });
  await client.clerk.put("k", "", LIMIT);
  await cluster.terminate(1);
  cluster.scripts.set(1, current.script);
  await cluster.start(1);
  for (const id of cluster.ids) {
    await makeLeader(client, id);
    await client.clerk.append("k", String(id), LIMIT);
  }
  expect(await client.clerk.get("k", LIMIT)).toBe(cluster.ids.join(""));
});
