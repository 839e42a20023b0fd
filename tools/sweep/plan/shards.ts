// The format of the sharded part of a plan. The map says which group owns each shard. A mover copies a shard in
// "parts". ../shards/ generates and runs such plans.
//
// In a move (`MOVE_STEPS`), the map records it, the source freezes the shard, the target installs the copy, the map
// publishes the new owner, and the source drops its copy.

import { requiredFields, boolean, integer, listOf, oneOf, type Check } from "../../../runtime/index.js";
import { faultPlan } from "./faults.js";
import { kinds, ms, type Of } from "./shape.js";

/** A group's number: 0 is the plan's own cluster, and the others are `shards.groups` in order. */
const group = integer();

export const groupName = (number: number): string => `g${number}`;

/** A change of the configuration. The operator skips one that does not apply, such as the leave of the last group. */
const change = kinds(
  "type",
  {
    join: { atMs: ms, group },
    leave: { atMs: ms, group },
    move: { atMs: ms, group, shard: integer() },
  },
  /** With `switchesOff`, the group loses power as soon as the map no longer names it, until it joins again. */
  { leave: { switchesOff: boolean } },
);
export type ShardChange = Of<typeof change>;

export const MOVE_STEPS = ["recorded", "frozen", "installed", "published", "dropped", "cancelled"] as const;

/**
 * A fault of a mover, which strikes at the `nth` occurrence of `at`, counted from the end of its previous fault.
 * "request" is just before a request is sent, and "inFlight" just after. A mover that dies starts again after `forMs`.
 */
const moverFault = requiredFields({
  kind: oneOf(["dies", "sleeps", "cutOff"]),
  at: oneOf(["request", "inFlight", ...MOVE_STEPS]),
  nth: integer(1),
  forMs: ms,
});
export type MoverFault = Of<typeof moverFault>;

/** A background mover follows the map, like the mover in a real node. Any other mover keeps calling `resume`. */
const mover = requiredFields({ isBackground: boolean, faults: listOf(moverFault, "faults") });
export type MoverPlan = Of<typeof mover>;

/**
 * A fault that is aimed at a move. It hits the source or the target when the `nth` part of any copy is committed, or
 * when a move is recorded, frozen or installed for the `nth` time. `fault.atMs` is the delay after that. Servers that
 * the group does not have are left out.
 */
const strike = requiredFields({
  at: oneOf(["recorded", "frozen", "part", "installed"]),
  nth: integer(1),
  side: oneOf(["source", "target"]),
  /** If true, the group's servers take a snapshot first. */
  snapshots: boolean,
  fault: faultPlan,
});
export type Strike = Of<typeof strike>;

/** A bit flips in the `nth` part with a checksum, on its way from the owner or to the target. */
const damage = requiredFields({ on: oneOf(["export", "install"]), nth: integer(1) });
export type Damage = Of<typeof damage>;

/**
 * At the `nth` occurrence of the step `at`, the target of a move is destroyed for good, unless it holds the map or a
 * whole shard. The operator lets it leave at once, or with `waits` only after the movers have cancelled its moves by
 * themselves.
 */
const destruction = requiredFields({ at: oneOf(["recorded", "frozen", "part"]), nth: integer(1), waits: boolean });

const optional = { damages: listOf(damage, "damages"), destruction };

const fields = {
  count: integer(1, 64),
  /**
   * Where group 0 keeps the map: in an unsharded store ("plain"), in a shard that is its only one ("own"), or in a
   * shard beside data shards ("member").
   */
  map: oneOf(["plain", "own", "member"]),
  /** The groups of the first configuration. */
  first: listOf(group, "groups"),
  changes: listOf(change, "changes"),
  movers: listOf(mover, "movers"),
  strikes: listOf(strike, "strikes"),
  /** The times at which a further client scans all shards. */
  scans: listOf(ms, "times"),
  /** The clients' `inDoubtMs`. */
  inDoubtMs: ms,
};
const common = requiredFields(fields, optional);
export type ShardsPlan<G> = Of<typeof common> & { readonly groups: readonly G[] };

/** Returns the check of a plan's `shards`, given that of one group. */
export function shardsPlan<G>(groupPlan: Check<G>): Check<ShardsPlan<G>> {
  return requiredFields({ ...fields, groups: listOf(groupPlan, "groups") }, optional);
}
