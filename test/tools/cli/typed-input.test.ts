import { mkdirSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";

import { describe, expect, test } from "vitest";

import { realRuntime } from "../../../runtime/index.js";
import { resolveCluster, resolveNode } from "../../../server/config/config.js";
import { findCluster } from "../../../server/config/find-cluster.js";
import { nodeSettings, type NodeConfig, type WithUnits } from "../../../server/config/settings.js";
import { combine, readConfigFile } from "../../../server/config/sources.js";
import { commandFirst } from "../../../tools/cli/index.js";
import { duration, size } from "../../../tools/cli/options.js";
import { parseOptions } from "../../../tools/demo/options.js";
import { randomUserSecret } from "../../../transport/index.js";
import { kvraft } from "../../harness/process/command-line.js";
import { scratch } from "../../harness/process/nodes.js";
import { Authority } from "../../transport/certificates.js";

const SECRET = "0123456789abcdef";
const base = { nodes: [{ id: 1, host: "127.0.0.1", port: 1 }], myid: 1 };

function fileWith(contents: string | Uint8Array): string {
  const file = join(scratch(), "file");
  writeFileSync(file, contents);
  return file;
}

describe("units", () => {
  test("durations", () => {
    const cases = { 250: 250, "500ms": 500, "10s": 10_000, "10 S": 10_000, "1.1s": 1100, "5m": 300_000 };
    for (const [text, ms] of Object.entries({ ...cases, "1h30m": 5_400_000, "30d": 2_592_000_000, "2 min": 120_000 })) {
      expect(duration()(text, "f"), text).toBe(ms);
    }
    for (const text of ["", "s", "5M", "1h30", "-1s", "1,5s", "10s!", "64MiB", "1e3", "0.1ms", "1.5"]) {
      expect(() => duration()(text, "f"), text).toThrow(/^f must be/);
    }
  });

  test("sizes", () => {
    const cases = { 1000: 1000, "64MiB": 64 << 20, "64 mib": 64 << 20, "64Mi": 64 << 20, "1.5KiB": 1536, "2GB": 2e9 };
    for (const [text, bytes] of Object.entries(cases)) expect(size()(text, "f"), text).toBe(bytes);
    for (const text of ["64M", "10s"]) expect(() => size()(text, "f")).toThrow(/a unit works too, as in 512KiB/);
  });

  test("an error shows the value as written", () => {
    expect(() => resolveNode({ ...base, electionTimeout: "2m" })).toThrow(/20 to 60000, not 120000 ms \(2m\)$/);
  });

  test("code, files, variables and flags take them", () => {
    const inCode: WithUnits<NodeConfig> = { ...base, electionTimeout: "1s", maxRaftState: "1MiB" };
    expect(resolveNode(inCode)).toMatchObject({ electionTimeout: 1000, maxRaftState: 1 << 20 });
    const sources = {
      file: { closeTimeout: "2s", maxHistoryBytes: "1KiB" },
      environment: { KVRAFT_ELECTION_TIMEOUT: "1s\r", KVRAFT_MAX_RAFT_STATE: "-1" },
      flags: { maxValueBytes: "1MB" },
    };
    expect(combine(nodeSettings, sources)).toEqual({
      closeTimeout: 2000,
      maxHistoryBytes: 1024,
      electionTimeout: 1000,
      maxRaftState: -1,
      maxValueBytes: 1e6,
    });
  });

  test("a bare number of seconds stays seconds", () => {
    const parse = (...args: string[]): unknown => parseOptions(args, () => 0);
    expect(parse("--seconds", "7")).toMatchObject({ seconds: 7 });
    expect(parse("--seconds", "2m", "--faults", "Crash, delay")).toMatchObject({ seconds: 120, faults: { length: 2 } });
    expect(() => parse("--seconds", "1500ms")).toThrow(/whole seconds/);
  });

  test("a bare number that looks like seconds gets a warning", async () => {
    const errOf = async (...flags: string[]): Promise<string> => (await kvraft(["put", "k", "v", ...flags])).err;
    expect(await errOf("--ttl", "60")).toMatch(/--ttl 60 means 60 milliseconds; write 60s for seconds/);
    expect(await errOf("--ttl", "86400")).toMatch(/warning/);
    expect(await errOf("--timeout", "5")).toMatch(/--timeout 5 means 5 milliseconds/);
    for (const ttl of ["60s", "60ms", "60000"]) expect(await errOf("--ttl", ttl)).not.toMatch(/warning/);
  });
});

describe("spelling", () => {
  test("letter case of choices, and blanks in lists", () => {
    const environment = { KVRAFT_LOG_LEVEL: "INFO", KVRAFT_GROUPS: "a, b ,", KVRAFT_NODES: "1 = a:1, 2=b:2\n" };
    expect(combine(nodeSettings, { file: { engine: "Paxos" }, environment })).toMatchObject({
      logLevel: "info",
      engine: "paxos",
      groups: ["a", "b"],
      nodes: [{ host: "a" }, { id: 2, host: "b" }],
    });
    expect(resolveNode({ myid: 2, nodes: "a:1, b:2" }).address).toEqual({ id: 2, host: "b", port: 2 });
    expect(() => resolveNode({ myid: 1, nodes: "http://a:8001" })).toThrow(/a URL names its HTTP port/);
  });

  test("a client's addresses get no invented ids", () => {
    const idsOf = (nodes: string): unknown =>
      findCluster({ environment: {}, flags: { nodes } }).nodes.map(({ id }) => id);
    expect(idsOf("a:1, b:2")).toEqual([undefined, undefined]);
    expect(idsOf("3=a:1")).toEqual([3]);
    const environment = { KVRAFT_CONFIG: fileWith('{ "nodes": ["a:1"], "myid": 1 }'), KVRAFT_NODES: "" };
    expect(findCluster({ environment }).nodes).toEqual([{ host: "a", port: 1 }]);
  });

  test("flags may stand before the command", () => {
    const moved = (line: string): string => commandFirst(line.split(" ")).join(" ");
    expect(moved("--json --group get --timeout=1s put k v")).toBe("put --json --group get --timeout=1s k v");
    for (const line of ["get k --json", "--help get", "-V", "--json"]) expect(moved(line)).toBe(line);
  });
});

describe("files", () => {
  const utf16 = (text: string): Buffer[] => [Buffer.from(text, "utf16le"), Buffer.from(text, "utf16le").swap16()];
  const marked = (text: string): Buffer[] => [...utf16(`\ufeff${text}`), Buffer.from(`\ufeff${text}`)];

  test("users' secrets and configurations may have a byte order mark or $schema", () => {
    const ofUser = randomUserSecret(realRuntime(), "web", SECRET).secret;
    for (const bytes of marked(`${ofUser}\r\n`)) {
      expect(resolveCluster({ nodes: base.nodes, secretFile: fileWith(bytes) }).secret).toBe(ofUser);
    }
    for (const bytes of marked('{ "$schema": "x", "myid": 1 }\r\n')) {
      expect(readConfigFile(fileWith(bytes))).toEqual({ myid: 1 });
    }
    expect(resolveNode({ ...base, $schema: "x" }).myid).toBe(1);
  });

  test("the file of a shared secret is neither decoded nor refused, so it yields the key of earlier releases", () => {
    const binary = Buffer.from(Array.from({ length: 32 }, (_, i) => 255 - 8 * i));
    const large = Buffer.alloc(5 << 20, "x");
    for (const bytes of [...marked(`${SECRET}\r\n`), ...utf16(SECRET), binary, large]) {
      expect(resolveNode({ ...base, secretFile: fileWith(bytes) }).secret === bytes.toString().trim()).toBe(true);
    }
    for (const blank of marked("\r\n")) {
      expect(() => resolveNode({ ...base, secretFile: fileWith(blank) })).toThrow("names an empty file");
    }
  });

  test("the comments of a configuration and of a PEM file may be in Latin-1", () => {
    const inLatin1 = (text: string): string => fileWith(Buffer.from(text, "latin1"));
    expect(readConfigFile(inLatin1('// Zürich\n{ "myid": /* é */ 1 }'))).toEqual({ myid: 1 });

    const { ca, cert, key } = new Authority("ca").issue("1");
    const withFile = (text: string) =>
      resolveNode({ myid: 1, nodes: "a:1", tls: { ca, key, certFile: inLatin1(text) } });
    expect(withFile(`friendlyName: Zürich\n${cert}`).tls.cert).toContain(cert);
    expect(() => withFile(cert.replace("\nMI", "\nMü"))).toThrow(/tls\.cert/);
    expect(() => withFile("Zürich")).toThrow("it is not UTF-8 text");
  });

  test("a configuration that is not valid text is refused with the cause", () => {
    const text = '{ "dataDir": "café" }';
    expect(() => readConfigFile(fileWith(Buffer.from(text, "latin1")))).toThrow("it is not UTF-8 text; save it");
    expect(() => readConfigFile(fileWith(Buffer.from(`\ufeff${text}`, "utf16le").subarray(0, -1)))).toThrow("UTF-16LE");
    for (const bytes of utf16('{ "myid": 1 }')) {
      expect(() => readConfigFile(fileWith(bytes))).toThrow("UTF-16 without a byte order mark");
    }
  });

  test("a user's secret loses its line end, and a shared one keeps the bytes that running nodes use", () => {
    const { secret } = randomUserSecret(realRuntime(), "web", SECRET);
    expect(resolveCluster({ nodes: base.nodes, secret: `${secret}\r\n` }).secret).toBe(secret);
    expect(resolveCluster({ nodes: base.nodes, secret: `${SECRET}\n` }).secret).toBe(`${SECRET}\n`);
  });

  test("~ is the home directory, unless data already lies in a folder of that name", async () => {
    expect(resolveNode({ ...base, dataDir: "~/kv" }).dataDir).toBe(join(homedir(), "kv"));
    const file = fileWith('{ "dataDir": "~/kv" }');
    expect(readConfigFile(file)).toEqual({ dataDir: join(homedir(), "kv") });
    mkdirSync(join(file, "../~/kv"), { recursive: true });
    expect(readConfigFile(file)).toEqual({ dataDir: join(file, "../~/kv") });
    for (const args of [
      ["put", "k", "--file=~/no such"],
      ["inspect", "~/no such"],
      ["get", "k", "--config=~/no such"],
    ]) {
      expect((await kvraft(args)).err).toContain(join(homedir(), "no such"));
    }
  });
});
