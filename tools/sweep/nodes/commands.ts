// The membership calls of the simulated operator (cluster/node-operator.ts) on whole nodes, and a report of whether all
// nodes have reached the desired members.

import { hasReached } from "../../../consensus/index.js";
import type { KvClient, KvNode, NodeAddress } from "../../../server/internal.js";
import { describeMembers, type MemberCommands, type MembersReport } from "../index.js";

/**
 * Returns the operator's calls. `running` holds the node of each machine's latest boot. The calls add the id of each
 * node that they remove to `removals`. The report is unfinished until all members are at `clusterVersion`.
 */
export function commandsOf(
  client: KvClient,
  nodes: readonly NodeAddress[],
  founders: readonly NodeAddress[],
  running: ReadonlyMap<number, KvNode>,
  removals: Set<number>,
  clusterVersion: number,
): MemberCommands {
  const at = (server: number): NodeAddress => nodes[server] as NodeAddress;
  const options = { wait: false, timeoutMs: 3000 };
  /**
   * The newest generation (the version of the desired members) that a call has returned. The nodes that have applied it
   * may all be down.
   */
  let accepted = 0;
  const note = ({ generation }: { readonly generation: number }): void => void (accepted = generation);
  return {
    add: (server, isVoter) => client.members.add(at(server), { ...options, learner: !isVoter }).then(note),
    remove: (server) => {
      removals.add(server);
      return client.members.remove(server, options).then(note);
    },
    replace: (server, by) => {
      if (by !== server) removals.add(server);
      return client.members.replace(server, at(by), options).then(note);
    },
    report: () => reportOf(founders, running, accepted, clusterVersion),
    isWaiting: (server) => running.get(server)?.status().isAdmitted === false,
    close: () => client.close(),
  };
}

function reportOf(
  founders: readonly NodeAddress[],
  running: ReadonlyMap<number, KvNode>,
  accepted: number,
  clusterVersion: number,
): MembersReport {
  const statuses = new Map([...running].map(([id, node]) => [id, node.status()]));
  const first = {
    generation: 0,
    members: founders.map(({ id }) => ({ id, incarnation: "", address: "", isVoter: true })),
  };
  const [desired = first] = [...statuses.values()]
    .flatMap((status) => status.desired ?? [])
    .sort((a, b) => b.generation - a.generation);
  const problemOf = (id: number): string[] => {
    const status = statuses.get(id);
    if (status?.isAdmitted !== true) return [`node ${id} is not admitted`];
    // The version rises only while all members answer, so it must have risen before a minority fails.
    if (status.clusterVersion !== clusterVersion) return [`node ${id} is at cluster version ${status.clusterVersion}`];
    if (desired.generation < accepted) return [`no node has generation ${accepted} of the desired members`];
    return Object.entries({ ...status.groups, ...(status.system && { system: status.system }) }).flatMap(
      ([name, group]) => {
        // An entry that is not applied yet may hold a change whose call has timed out.
        const isApplied = group !== status.system || group.appliedIndex === group.lastIndex;
        const isDone = desired.generation === 0 || (group.members !== undefined && hasReached(group.members, desired));
        if (isApplied && isDone && group.leader !== null) return [];
        const [has, wanted] = [group.members ?? first, desired].map(describeMembers);
        return `group ${name} of node ${id} has ${has} and the leader ${group.leader}, and the target is ${wanted}`;
      },
    );
  };
  return { members: desired.members, unfinished: desired.members.flatMap(({ id }) => problemOf(id))[0] ?? null };
}
