import { backupMutants } from "./backup.js";
import { callerMutants } from "./callers.js";
import { etcdAuthMutants } from "./etcd-auth.js";
import { etcdServiceMutants } from "./etcd-services.js";
import { etcdWireMutants } from "./etcd-wire.js";
import { commitNoticeMutants } from "./commit-notices.js";
import { shardMutants } from "./shards.js";
import { coordinationMutants } from "./coordination.js";
import { defaultMutants } from "./defaults.js";
import { deploymentMutants } from "./deployment.js";
import { desiredMemberMutants } from "./desired-members.js";
import { diskMutants } from "./disk.js";
import { electionMutants } from "./elections.js";
import { etcdSweepMutants } from "./etcd-sweep.js";
import { jobMutants, orderMutants } from "./jobs-and-order.js";
import { keyMutants } from "./keys.js";
import { largeLeaseMutants } from "./large-leases.js";
import { memberChangeMutants } from "./member-changes.js";
import { memberSweepMutants } from "./member-sweep.js";
import type { Mutant } from "./mutant.js";
import { nodeMutants } from "./nodes.js";
import { addedGroupMutants } from "./added-groups.js";
import { joiningMutants } from "./joining.js";
import { paxosMutants } from "./paxos.js";
import { logMutants } from "./replication.js";
import { registerMutants } from "./paxos-registers.js";
import { readMutants, serviceMutants } from "./service.js";
import { restoreMutants } from "./restore.js";
import { revisionMutants } from "./revisions.js";
import { scaleLoadMutants } from "./scale-loads.js";
import { routingMutants } from "./routing.js";
import { sharingMutants } from "./sharing.js";
import { snapshotMutants } from "./snapshots.js";
import { stallMutants } from "./stalls.js";
import { reconcilerMutants, stopSignMutants } from "./stop-sign.js";
import { strangerMutants } from "./unauthenticated.js";
import { streamMutants } from "./streams.js";
import { etcdWatchMutants } from "./etcd-watch.js";
import { upgradeMutants } from "./upgrades.js";
import { stressMutants } from "./stress.js";

export const mutants: readonly Mutant[] = [
  ...electionMutants,
  ...logMutants,
  ...memberChangeMutants,
  ...memberSweepMutants,
  ...readMutants,
  ...snapshotMutants,
  ...serviceMutants,
  ...sharingMutants,
  ...commitNoticeMutants,
  ...shardMutants,
  ...routingMutants,
  ...coordinationMutants,
  ...orderMutants,
  ...jobMutants,
  ...scaleLoadMutants,
  ...etcdSweepMutants,
  ...revisionMutants,
  ...restoreMutants,
  ...strangerMutants,
  ...stallMutants,
  ...defaultMutants,
  ...callerMutants,
  ...etcdAuthMutants,
  ...etcdServiceMutants,
  ...etcdWireMutants,
  ...diskMutants,
  ...nodeMutants,
  ...desiredMemberMutants,
  ...joiningMutants,
  ...addedGroupMutants,
  ...deploymentMutants,
  ...upgradeMutants,
  ...streamMutants,
  ...etcdWatchMutants,
  ...largeLeaseMutants,
  ...keyMutants,
  ...stressMutants,
  ...registerMutants,
  ...paxosMutants,
  ...backupMutants,
  ...stopSignMutants,
  ...reconcilerMutants,
];

/** The baseline without a bug. If a check fails on it, that check's catches prove nothing. */
export const noBug: Mutant = { name: "none", bug: "the code as it ships", edits: [] };

/** The baseline on the Paxos engine. */
export const noBugInPaxos: Mutant = { ...noBug, name: "none-paxos", engine: "paxos" };

export const isClean = ({ name }: Mutant): boolean => name === noBug.name || name === noBugInPaxos.name;

/** The baseline of each engine that `chosen` is about. */
export function baselinesOf(chosen: readonly Mutant[], limit: number): Mutant[] {
  const isPaxos = ({ engine }: Mutant): boolean => engine === "paxos";
  const groups = [chosen.filter((mutant) => !isPaxos(mutant)), chosen.filter(isPaxos)] as const;
  return groups.flatMap((group, i) =>
    group.length === 0 ? [] : [{ ...baselineOf(group, limit), ...(i > 0 && noBugInPaxos) }],
  );
}

/** Returns a baseline with every check that `chosen` use, each with its largest budget, capped at `limit` seeds. */
export function baselineOf(chosen: readonly Mutant[], limit: number): Mutant {
  const most = (budgets: readonly (number | undefined)[]): number =>
    Math.max(0, ...budgets.map((budget) => budget ?? 0));
  const scripts = [...new Set(chosen.flatMap((mutant) => mutant.scripts ?? []))];
  const seeds = Math.min(limit, most(chosen.map(({ sweep }) => sweep)));
  const registers = Math.min(limit, most(chosen.map((mutant) => mutant.registers)));
  const lives = most(chosen.map(({ power }) => power?.runs));
  return {
    ...noBug,
    ...(scripts.length > 0 && { scripts }),
    ...(seeds > 0 && { sweep: seeds }),
    ...(registers > 0 && { registers }),
    ...(lives > 0 && { power: { runs: Math.min(lives, 1000), syncErrorRate: 0.02 } }),
  };
}
