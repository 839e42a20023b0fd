import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, test } from "vitest";

import { findCluster } from "../../../server/config/find-cluster.js";
import { unknownVariables } from "../../../server/config/unknown-variables.js";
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
  });
});
