/** The mistakes that can be planted into the solution of 5A to 5C. */
export type Mistake =
  | "a frozen shard still takes writes"
  | "an install at an equal number overwrites"
  | "a late freeze is obeyed"
  | "a shard is never deleted"
  | "versions are left behind"
  | "a snapshot lacks the shards' numbers"
  | "a snapshot lacks which shards are frozen"
  | "a group that joins again serves its old shards"
  | "the delete comes before the install"
  | "the configuration is published before the moves"
  | "the next configuration is written without comparing versions"
  | "a new controller does not finish the change"
  | "a resent put reports ErrVersion"
  | "the clerk keeps calling a group that has left";

/** The planted mistake. The solution is correct while this is null. */
export const planted: { mistake: Mistake | null } = { mistake: null };

export const has = (mistake: Mistake): boolean => planted.mistake === mistake;
