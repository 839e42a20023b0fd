// The one measure of how many voters a cluster can lose. `member list` and `status --can-stop` both come from it, and it counts a
// node by the same `notReady` that answers /readyz.

import type { Sample } from "./rates.js";

/** The statuses of the nodes, and a verdict on each. */
export interface Readiness {
  readonly samples: readonly Sample[];
  /** Returns why a node cannot serve all its groups now. Empty if it can. */
  problemsOf(sample: Sample): string[];
}

/** A group's voters, and the samples of those that are ready: caught up in every listed group, and able to write to their disks. */
export interface Voters {
  readonly ids: readonly number[];
  readonly ready: readonly Sample[];
}

export const majorityOf = ({ ids }: Voters): number => (ids.length >> 1) + 1;

/** Returns the most votes that a ready voter could gather over its connections if the nodes `lost` stopped. */
export function votesWithout({ ready }: Voters, lost: readonly number[]): number {
  const left = ready.filter(({ id }) => !lost.includes(id));
  const votesFor = ({ status }: Sample): number => {
    const reached = status?.peers.filter(({ connection }) => connection === "ready").map(({ id }) => id) ?? [];
    return 1 + left.filter(({ id }) => reached.includes(id)).length;
  };
  return Math.max(0, ...left.map(votesFor));
}

/** Returns how many voters may fail, whichever they are, or -1 if the group cannot elect a leader even now. */
export function failuresTolerated(voters: Voters): number {
  // A group has at most nine voters, so there are at most 512 sets.
  let sets: number[][] = [[]];
  for (const { id } of voters.ready) sets = sets.flatMap((set) => [set, [...set, id]]);
  const fatal = sets.filter((lost) => votesWithout(voters, lost) < majorityOf(voters));
  return Math.min(...fatal.map(({ length }) => length)) - 1;
}
