/** The version of this package. A test compares it with package.json. */
export const RELEASE = "0.16.0";
