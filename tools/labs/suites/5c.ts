// The lab tester's suite for MIT 6.824's lab 5C: several controllers of a sharded store run at once.

import { ELECTION_MS } from "../lab.js";
import { CONFIG_STORE, type Request } from "../shards/client.js";
import { BETWEEN_CHANGES_MS, ShardCluster } from "../shards/cluster-2025.js";
import { check, isMember } from "../shards/config-checks.js";
import { failController } from "../shards/controller-failure.js";
import { noteSteps } from "../shards/controller.js";
import { withRacingClients } from "../shards/racing.js";
import { GENEROUS_MS, holdsWithin, startTask } from "../shards/waiting.js";
import { Suite } from "../test.js";

export const suite5C = new Suite("5C");

const networkOf = (unreliable: boolean): string => (unreliable ? "unreliable" : "reliable");

for (const unreliable of [false, true]) {
  suite5C.test(`Concurrent ctrlers ${networkOf(unreliable)} (5C)`, async (lab) => {
    const cluster = await ShardCluster.start(lab, { unreliable });
    await cluster.putAll();
    const end = lab.clock.now() + 2000;
    let attempts = 0;
    let joins = 0;
    const administer = async (): Promise<void> => {
      while (lab.clock.now() < end) {
        const controller = await cluster.startController();
        const group = cluster.createGroup();
        attempts++;
        if (await cluster.join(group, controller)) {
          joins++;
          await lab.sleep(BETWEEN_CHANGES_MS);
          if (await cluster.leave(group, controller)) cluster.groups.shutdown(group);
        }
        controller.client.kill();
        await lab.sleep(BETWEEN_CHANGES_MS);
      }
    };
    await Promise.all(Array.from({ length: 4 }, () => lab.spawn(administer)));
    check(joins > 0, `none of ${attempts} concurrent joins has succeeded`, "oneConfig");
    await cluster.getAll();
    lab.remark(`${joins} of ${attempts} joins won`);
  });
}

suite5C.test("partition controller in join (5C)", async (lab) => {
  const cluster = await ShardCluster.start(lab);
  await cluster.putAll();
  const old = await cluster.startController();
  const group = cluster.createGroup();
  cluster.groups.shutdown(group);
  const joining = startTask(lab, () => cluster.join(group, old));
  await lab.sleep(1000);
  check(!joining.isDone(), `the join of group ${group} returned although that group is down`, "keepsShards");
  old.client.connect(false);
  await lab.sleep(1000);
  cluster.groups.start(group);
  const successor = await cluster.startController();
  const unfinished = `initController() did not finish the join of group ${group}`;
  check(isMember(await successor.query(), group), unfinished, "recovers");
  // New values expose an old controller that installs its stale copy of a shard.
  await cluster.putAll();
  old.client.connect(true);
  check(await holdsWithin(lab, GENEROUS_MS, joining.isDone), "the superseded controller's join does not return");
  await lab.sleep(1000);
  await cluster.getAll();
});

for (const hasClerks of [false, true]) {
  for (const unreliable of [false, true]) {
    const variant = `${networkOf(unreliable)}, ${hasClerks ? "clerks" : "no clerk"}`;
    suite5C.test(`controllers with leased leadership, ${variant} (5C)`, async (lab) => {
      const cluster = await ShardCluster.start(lab, { unreliable });
      const failures = async (): Promise<void> => {
        for (let i = 0; i < (unreliable ? 3 : 5); i++) await failController(lab, cluster, true);
      };
      if (hasClerks) return withRacingClients(lab, cluster, { count: 5, ms: 60_000 }, failures);
      await cluster.putAll();
      await failures();
    });
  }
}

// This test is not in the course, in which a superseded controller repeats only the one request that it was stuck in.
// Here all its requests arrive again, after later writes, later moves, and restarts from snapshots.
suite5C.test("late requests of old controllers, directed (5C)", async (lab) => {
  const cluster = await ShardCluster.start(lab, { maxRaftState: 500 });
  await cluster.putAll();
  const controller = await cluster.startController();
  const requests: Request[] = [];
  controller.client.listeners.push((request) => request.group !== CONFIG_STORE && requests.push(request));
  const network = cluster.groups.makeClient();
  noteSteps(network, "late copy", cluster.groups.history);
  const group = cluster.createGroup();
  for (const isJoin of [true, false, true]) {
    check(
      await (isJoin ? cluster.join(group, controller) : cluster.leave(group, controller)),
      "a change had no effect",
    );
    await cluster.putAll();
    cluster.groups.shutdown("1", group);
    cluster.groups.start("1", group);
    await lab.sleep(ELECTION_MS);
    await cluster.getAll();
    for (const request of requests) {
      // Only the leader acts on a request.
      const leader = await cluster.groups.cluster(request.group).leader();
      const reply = network.endTo(request.group, leader).call(request.method, request.args);
      await Promise.race([reply, lab.clock.sleep(100)]);
    }
    await cluster.putAll();
  }
});
