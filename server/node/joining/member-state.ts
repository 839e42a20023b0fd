// A node's membership state decides whether it may vote. `firstState` finds the state at a start, and `nextState` is
// the only way to another one. Both are pure. `Identity` holds the state and persists it; README.md has
// the tables.
//
// - A founder is one of the nodes with which the cluster began.
// - An incarnation is the random id of a data directory, so a node that has lost its data has a new one.
// - A generation counts the changes of the cluster's members.
//
// For example, a node of a new cluster goes from `founding` to `founder`. A node that is added later goes from
// `waiting` to `added`.

type Phase =
  /**
   * - `founding`: the node asks the other founders whether it has lost data.
   * - `founder`: they have confirmed that it has not, so it may vote.
   * - `waiting`: the node waits for the operator to add it.
   * - `rejoining`: the node has lost its data, and only a change of members can bring it back. It requests that change.
   */
  | { readonly name: "founding" | "waiting" | "rejoining" | "founder" }
  /**
   * The node was started to replace its lost data, like a `rejoining` one, but it may be a founder. If no other founder
   * knows another incarnation of it, it has lost nothing, and they confirm it without a change of members.
   */
  | { readonly name: "replacing" }
  /** The peer `by` has refused this node: it knows another incarnation (`data-lost`), or no such id (`outsider`). */
  | { readonly name: "data-lost" | "outsider"; readonly by: number }
  /** The node was added in generation `addedAt`. Its status shows that as `catching-up` or `member` (../status.ts). */
  | { readonly name: "added"; readonly addedAt: number }
  /**
   * The node has served, but the cluster has `removed` it, or knows another incarnation (`displaced`). `addedAt` is
   * null for a founder.
   */
  | { readonly name: "removed" | "displaced"; readonly addedAt: number | null };

export type MemberState = Phase & {
  /**
   * The groups that this founder had when it was sealed, which happens before the first change of members. A sealed
   * node has promised to create no further group with the founders as its members. The seal holds in all later states;
   * see ../membership/group-starts.ts.
   */
  readonly firstGroups: readonly string[] | null;
};

/**
 * A fact that a node learns about itself:
 *
 * - `confirmed`: its peers know no other incarnation of it.
 * - `contradicted`: the peer `by` knows another incarnation of it.
 * - `listed`: a member list names its incarnation.
 * - `unlisted`: the cluster of the peer `by` has no node with its id.
 * - `dropped`: the cluster has removed it.
 * - `sealed`: it has promised to begin no further group with the founders; see `firstGroups`.
 */
export type MemberEvent =
  | { readonly type: "confirmed" | "dropped" }
  | { readonly type: "listed"; readonly generation: number }
  | { readonly type: "contradicted" | "unlisted"; readonly by: number }
  | { readonly type: "sealed"; readonly groups: readonly string[] };

/** The fields of node.json that hold the state. All releases share them. */
export interface StoredState {
  /** Whether this node may take part in consensus. */
  readonly admitted: boolean;
  /** Set from the creation of the directory until its first admission. */
  readonly blank?: boolean;
  /** The id of the peer that refused this node's admission. The state calls it `by`. */
  readonly witness?: number;
  /**
   * Whether the refusal came because the peer's cluster has no node with this id. Otherwise the peer knew another
   * incarnation.
   */
  readonly outsider?: boolean;
  /** The generation in which this node was added. The state calls it `addedAt`. A founder has none. */
  readonly joinedAt?: number;
  /** See `MemberState.firstGroups`. */
  readonly firstGroups?: readonly string[];
}

export interface StartSettings {
  readonly join: boolean;
  readonly replaceLostData: boolean;
  /** Whether node.json names no founder besides this node. */
  readonly isSoleFounder: boolean;
}

/** Returns the state in which a node starts. */
export function firstState(stored: StoredState, settings: StartSettings): MemberState {
  return { ...firstPhase(stored, settings), firstGroups: stored.firstGroups ?? null };
}

