export { CLUSTER_VERSION } from "../service/internal.js";

/** The version of this package. A test compares it with package.json. */
export const RELEASE = "0.2.0";

/** Nodes that report no release run this one. */
export const UNREPORTED_RELEASE = "0.1.0";
