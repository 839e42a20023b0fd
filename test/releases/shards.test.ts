import { expect, onTestFinished, test } from "vitest";

import { connect } from "../../server/index.js";
import { TestNodes } from "../harness/process/nodes.js";
import { latest } from "./build.js";
import { LIMIT, MixedCluster } from "./cluster.js";

test("a sharded store tells an old client why it fails, and refuses an old cluster as a group", async () => {
  const [home, old] = [await TestNodes.start(1), await MixedCluster.create({})];
  await old.startWith(latest);
  const [client, oldClient] = [connect({ nodes: home.addresses }), latest.connect({ nodes: home.addresses })];
  const atOld = connect({ nodes: old.nodes });
  onTestFinished(async () => void (await Promise.all([client, oldClient, atOld].map((each) => each.close()))));
  await client.shards.init(LIMIT);

  const refusal = { code: "NOT_PERMITTED", message: expect.stringContaining("this store is sharded") };
  await expect(oldClient.clerk.get("a", LIMIT)).rejects.toMatchObject(refusal);
  await expect(oldClient.clerk.put("a", "1", LIMIT)).rejects.toMatchObject(refusal);

  const servers = old.nodes.map(({ host, port }) => `${host}:${port}`);
  const tooOld = { code: "VERSION_TOO_LOW", message: expect.stringContaining("upgrade node") };
  await expect(client.shards.join("old", servers, LIMIT)).rejects.toMatchObject(tooOld);
  expect(await atOld.shards.isSharded(LIMIT)).toBe(false);
  await expect(atOld.shards.init(LIMIT)).rejects.toMatchObject({ code: "VERSION_TOO_LOW" });
  await atOld.clerk.put("a", "1", LIMIT);
});
