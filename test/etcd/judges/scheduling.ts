// Gives the pods of deploy/kubernetes/ to the real kube-scheduler. The machines are only objects, and the test makes
// the pods, because there is no kubelet and no controller.
import { fileURLToPath } from "node:url";

import { expect } from "vitest";

import type { ApiServer } from "./kube-apiserver.js";

interface PodSpec {
  readonly nodeName?: string;
  readonly volumes: readonly object[];
  readonly topologySpreadConstraints: readonly object[];
}

interface Pod {
  readonly metadata: object;
  readonly spec: PodSpec;
  readonly status: { readonly conditions?: readonly object[] };
}

interface StatefulSet {
  readonly spec: { readonly replicas: number; readonly template: Pod };
}

const MANIFESTS = fileURLToPath(new URL("../../../deploy/kubernetes", import.meta.url));
const ROOM = { cpu: "8", memory: "32Gi", pods: "110" };
const CONTROL_PLANE = { key: "node-role.kubernetes.io/control-plane", effect: "NoSchedule" };

async function addMachine(api: ApiServer, name: string, taints: readonly object[] = []): Promise<void> {
  const metadata = { name, labels: { "kubernetes.io/hostname": name } };
  const status = { capacity: ROOM, allocatable: ROOM };
  const created = await api.raw<object>("create", "/api/v1/nodes", { metadata, status });
  // This also removes the taint "not-ready", which the API server gives a new machine.
  await api.raw("replace", `/api/v1/nodes/${name}`, { ...created, spec: { taints } });
}

/**
 * Makes the set's pods in a namespace of their own, so that no other pods count. `spread` extends their constraints.
 */
async function addPods(api: ApiServer, namespace: string, set: StatefulSet, spread: object = {}): Promise<void> {
  const { replicas, template } = set.spec;
  const spec = {
    ...template.spec,
    volumes: [...template.spec.volumes, { name: "data", emptyDir: {} }],
    topologySpreadConstraints: template.spec.topologySpreadConstraints.map((each) => ({ ...each, ...spread })),
  };
  const podOf = (name: string): object => ({ metadata: { ...template.metadata, name }, spec });
  const pods = Array.from({ length: replicas }, (_, i) => podOf(`kvraft-${i}`));
  await api.raw("create", "/api/v1/namespaces", { metadata: { name: namespace } });
  await api.raw("create", `/api/v1/namespaces/${namespace}/serviceaccounts`, { metadata: { name: "default" } });
  await api.createAll(`/api/v1/namespaces/${namespace}/pods`, pods);
}

/** Returns the machine of each pod, or "pending". Returns undefined until the scheduler has considered them all. */
async function placesIn(api: ApiServer, namespace: string): Promise<string[] | undefined> {
  const { items } = await api.raw<{ items: Pod[] }>("get", `/api/v1/namespaces/${namespace}/pods`);
  if (items.some(({ status }) => status.conditions === undefined)) return undefined;
  return items.map(({ spec }) => spec.nodeName ?? "pending").toSorted();
}

/** Checks what docs/operate/deploy.md says about placement, in a cluster as kubeadm makes it. */
export async function checkScheduling(api: ApiServer): Promise<void> {
  await api.kubectl(["create", "--namespace=default", "--validate=strict", "-f", MANIFESTS]);
  const set = await api.raw<StatefulSet>("get", "/apis/apps/v1/namespaces/default/statefulsets/kvraft");
  await addMachine(api, "control", [CONTROL_PLANE]);
  await addMachine(api, "worker-1");
  await addMachine(api, "worker-2");
  const scheduler = api.spawnScheduler();
  const place = async (namespace: string, spread?: object): Promise<string[]> => {
    await addPods(api, namespace, set, spread);
    return scheduler.until(`the pods in ${namespace} are considered`, () => placesIn(api, namespace));
  };

  try {
    expect(new Set(await place("two-workers"))).toEqual(new Set(["worker-1", "worker-2"]));
    expect(await place("strict", { minDomains: 3 })).toEqual(["pending", "worker-1", "worker-2"]);
    await addMachine(api, "worker-3");
    await scheduler.until("the pending pod is placed", async () =>
      (await placesIn(api, "strict"))?.includes("worker-3"),
    );
    expect(await place("three-workers")).toEqual(["worker-1", "worker-2", "worker-3"]);
  } finally {
    await scheduler.kill();
  }
}
