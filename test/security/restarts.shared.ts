import type { NodeCluster } from "../../tools/sweep/nodes/index.js";

export const DENIED = { code: "NOT_PERMITTED" };
export const RESTARTS = 6;

export async function restartAll(cluster: NodeCluster): Promise<void> {
  for (const id of cluster.ids) cluster.crash(id);
  await cluster.startAll();
}

/** Starts a cluster in which the user "web" may read and write below "app/". */
export async function withUser(cluster: NodeCluster) {
  await cluster.startAll();
  const owner = cluster.connect();
  await owner.clerk.put("payroll/boss", "secret");
  const secret = (await owner.users.set("web", { read: ["app/", "payroll/"], write: ["app/", "payroll/"] }))!;
  return { owner, secret };
}
