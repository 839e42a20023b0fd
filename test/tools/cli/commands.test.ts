import { writeFileSync } from "node:fs";
import { join } from "node:path";

import { beforeEach, describe, expect, onTestFinished, test } from "vitest";

import { RELEASE } from "../../../server/config/release.js";
import { type StatusSample, startNode } from "../../../server/index.js";
import { CLUSTER_VERSION } from "../../../service/internal.js";
import type { LoadFigures } from "../../../tools/cli/cluster/load.js";
import { UNCREATABLE } from "../../harness/platform.js";
import { kvraft } from "../../harness/process/command-line.js";
import { addresses, freePorts, scratch, TestNodes } from "../../harness/process/nodes.js";
import { Authority } from "../../transport/certificates.js";
import { blockingDisk } from "../../server/blocking-disk.js";

const lists = (nodes: TestNodes): string =>
  nodes.addresses.map(({ id, host, port }) => `${id}=${host}:${port}`).join(",");

describe("commands against a cluster", () => {
  let nodes: TestNodes;
  let environment: Record<string, string>;
  beforeEach(async () => {
    nodes = await TestNodes.start(3, { groups: ["kv", "other"], disk: blockingDisk });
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

  test("set, rm and delete are put and del", { tags: "slow" }, async () => {
    expect(await kvraft(["set", "k", "v"], environment)).toEqual({ code: 0, out: "ok\n", err: "" });
    expect(await kvraft(["rm", "k"], environment)).toEqual({ code: 0, out: "deleted\n", err: "" });
    expect(await kvraft(["delete", "k"], environment)).toMatchObject({ code: 1, err: 'no key "k"\n' });
  });

  test(
    "values come from standard input and files, and leave through a pipe, byte for byte",
    { tags: "slow" },
    async () => {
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
    },
  );

  test("refusals", { tags: "slow" }, async () => {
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

  test("bench", { tags: "slow" }, async () => {
    const args = ["bench", "--clients", "3", "--seconds", "1", "--keys", "20", "--value-bytes", "10"];
    const { code, out, err } = await kvraft([...args, "--mix", "put", "--json"], environment);
    expect({ code, err }).toEqual({ code: 0, err: "" });
    const figures = JSON.parse(out) as LoadFigures;
    expect(figures).toMatchObject({ mix: "put", clients: 3, seconds: 1, keys: 20, valueBytes: 10 });
    expect(figures.operations).toBeGreaterThan(0);
    expect(figures.perSecond).toBe(figures.operations);
    expect(figures.p50Ms).toBeLessThanOrEqual(figures.p99Ms);
    expect(figures.p99Ms).toBeLessThanOrEqual(figures.maxMs);

    expect(await kvraft(args, environment)).toMatchObject({
      code: 0,
      out: expect.stringMatching(
        /^mixed, 3 clients: \d+ operations in 1 s, \d+\/s; p50 .* ms, p99 .* ms, max .* ms\n$/,
      ),
      err: "writing 20 keys, warming up, then measuring for 1 s ...\n",
    });
    expect(await kvraft(["get", "bench000"], environment)).toMatchObject({ code: 1, err: 'no key "bench000"\n' });
  });

  test("list, txn, put --ttl, del --prefix", { tags: "slow" }, async () => {
    const buy = [
      "txn",
      "if value a/1 = x",
      "then put a/1 y",
      'put a/2 "two words"',
      "get a/1",
      "else",
      "get a/1",
      "get no",
    ];
    const story: [args: string[], code: number, out: string, err?: string][] = [
      [["list"], 1, "", 'no key begins with ""\n'],
      [["put", "a/1", "x"], 0, "ok\n"],
      [buy, 0, "ok, revision 2\na/1  y\n"],
      [buy, 1, "no: a comparison does not hold at revision 2\na/1  y\nno   (absent)\n"],
      [["put", "b", "l1\nl2", "--ttl", "60000"], 0, "ok\n"],
      [["ls"], 0, "a/1  y\na/2  two words\nb    l1\\nl2\n"],
      [["list", "a/", "--count"], 0, "2\n"],
      [["list", "none/", "--count", "--json"], 0, '{"count":0}\n'],
      [["list", "--count", "--from", "b"], 0, "1\n"],
      [["list", "--count", "--from", "b", "--reverse"], 0, "3\n"],
      [["list", "--count", "--limit", "2"], 0, "2\n"],
      [["list", "--from", "a/2", "--keys-only"], 0, "a/2\nb\n"],
      [["list", "a/", "--from", "a/3"], 1, "", 'no key from "a/3" on begins with "a/"\n'],
      [["list", "--after", "a/1", "--keys-only"], 0, "a/2\nb\n"],
      [["list", "--after", "a/1", "--keys-only", "--limit", "1"], 0, "a/2\n"],
      [["list", "--after", "b", "--keys-only", "--reverse"], 0, "a/2\na/1\n"],
      [["list", "--after", "a/2", "--count"], 0, "1\n"],
      [["list", "--after", "b", "--count", "--reverse"], 0, "2\n"],
      [["list", "a/", "--after", "a/2"], 1, "", 'no key after "a/2" begins with "a/"\n'],
      [["list", "--after", "a", "--from", "a"], 2, "", expect.stringContaining("give either --from")],
      [["list", "--after", ""], 2, "", expect.stringContaining("--after")],
      [["del", "a/", "--prefix", "--dry-run"], 0, "would delete 2 keys\n"],
      [["del", "", "--prefix", "--dry-run", "--json"], 0, '{"prefix":"","deleted":0,"wouldDelete":3,"dryRun":true}\n'],
      [["del", "c", "--prefix", "--dry-run"], 1, "", 'no key begins with "c"\n'],
      [["del", "a/1", "--dry-run"], 2, "", expect.stringContaining("--dry-run needs --prefix")],
      [["list", "a/", "--keys-only"], 0, "a/1\na/2\n"],
      [
        ["list", "a/", "--limit", "1", "--json"],
        0,
        '{"revision":3,"entries":[{"key":"a/1","value":"y","version":2,"created":1,"modified":2}],"more":true}\n',
      ],
      [["txn", "if missing a/1", "else delete-range a/", "--json"], 1, '{"ok":false,"revision":4,"results":[2]}\n'],
      [["del", "a/", "--prefix"], 1, "", 'no key begins with "a/"\n'],
      [["del", "b", "--prefix"], 0, "deleted 1 key\n"],
      [["put", "gone", "x", "--ttl", "1ms"], 0, "ok\n"],
    ];
    for (const [args, code, out, err = ""] of story) {
      expect(await kvraft(args, environment), args.join(" ")).toEqual({ code, out, err });
    }
    await expect.poll(() => kvraft(["get", "gone"], environment)).toMatchObject({ code: 1 });
    const input = Buffer.from("if\n  version b > 0\nthen\nput b 1\n\nelse\nappend c é\n");
    expect(await kvraft(["txn"], environment, { input })).toMatchObject({ code: 1 });
    expect(await kvraft(["list"], environment, { isTerminal: false })).toMatchObject({ out: "c\té\n" });
  });

  test("status, transfer, snapshot, inspect", { tags: "slow" }, async () => {
    expect(await kvraft(["put", "k", "v", "--ttl", String(365 * 86_400_000)], environment)).toMatchObject({ code: 0 });
    const leader = await nodes.leader();
    const target = 1 + (leader.id % 3);
    expect(await kvraft(["transfer", String(target)], environment)).toEqual({
      code: 0,
      out: `node ${target} leads\n`,
      err: "",
    });
    const taken = await kvraft(["snapshot", String(target), "--json"], environment);
    expect(taken).toMatchObject({ code: 0, err: "" });
    expect(JSON.parse(taken.out)).toEqual([{ node: target, index: expect.any(Number) as number }]);

    await nodes.leader("other");
    const status = await kvraft(["status"], environment);
    expect(status).toMatchObject({ code: 0, err: "" });
    expect(status.out.split("\n")[0]).toMatch(
      /^node +address +engine +group +role +term +leader +commit +applied +log +snapshot +disk +queue +release +version +keys +full +free disk +history$/,
    );
    expect(status.out.match(/^\d/gm)).toHaveLength(6);
    expect(status.out).toMatch(/ kv +leader /);
    expect(status.out).toMatch(new RegExp(` ${RELEASE} +${CLUSTER_VERSION} `, "m"));
    const canStop = (id: number, ...flags: string[]) =>
      kvraft(["status", "--can-stop", String(id), ...flags], environment);
    expect(await canStop(target)).toMatchObject({ code: 0, out: expect.stringContaining("can be stopped") });
    expect(await canStop(9)).toMatchObject({ code: 2, err: expect.stringContaining("there is no node 9") });
    await nodes.stop(target);
    await nodes.leader();
    const refused = await canStop(leader.id, "--json", "--timeout", "300");
    expect([refused.code, JSON.parse(refused.out)]).toMatchObject([1, { node: leader.id, canStop: false }]);
    const without = await kvraft(["status", "--json", "--timeout", "300"], environment);
    expect(without.code).toBe(1);
    const answers = JSON.parse(without.out) as StatusSample[];
    expect(answers.map(({ status: each }) => each === null)).toEqual([1, 2, 3].map((id) => id === target));
    expect(answers.find(({ id }) => id === target)?.error).toMatch(/no connection .*ECONNREFUSED/);

    const inspected = await kvraft(["inspect", nodes.dataDir]);
    expect(inspected).toMatchObject({ code: 0, err: "" });
    // Each of the three nodes has two key/value groups and the system group.
    expect(inspected.out.match(/^data directory/gm)).toHaveLength(9);
    expect(inspected.out).toMatch(/snapshot-\d+\.data +up to entry/);
    expect(JSON.parse((await kvraft(["inspect", join(nodes.dataDir, "node-1", "kv"), "--json"])).out)).toHaveLength(1);
  });
});

describe("errors", { tags: "slow" }, () => {
  test("no cluster is given", async () => {
    // The clone may have the files of a `kvraft cluster`, which the command would find.
    const clone = process.cwd();
    process.chdir(scratch());
    onTestFinished(() => process.chdir(clone));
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

  test("without a majority, the error says that the write may have been applied", { tags: "slow" }, async () => {
    const nodes = await TestNodes.prepare(3);
    await nodes.start(1);
    const failed = await kvraft(["put", "k", "v", "--timeout", "200"], { KVRAFT_NODES: lists(nodes) });
    expect(failed).toMatchObject({
      code: 3,
      err: expect.stringMatching(/put did not finish within 200 ms/) as string,
    });
    const bench = await kvraft(["bench", "--timeout", "200"], { KVRAFT_NODES: lists(nodes) });
    expect(bench).toMatchObject({
      code: 3,
      err: expect.stringMatching(/put did not finish within 200 ms/) as string,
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
    [["cluster", "--port", "0", "--data-dir", "LICENSE"], 2, /LICENSE cannot be created/],
    // Not even root can create a directory there.
    [["cluster", "--port", "0", "--data-dir", UNCREATABLE], 2, /\/proc\/kvraft cannot be created/],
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
    [
      ["append", "k", "--file", "test/fixtures/backup/format-1.backup"],
      2,
      /is not UTF-8 text, and only text can be appended/,
    ],
    [["put", "k", "a\uFFFD"], 2, /the argument "a\uFFFD" is not UTF-8 text/],
    [["put", "k", "v", "--ttl", "0"], 2, /--ttl must be an integer number of milliseconds from 1/],
    [["txn", "if value a = 1"], 2, /the transaction has no operations/],
    [["txn", "puts a b"], 2, /puts a b: unknown keyword "puts"; did you mean put\?/],
    [["txn", "if missing a", "put a 1"], 2, /put a 1: this is not a comparison; write "then" before it/],
    [["txn", "put a b c"], 2, /put a b c: write put KEY TEXT; put a string with spaces in double quotes/],
    [["txn", "if value a < 1", "then get a"], 2, /write value KEY = TEXT/],
    [["txn", "if version a = x", "then get a"], 2, /write version KEY = NUMBER/],
    [["txn", 'put a "\\x"'], 2, /is not a valid JSON string/],
    [["lock", "x", "-l", "ls"], 2, /unknown option '-l'/],
    [["lock", "x", "ls", "--ttl"], 2, /argument missing/],
    [["put", "k", "-Xmx2g"], 2, /unknown option '-Xmx2g'.*put "--" before it/s],
    [["frobnicate"], 2, /^error: unknown command 'frobnicate'\n\(run with --help for usage\)\n$/],
    [["gte", "k"], 2, /\(did you mean get\?\)/],
    [["stat"], 2, /\(did you mean status\?\)/],
    // No known name is similar enough to suggest.
    [["scan"], 2, /'scan'\n\(run with --help/],
    [["start"], 2, /'start'\n\(run with --help/],
    [["unset", "k"], 2, /'unset'\n\(run with --help/],
  ])("%j", { tags: "slow" }, async (args, code, message) => {
    expect(await kvraft(args)).toMatchObject({ code, err: expect.stringMatching(message) as string });
  });
});
