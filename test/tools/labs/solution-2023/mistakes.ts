/** The mistakes that can be planted into the solution of 4A and 4B. */
export type Mistake =
  | "a join deals all shards afresh"
  | "a join takes no shard from the others"
  | "a move changes the previous configuration too"
  | "a resent change is applied again"
  | "a query returns the whole reply"
  | "the sessions stay behind"
  | "the old owner keeps a copy"
  | "a group serves shards that it does not own"
  | "a group serves a shard before it arrives"
  | "a group serves nothing while shards move"
  | "a rejected clerk does not pause"
  | "a snapshot lacks the keys";

/** The planted mistake. The solution is correct while this is null. `shortPauseMs` is all that a hasty clerk waits. */
export const planted: { mistake: Mistake | null; shortPauseMs: number } = { mistake: null, shortPauseMs: 0 };

export const has = (mistake: Mistake): boolean => planted.mistake === mistake;
