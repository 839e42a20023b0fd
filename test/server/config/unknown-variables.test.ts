import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, test } from "vitest";

import { findCluster } from "../../../server/config/find-cluster.js";
import { nodeSettings } from "../../../server/config/settings.js";
import type { RawConfig } from "../../../server/config/sources.js";
import { refuseMisspeltVariables, unknownVariables } from "../../../server/config/unknown-variables.js";
import { kvraft } from "../../harness/process/command-line.js";
import { scratch } from "../../harness/process/nodes.js";

function fileWith(contents: string): string {
  const file = join(scratch(), "file");
  writeFileSync(file, contents);
  return file;
}

describe("variables that are no settings", () => {
  test("a misspelt variable gets the right name", async () => {
    const meant = (name: string): unknown => unknownVariables({ [name]: "x" }).map((each) => each.meant);
    for (const name of [
      "KVRAFT_DATADIR",
      "kvraft_data_dir",
      "KV_RAFT_DATA_DIR",
      "KVRAFT_DATA",
      "KVRAFT_DATA_DIRECTORY",
    ]) {
      expect(meant(name), name).toEqual(["KVRAFT_DATA_DIR"]);
    }
    expect(["KVRAFT_CONFIG_FILE", "KVRAFT_SECRET_PATH", "KVRAFT_CONFIG_HASH"].flatMap(meant)).toEqual([
      "KVRAFT_CONFIG",
      "KVRAFT_SECRET_FILE",
      undefined,
    ]);
    for (const name of ["KVRAFT_TOKEN", "KVRAFT_CONFIG", "KVRAFT_ELECTION_TIMEOUT", "PATH"]) {
      expect(meant(name)).toEqual([]);
    }
  });

  test("a misspelt variable stops a node, a cluster and a client, but those of a Kubernetes Service do not", async () => {
    const service = { KVRAFT_PORT: "tcp://10.0.0.1:7001", KVRAFT_SERVICE_HOST: "a", KVRAFT_DATA_PORT: "tcp://a:1" };
    const dataDir = scratch();
    for (const command of [["get", "k", "--nodes", "127.0.0.1:1"], ["serve"], ["cluster", "--data-dir", dataDir]]) {
      const { code, err } = await kvraft(command, { ...service, KVRAFT_SECRETFILE: "secret" });
      expect([code, err]).toEqual([
        2,
        expect.stringMatching(/^kvraft: KVRAFT_SECRETFILE .* KVRAFT_SECRET_FILE\? Rename/),
      ]);
    }
    expect(readdirSync(dataDir)).toEqual([]);
    expect((await kvraft(["serve"], { KVRAFT_DATADIR: dataDir })).err).toContain("did you mean KVRAFT_DATA_DIR?");

    // A client reads no KVRAFT_DATA_DIR, so a script may have a similar name of its own.
    const environment = { ...service, KVRAFT_NODES: "a:1", KVRAFT_DATA: "/mnt", KVRAFT_NODE: "" };
    expect(findCluster({ environment }).nodes).toEqual([{ host: "a", port: 1 }]);
  });

  test("a deployment's own variables stop neither a node nor a client", async () => {
    const own = {
      KVRAFT_NODE_ID: "web-1",
      KVRAFT_NODE_1: "web-1",
      KVRAFT_CLUSTER_SIZE: "3",
      KVRAFT_SECRET_NAME: "kvraft",
      KVRAFT_SECRET_ARN: "name-in-a-vault",
      KVRAFT_ENV_KVRAFT_ALLOW_UNAUTHENTICATED: "true",
    };
    expect(findCluster({ environment: { ...own, KVRAFT_NODES: "a:1" } }).nodes).toEqual([{ host: "a", port: 1 }]);
    // The node gets as far as the check of its id.
    const { err } = await kvraft(["serve", "--nodes", "1=a:1", "--myid", "2"], own);
    expect(err).toMatch(/^kvraft: myid must be/m);
  });

  test.each([
    ["KVRAFT_CLUSTER_IP", "KVRAFT_CLUSTER_ID", "clusterId"],
    ["KVRAFT_SECRET_PATH", "KVRAFT_SECRET", "secret"],
    ["KVRAFT_SECERT", "KVRAFT_SECRET_FILE", "secretFile"],
  ])("%s is refused only while the setting that it may mean is missing", (slip, variable, name) => {
    const environment = { KVRAFT_NODES: "a:1", [slip]: "x" };
    const given = { [name]: "sixteen-bytes-or-more" };
    expect(() => findCluster({ environment })).toThrow(new RegExp(`^${slip} .* Rename or unset it`));
    for (const sources of [
      { environment: { ...environment, [variable]: given[name] } },
      { environment: { ...environment, KVRAFT_CONFIG: fileWith(JSON.stringify(given)) } },
      { environment, flags: given },
      { environment, options: given },
    ]) {
      expect(findCluster(sources).nodes).toHaveLength(1);
    }
  });

  test.each([
    ["KVRAFT_DATA", "--data-dir"],
    ["KVRAFT_DATA_PATH", "--data-dir"],
    ["KVRAFT_GROUP", "--groups"],
    ["KVRAFT_CONFIG_FILE", "--config"],
  ])("a script may pass its own %s to a node as %s", async (variable, flag) => {
    const value = flag === "--config" ? fileWith("{}") : "a";
    const serve = (...flags: string[]) =>
      kvraft(["serve", "--nodes", "1=a:1", "--myid", "2", ...flags], { [variable]: value });
    expect((await serve()).err).toContain("Rename or unset it");
    expect((await serve(flag, value)).err).toMatch(/^kvraft: myid must be/m);
  });

  test("a script may pass its own KVRAFT_GROUP to a client as --group", () => {
    const environment = { KVRAFT_NODES: "a:1", KVRAFT_GROUP: "a" };
    expect(() => findCluster({ environment })).toThrow("give a client --group");
    expect(findCluster({ environment, flags: { group: "a" } }).nodes).toHaveLength(1);
    expect(() => findCluster({ environment: { KVRAFT_NODES: "a:1", kvraft_group: "a" } })).toThrow("a client --group");
  });

  test("a client ignores a variable that is merely near KVRAFT_GROUPS, which only a node reads", () => {
    const environment = { KVRAFT_NODES: "a:1", KVRAFT_GROUP_1: "a" };
    expect(findCluster({ environment }).nodes).toHaveLength(1);
    expect(() => refuseMisspeltVariables(environment, {}, nodeSettings)).toThrow("did you mean KVRAFT_GROUPS?");
  });

  test.each(["KVRAFT_MY_ID", "KVRAFT_CLUSTR_ID", "KVRAFT_TLS_NODES_NAME"])(
    "%s is a typo, although it ends like a deployment's own variable",
    (variable) => {
      expect(() => refuseMisspeltVariables({ [variable]: "x" }, {}, nodeSettings)).toThrow("Rename or unset it");
    },
  );
});

