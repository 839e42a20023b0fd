// A salvage may lack the latest changes of the users, such as the one that restricted or removed the user "default".
// That user begins with every right, so a restore of such a backup leaves it without any.

import type { BackupHeader } from "./format.js";

/** Ends each loss that may concern the users. Backups store this text, so it must not change. */
export const USERS_IN_DOUBT = "Check the users and their rights before clients can connect";

export function areUsersInDoubt({ losses = [] }: BackupHeader): boolean {
  return losses.some((loss) => loss.endsWith(USERS_IN_DOUBT));
}
