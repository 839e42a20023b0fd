// The entry point for other modules of this repository. Unlike index.ts, it is not published.

export { roundOf } from "./core/index.js";
export * from "./index.js";
