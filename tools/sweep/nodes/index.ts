// Whole nodes in simulation: the production `startNode` on a simulated clock, disk and network.

export { NodeCluster, type NodeClusterOptions } from "./cluster.js";
export { nodeProgram } from "./program.js";
export type { NodeSettings } from "./machine.js";
export { SECRET } from "./addresses.js";
export { memoryOfNode, watchLimits } from "./memory.js";
export { hastenEarlySnapshots } from "./early-snapshots.js";
