import { writeFileSync } from "node:fs";
import { join } from "node:path";

import { beforeEach, describe, expect, test } from "vitest";

import { startNode } from "../../server/index.js";
import { UNCREATABLE } from "../harness/platform.js";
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

  test.each([
    [["serve"], 2, /nodes is missing/],
    [["serve", "--nodes", "127.0.0.1:1", "--myid", "2"], 2, /myid must be the id of one of the nodes \(1\)/],
    [["serve", "--config", "/no/such/file"], 2, /cannot be read/],
    [["serve", "--nodes", "0.0.0.0:0", "--myid", "1", "--enable-data-persistence", "no"], 2, /without authentication/],
    [["inspect", "/no/such/dir"], 2, /cannot be read/],
    [["inspect", "bench"], 2, /hold no node data/],
    [["serve", "--nodes", "127.0.0.1:1", "--myid", "1", "--data-dir", "LICENSE"], 2, /dataDir: .* cannot be used/],
    [["cluster", "--data-dir", "LICENSE"], 2, /LICENSE cannot be created/],
    // Not even root can create a directory there.
    [["cluster", "--data-dir", UNCREATABLE], 2, /\/proc\/kvraft cannot be created/],
    [["serve", "--nodes", "127.0.0.1:1", "--myid", "1", "--data-dir", UNCREATABLE], 2, /dataDir: .* cannot be used/],
    [["get"], 2, /missing required argument 'key'/],
    [["cluster", "--size", "0"], 2, /--size must be an integer from 1 to 9, not 0/],
    [["cluster", "--engine", "zab"], 2, /--engine must be one of "raft", "paxos", not "zab"/],
    [["serve", "--nodes", "127.0.0.1:1", "--myid", "1", "--engine", "zab"], 2, /engine must be one of "raft", "paxos"/],
    [["bench", "--mix", "scan"], 2, /--mix must be one of "put", "get", "mixed"/],
    [["bench", "--clients", "0"], 2, /--clients must be an integer from 1 to/],
    [["put", "k"], 2, /no value was given; pass one as an argument, or --file <path>, or "-"/],
    [["put", "k", "v", "--file", "LICENSE"], 2, /both given/],
    [["put", "k", "--file", "/no/such/file"], 2, /--file \/no\/such\/file cannot be read \(ENOENT\)/],
    [["append", "k", "--file", process.execPath], 2, /is not UTF-8 text, and only text can be appended/],
    [["put", "k", "a\uFFFD"], 2, /the argument "a\uFFFD" is not UTF-8 text/],
    [["put", "k", "v", "--ttl", "0"], 2, /--ttl must be an integer number of milliseconds from 1/],
    [["txn", "if value a = 1"], 2, /the transaction has no operations/],
    [["txn", "puts a b"], 2, /puts a b: unknown keyword "puts"; did you mean put\?/],
    [["txn", "if missing a", "put a 1"], 2, /put a 1: this is not a comparison; write "then" before it/],
    [["txn", "put a b c"], 2, /put a b c: write put KEY TEXT; put a string with spaces in double quotes/],
    [["txn", "if value a < 1", "then get a"], 2, /write value KEY = TEXT/],
    [["txn", "if version a = x", "then get a"], 2, /write version KEY = NUMBER/],
    [["txn", 'put a "\\x"'], 2, /is not a valid JSON string/],
    [["lock", "x", "ls", "-l"], 2, /unknown option '-l'/],
    [["frobnicate"], 2, /^error: unknown command 'frobnicate'\n\(run with --help for usage\)\n$/],
    [["gte", "k"], 2, /\(did you mean get\?\)/],
    [["stat"], 2, /\(did you mean status\?\)/],
    // No known name is similar enough to suggest.
    [["scan"], 2, /'scan'\n\(run with --help/],
    [["start"], 2, /'start'\n\(run with --help/],
    [["unset", "k"], 2, /'unset'\n\(run with --help/],
  ])("%j", async (args, code, message) => {
    expect(await kvraft(args)).toMatchObject({ code, err: expect.stringMatching(message) as string });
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
    expect(await kvraft(serve)).toMatchObject({
      code: 5,
      err: expect.stringMatching(/belongs to engine "raft", but the configuration says "paxos"/) as string,
    });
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
