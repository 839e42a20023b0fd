// Runs kubeadm's preflight checks of an external etcd. Its other checks are about the machine, which is no Kubernetes
// node. So all failures are turned into warnings, and the tests read those about etcd.
import { writeFileSync } from "node:fs";
import { join } from "node:path";

import { expect, test } from "vitest";

import { Child, program, scratchDirectory, startEtcd } from "./harness.js";
import { CertificateCluster } from "./secured.js";

const KUBEADM = program("kubeadm");
const API_VERSION = "kubeadm.k8s.io/v1beta4";
/** Without a fixed version, kubeadm asks the internet for the latest. */
const KUBERNETES_VERSION = "v1.34.0";
/**
 * kubeadm refuses a loopback address for the API server. This one is reserved for documentation, and no check connects
 * to it.
 */
const API_ADDRESS = "192.0.2.1";

/** Returns kubeadm's complaints about the etcd that `external` describes. */
async function preflight(external: object): Promise<string[]> {
  const directory = scratchDirectory();
  const init = {
    apiVersion: API_VERSION,
    kind: "InitConfiguration",
    localAPIEndpoint: { advertiseAddress: API_ADDRESS },
    // These keep kubeadm away from DNS, from the machine's container runtime and from image registries.
    nodeRegistration: { name: "127.0.0.1", criSocket: `unix://${directory}/none.sock`, imagePullPolicy: "Never" },
  };
  const cluster = {
    apiVersion: API_VERSION,
    kind: "ClusterConfiguration",
    kubernetesVersion: KUBERNETES_VERSION,
    certificatesDir: directory,
    etcd: { external },
  };
  const config = join(directory, "kubeadm.yaml");
  writeFileSync(config, [init, cluster].map((document) => JSON.stringify(document)).join("\n---\n"));
  const args = ["init", "phase", "preflight", `--config=${config}`, "--dry-run", "--ignore-preflight-errors=all"];
  // With this PATH, kubeadm finds neither systemctl nor modprobe.
  const kubeadm = new Child(KUBEADM, args, { env: { PATH: directory, KUBEADM_INIT_DRYRUN_DIR: directory } });
  expect(await kubeadm.ended, kubeadm.tail).toBe(0);
  return `${kubeadm.stdout}\n${kubeadm.stderr}`.split("\n").filter((line) => line.includes("ExternalEtcd"));
}

test("kubeadm accepts kvraft, as a restricted user over mutual TLS", async () => {
  const cluster = await CertificateCluster.start({ isMixed: true });
  const { ca, cert, key } = await cluster.addUserFiles("kube-apiserver-etcd-client", ["/registry/"]);
  expect(await preflight({ endpoints: cluster.urls, caFile: ca, certFile: cert, keyFile: key })).toEqual([]);
  await cluster.stop();
});

test("the same check refuses etcd 3.5.16 as too old", async () => {
  const etcd = await startEtcd();
  expect(await preflight({ endpoints: [etcd.url] })).toEqual([expect.stringMatching(/Version.*>=.*3\.5\.16/)]);
  await etcd.stop();
});
