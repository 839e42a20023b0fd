// @module-tag slow

import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { expect, onTestFinished, test } from "vitest";

import { connect, type KvClient } from "../../../server/index.js";
import { until } from "../../../tools/launcher/index.js";
import { TestNodes } from "../../harness/process/nodes.js";
import { Authority } from "../../transport/certificates.js";

test("a damaged node gets its data and its users back over TLS, and admits no stranger meanwhile", async () => {
  const authority = new Authority("the cluster's");
  const tlsOf = (name: string) => authority.issue(name);
  const nodes = await TestNodes.prepare(3, { replaceLostData: true });
  const start = (id: number) => nodes.start(id, { tls: tlsOf(String(id)) });
  const as = (name: string, addresses = nodes.addresses): KvClient => {
    const client = connect({ nodes: addresses, tls: tlsOf(name) });
    onTestFinished(() => client.close());
    return client;
  };
  await Promise.all([1, 2, 3].map(start));
  const owner = as("1");
  await owner.users.remove("default");
  await owner.users.set("web", { read: ["app/"], write: ["app/"] });
  await owner.clerk.put("secret", "s");
  await as("web").clerk.put("app/k", "a");
  await nodes.stop(3);
  const directory = join(nodes.dataDir, "node-3");
  writeFileSync(join(directory, "node.json"), "");

  const node = await start(3);
  const third = nodes.addresses.slice(2);
  const early = as("eve", third).clerk.get("secret", { timeoutMs: 1000 });
  await expect(early).rejects.toMatchObject({ code: expect.stringMatching(/REFUSED|TIMEOUT/) });
  await until(20_000, "node 3 votes again", () => node.status().isAdmitted);
  await nodes.stop(1);
  const { clerk } = as("web", third);
  await clerk.append("app/k", "b");
  expect(await clerk.get("app/k")).toBe("ab");
  await expect(clerk.get("secret")).rejects.toMatchObject({ code: "NOT_PERMITTED" });
  expect(readdirSync(directory)).toContain("damaged-node.json");
});
