// The entry point for other modules of this repository. Unlike index.ts, it is not published.

export * from "./index.js";
export { CLIENT_OPTIONS } from "./client/options.js";
export { withConfigErrors } from "./config/error.js";
export { STORE_OPTIONS } from "./open-store.js";
export { inspect } from "./group/inspect.js";
export type { GroupWatcher } from "./group/observer.js";
export { formatInspection } from "../storage/index.js";
