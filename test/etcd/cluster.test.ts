import { describe, expect, test, vi } from "vitest";

import { clusterIdOf, clusterService, memberIdOf, type HostMember } from "../../etcd/cluster.js";
import { CommitNotices } from "../../etcd/commit-notices.js";
import { silentLogger } from "../../transport/index.js";
import { etcdError } from "../../etcd/errors.js";
import type { Replica } from "../../etcd/replica.js";
import { callOf, etcdStory, type EtcdScene } from "../harness/sim/etcd-story.js";
import { eventually } from "../harness/waiting.js";

const MEMBERS: HostMember[] = [0, 1, 2, 3].map((id) => ({ id, isVoter: id < 3, peerUrl: "p", clientUrl: undefined }));
const serviceOf = (replica: Replica, id: number) =>
  clusterService(replica, {
    id,
    version: "3.6.9",
    members: async () => MEMBERS,
    transfer: (target) => replica.server.raft.transferLeadership(target),
  });

/** Waits until all servers know a leader and have cluster version 2. Returns the leader and a follower. */
async function settled({ runtime, replica, clerk }: EtcdScene): Promise<[leader: number, follower: number]> {
  await clerk().delete("absent");
  const isSettled = (i: number): boolean => replica(i).leader !== null && replica(i).server.replica.state.isServing;
  await eventually(runtime, () => [0, 1, 2].every(isSettled));
  const leader = replica(0).leader!;
  return [leader, (leader + 1) % 3];
}

describe("the Cluster and Maintenance services", () => {
  test("give ids that are never 0, and cluster ids that differ", () => {
    expect([0, 1, 99_999].map(memberIdOf)).toEqual([2 ** 32, 1, 99_999]);
    const ids = Array.from({ length: 1000 }, (_, i) => clusterIdOf(`kvraft kv ${i}`));
    expect(new Set(ids.filter((id) => Number.isSafeInteger(id) && id > 0)).size).toBe(1000);
  });

  test(
    "report health without writing, and a status also without a leader",
    etcdStory(async (scene) => {
      const [leader, follower] = await settled(scene);
      const { cluster, replica, runtime } = scene;
      const service = serviceOf(replica(follower), follower);
      expect(await service.health()).toBe(true);
      expect(replica(leader).store.revision).toBe(0);
      const expected = { header: { revision: 1 }, version: "3.6.9", leader: memberIdOf(leader), errors: [] };
      expect(await service.status({}, callOf())).toMatchObject(expected);
      // etcdctl divides by the size, also by that of an empty store.
      expect(await service.status({}, callOf())).toMatchObject({ dbSize: 4096, dbSizeInUse: 4096 });

      cluster.isolate(follower);
      expect(await service.health()).toBe(false);
      await eventually(runtime, () => replica(follower).leader === null);
      expect(await service.status({}, callOf())).toMatchObject({ leader: 0, errors: ["etcdserver: no leader"] });
      expect((await service.memberList({}, callOf())).members).toHaveLength(4);
    }),
  );

  test(
    "move the leader for an operator, on the leader and to a voter",
    etcdStory(async (scene) => {
      const [leader, follower] = await settled(scene);
      const move = (on: number, to: number, call = callOf()) =>
        serviceOf(scene.replica(on), on).moveLeader({ targetId: memberIdOf(to) }, call);
      const user = callOf({
        rights: { ...callOf().rights, operate: () => Promise.reject(etcdError("permissionDenied")) },
      });
      await expect(move(leader, follower, user)).rejects.toThrow("permission denied");
      await expect(serviceOf(scene.replica(0), 0).defragment({}, user)).rejects.toThrow("permission denied");
      await expect(move(follower, follower)).rejects.toThrow("etcdserver: not leader");
      for (const to of [3, 4]) await expect(move(leader, to)).rejects.toThrow("etcdserver: bad leader transferee");
      await move(leader, leader);
      expect(scene.replica(leader).leader).toBe(leader);
      await move(leader, follower);
      expect(scene.replica(leader).leader).toBe(follower);
    }),
  );
});

test(
  "a follower asks for commit notices from its first use, of each new leader, and until its last watch has ended",
  etcdStory(async (scene) => {
    const [leader, follower] = await settled(scene);
    const { clock } = scene.runtime;
    const replica = scene.replica(follower);
    const query = vi.spyOn(replica, "query");
    let hasWatches = true;
    const notices = new CommitNotices(replica, () => hasWatches, silentLogger);
    await clock.sleep(2000);
    expect(query).toHaveBeenCalledTimes(0);
    replica.onUse();
    replica.onUse();
    expect(query).toHaveBeenCalledTimes(1);
    await clock.sleep(1510);
    expect(query).toHaveBeenCalledTimes(2);

    const third = 3 - leader - follower;
    await scene.replica(leader).server.raft.transferLeadership(third);
    await eventually(scene.runtime, () => query.mock.calls.length > 2, 1000);
    hasWatches = false;
    await clock.sleep(1510);
    query.mockClear();
    await clock.sleep(3000);
    expect([query.mock.calls.length, replica.store.revision]).toEqual([0, 0]);
    notices.close();
  }),
);
