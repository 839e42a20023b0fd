// @module-tag slow

// With TLS, a caller notices another node at a known address by its certificate, before either side has shown an
// identity.

import { expect, test } from "vitest";

import { connect, restore } from "../../../../server/index.js";
import { scratch, TestNodes } from "../../../harness/process/nodes.js";
import { collect } from "../../../harness/sim/restores.js";
import { Authority } from "../../../transport/certificates.js";

const LIMIT = { timeoutMs: 15_000 };

test("with TLS, a client ignores a trial and follows a restore, which both give its address another id", async () => {
  const authority = new Authority("ca");
  const machines = await TestNodes.prepare(1);
  const node = await machines.start(1, { tls: authority.issue("1") });
  await expect.poll(() => node.status().clusterIdentity, { timeout: LIMIT.timeoutMs }).toBeTruthy();
  await using client = connect({ nodes: machines.addresses, tls: authority.issue("web") });
  await client.clerk.put("k", "v", LIMIT);
  const backup = await collect(node.backup());
  await machines.stop(1);
  const restoreAs = async (id: number, trial: boolean): Promise<void> => {
    const settings = { nodes: [{ ...machines.addresses[0]!, id }], dataDir: scratch() };
    await restore(backup, { ...settings, trial });
    await machines.start(id, { ...settings, tls: authority.issue(String(id)) });
  };

  await restoreAs(2, true);
  const theirs = machines.node(2).status().clusterIdentity;
  await expect(client.clerk.get("k", LIMIT)).rejects.toThrow(`belongs to cluster ${theirs}, the caller to cluster`);
  await machines.stop(2);
  await restoreAs(3, false);
  // Calls fail with the trial's refusal until the client has dialled again.
  await expect.poll(() => client.clerk.get("k", LIMIT), { timeout: LIMIT.timeoutMs }).toBe("v");
});
