export { ballotOf, proposerOf, roundOf } from "./ballots.js";
export { PaxosCore } from "./core.js";
export { votesIn } from "./rows.js";
export type { PaxosState } from "./state.js";
export * from "./messages.js";
