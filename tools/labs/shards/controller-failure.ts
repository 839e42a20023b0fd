// A scenario of the lab tester for the labs 5B and 5C: the controller that moves shards between groups fails midway.

import type { Lab } from "../lab.js";
import { BETWEEN_CHANGES_MS, type ShardCluster } from "./cluster-2025.js";
import { check, isMember } from "./config-checks.js";
import { FIRST_GROUP } from "./contract.js";
import { GENEROUS_MS, holdsWithin } from "./waiting.js";

interface Change {
  readonly group: string;
  readonly isJoin: boolean;
  /**
   * Whether the controller has called FIRST_GROUP since the test shut that group down. If so, the controller has stored
   * this change and cannot finish it.
   */
  isStuck: boolean;
}

/**
 * Cuts a controller off in the middle of a change, and checks that its successor finishes the change. If `comesBack` is
 * set, the old controller is then connected again and keeps running.
 */
export async function failController(lab: Lab, cluster: ShardCluster, comesBack: boolean): Promise<void> {
  const { groups } = cluster;
  const old = await cluster.startController();
  const { number } = await old.query();
  const state: { change: Change | null; isDown: boolean; isCut: boolean } = {
    change: null,
    isDown: false,
    isCut: false,
  };
  old.client.listeners.push(({ group }) => {
    if (state.change && state.isDown && group === FIRST_GROUP) state.change.isStuck = true;
  });
  const joinAndLeave = async (): Promise<void> => {
    for (let group = "", isJoin = true; !state.isCut; isJoin = !isJoin) {
      if (isJoin) group = cluster.createGroup();
      state.change = { group, isJoin, isStuck: false };
      const isDone = await (isJoin ? cluster.join(group, old) : cluster.leave(group, old));
      if (state.isCut) return;
      check(isDone, `group ${group} did not ${isJoin ? "join" : "leave"}, although only one controller is running`);
      state.change = null;
      if (!isJoin) groups.shutdown(group);
      await lab.clock.sleep(BETWEEN_CHANGES_MS);
    }
  };
  void lab.spawn(joinAndLeave);

  await lab.sleep(1000 + lab.random.int(0, 399));
  groups.shutdown(FIRST_GROUP);
  state.isDown = true;
  await lab.sleep(1000);
  const isStuck = await holdsWithin(lab, GENEROUS_MS, () => state.change?.isStuck === true);
  check(isStuck, `no change waits for group ${FIRST_GROUP}, which is down and has to give or take shards`);
  const { group, isJoin } = state.change as Change;
  state.isCut = true;
  old.client.connect(false);
  if (comesBack) await lab.sleep(1000);
  groups.start(FIRST_GROUP);

  const successor = await cluster.startController();
  const config = await successor.query();
  const unfinished = `initController() did not finish the ${isJoin ? "join" : "leave"} of group ${group}`;
  check(config.number > number && isMember(config, group) === isJoin, unfinished, "recovers");
  if (isJoin) {
    await cluster.mustLeave(group, successor);
  } else {
    groups.shutdown(group);
  }
  if (comesBack) {
    old.client.connect(true);
    await lab.sleep(100);
  }
  await cluster.getAll();
  old.client.kill();
  successor.client.kill();
}
