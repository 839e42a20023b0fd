// Uses each part of "kvraft/server" that depends on how the program is loaded: a store in memory and on disk, a node, a
// client, the status page, the metrics and etcd's API. It has no top-level await, so that it can also be bundled as
// CommonJS.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { connect, openStore, startNode } from "kvraft/server";

async function main() {
  const dataDir = mkdtempSync(join(tmpdir(), "kvraft-embedded-"));
  for (const options of [{}, { dataDir }]) {
    const kv = await openStore(options);
    await kv.put("greeting", "hello");
    assert.equal(await kv.get("greeting"), "hello");
    await kv.close();
  }

  const node = await startNode({
    nodes: [{ id: 1, host: "127.0.0.1", port: 0 }],
    myid: 1,
    dataDir,
    httpPort: 0,
    etcdPort: 0,
  });
  const client = connect({ nodes: [{ id: 1, ...node.address }], connectTimeoutMs: Infinity });
  assert.equal(await client.clerk.get("greeting"), "hello");
  const get = async (path) => (await fetch(`http://127.0.0.1:${node.httpAddress.port}${path}`)).text();
  assert.match(await get("/"), /Transfer leadership/);
  assert.match(await get("/metrics"), /^kvraft_keys\{group="kv"\} 1$/m);
  const body = JSON.stringify({ key: btoa("greeting") });
  const range = await fetch(`${node.status().etcd.url}/v3/kv/range`, { method: "POST", body });
  assert.equal(atob((await range.json()).kvs[0].value), "hello");
  await client.close();
  await node.close();
  rmSync(dataDir, { recursive: true });
  console.log("the stores, the node, its client, its page, its metrics and etcd's API work");
}

void main();
