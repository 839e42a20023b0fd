import { writeFileSync } from "node:fs";
import { join } from "node:path";

import { beforeEach, describe, expect, test } from "vitest";

import { startNode } from "../../server/index.js";
import { kvraft } from "../harness/process/command-line.js";
import { addresses, freePorts, scratch, TestNodes } from "../harness/process/nodes.js";
import { Authority } from "../transport/certificates.js";

const lists = (nodes: TestNodes): string =>
  nodes.addresses.map(({ id, host, port }) => `${id}=${host}:${port}`).join(",");

describe("commands against a cluster", () => {
  let nodes: TestNodes;
  let environment: Record<string, string>;
  beforeEach(async () => {
    nodes = await TestNodes.start(3, { groups: ["kv", "other"], timeout: 100 });
    environment = { KVRAFT_NODES: lists(nodes) };
  });

  test("get, put, append, del, cas", async () => {
    const story: [args: string[], code: number, out: string, err?: string][] = [
      [["get", "k"], 1, "", 'no key "k"\n'],
      [["get", "k", "--json"], 1, '{"key":"k","value":null,"version":0}\n'],
      [["put", "k", "a"], 0, "ok\n"],
      [["append", "k", "b", "--json"], 0, '{"key":"k","ok":true}\n'],
      [["get", "k"], 0, "ab\n"],
      [["get", "k", "--json"], 0, '{"key":"k","value":"ab","version":2}\n'],
      [["get", "k", "--group", "other"], 1, "", 'no key "k"\n'],
      [["cas", "k", "ab", "c"], 0, "ok, version 3\n"],
      [["cas", "k", "ab", "d"], 1, "", 'no: the value is "c"\n'],
      [["cas", "k", "3", "d", "--by-version"], 0, "ok, version 4\n"],
      [["cas", "k", "3", "e", "--by-version", "--json"], 1, '{"key":"k","ok":false,"version":4}\n'],
      [["cas", "new", "0", "x", "--by-version"], 0, "ok, version 1\n"],
      [["cas", "nokey", "x", "y"], 1, "", 'no: there is no key "nokey"\n'],
      [["del", "k"], 0, "deleted\n"],
      [["del", "k"], 1, "", 'no key "k"\n'],
    ];
    for (const [args, code, out, err = ""] of story) {
      expect(await kvraft(args, environment), args.join(" ")).toEqual({ code, out, err });
    }
  });

  test("set, rm and delete are put and del", async () => {
    expect(await kvraft(["set", "k", "v"], environment)).toEqual({ code: 0, out: "ok\n", err: "" });
    expect(await kvraft(["rm", "k"], environment)).toEqual({ code: 0, out: "deleted\n", err: "" });
    expect(await kvraft(["delete", "k"], environment)).toMatchObject({ code: 1, err: 'no key "k"\n' });
  });

  test("values come from standard input and files, and leave through a pipe, byte for byte", async () => {
    const bytes = Buffer.from("\uFEFFa\r\n\0 é \u{1F600} \uFFFD\n\n");
    const file = join(scratch(), "value");
    writeFileSync(file, bytes);
    const value = bytes.toString();
    const pipe = { isTerminal: false };
    expect(await kvraft(["put", "k", "-"], environment, { input: bytes })).toMatchObject({ code: 0 });
    expect(await kvraft(["get", "k"], environment, pipe)).toEqual({ code: 0, out: value, err: "" });
    expect(await kvraft(["append", "k", "--file", file], environment)).toMatchObject({ code: 0 });
    expect(await kvraft(["get", "k"], environment, pipe)).toEqual({ code: 0, out: value + value, err: "" });
    const cas = ["cas", "k", "2", "--by-version", "--file", file];
    expect(await kvraft(cas, environment)).toMatchObject({ code: 0, out: "ok, version 3\n" });
    expect(await kvraft(["get", "k"], environment, pipe)).toEqual({ code: 0, out: value, err: "" });
  });

  test("refusals", async () => {
    expect(await kvraft(["get", "k", "--cluster-id", "other"], environment)).toMatchObject({
      code: 4,
      err: expect.stringMatching(/refuses: this node belongs to cluster "kvraft".*\[REFUSED\]/) as string,
    });
    const secret = { ...environment, KVRAFT_SECRET: "a secret of many bytes" };
    expect(await kvraft(["get", "k"], secret)).toMatchObject({ code: 4 });
    expect(await kvraft(["put", "k", "v", "--group", "none"], environment)).toMatchObject({
      code: 4,
      err: expect.stringMatching(/no group "none" on this node/) as string,
    });
    expect(await kvraft(["transfer", "9"], environment)).toMatchObject({ code: 2 });
    expect(await kvraft(["snapshot", "9"], environment)).toMatchObject({ code: 2 });
  });
});

