// @module-tag slow

import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";

import { expect, test } from "vitest";

import { connect } from "../../../server/index.js";
import { readText } from "../../harness/documents.js";
import { needs } from "../../harness/platform.js";
import { EtcdClient } from "../../harness/process/etcd-client.js";
import { EtcdNodes } from "../../harness/process/etcd-nodes.js";
import { scratch } from "../../harness/process/nodes.js";
import { closed } from "../etcd-scene.js";

test("Node's own check of a server's name accepts the manual's certificate, by address and by host name", async () => {
  needs("shell");
  const cwd = scratch();
  const [, commands] = /^#+ TLS$[^]*?^```bash\n([^]*?)^```/m.exec(readText("docs/operate/security.md"));
  execFileSync("bash", ["-ec", commands], { cwd, stdio: "pipe" });
  const [ca, cert, key] = ["ca.pem", "node1.pem", "node1.key"].map((file) => readFileSync(join(cwd, file), "utf8"));
  const tls = { ca, cert, key };
  const cluster = await EtcdNodes.start(1, { tls });
  await closed(connect({ nodes: cluster.nodes.addresses, tls })).clerk.put("k", "v");
  for (const name of [{}, { servername: "localhost" }]) {
    const etcd = closed(new EtcdClient({ port: cluster.port(1), tls: { ...tls, ...name } }));
    expect((await etcd.call("range", { key: "k" })).kvs).toHaveLength(1);
  }
});
