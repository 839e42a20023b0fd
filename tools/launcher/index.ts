// Starts real processes for the tests, the benchmarks and the checks of deploy/. The package does not ship
// it.

export { Child } from "./child.js";
export { LocalCluster, type LocalClusterOptions } from "./cluster.js";
export { copyPackedFiles, installedDirectory, installPackage } from "./package.js";
export { addresses, freePorts, LOOPBACK } from "./ports.js";
export { Program, type Json, type ProgramOptions } from "./program.js";
export { buildRelease, COMPATIBLE_RELEASES, releaseDirectory, RELEASES, type Release } from "./releases.js";
export { until, within } from "./waiting.js";
