import { writeFileSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, test } from "vitest";

import { nearest } from "../../../runtime/index.js";
import { resolveCluster, resolveNode } from "../../../server/config/config.js";
import { nodeSettings } from "../../../server/config/settings.js";
import { clusterPart, combine, readConfigFile } from "../../../server/config/sources.js";
import { configErrorOf, scratch } from "../../harness/process/nodes.js";

const nodes = [
  { id: 3, host: "127.0.0.1", port: 7003 },
  { id: 1, host: "127.0.0.1", port: 7001 },
];
const good = { nodes, myid: 1 };

describe("settings of a node", () => {
  test("defaults", () => {
    expect(resolveNode(good)).toMatchObject({
      clusterId: "kvraft",
      bind: { host: "127.0.0.1", port: 7001 },
      electionTimeout: 500,
      heartbeatInterval: 100,
      enableDataPersistence: true,
      groups: ["kv"],
      maxRaftState: 64 * 1024 * 1024,
      http: undefined,
      closeTimeout: 5000,
    });
  });

  test("the order in which the nodes are written does not matter", () => {
    expect(resolveNode({ nodes: nodes.toReversed(), myid: 3 })).toMatchObject({ nodes: resolveNode(good).nodes });
  });

  test.each<[what: object, field: string, message: RegExp]>([
    [{ nodes: undefined }, "nodes", /nodes is missing; it must be a list of \{id, host, port\}/],
    [{ nodes: [] }, "nodes", /a list of 1 to 9 nodes/],
    [{ nodes: 7 }, "nodes", /must be a list of \{id, host, port\}, not 7/],
    [{ nodes: [{ id: 1, host: "h" }] }, "nodes[0].port", /nodes\[0\]\.port is missing/],
    [{ nodes: [{ id: 1, host: "h", port: 70_000 }] }, "nodes[0].port", /from 0 to 65535, not 70000/],
    [
      { nodes: [{ id: 1, host: "h", port: 7, prot: 7 }] },
      "nodes[0].prot",
      /unknown setting nodes\[0\]\.prot; did you mean port\?/,
    ],
    [{ nodes: [nodes[0], { ...nodes[0], port: 1 }] }, "nodes", /nodes\[1\] has the same id 3 as nodes\[0\]/],
    [{ nodes: [nodes[0], { ...nodes[0], id: 1 }] }, "nodes", /the same address 127\.0\.0\.1:7003/],
    [{ nodes: [nodes[0], { id: 1, host: "h", port: 0 }] }, "nodes[1].port", /a port from 1 to 65535, not 0/],
    [{ myid: undefined }, "myid", /myid is missing; it must be the id of one of the nodes \(1, 3\)/],
    [{ myid: 2 }, "myid", /the id of one of the nodes \(1, 3\), not 2/],
    [{ myid: "1" }, "myid", /an integer from 0 to 99999, not "1"/],
    [{ myid: 100_000 }, "myid", /an integer from 0 to 99999, not 100000/],
    [{ electionTimeout: 5 }, "electionTimeout", /an integer number of milliseconds from 20 to 60000, not 5/],
    [{ electionTimeout: 100, heartbeatInterval: 60 }, "heartbeatInterval", /half of the election timeout, 50 ms/],
    [{ enableDataPersistence: "no" }, "enableDataPersistence", /true or false, not "no"/],
    [{ enableDataPersistance: true }, "enableDataPersistance", /did you mean enableDataPersistence\?/],
    [{ data_dir: "x" }, "data_dir", /did you mean dataDir\?/],
    [{ colour: "red" }, "colour", /unknown setting colour; valid settings: nodes, clusterId/],
    [{ dataDir: "" }, "dataDir", /a non-empty string, not ""/],
    [{ groups: ["a", "a"] }, "groups[1]", /group "a" already exists/],
    [{ groups: ["node"] }, "groups[0]", /must not be "node"/],
    [{ groups: ["../x"] }, "groups[0]", /a name of 1 to 64 letters/],
    [{ groups: ["_sessions"] }, "groups[0]", /begins with a letter or a digit, not "_sessions"/],
    [{ maxRaftState: 5 }, "maxRaftState", /at least 1000 bytes, or -1/],
    [{ httpHost: "0.0.0.0", httpPort: 80 }, "httpHost", /would expose status and metrics/],
    [{ httpHost: "127.0.0.1" }, "httpPort", /httpPort is missing/],
    [{ logLevel: "loud" }, "logLevel", /one of "debug", "info"/],
    [{ secret: { peer: "x" } }, "secret.client", /secret\.client is missing/],
    [{ secret: "s", secretFile: "f" }, "secretFile", /both given/],
    [{ secretFile: "/no/such/file" }, "secretFile", /cannot be read \(ENOENT\)/],
    [{ tls: { caFile: "/no/such/file" } }, "tls.caFile", /cannot be read/],
    [{ tls: { ca: "pem", cert: "pem" } }, "tls.keyFile", /tls\.keyFile is missing/],
    [{ bind: { hots: "x" } }, "bind.hots", /did you mean host\?/],
  ])("%j is rejected", (change, field, message) => {
    const error = configErrorOf(() => resolveNode({ ...good, ...change }));
    expect(error).toMatchObject({ code: "CONFIG", field, message: expect.stringMatching(message) as string });
  });
});