function firstPhase(stored: StoredState, { join, replaceLostData, isSoleFounder }: StartSettings): Phase {
  const { admitted, blank = false, witness, outsider = false, joinedAt } = stored;
  if (admitted) return joinedAt === undefined ? { name: "founder" } : { name: "added", addedAt: joinedAt };

  // The node is not admitted. In three cases there are no other founders that could admit it, so it has to be added: it
  // was added before, it is the only founder, or it is new and was told to join an existing cluster.
  const mustBeAdded = joinedAt !== undefined || isSoleFounder || (blank && join);
  if (mustBeAdded) return { name: replaceLostData ? "rejoining" : "waiting" };

  if (replaceLostData) return { name: "replacing" };
  if (witness === undefined) return { name: "founding" };
  return { name: outsider ? "outsider" : "data-lost", by: witness };
}

/** Returns the state after `event`, or null if the event does not apply in `state`. */
export function nextState(state: MemberState, event: MemberEvent): MemberState | null {
  const { firstGroups } = state;
  if (event.type === "sealed") {
    return state.name === "founder" ? { ...state, firstGroups: firstGroups ?? event.groups } : null;
  }
  const phase = nextPhase(state, event);
  return phase && { ...phase, firstGroups };
}

function nextPhase(state: MemberState, event: MemberEvent): Phase | null {
  switch (state.name) {
    case "founding":
      if (event.type === "contradicted") return { name: "data-lost", by: event.by };
      if (event.type === "unlisted") return { name: "outsider", by: event.by };
      return event.type === "confirmed" ? { name: "founder" } : null;
    case "replacing":
    case "rejoining":
    case "waiting":
      if (event.type === "listed") return { name: "added", addedAt: event.generation };
      return event.type === "confirmed" && state.name === "replacing" ? { name: "founder" } : null;
    case "added":
    case "founder":
      if (event.type === "dropped") return { name: "removed", addedAt: addedAt(state) };
      return event.type === "contradicted" ? { name: "displaced", addedAt: addedAt(state) } : null;
    case "data-lost":
    case "outsider":
    case "removed":
    case "displaced":
      return null;
  }
}

/**
 * Returns `stored` with the fields that record `state`. Only a refusal and an admission are recorded. A node that still
 * seeks admission derives its state again at the next start, from the settings or by asking the peers.
 */
export function withState<S extends StoredState>(stored: S, state: MemberState): S {
  if (state.name === "data-lost" || state.name === "outsider") {
    return { ...stored, witness: state.by, outsider: state.name === "outsider" };
  }
  if (!takesPart(state)) return stored;

  // The node is admitted. Drop the marks of a refused or new directory, and add the two optional fields if they apply.
  const { witness: _w, outsider: _o, blank: _b, ...rest } = stored;
  const joinedAt = addedAt(state);
  const { firstGroups } = state;
  return { ...rest, admitted: true, ...(joinedAt !== null && { joinedAt }), ...(firstGroups && { firstGroups }) } as S;
}

/**
 * Whether the node sends and accepts consensus messages. A removed or displaced node still does, because it may have to
 * hand over a group.
 */
export function takesPart(state: MemberState): boolean {
  // The states with `addedAt` are `added`, `removed` and `displaced`.
  return state.name === "founder" || "addedAt" in state;
}

/** Returns the generation in which the node was added, or null if it is a founder or takes no part. */
export function addedAt(state: MemberState): number | null {
  return "addedAt" in state ? state.addedAt : null;
}

/**
 * Whether the node was added by a change of members, or depends on being added. Such a node is a member only if a
 * member list names its incarnation. A founder needs only its id there, because the founders' list has no incarnations.
 */
export function needsListing(state: MemberState): boolean {
  return state.name === "waiting" || state.name === "rejoining" || addedAt(state) !== null;
}

/** Whether a change of members may add the node. */
export function mayBeAdded({ name }: MemberState): boolean {
  return name === "waiting" || name === "replacing" || name === "rejoining";
}

/** Whether the node has promised not to begin `group` with the founders. */
export function isSealedAgainst({ firstGroups }: MemberState, group: string): boolean {
  return firstGroups !== null && !firstGroups.includes(group);
}