describe("errors", () => {
  test("no cluster is given", async () => {
    expect(await kvraft(["get", "k"])).toEqual({
      code: 2,
      out: "",
      err: expect.stringMatching(/no cluster was given; pass --nodes .* \[CONFIG\]/) as string,
    });
  });

  test("no node is reachable", async () => {
    const [port] = await freePorts(1);
    const args = ["put", "k", "v", "--nodes", `127.0.0.1:${port}`, "--timeout", "200"];
    expect(await kvraft(args)).toMatchObject({
      code: 3,
      err: expect.stringMatching(/no node can be reached.*ECONNREFUSED/) as string,
    });
    const { code, out } = await kvraft([...args, "--json"]);
    expect(code).toBe(3);
    expect(JSON.parse(out)).toEqual({
      error: { code: "UNAVAILABLE", message: expect.any(String) as string, maybeApplied: false },
    });
  });

  test("invalid certificates", async () => {
    const file = join(scratch(), "some.pem");
    writeFileSync(file, "these are no certificates");
    const { cert, key } = new Authority("some").issue("1") as { cert: string; key: string };
    const good = file.replace("some", "cert");
    writeFileSync(good, cert);
    const other = file.replace("some", "key");
    writeFileSync(other, key);
    const story: [caFile: string, certFile: string, keyFile: string, message: RegExp][] = [
      [file, good, other, /tls\.ca \(or tls\.caFile\) must hold certificates in PEM form/],
      [good, file, other, /tls\.cert \(or tls\.certFile\) must hold certificates in PEM form/],
      [good, good, file, /tls\.key \(or tls\.keyFile\) must hold the private key of tls\.cert/],
      [good, good, `${file}.missing`, /tls\.keyFile: .* cannot be read \(ENOENT\)/],
    ];
    for (const [caFile, certFile, keyFile, message] of story) {
      const files = ["--tls-ca-file", caFile, "--tls-cert-file", certFile, "--tls-key-file", keyFile];
      expect(await kvraft(["get", "k", "--nodes", "127.0.0.1:1", ...files])).toMatchObject({
        code: 2,
        err: expect.stringMatching(message) as string,
      });
    }
  });

  test("a cluster's directory with a file that is damaged or missing", async () => {
    const dataDir = scratch();
    const args = ["cluster", "--data-dir", dataDir];
    const file = join(dataDir, "cluster.json");
    writeFileSync(file, "{");
    expect(await kvraft(args)).toMatchObject({
      code: 2,
      err: expect.stringMatching(/cluster\.json is not JSON/) as string,
    });
    const nodes = [1, 2, 3].map((id) => ({ id, host: "127.0.0.1", port: id }));
    writeFileSync(file, JSON.stringify({ nodes }));
    const missing = /incomplete cluster: the configuration .*node-1\.json cannot be read \(ENOENT\); fix that file/;
    expect(await kvraft(args)).toMatchObject({ code: 2, err: expect.stringMatching(missing) as string });
    expect(await kvraft([...args, "--size", "4"])).toMatchObject({ code: 2 });
  });

  test("an engine that differs from that of the data", async () => {
    const dataDir = scratch();
    const nodes = await addresses(3);
    for (const { id } of nodes) {
      writeFileSync(
        join(dataDir, `node-${id}.json`),
        JSON.stringify({ nodes, myid: id, engine: "paxos", httpPort: 0 }),
      );
    }
    writeFileSync(join(dataDir, "cluster.json"), JSON.stringify({ nodes }));
    expect(await kvraft(["cluster", "--data-dir", dataDir, "--engine", "raft"])).toMatchObject({
      code: 2,
      err: expect.stringMatching(/a cluster with the engine paxos, not raft; use another --data-dir/) as string,
    });
    await (await startNode({ nodes, myid: 1, dataDir })).close({ timeoutMs: 0 });
    const serve = ["serve", "--config", join(dataDir, "node-1.json"), "--data-dir", dataDir];
    const listeners = () => ["SIGINT", "SIGTERM", "disconnect"].map((event) => process.listenerCount(event));
    const before = listeners();
    expect(await kvraft(serve)).toMatchObject({
      code: 5,
      err: expect.stringMatching(/belongs to engine "raft", but the configuration says "paxos"/) as string,
    });
    expect(listeners()).toEqual(before);
  });

  test("a configuration file with an unknown setting", async () => {
    const file = join(scratch(), "node.json");
    writeFileSync(file, '{"nodes": [{"id": 1, "host": "127.0.0.1", "port": 0}], "myId": 1}');
    expect(await kvraft(["serve", "--config", file])).toMatchObject({
      code: 2,
      err: expect.stringMatching(/did you mean myid\?/) as string,
    });
  });
});