describe("sources of settings", () => {
  test("flags win over the environment, which wins over the file", () => {
    const sources = {
      file: { ...good, electionTimeout: 100, maxRaftState: 2000, clusterId: "file" },
      environment: { KVRAFT_ELECTION_TIMEOUT: "200", KVRAFT_CLUSTER_ID: "env", KVRAFT_GROUPS: "" },
      flags: { electionTimeout: "300" },
    };
    expect(resolveNode(combine(nodeSettings, sources))).toMatchObject({
      electionTimeout: 300,
      clusterId: "env",
      maxRaftState: 2000,
      groups: ["kv"],
    });
  });

  test.each([
    [
      "KVRAFT_NODES",
      "127.0.0.1:1,[::1]:2",
      "nodes",
      [
        { id: 1, host: "127.0.0.1", port: 1 },
        { id: 2, host: "::1", port: 2 },
      ],
    ],
    ["KVRAFT_NODES", "7=a:1", "nodes", [{ id: 7, host: "a", port: 1 }]],
    ["KVRAFT_ENABLE_DATA_PERSISTENCE", "no", "enableDataPersistence", false],
    ["KVRAFT_GROUPS", "a,b", "groups", ["a", "b"]],
    ["KVRAFT_BIND_HOST", "0.0.0.0", "bind", { host: "0.0.0.0" }],
    ["KVRAFT_TLS_CA_FILE", "ca.pem", "tls", { caFile: "ca.pem" }],
    ["KVRAFT_MAX_RAFT_STATE", "-1", "maxRaftState", -1],
  ])("%s=%s", (variable, text, field, value) => {
    expect(combine(nodeSettings, { environment: { [variable]: text } })).toEqual({ [field]: value });
  });

  test("an error names the source of the invalid value", () => {
    const message = (sources: Parameters<typeof combine>[1]): string =>
      configErrorOf(() => combine(nodeSettings, sources)).message;
    expect(message({ environment: { KVRAFT_MYID: "one" } })).toMatch(/^KVRAFT_MYID: myid must be an integer/);
    expect(message({ flags: { electionTimeout: "soon" } })).toMatch(
      /^--election-timeout: electionTimeout must be an integer/,
    );
    expect(message({ environment: { KVRAFT_NODES: "a:1,b" } })).toMatch(
      /^KVRAFT_NODES: nodes\[1\] must be id=host:port or host:port, not "b"/,
    );
    expect(message({ file: { myyid: 1 } })).toMatch(/^unknown setting myyid; did you mean myid\?/);
  });

  test("a secret replaces one from an earlier source, inline or as a file", () => {
    const config = combine(nodeSettings, { file: { secret: "x" }, environment: { KVRAFT_SECRET_FILE: "f" } });
    expect(config).toEqual({ secretFile: "f" });
  });

  test("a file may have comments, trailing commas, relative paths and the MyPaxos names", () => {
    const folder = scratch();
    const file = join(folder, "conf.json");
    writeFileSync(
      file,
      `{
        "nodes": [ // all of them
          {"id": 1, "host": "localhost", "port": 33333},
          {"id": 2, "host": "localhost", "port": 33334},
        ],
        "myid": 1, /* this one */
        "electionTimeout": 1000, "heartbeatInterval": 200,
        "dataDir": "./dataDir/", "enableDataPersistence": false,
        "tls": {"caFile": "ca.pem"},
      }`,
    );
    const values = readConfigFile(file);
    expect(values).toMatchObject({
      myid: 1,
      dataDir: join(folder, "dataDir"),
      tls: { caFile: join(folder, "ca.pem") },
    });
    expect(Object.keys(clusterPart(values))).toEqual(["nodes", "tls"]);
    expect(resolveCluster({ nodes: values["nodes"] }).nodes).toHaveLength(2);
  });

  test.each([
    ["{", /is not JSON \(with comments\) at line 1, column \d+: close brace expected/],
    ["\n", /is empty/],
    ['{"closeTimeout": 10s}', /in double quotes/],
    ["myid: 1\n", /not JSON .* line 1, column 1: .* as in \{ "closeTimeout": "10s" \}$/],
    ["{\nmyid: 1}", /in double quotes/],
    ['{"dataDir": "C:\\data"}', /a Windows path/],
    ['{\n  "myid" 1}', /line 2, column 10: colon expected/],
    ["[1]", /must be an object, not \[1\]/],
    [
      '{"nodes": [{"id": 1}, {"id": 2}],\n "myid": 1, "myid": 2}',
      /x\.json has myid twice: the second is at line 2, column 13/,
    ],
    ['{"nodes": [{"id": 1, "id": 2}]}', /has id twice/],
  ])("an invalid configuration file: %s", (content, message) => {
    const file = join(scratch(), "x.json");
    writeFileSync(file, content);
    expect(() => readConfigFile(file)).toThrow(message);
  });

  test("no file", () => expect(() => readConfigFile("/no/such/file")).toThrow(/cannot be read \(ENOENT\)/));

  test.each([
    ["the configuration file", (path) => readConfigFile(path)],
    ["secretFile", (path) => resolveNode({ ...good, secretFile: path })],
    ["previousSecretFile", (path) => resolveNode({ ...good, secret: "s".repeat(32), previousSecretFile: path })],
    ["tls.caFile", (path) => resolveNode({ ...good, tls: { caFile: path, certFile: path, keyFile: path } })],
  ])("%s is a directory, as Docker makes of a missing file", (name, read) => {
    const { message } = configErrorOf(() => read(scratch()));
    expect(message).toMatch(new RegExp(`^${name}.* is a directory .*Docker.*put the file in its place`));
  });
});

test.each([
  ["prot", ["host", "port"], "port"],
  ["DATA-DIR", ["dataDir"], "dataDir"],
  ["x", ["nodes", "myid"], undefined],
])("the nearest name to %s", (typed, known, expected) => expect(nearest(typed, known)).toBe(expected));
