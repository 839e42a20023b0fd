// @module-tag slow
// The cluster id in the responses of the etcd port (server/node/ports/etcd-port.ts).

import { expect, onTestFinished, test, vi } from "vitest";

import { clusterIdOf } from "../../../../etcd/cluster.js";
import type { Services } from "../../../../etcd/rpc.js";
import { ENGINE_NAMES } from "../../../../server/config/settings.js";
import { SystemState } from "../../../../server/system-group/system-state.js";
import { CLUSTER_VERSION } from "../../../../service/internal.js";
import { describeVariants } from "../../../harness/runner/variants.js";
import { socketlessEtcd } from "../../../harness/sim/etcd-ports.js";
import { put, range } from "../../../harness/sim/etcd-requests.js";
import { callOf } from "../../../harness/sim/etcd-story.js";
import { runNextRelease } from "../../../harness/sim/next-release.js";
import { withNodes } from "../../../harness/sim/node-story.js";
import { Pool } from "../../../harness/sim/pool.js";

/** What releases before 0.14.0 report for every cluster with the default names. */
const ID_BY_NAME = clusterIdOf("kvraft kv ");

function sceneOn(net) {
  const pool = new Pool(net);
  const ports = new Map<number, Services>();
  const start = (id: number, settings: object) =>
    net.start(id, { ...socketlessEtcd((services) => ports.set(id, services)), ...settings });
  const startAll = (ids: number[], settings = {}) =>
    Promise.all(ids.map((id) => start(id, { nodes: pool.nodes(...ids), ...settings })));
  const idOn = async (id: number) => (await ports.get(id).put(put("k", "v"), callOf())).header.clusterId;
  /** Returns the distinct ids that these nodes report. */
  const idsOn = async (...ids: number[]) => [...new Set(await Promise.all(ids.map(idOn)))];
  return { net, pool, ports, start, startAll, idsOn };
}

describeVariants(ENGINE_NAMES)("%s", (engine) => {
  const story = (tell: (scene: ReturnType<typeof sceneOn>) => Promise<void>) => () =>
    withNodes((net) => tell(sceneOn(net)), { nodes: 0, spares: 8, settings: { engine } });

  test(
    "new clusters differ, and the nodes of each agree from their first response on",
    story(async ({ net, pool, startAll, idsOn }) => {
      const clusters = [[1, 2, 3], [4, 5, 6], [7], [8]];
      const firstIdsOf = (ids: number[]) => startAll(ids).then(() => idsOn(...ids));
      const first = (await Promise.all(clusters.map(firstIdsOf))).flat();
      expect(new Set([...first, ID_BY_NAME]).size).toBe(5);
      expect(first).toHaveLength(4);

      await pool.sleep(3000);
      for (const id of clusters.flat()) net.crash(id, true);
      expect((await Promise.all(clusters.map(firstIdsOf))).flat()).toEqual(first);
    }),
  );

  /** Begins a cluster whose nodes do not see their identity until `release` is called. */
  async function beginWithoutIdentity(scene: ReturnType<typeof sceneOn>, settings = {}): Promise<() => void> {
    const { net, pool, startAll } = scene;
    const hidden = vi.spyOn(SystemState.prototype, "clusterIdentity", "get").mockReturnValue(null);
    onTestFinished(() => hidden.mockRestore());
    await startAll([1, 2, 3], settings);
    await net.leader("kv", [1, 2, 3]);
    await pool.sleep(300);
    return () => hidden.mockRestore();
  }

  test(
    "the first responses wait for the id",
    story(async (scene) => {
      const secret = "the secret of the nodes";
      const release = await beginWithoutIdentity(scene, { secret });
      const port = scene.ports.get(1);
      const responses = Promise.all([
        port.put(put("k", "v"), callOf()),
        port.range(range("k"), callOf()),
        port.status({}, callOf()),
        port.memberList({}, callOf()),
        port.alarm({ action: 0, memberId: 0, alarm: 0 }, callOf()),
        port.authStatus({}, callOf()),
        port.authenticate({ name: "root", password: secret }, callOf()),
      ]);
      await scene.pool.sleep(1500);
      release();
      const ids = (await responses).map(({ header }) => header.clusterId);
      expect([...new Set(ids)]).toEqual(await scene.idsOn(1, 2, 3));
      expect(ids).not.toContain(ID_BY_NAME);
    }),
  );

  test(
    "Status does not wait while the cluster has not begun",
    story(async ({ net, pool, ports, start }) => {
      await start(1, { nodes: pool.nodes(1, 2, 3) });
      const { clock } = net.runtime;
      const beganMs = clock.now();
      await ports.get(1).status({}, callOf());
      expect(clock.now() - beganMs).toBeLessThan(2000);
    }),
  );

  test(
    "a cluster serves even if its identity does not come",
    story(async (scene) => {
      await beginWithoutIdentity(scene);
      expect(await scene.idsOn(1, 2, 3)).toEqual([ID_BY_NAME]);
    }),
  );

  test.each([[[1, 2, 3]], [[1]]])(
    "a cluster that began under a hold with the nodes %j keeps its id in an upgrade",
    (ids) =>
      story(async ({ net, pool, start, startAll, idsOn }) => {
        runNextRelease();
        await startAll(ids, { maxClusterVersion: CLUSTER_VERSION });
        for (const id of ids) {
          expect(await idsOn(...ids)).toEqual([ID_BY_NAME]);
          net.crash(id);
          await start(id, { nodes: pool.nodes(...ids) });
        }
        await pool.named(...ids);
        expect(await idsOn(...ids)).toEqual([ID_BY_NAME]);
      })(),
  );

  test(
    "a node that joins, or has lost its data, reports the id of its cluster",
    story(async ({ net, pool, start, startAll, idsOn }) => {
      await startAll([1, 2, 3]);
      const ids = await idsOn(1, 2, 3);
      await start(4, { join: true, nodes: pool.nodes(4, 1) });
      await pool.connect(1).members.add(net.addressOf(4));
      net.crash(3);
      await start(3, { nodes: pool.nodes(1, 2, 3), dataDir: "/empty", replaceLostData: true });
      expect(await idsOn(3, 4)).toEqual(ids);
    }),
  );
});
