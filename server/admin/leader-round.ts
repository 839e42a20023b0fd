// Finds a group's leader from one round of status requests to all members, for `KvClient.transferLeadership`.

import { newestLeader, termIn, type NodeStatus } from "../protocol/status.js";

/**
 * Resolves to the leader with the highest term among the nodes' answers, each of which is null for a node that is
 * silent. It waits for a silent node only if the others leave a doubt, because a leader that is cut off may not know
 * yet that it has been replaced.
 */
export function leaderAmong(
  answers: readonly Promise<NodeStatus | null>[],
  group: string,
): Promise<NodeStatus | undefined> {
  const statuses: NodeStatus[] = [];
  return new Promise((resolve, reject) => {
    const onAnswer = (status: NodeStatus | null): void => {
      if (status !== null) statuses.push(status);
      const leader = newestLeader(statuses, group);
      if (leader === undefined || 2 * statuses.length <= answers.length) return;
      if (statuses.every((other) => termIn(other, group) <= termIn(leader, group))) resolve(leader);
    };
    const allAnswered = Promise.all(answers.map((answer) => answer.then(onAnswer)));
    allAnswered.then(() => resolve(newestLeader(statuses, group)), reject);
  });
}
