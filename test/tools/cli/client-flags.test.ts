// @module-tag slow

import { writeFileSync } from "node:fs";
import { join, resolve } from "node:path";

import { expect, test } from "vitest";

import { clientFlagsOf, type ClientFlags } from "../../../server/config/client-flags.js";
import { startNode } from "../../../server/index.js";
import { transferCommand } from "../../../server/health/rates.js";
import type { Sample } from "../../../server/protocol/status.js";
import { kvraft } from "../../harness/process/command-line.js";
import { scratch } from "../../harness/process/nodes.js";
import { Authority } from "../../transport/certificates.js";

const SECRET = "a secret that is long enough";

test("the status page's command is accepted by a node with a name, a secret and TLS, and shows no secret", async () => {
  const folder = scratch();
  const file = (name: string, content: unknown): string => {
    writeFileSync(join(folder, name), content as string, { mode: 0o600 });
    return join(folder, name);
  };
  const { ca, cert, key } = new Authority("test").issue("kv-1");
  await using node = await startNode({
    nodes: [{ id: 1, host: "127.0.0.1", port: 0 }],
    myid: 1,
    enableDataPersistence: false,
    httpPort: 0,
    clusterId: "shop",
    secretFile: file("the secret", SECRET),
    tls: { caFile: file("ca", ca), certFile: file("cert", cert), keyFile: file("key", key), nodeName: "kv-{id}" },
  });
  const get = async (path: string) => (await fetch(`http://127.0.0.1:${node.httpAddress!.port}/${path}`)).text();
  const samples = await get("cluster");
  const flags = await get("flags");
  expect(samples + flags).not.toMatch(/long enough|PRIVATE KEY/);
  const command = `${transferCommand(JSON.parse(samples) as Sample[], "kv")} ${(JSON.parse(flags) as ClientFlags).flags}`;
  const words = Array.from(command.matchAll(/(["'])(.*?)\1|\S+/g), ([word, , quoted]) => quoted ?? word);
  // The target is the leader itself, because this cluster has no other node.
  expect(await kvraft([...words.slice(2), "1", "--timeout", "60000"])).toMatchObject({ code: 0 });
});

test("the page asks for the credentials that it cannot name", () => {
  expect(clientFlagsOf({})(true)).toEqual({ flags: "", note: "" });
  const asked = { flags: "", note: "First set KVRAFT_SECRET in the environment.", variables: ["KVRAFT_SECRET"] };
  expect(clientFlagsOf({ secret: SECRET })(true)).toEqual(asked);
  expect(clientFlagsOf({ secretFile: "secret" })(false)).toEqual(asked);
  expect(clientFlagsOf({ tls: { ca: "a", cert: "b", key: "c" } })(true).note).toContain("KVRAFT_TLS_KEY_FILE");
});

test("a path is absolute, and quoted for the platform's shell", () => {
  const flags = (platform: NodeJS.Platform) => clientFlagsOf({ secretFile: "Ada's secret" }, platform)(true).flags;
  expect(flags("linux")).toBe(`--secret-file '${resolve("Ada")}'\\''s secret'`);
  expect(flags("win32")).toBe(`--secret-file "${resolve("Ada's secret")}"`);
});
