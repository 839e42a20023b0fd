// Configuration that updates itself: every process follows the keys below "config/", and anybody may change some of
// them. Guaranteed: every process sees the changes in order, and sees together what was changed together.
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { connect, startNode } from "kvraft/server";

const dataDir = await mkdtemp(join(tmpdir(), "kvraft-config-"));
const nodes = [1, 2, 3].map((id) => ({ id, host: "127.0.0.1", port: 7230 + id }));
const running = await Promise.all(nodes.map(({ id }) => startNode({ nodes, myid: id, dataDir })));
const client = connect("127.0.0.1:7231"); // from a process without a node; one address is enough

/** Two people change something at the same moment, through different nodes. One of them changes two values as one. */
async function change() {
  const [ada, grace] = running.map(({ clerk }) => clerk);
  await Promise.all([
    ada.put("config/logLevel", "debug"),
    grace.transaction((tx) => {
      tx.put("config/database", "db2.example.com");
      tx.put("config/databasePort", "5433");
    }),
  ]);
}

for await (const { values } of client.clerk.follow("config/", { coalesce: true })) {
  console.log(values);
  assert.equal(values.has("config/database"), values.has("config/databasePort"), "never one without the other");
  if (values.size === 0) await change();
  if (values.size === 3) break;
}

await client.close();
await Promise.all(running.map((node) => node.close()));
await rm(dataDir, { recursive: true });
