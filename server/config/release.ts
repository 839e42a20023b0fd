/** The version of this package. A test compares it with package.json. */
export const RELEASE = "0.14.0";

/** The package version that is assumed for a node whose status does not include one. */
export const UNREPORTED_RELEASE = "0.1.0";
