// Recognizes a cluster that an older release serves below `MIN_SERVING_VERSION`. Many admin calls fail there as if the
// cluster had no leader, and the advice for that case would harm a healthy cluster.

import { MIN_SERVING_VERSION, VersionError } from "../../service/internal.js";
import { RELEASE } from "../config/release.js";
import type { GroupStatus, Sample } from "./status.js";

const leadsBelowFloor = ({ isSettled, isCaughtUp, clusterVersion }: GroupStatus): boolean =>
  isSettled && isCaughtUp && clusterVersion < MIN_SERVING_VERSION;

/** Returns the error for such a cluster, or undefined. A leader of this release raises the version by itself. */
export function oldLeaderError(samples: readonly Sample[]): VersionError | undefined {
  for (const { id, status } of samples) {
    if (status === null || status.release === RELEASE) continue;
    const group = Object.values(status.groups).find(leadsBelowFloor);
    if (group === undefined) continue;
    return new VersionError(
      `this call needs cluster version ${MIN_SERVING_VERSION}, but node ${id} leads at version ${group.clusterVersion}; ` +
        `upgrade a node to ${RELEASE}, and remove maxClusterVersion wherever it is set`,
    );
  }
  return undefined;
}
