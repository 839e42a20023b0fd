export interface Release {
  readonly commit: string;
  /** The highest cluster version that the release supports; 0 if it cannot join a cluster with later releases. */
  readonly clusterVersion: number;
}

/** Every release whose data and programs must keep working, oldest first. */
export const RELEASES: readonly Release[] = [
  // Format 1, protocol 1.
  { commit: "39510c9d6decef7b8ae99769df3b24fc4f53e75a", clusterVersion: 0 },
  // Format 2, protocol 4.
  { commit: "eee44109d20fd627d65f9cd331dd9c16552b1eee", clusterVersion: 1 },
];

export const FIRST = RELEASES[0]!;
export const LATEST = RELEASES.at(-1)!;
