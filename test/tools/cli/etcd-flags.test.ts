import { expect, test } from "vitest";

import { etcdFlagsError, etcdVariables } from "../../../tools/cli/cluster/etcd-flags.js";
import { kvraft } from "../../harness/process/command-line.js";

/** The flags of etcd 3.4 that have a counterpart, and some of later releases. */
const COUNTERPARTS = {
  "--name": "--myid",
  "--wal-dir": "--data-dir",
  "--config-file": "--config",
  "--initial-cluster": "--nodes",
  "--initial-advertise-peer-urls": "--nodes",
  "--discovery-srv": "--nodes",
  "--initial-cluster-token": "--cluster-id",
  "--initial-cluster-state": "--join",
  "--listen-peer-urls": "--bind-port",
  "--listen-client-urls": "--etcd-port",
  "--advertise-client-urls": "--etcd-url",
  "--listen-metrics-urls": "--expose-metrics",
  "--cert-file": "--etcd-tls-cert-file",
  "--key-file": "--etcd-tls-key-file",
  "--trusted-ca-file": "--etcd-tls-ca-file",
  "--client-cert-auth": "--etcd-allow-password",
  "--auto-tls": "--etcd-tls-cert-file",
  "--peer-cert-file": "--tls-cert-file",
  "--peer-key-file": "--tls-key-file",
  "--peer-trusted-ca-file": "--tls-ca-file",
  "--peer-cert-allowed-cn": "--tls-node-name",
  "--peer-auto-tls": "--secret-file",
  "--auth-token": "--secret-file",
  "--quota-backend-bytes": "--max-state-bytes",
  "--auto-compaction-retention": "--history-retention",
  "--max-txn-ops": "--etcd-max-txn-ops",
  "--max-request-bytes": "--etcd-max-request-bytes",
  "--snapshot-count": "--max-raft-state",
  "--experimental-initial-corrupt-check": "--verify-interval",
  "--logger": "--log-level",
};

test.each(Object.entries(COUNTERPARTS))("%s names %s", (flag, own) => {
  expect(etcdFlagsError([`${flag}=x`])).toMatch(new RegExp(`\\n  ${flag}: .*${own}\\b`));
});

test("serve lists all of etcd's flags at once, and passes those that both have", async () => {
  const args = [
    "--name",
    "a",
    "--data-dir=/var/lib/etcd",
    "-cors=*",
    "--experimental-anything",
    "--election-timeout=1000",
  ];
  const { code, err } = await kvraft(["serve", ...args]);
  expect(code).toBe(2);
  expect(err.split("\n").slice(0, 5)).toEqual([
    "error: these are flags of etcd",
    "  --name: use --myid, the node's number in --nodes",
    "  --cors: there is no such setting, so leave it out",
    "  --experimental-anything: there is no such setting, so leave it out",
    "(run with --help for usage)",
  ]);
  expect((await kvraft(["serve", "--log-levle", "info"])).err).toContain("Did you mean --log-level?");
});

test("each of etcd's variables gets a warning without its value, also if the node cannot start", async () => {
  const environment = { ETCD_DATA_DIR: "/d", ETCD_ROOT_PASSWORD: "hidden", ETCD_PORT: "2379", ETCD_OTHER: "" };
  const { err } = await kvraft(["serve"], environment);
  expect(err).toMatch(/ETCD_DATA_DIR .*KVRAFT_DATA_DIR.*\n.*ETCD_ROOT_PASSWORD .*KVRAFT_SECRET_FILE/);
  expect(err).toMatch(/ETCD_PORT .*KVRAFT_ETCD_PORT\n.*ETCD_OTHER .*no such setting/);
  expect(err).not.toContain("hidden");
});

test("the variables of a Kubernetes Service named etcd are not etcd's settings", () => {
  expect(etcdVariables({ ETCD_PORT: "tcp://10.0.0.1:2379", ETCD_SERVICE_HOST: "10.0.0.1" })).toEqual([]);
});
