import { writeFileSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, test } from "vitest";

import { resolveNode } from "../../server/config/config.js";
import { nodeSettings } from "../../server/config/settings.js";
import { combine, readConfigFile } from "../../server/config/sources.js";
import { connect } from "../../server/index.js";
import { jsonLogger } from "../../tools/cli/json-logger.js";
import { kvraft } from "../harness/process/command-line.js";
import { configErrorOf, scratch, TestNodes } from "../harness/process/nodes.js";
import { Authority } from "../transport/certificates.js";

const SECRET = "hunter2-hunter2-hunter2";
const nodes = [{ id: 1, host: "127.0.0.1", port: 1 }];
const tls = new Authority("test").issue("1");

describe("no secret appears in an error", () => {
  test.each<[string, object]>([
    ["a list", { secret: [SECRET] }],
    ["a part that is a list", { secret: { peer: [SECRET], client: "x" } }],
    ["a part alone", { secret: { peer: SECRET } }],
    ["a number", { secret: 20_261_221 }],
    ["a secret in place of a file's name", { secretFile: SECRET }],
    ["a list in place of a file's name", { secretFile: [SECRET] }],
    ["both at once", { secret: SECRET, secretFile: SECRET }],
    ["a key in place of a file's name", { tls: { ...tls, key: undefined, keyFile: `${SECRET}\n${tls.key}` } }],
    ["a key in place of a certificate's name", { tls: { certFile: `${SECRET}\n${tls.key}` } }],
    ["a key that is a list", { tls: { ...tls, key: [SECRET, tls.key] } }],
    ["a key that is none", { tls: { ...tls, key: SECRET } }],
  ])("%s", (_, settings) => {
    const { message } = configErrorOf(() => resolveNode({ nodes, myid: 1, ...settings }));
    expect(message).toMatch(/^(secret|tls)/);
    expect(message).not.toMatch(/hunter2|20261221|PRIVATE KEY/);
  });

  test("in a file or in the environment", () => {
    const file = join(scratch(), "node.json");
    for (const content of [`{"secret": ["${SECRET}"]}`, `{"secretFile": "${SECRET}"}`, `{"secret": "${SECRET}`]) {
      writeFileSync(file, content);
      const read = () => resolveNode({ nodes, myid: 1, ...combine(nodeSettings, { file: readConfigFile(file) }) });
      expect(configErrorOf(read).message).not.toContain("hunter2");
    }
    const environment = { KVRAFT_SECRET_FILE: SECRET };
    const { message } = configErrorOf(() => resolveNode({ nodes, myid: 1, ...combine(nodeSettings, { environment }) }));
    expect(message).toBe("secretFile: the file that it names cannot be read (ENOENT)");
  });
});

test("no secret appears in the list of processes, because the command line takes none", async () => {
  for (const args of [
    ["get", "k", "--secret", SECRET],
    ["serve", `--secret=${SECRET}`],
  ]) {
    const { code, out, err } = await kvraft(args);
    expect([code, out]).toEqual([2, ""]);
    expect(err).toMatch(/there is no --secret: .* a file .* --secret-file, or set KVRAFT_SECRET \[INVALID_ARGUMENT\]/);
    expect(err).not.toContain("hunter2");
  }
  expect((await kvraft(["serve", "--help"])).out).not.toMatch(/--secret /);
});

test("no secret appears in a log, on a page or in a status", { tags: "slow" }, async () => {
  const seen: string[] = [];
  const logger = jsonLogger("debug", {}, (line) => seen.push(line));
  const running = await TestNodes.start(3, { secret: SECRET, httpPort: 0, logger });
  const leader = await running.leader();
  await using outsider = connect({ nodes: running.addresses, secret: `not ${SECRET}`, logger });
  const refused = await outsider.clerk.get("k").catch((error: Error) => error);
  expect(refused).toMatchObject({ code: "REFUSED" });
  seen.push((refused as Error).message);
  const { host, port } = leader.httpAddress!;
  for (const path of ["", "cluster", "members", "healthz", "readyz", "status", "metrics"]) {
    seen.push(await (await fetch(`http://${host}:${port}/${path}`)).text());
  }
  const environment = {
    KVRAFT_NODES: running.addresses.map((node) => `${node.id}=${node.host}:${node.port}`).join(","),
    KVRAFT_SECRET: SECRET,
  };
  for (const args of [["status"], ["status", "--json"], ["get", "k", "--json"], ["transfer", "--json"]]) {
    const { code, out, err } = await kvraft(args, environment);
    expect(code).toBeLessThan(2);
    seen.push(out, err);
  }
  expect(seen.length).toBeGreaterThan(20);
  expect(seen.filter((text) => text.includes("hunter2"))).toEqual([]);
});
