/** The version of this package. A test compares it with package.json. */
export const RELEASE = "0.14.0";
