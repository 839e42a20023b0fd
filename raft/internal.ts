// The entry point for other modules of this repository. Unlike index.ts, it is not published.

export * from "./index.js";
export { decodeMembers, makeEntry } from "../consensus/index.js";
