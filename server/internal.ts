// The entry point for other modules of this repository. Unlike index.ts, it is not published.

export * from "./index.js";
export { CLIENT_OPTIONS } from "./client/options.js";
export { withConfigErrors } from "./config/error.js";
export { STORE_OPTIONS } from "./embedded/open-store.js";
export { inspect } from "./offline/inspect-group.js";
export type { GroupWatcher } from "./node/group/observer.js";
export { formatInspection } from "../storage/index.js";
