// Starts a durable node in each of two workers of node:cluster, which is how PM2 runs programs. Workers share their
// listening sockets by default, but each node needs its own ports and its own lock on its directory.
import assert from "node:assert/strict";
import cluster from "node:cluster";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { connect, openStore, startNode } from "kvraft/server";

if (cluster.isPrimary) {
  const root = mkdtempSync(join(tmpdir(), "kvraft-workers-"));
  cluster.on("exit", (_, code) => assert.equal(code, 0));
  const workers = ["a", "b"].map((name) => cluster.fork({ DATA_DIR: join(root, name) }));
  const reports = await Promise.all(workers.map(async (worker) => (await once(worker, "message"))[0]));
  assert.equal(new Set(reports.flatMap(({ port, httpPort }) => [port, httpPort])).size, 4, "no port is shared");
  for (const { port, dataDir } of reports) {
    const client = connect({ nodes: [{ id: 1, host: "127.0.0.1", port }], connectTimeoutMs: Infinity });
    assert.equal(await client.clerk.get("dataDir"), dataDir);
    await client.close();
    await assert.rejects(openStore({ dataDir }), { code: "DIRECTORY_LOCKED" });
  }
  for (const worker of workers) worker.send("close");
  await Promise.all(workers.map((worker) => once(worker, "exit")));
  rmSync(root, { recursive: true });
  console.log("each worker runs its own node");
} else {
  const dataDir = process.env.DATA_DIR;
  const node = await startNode({ nodes: [{ id: 1, host: "127.0.0.1", port: 0 }], myid: 1, dataDir, httpPort: 0 });
  await node.clerk.put("dataDir", dataDir);
  process.send({ dataDir, port: node.address.port, httpPort: node.httpAddress.port });
  await once(process, "message");
  await node.close();
  cluster.worker.disconnect();
}