describe("a variable that names a credential", () => {
  const SECRET = "sixteen-bytes-or-more";
  const files = { caFile: "ca.pem", certFile: "node.pem", keyFile: "node.key" };
  const inline = { ca: "PEM", cert: "PEM", key: "PEM" };
  const ALL = { secret: SECRET, previousSecret: SECRET, tls: files, etcdTls: files };
  const startWith = (variable: string, given: RawConfig) => (): void =>
    refuseMisspeltVariables({ [`KVRAFT_${variable}`]: "x" }, given, nodeSettings);

  const ofTls: [variable: string, meant: string][] = [
    ["TLS_CA", "TLS_CA_FILE"],
    ["TLS_CA_CERT", "TLS_CA_FILE"],
    ["TLS_CA_PATH", "TLS_CA_FILE"],
    ["TLS_CACERT_FILE", "TLS_CA_FILE"],
    ["TLS_CERT", "TLS_CERT_FILE"],
    ["TLS_CERT_PEM", "TLS_CERT_FILE"],
    ["TLS_CERT_DIR", "TLS_CERT_FILE"],
    ["TLS_CERT_FILE_NAME", "TLS_CERT_FILE"],
    ["TLS_CERTIFICATE", "TLS_CERT_FILE"],
    ["TLS_CRT", "TLS_CERT_FILE"],
    ["SSL_CERT", "TLS_CERT_FILE"],
    ["TLS_KEY", "TLS_KEY_FILE"],
    ["TLS_KEY_BASE64", "TLS_KEY_FILE"],
    ["TLS_PRIVATE_KEY", "TLS_KEY_FILE"],
    ["TLS_SERVER_CERT", "TLS_CERT_FILE"],
    ["TLS_CLIENT_CA", "TLS_CA_FILE"],
    ["PEER_CERT_FILE", "TLS_CERT_FILE"],
    ["TRUSTED_CA_FILE", "TLS_CA_FILE"],
    ["CERT_FILE", "TLS_CERT_FILE"],
    ["CA_FILE", "TLS_CA_FILE"],
    ["KEY_FILE", "TLS_KEY_FILE"],
  ];
  const mistakes = [
    ...ofTls.map(([variable, meant]) => [variable, meant, "tls"]),
    ...ofTls.map(([variable, meant]) => [`ETCD_${variable}`, `ETCD_${meant}`, "etcdTls"]),
    ["ETCD_CERT", "ETCD_TLS_CERT_FILE", "etcdTls"],
    ["ETCD_CA", "ETCD_TLS_CA_FILE", "etcdTls"],
    ["ETCD_KEY", "ETCD_TLS_KEY_FILE", "etcdTls"],
    ["TLS_SECRET", "TLS_CERT_FILE", "tls"],
    ["NODE_SECRET", "SECRET", "secret"],
    ["SECRET_KEY", "SECRET", "secret"],
    ["SECRET_VALUE", "SECRET", "secret"],
    ["SECRET_TOKEN", "SECRET", "secret"],
    ["SECRET_PSK", "SECRET", "secret"],
    ["RPC_SECRET", "SECRET", "secret"],
    ["CLUSTER_SECRET", "SECRET", "secret"],
    ["SECRET_KEY_FILE", "SECRET_FILE", "secret"],
    ["SECRET_FILENAME", "SECRET_FILE", "secret"],
    ["SECRET_DIR", "SECRET_FILE", "secret"],
    ["PREVIOUS_SECRET_KEY", "PREVIOUS_SECRET", "previousSecret"],
    ["PREVIOUS_SECRET_PATH", "PREVIOUS_SECRET_FILE", "previousSecret"],
  ] as [variable: string, meant: string, credential: string][];

  test.each(mistakes)("KVRAFT_%s stops a node that lacks it, whatever others it has", (variable, meant, credential) => {
    const refusal = `KVRAFT_${variable} is in the environment, but there is no such setting; did you mean KVRAFT_${meant}?`;
    expect(startWith(variable, {})).toThrow(refusal);
    expect(startWith(variable, { ...ALL, [credential]: undefined })).toThrow(refusal);
  });

  test.each(mistakes)("a script may pass its own KVRAFT_%s to a node, in either form", (variable, _, credential) => {
    const forms = credential.endsWith("ecret")
      ? [{ [credential]: SECRET }, { [`${credential}File`]: "secret" }]
      : [{ [credential]: files }, { [credential]: inline }];
    for (const given of forms) expect(startWith(variable, given)).not.toThrow();
  });

  test("a certificate of the etcd port does not stand in for the authority of its clients", () => {
    expect(startWith("ETCD_TLS_CA", { tls: files, etcdTls: { ...files, caFile: undefined } })).toThrow("did you mean");
  });

  test("a certificate does not stand in for the name that marks the nodes", () => {
    expect(startWith("TLS_NODE", ALL)).toThrow("did you mean KVRAFT_TLS_NODE_NAME?");
  });

  test("serve and cluster refuse it before they create a file", async () => {
    const dataDir = scratch();
    const environment = { KVRAFT_SECRET: SECRET, KVRAFT_TLS_CERT: "node.pem" };
    for (const command of [
      ["serve", "--nodes", "1=a:1", "--myid", "2"],
      ["cluster", "--size", "0"],
    ]) {
      const { code, err } = await kvraft([...command, "--data-dir", dataDir], environment);
      expect([code, err]).toEqual([2, expect.stringMatching(/^kvraft: KVRAFT_TLS_CERT .* Rename or unset it/)]);
    }
    expect(readdirSync(dataDir)).toEqual([]);
  });

  test("a client ignores it, because only the nodes decide who gets access", () => {
    const environment = { KVRAFT_NODES: "a:1", KVRAFT_TLS_CERT: "proxy.pem", KVRAFT_SECRET_KEY: "of the application" };
    expect(findCluster({ environment }).nodes).toHaveLength(1);
  });

  test.each([
    "SECRET_ID",
    "SECRET_REF",
    "SECRET_TTL",
    "SECRET_TYPE",
    "SECRET_VERSION",
    "SECRET_PROVIDER",
    "JWT_SECRET",
    "CLIENT_SECRET",
    "APP_SECRET",
    "API_SECRET",
    "WEB_SECRET",
    "SECRET_ENV",
    "SSH_KEY_FILE",
    "API_KEY_FILE",
    "NODE_KEY",
    "TLS_SECRET_NAME",
    "TLS_CERT_ARN",
    "TLS_CA_NAME",
    "TLS_KEY_SIZE",
    "TLS_ENABLED",
    "KEY",
    "SCRIPT_FILE",
    "GROUP_ID",
    "USER_ID",
  ])("KVRAFT_%s names none, and stops neither a node nor a client", (variable) => {
    expect(startWith(variable, {})).not.toThrow();
    expect(findCluster({ environment: { KVRAFT_NODES: "a:1", [`KVRAFT_${variable}`]: "x" } }).nodes).toHaveLength(1);
  });
});
