import { accessMutants } from "./bugs/access.js";
import { accessLimitMutants } from "./bugs/access-limits.js";
import { admissionMutants } from "./bugs/admission.js";
import { coordinationMutants } from "./bugs/coordination.js";
import { diskMutants } from "./bugs/disk.js";
import { electionMutants } from "./bugs/elections.js";
import { etcdAccessMutants } from "./bugs/etcd-access.js";
import { etcdSweepMutants } from "./bugs/etcd-sweep.js";
import { figure13Mutants } from "./bugs/figure-13.js";
import { figure2Mutants } from "./bugs/figure-2.js";
import { fleetMutants } from "./bugs/fleet.js";
import { loadSheddingMutants } from "./bugs/load-shedding.js";
import { memoryMutants } from "./bugs/memory.js";
import { memberChangeMutants } from "./bugs/member-changes.js";
import { memberSweepMutants } from "./bugs/member-sweep.js";
import { nameMutants } from "./bugs/names.js";
import { orderAndVersionMutants } from "./bugs/order-and-versions.js";
import { outdatedViewMutants } from "./bugs/outdated-views.js";
import { pacingMutants } from "./bugs/pacing.js";
import { paxosMutants } from "./bugs/paxos.js";
import { registerMutants } from "./bugs/paxos-registers.js";
import { progressMutants } from "./bugs/progress.js";
import { queueMutants } from "./bugs/queue.js";
import { regressionMutants } from "./bugs/regressions.js";
import { logMutants } from "./bugs/replication.js";
import { revisionMutants } from "./bugs/revisions.js";
import { scaleLoadMutants } from "./bugs/scale-loads.js";
import { readMutants, serviceMutants } from "./bugs/service.js";
import { shardMutants } from "./bugs/shards.js";
import { snapshotMutants } from "./bugs/snapshots.js";
import { stopSignMutants, reconcilerMutants } from "./bugs/stop-sign.js";
import { storageFaultMutants } from "./bugs/storage-faults.js";
import { adapterMutants } from "./bugs/variants/adapters.js";
import { clerkKindMutants } from "./bugs/variants/clerk-kinds.js";
import { engineMutants } from "./bugs/variants/engines.js";
import { mixedReleaseMutants } from "./bugs/variants/mixed-releases.js";
import { processMutants } from "./bugs/variants/processes.js";
import { storedDataMutants } from "./bugs/variants/stored-data.js";
import { COURSE_CHECKS } from "./course-checks.js";
import { LAB_CHECKS } from "./lab-checks.js";
import type { Mutant } from "./mutant.js";

const bugs: readonly Mutant[] = [
  ...accessLimitMutants,
  ...accessMutants,
  ...admissionMutants,
  ...coordinationMutants,
  ...diskMutants,
  ...electionMutants,
  ...etcdAccessMutants,
  ...etcdSweepMutants,
  ...memberChangeMutants,
  ...memberSweepMutants,
  ...orderAndVersionMutants,
  ...pacingMutants,
  ...queueMutants,
  ...registerMutants,
  ...paxosMutants,
  ...logMutants,
  ...revisionMutants,
  ...scaleLoadMutants,
  ...readMutants,
  ...serviceMutants,
  ...shardMutants,
  ...snapshotMutants,
  ...stopSignMutants,
  ...reconcilerMutants,
  ...storageFaultMutants,
  ...fleetMutants,
  ...nameMutants,
  ...memoryMutants,
  ...regressionMutants,
  ...figure2Mutants,
  ...figure13Mutants,
  ...progressMutants,
  ...outdatedViewMutants,
  ...loadSheddingMutants,
  ...storedDataMutants,
  ...engineMutants,
  ...clerkKindMutants,
  ...adapterMutants,
  ...processMutants,
  ...mixedReleaseMutants,
];

export const mutants: readonly Mutant[] = bugs.map((mutant) => ({
  ...mutant,
  lab: LAB_CHECKS.get(mutant.name),
  course: COURSE_CHECKS.has(mutant.name),
}));
