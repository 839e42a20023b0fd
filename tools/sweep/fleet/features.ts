// The pairwise coverage of fleets. A feature is one of the operator's steps, or a circumstance such as a crash. `kvraft
// sweep --coverage` counts a pair for a seed if both features have touched the same store.

/** The operator's steps, each with its weight in a plan. */
export const STEP_WEIGHTS = {
  add: 3,
  promote: 2,
  remove: 3,
  replace: 5,
  moveMachine: 3,
  readdress: 3,
  loseData: 2,
  returnVolume: 3,
  moveFiles: 3,
  corrupt: 6,
  diverge: 3,
  fillDisks: 2,
  sizedDisks: 2,
  killSpares: 3,
  mistake: 1,
  oldNode: 3,
  joinGroup: 3,
  leaveGroup: 3,
  abandonGroup: 4,
  moveShard: 2,
  backup: 2,
  restore: 3,
  trial: 3,
  addUser: 2,
  changeUser: 1,
  removeUser: 2,
  rotateSecret: 1,
} as const;
export type StepKind = keyof typeof STEP_WEIGHTS;
export const STEP_KINDS = Object.keys(STEP_WEIGHTS) as readonly StepKind[];

/** The properties of a store, its programs and its machines. */
const CIRCUMSTANCES = [
  "sharded",
  "etcd",
  "oneAddress",
  "reusedMachine",
  "reusedId",
  "deadMember",
  "crash",
  "network",
  "disk",
] as const;

export type Feature = StepKind | (typeof CIRCUMSTANCES)[number];
export const FEATURES: readonly Feature[] = [...STEP_KINDS, ...CIRCUMSTANCES];

export const SHARD_STEPS: readonly StepKind[] = ["joinGroup", "leaveGroup", "abandonGroup", "moveShard"];

/** Whether the product supports both features in one store. The etcd port refuses a sharded store. */
export function isSupported(one: Feature, other: Feature): boolean {
  const isOfShards = (feature: Feature): boolean => feature === "sharded" || SHARD_STEPS.includes(feature as StepKind);
  return !((one === "etcd" && isOfShards(other)) || (other === "etcd" && isOfShards(one)));
}

/** Returns the name under which an outcome counts a pair. A feature paired with itself stands for the feature alone. */
export function pairName(one: Feature, other: Feature): string {
  return FEATURES.indexOf(one) <= FEATURES.indexOf(other) ? `${one}+${other}` : `${other}+${one}`;
}

/** Returns the names of all supported pairs among these features. */
export function pairsOf(features: readonly Feature[]): string[] {
  return features.flatMap((one, i) =>
    features.slice(i).flatMap((other) => (isSupported(one, other) ? pairName(one, other) : [])),
  );
}
